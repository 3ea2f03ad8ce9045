//! The durable tables, as of one commit.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::{Arc, OnceLock};

use redb::{
    Database, Durability, ReadOnlyTable, ReadTransaction, ReadableDatabase, ReadableTableMetadata,
    TableHandle as _, WriteTransaction,
};

use super::delayed::{self, DelayedChanges};
use super::key_filter::{KeyFilter, KeyHash};
use super::layer::{Change, Layer, Table};
use super::merged::{Merged, Pair, existing};
use crate::error::{Doing, StoreError};

type OpenTables = Vec<ReadOnlyTable<&'static [u8], &'static [u8]>>;

/// Limit of the key filter in a state that serves no requests.
const TOOL_FILTER_BYTES: usize = 16 << 20;

/// A durable state as of one commit. Later commits do not change it.
pub(crate) struct Base {
    // Dropped before `_retired`, which keeps the database open.
    tables: OpenTables,
    delayed: DelayedChanges,
    /// Keys in the tables whose changes can be delayed, and the filter that will replace this one.
    keys: Arc<KeyFilter>,
    next_keys: Option<Arc<KeyFilter>>,
    max_filter_bytes: usize,
    retired: RetiredDatabase,
}

/// Keeps a replaced database open until its last reader is dropped, because a closed database cannot be read.
#[derive(Clone, Default)]
pub(crate) struct RetiredDatabase(Arc<OnceLock<Database>>);

impl RetiredDatabase {
    /// Keeps the database open until all clones of this value are dropped.
    pub(crate) fn keep(&self, database: Database) {
        // A database is replaced at most once.
        drop(self.0.set(database));
    }
}

impl Base {
    /// Creates missing tables.
    pub(crate) fn create(database: &Database) -> Result<(), StoreError> {
        let reading = database.begin_read().doing("begin a read transaction")?;
        let existing: BTreeSet<String> = reading
            .list_tables()
            .doing("list the tables")?
            .map(|table| table.name().to_owned())
            .collect();
        drop(reading);
        if Table::ALL.iter().all(|table| existing.contains(table.name())) {
            return Ok(());
        }
        Self::commit_with(database, |transaction| {
            for table in Table::ALL {
                transaction
                    .open_table(table.definition())
                    .doing("create a table")?;
            }
            Ok(())
        })
    }

    /// Returns the last committed state. It is unreadable after the database is closed.
    pub(crate) fn last(database: &Database) -> Result<Self, StoreError> {
        Self::last_with(database, &RetiredDatabase::default(), TOOL_FILTER_BYTES)
    }

    /// Returns the last committed state. If the database is replaced, `retired` keeps it open for this reader.
    pub(crate) fn last_with(
        database: &Database,
        retired: &RetiredDatabase,
        filter_budget: usize,
    ) -> Result<Self, StoreError> {
        // There are two filters while one is rebuilt.
        let max_filter_bytes = filter_budget / 2;
        let transaction = database.begin_read().doing("begin a read transaction")?;
        let tables = open_tables(&transaction)?;
        let delayed = DelayedChanges::load(&transaction)?;
        Ok(Self {
            keys: Arc::new(KeyFilter::for_existing(
                count_keys(&tables, &delayed)?,
                max_filter_bytes,
            )),
            max_filter_bytes,
            next_keys: None,
            tables,
            delayed,
            retired: retired.clone(),
        })
    }

    /// Writes a layer over the last committed state, which must be this one, in one durable commit. Returns the new state.
    pub(crate) fn commit(&self, database: &Database, layer: &Layer) -> Result<Self, StoreError> {
        let mut delayed = DelayedChanges::default();
        Self::commit_with(database, |transaction| {
            delayed = self.write_layer(transaction, layer)?;
            Ok(())
        })?;
        for filter in [Some(&self.keys), self.next_keys.as_ref()].into_iter().flatten() {
            let changes = delayed::TABLES.into_iter().flat_map(|table| layer.changes(table));
            for (key, _) in changes.filter(|(_, value)| value.is_some()) {
                filter.add(KeyHash::of(key));
            }
        }
        let tables = open_tables(&database.begin_read().doing("begin a read transaction")?)?;
        let (keys, next_keys) = match &self.next_keys {
            Some(next) if next.is_complete() => (next, None),
            Some(next) => (&self.keys, Some(Arc::clone(next))),
            None if self.keys.is_full() => {
                let next = KeyFilter::for_existing(count_keys(&tables, &delayed)?, self.max_filter_bytes);
                (&self.keys, Some(Arc::new(next)))
            }
            None => (&self.keys, None),
        };
        Ok(Self {
            keys: Arc::clone(keys),
            next_keys,
            max_filter_bytes: self.max_filter_bytes,
            tables,
            delayed,
            retired: self.retired.clone(),
        })
    }

    /// If the keys of this state are to be added to a filter, returns that task. Each task is returned once. Until it is
    /// done, lookups of missing keys read the disk.
    pub(crate) fn key_scan(self: &Arc<Self>) -> Option<KeyScan> {
        let filter = self.next_keys.as_ref().unwrap_or(&self.keys);
        filter.begin_filling().then(|| KeyScan {
            base: Arc::clone(self),
            filter: Arc::clone(filter),
        })
    }

    fn write_layer(
        &self,
        transaction: &WriteTransaction,
        layer: &Layer,
    ) -> Result<DelayedChanges, StoreError> {
        for table in Table::ALL {
            if !DelayedChanges::includes(table) {
                write_changes(transaction, table, layer.changes(table))?;
            }
        }
        self.delayed.write(transaction, layer)
    }

    /// Replaces all tables by those of another state and writes a layer over them, in one durable commit. A crash
    /// leaves either the old or the new state.
    pub(crate) fn replace(database: &Database, other: &Self, over: &Layer) -> Result<(), StoreError> {
        Self::commit_with(database, |transaction| {
            DelayedChanges::delete_all(transaction)?;
            for table in Table::ALL {
                transaction
                    .delete_table(table.definition())
                    .doing("empty a table")?;
                let mut open = transaction.open_table(table.definition()).doing("open a table")?;
                let mut written = Ok(());
                other.visit_after(table, None, |key, value| {
                    written = open.insert(key, value).map(drop);
                    written.is_ok()
                })?;
                written.doing("write a row")?;
            }
            for table in Table::ALL {
                write_changes(transaction, table, over.changes(table))?;
            }
            Ok(())
        })
    }

    fn commit_with(
        database: &Database,
        write: impl FnOnce(&WriteTransaction) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let mut transaction = database.begin_write().doing("begin writing the state")?;
        transaction
            .set_durability(Durability::Immediate)
            .doing("set the durability of a commit")?;
        // Without quick repair, opening the file after a crash reads all of it.
        transaction.set_quick_repair(true);
        write(&transaction)?;
        transaction.commit().doing("commit the state")
    }

    #[cfg(test)]
    pub(crate) fn get(&self, table: Table, key: &[u8]) -> Result<Option<Arc<[u8]>>, StoreError> {
        self.get_hashed(table, key, DelayedChanges::hash_of(table, key))
    }

    pub(super) fn get_hashed(
        &self,
        table: Table,
        key: &[u8],
        hash: Option<KeyHash>,
    ) -> Result<Option<Arc<[u8]>>, StoreError> {
        if let Some(hash) = hash {
            if !self.keys.may_contain(hash) {
                return Ok(None);
            }
            if let Some(value) = self.delayed.get(table, key, hash) {
                return Ok(value);
            }
        }
        let value = self.tables[table as usize].get(key).doing("read a row")?;
        Ok(value.map(|value| value.value().into()))
    }

    /// Key-value pairs in a range, in ascending order.
    pub(crate) fn range<'a>(
        &'a self,
        table: Table,
        range: (Bound<&[u8]>, Bound<&[u8]>),
    ) -> Result<impl Iterator<Item = Result<Pair, StoreError>> + use<'a>, StoreError> {
        let delayed = self.delayed.range(table, range);
        let delayed = delayed.map(|(key, value)| Ok((key.into(), value.map(Into::into))));
        let rows = self.tables[table as usize]
            .range::<&[u8]>(range)
            .doing("begin a scan")?;
        let rows = rows.map(|row| {
            let (key, value) = row.doing("scan a table")?;
            Ok((key.value().into(), Some(value.value().into())))
        });
        Ok(existing(Merged::new(delayed, rows)))
    }

    /// Passes the rows after a key to `take`, in ascending order, until it returns false.
    pub(crate) fn visit_after(
        &self,
        table: Table,
        after: Option<&[u8]>,
        mut take: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let rows = self.tables[table as usize]
            .range::<&[u8]>(range)
            .doing("begin a scan")?;
        let mut delayed = self.delayed.range(table, range).peekable();
        let mut take = |(key, value): Change<'_>| value.is_none_or(|value| take(key, value));
        for row in rows {
            let (key, value) = row.doing("scan a table")?;
            while let Some(change) = delayed.next_if(|(changed, _)| *changed < key.value()) {
                if !take(change) {
                    return Ok(());
                }
            }
            let changed = delayed.next_if(|(changed, _)| *changed == key.value());
            if !take(changed.unwrap_or((key.value(), Some(value.value())))) {
                return Ok(());
            }
        }
        // Stops at the first change that is not taken.
        delayed.all(take);
        Ok(())
    }

    /// Reads every page of the tables.
    pub(crate) fn read_all(&self) -> Result<(), StoreError> {
        Table::ALL
            .into_iter()
            .try_for_each(|table| self.visit_after(table, None, |_, _| true))
    }

    /// Number of rows in a table without its delayed changes, as older programs would find it.
    pub(crate) fn written_rows(&self, table: Table) -> Result<u64, StoreError> {
        self.tables[table as usize].len().doing("count rows")
    }

    /// Size of these rows on full pages. Reads the whole table.
    pub(crate) fn written_bytes(&self, table: Table) -> Result<u64, StoreError> {
        let stats = self.tables[table as usize].stats().doing("measure a table")?;
        Ok(stats.stored_bytes() + stats.metadata_bytes())
    }

    /// Size of the changes that are not in their tables yet.
    pub(crate) fn delayed_bytes(&self) -> u64 {
        self.delayed.bytes() as u64
    }

    /// Like [`Self::rows`], but ignores the delayed changes of a table that would take long to count.
    pub(crate) fn estimate_rows(&self, table: Table) -> Result<u64, StoreError> {
        match self.written_rows(table)? {
            ..50_000 => self.rows(table),
            written => Ok(written),
        }
    }

    /// Number of rows in a table. Counts them one by one if some changes are delayed.
    pub(crate) fn rows(&self, table: Table) -> Result<u64, StoreError> {
        if self.delayed.count(table) == 0 {
            return self.written_rows(table);
        }
        let mut rows = 0;
        self.visit_after(table, None, |_, _| {
            rows += 1;
            true
        })?;
        Ok(rows)
    }
}

/// Adds the keys of a state to a filter. This reads whole tables.
pub(crate) struct KeyScan {
    base: Arc<Base>,
    filter: Arc<KeyFilter>,
}

impl KeyScan {
    pub(crate) fn run(self) -> Result<(), StoreError> {
        for table in delayed::TABLES {
            self.base.visit_after(table, None, |key, _| {
                self.filter.add_existing(KeyHash::of(key));
                true
            })?;
        }
        self.filter.complete();
        Ok(())
    }
}

fn open_tables(transaction: &ReadTransaction) -> Result<OpenTables, StoreError> {
    let open = |table: Table| transaction.open_table(table.definition()).doing("open a table");
    Table::ALL.into_iter().map(open).collect()
}

/// Number of keys to expect in a filter.
fn count_keys(tables: &OpenTables, delayed: &DelayedChanges) -> Result<usize, StoreError> {
    let count = |table: Table| {
        let written = tables[table as usize].len().doing("count rows")?;
        Ok(usize::try_from(written)
            .unwrap_or(usize::MAX)
            .saturating_add(delayed.count(table)))
    };
    delayed::TABLES.into_iter().map(count).sum()
}

/// Writes changes to their table. It is fastest if they are sorted.
pub(super) fn write_changes<'a>(
    transaction: &WriteTransaction,
    table: Table,
    changes: impl Iterator<Item = Change<'a>>,
) -> Result<(), StoreError> {
    let mut changes = changes.peekable();
    if changes.peek().is_none() {
        return Ok(());
    }
    let mut open = transaction.open_table(table.definition()).doing("open a table")?;
    for (key, value) in changes {
        match value {
            Some(value) => drop(open.insert(key, value).doing("write a row")?),
            None => drop(open.remove(key).doing("delete a row")?),
        }
    }
    Ok(())
}
