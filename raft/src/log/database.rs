//! The redb database in which releases up to 0.19 began their log.
//!
//! Its content is only read, and converted to a journal when a replica opens it. Until there is a journal, the file is also the
//! lock of the data directory, and has the mark of an unfinished import. Old releases respect both.

use redb::{Database, Durability, ReadOnlyTable, ReadableDatabase, ReadableTable, TableDefinition};
use serde::de::DeserializeOwned;

use super::journal::Header;
use super::record::{decode_log_id, decode_value};
use crate::disk::{DatabaseKind, Disk, open_database, open_database_read_only, refuse_bbolt};
use crate::error::{Doing, StoreError};
use crate::state::LogIdRecord;

/// Entries by index.
const ENTRIES: TableDefinition<'static, u64, &'static [u8]> = TableDefinition::new("entries");
/// Single values by name.
const VALUES: TableDefinition<'static, &'static str, &'static [u8]> = TableDefinition::new("values");

/// The only format that was released.
const FORMAT: u32 = 3;

const FORMAT_KEY: &str = "format";
const IDENTITY_KEY: &str = "identity";
const VOTE_KEY: &str = "vote";
const COMMITTED_KEY: &str = "committed";
const PURGED_KEY: &str = "purged";
/// Exists during an import and after an interrupted one. A replica does not start on incomplete data.
const IMPORTING_KEY: &str = "importing";

/// Each page is read once.
const CACHE_BYTES: usize = 8 << 20;

/// The open database. No other process can open it while this value exists.
pub(super) struct LogDatabase {
    database: Database,
    path: String,
}

impl LogDatabase {
    /// Opens the database, or creates an empty one.
    ///
    /// # Errors
    /// [`StoreError::Locked`], or another reason why it cannot be opened.
    pub(super) fn lock(disk: &dyn Disk) -> Result<Self, StoreError> {
        if !disk.exists(DatabaseKind::Log)? {
            // A new log would prevent the import of that file.
            refuse_bbolt(disk)?;
        }
        Ok(Self {
            database: open_database(disk, DatabaseKind::Log, CACHE_BYTES)?,
            path: disk.name(DatabaseKind::Log),
        })
    }

    /// Opens the database, if there is one, without changing it.
    ///
    /// # Errors
    /// As [`Self::lock`].
    pub(super) fn inspect(disk: &dyn Disk) -> Result<Option<Self>, StoreError> {
        let database = open_database_read_only(disk, DatabaseKind::Log, CACHE_BYTES)?;
        let path = disk.name(DatabaseKind::Log);
        Ok(database.map(|database| Self { database, path }))
    }

    /// Reads everything except the entries. `None` if this is not the log of a replica.
    ///
    /// # Errors
    /// The reason why it cannot be read.
    pub(super) fn header(&self) -> Result<Option<Header>, StoreError> {
        let Some(format) = self.value(FORMAT_KEY)? else {
            return Ok(None);
        };
        StoreError::check_format(&self.path, format, FORMAT..=FORMAT, None)?;
        let Some(identity) = self.value(IDENTITY_KEY)? else {
            return Ok(None);
        };
        let purged: Option<LogIdRecord> = self.value(PURGED_KEY)?;
        let entries = self.entry_table()?;
        let last = entries.last().doing("read the last entry")?;
        let last = last.map(|(index, bytes)| decode_log_id(index.value(), bytes.value()));
        // Purged entries were removed gradually.
        let last = last.transpose()?.into_iter().chain(purged);
        Ok(Some(Header {
            identity,
            vote: self.value(VOTE_KEY)?,
            last: last.max_by_key(|log_id| log_id.index),
            purged,
            committed: self.value(COMMITTED_KEY)?,
        }))
    }

    /// Returns the encoded entries from an index on.
    ///
    /// # Errors
    /// The reason why they cannot be read.
    pub(super) fn entries(
        &self,
        first: u64,
    ) -> Result<impl Iterator<Item = Result<(u64, Vec<u8>), StoreError>> + use<>, StoreError> {
        let entries = self.entry_table()?.range(first..).doing("read the log")?;
        Ok(entries.map(|entry| {
            let (index, bytes) = entry.doing("read the log")?;
            Ok((index.value(), bytes.value().to_vec()))
        }))
    }

    /// Fails if an import is under way, or was interrupted.
    ///
    /// # Errors
    /// [`StoreError::Importing`], or the reason why the mark cannot be read.
    pub(super) fn refuse_import(&self) -> Result<(), StoreError> {
        if self.bytes(IMPORTING_KEY)?.is_none() {
            return Ok(());
        }
        let path = self.path.clone();
        Err(StoreError::Importing { path })
    }

    /// Records durably that an import has started.
    ///
    /// # Errors
    /// The reason why it cannot be written.
    pub(super) fn mark_import(&self) -> Result<(), StoreError> {
        let mut transaction = self.database.begin_write().doing("begin writing the log")?;
        transaction
            .set_durability(Durability::Immediate)
            .doing("ask for a durable commit")?;
        {
            let mut values = transaction.open_table(VALUES).doing("create the log's values")?;
            values
                .insert(IMPORTING_KEY, [].as_slice())
                .doing("write the log's values")?;
        }
        transaction.commit().doing("commit the log")
    }

    fn entry_table(&self) -> Result<ReadOnlyTable<u64, &'static [u8]>, StoreError> {
        let transaction = self.database.begin_read().doing("begin reading the log")?;
        transaction.open_table(ENTRIES).doing("open the log's entries")
    }

    fn value<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, StoreError> {
        self.bytes(key)?.map(|bytes| decode_value(&bytes)).transpose()
    }

    fn bytes(&self, key: &str) -> Result<Option<Vec<u8>>, StoreError> {
        let transaction = self.database.begin_read().doing("begin reading the log")?;
        let values = match transaction.open_table(VALUES) {
            Err(redb::TableError::TableDoesNotExist(_)) => return Ok(None),
            values => values.doing("open the log's values")?,
        };
        let found = values.get(key).doing("read the log's values")?;
        Ok(found.map(|value| value.value().to_vec()))
    }
}

/// Turns the journal of a stopped replica into the database that an old release would have written.
#[cfg(test)]
pub(crate) fn move_to_database(disk: &dyn Disk) {
    use super::record::encode_value;
    use crate::disk::JournalKind;

    let log = super::StoppedLog::open(disk).unwrap().unwrap();
    let header = log.header();
    let old = LogDatabase::lock(disk).unwrap();
    let transaction = old.database.begin_write().unwrap();
    {
        let mut values = transaction.open_table(VALUES).unwrap();
        for (key, value) in [
            (FORMAT_KEY, Some(encode_value(&FORMAT))),
            (IDENTITY_KEY, Some(encode_value(&header.identity))),
            (VOTE_KEY, header.vote.as_ref().map(encode_value)),
            (PURGED_KEY, header.purged.as_ref().map(encode_value)),
            (COMMITTED_KEY, header.committed.as_ref().map(encode_value)),
        ] {
            if let Some(value) = value {
                values.insert(key, &*value.unwrap()).unwrap();
            }
        }
        let mut entries = transaction.open_table(ENTRIES).unwrap();
        for entry in log.encoded_entries(header.first_index()).unwrap() {
            let (index, bytes) = entry.unwrap();
            entries.insert(index, &*bytes).unwrap();
        }
    }
    transaction.commit().unwrap();
    disk.remove_journal(JournalKind::Log).unwrap();
    disk.sync_directory().unwrap();
}
