//! Bulk loading of sorted rows into an empty database. It is many times faster than single writes and takes half the
//! space.

use std::borrow::Borrow;
use std::ops::Bound;

use redb::{CursorError, Database, Durability, WriteTransaction};

use super::base::{Base, write_changes};
use super::layer::{Change, Table};
use crate::error::{Doing, StoreError};

/// Commit after this many bytes, because a transaction tracks every page that it allocates.
const COMMIT_BYTES: usize = 32 << 20;

/// A database that is being filled. Its content is durable only after the owner makes a durable commit.
pub(crate) struct BulkLoader<D = Database> {
    // Dropped before the database, because an open transaction needs it.
    transaction: Option<WriteTransaction>,
    uncommitted: usize,
    database: D,
}

impl<D: Borrow<Database>> BulkLoader<D> {
    /// Creates the tables.
    pub(crate) fn begin(database: D) -> Result<Self, StoreError> {
        Base::create(database.borrow())?;
        Ok(Self {
            transaction: None,
            uncommitted: 0,
            database,
        })
    }

    /// Appends rows to a table. Their keys must be ascending and greater than the existing ones.
    pub(crate) fn append(&mut self, table: Table, rows: &[(&[u8], &[u8])]) -> Result<(), StoreError> {
        let transaction = self.transaction()?;
        {
            let mut open = transaction.open_table(table.definition()).doing("open a table")?;
            let mut end = open
                .upper_bound_mut(Bound::<&[u8]>::Unbounded)
                .doing("find the end of a table")?;
            for &(key, value) in rows {
                match end.insert_before(key, value) {
                    Err(error @ CursorError::UnorderedKey) => {
                        return Err(StoreError::corrupt(table.name(), error));
                    }
                    inserted => inserted.doing("append rows")?,
                }
            }
            end.close().doing("append rows")?;
        }
        self.count(rows.iter().map(|(key, value)| key.len() + value.len()).sum())
    }

    /// Changes rows that were appended before.
    pub(crate) fn change<'a>(
        &mut self,
        table: Table,
        changes: impl Iterator<Item = Change<'a>>,
    ) -> Result<(), StoreError> {
        let mut bytes = 0;
        let changes = changes.inspect(|(key, value)| bytes += key.len() + value.map_or(0, <[u8]>::len));
        write_changes(self.transaction()?, table, changes)?;
        self.count(bytes)
    }

    fn transaction(&mut self) -> Result<&WriteTransaction, StoreError> {
        let transaction = match self.transaction.take() {
            Some(transaction) => transaction,
            None => {
                let mut transaction = self
                    .database
                    .borrow()
                    .begin_write()
                    .doing("begin writing a snapshot")?;
                transaction
                    .set_durability(Durability::None)
                    .doing("set the durability of a commit")?;
                transaction
            }
        };
        Ok(self.transaction.insert(transaction))
    }

    fn count(&mut self, bytes: usize) -> Result<(), StoreError> {
        self.uncommitted += bytes;
        if self.uncommitted > COMMIT_BYTES {
            self.commit()?;
        }
        Ok(())
    }

    /// Returns the filled database. Its content is still not durable.
    pub(crate) fn end(mut self) -> Result<D, StoreError> {
        self.commit()?;
        Ok(self.database)
    }

    fn commit(&mut self) -> Result<(), StoreError> {
        self.uncommitted = 0;
        match self.transaction.take() {
            Some(transaction) => transaction.commit().doing("commit part of a snapshot"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use redb::backends::InMemoryBackend;
    use redb::{Database, StorageBackend};

    use super::{BulkLoader, StoreError, Table};

    #[derive(Debug, Default)]
    struct SmallDisk(InMemoryBackend);

    impl StorageBackend for SmallDisk {
        fn len(&self) -> io::Result<u64> {
            self.0.len()
        }

        fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
            self.0.read(offset, out)
        }

        fn set_len(&self, len: u64) -> io::Result<()> {
            if len > 4 << 20 {
                return Err(io::ErrorKind::StorageFull.into());
            }
            self.0.set_len(len)
        }

        fn sync_data(&self) -> io::Result<()> {
            self.0.sync_data()
        }

        fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
            self.0.write(offset, data)
        }
    }

    #[test]
    fn unordered_rows_are_corrupt_but_a_full_disk_is_not() {
        let append = |keys: &[[u8; 4]]| {
            let database = Database::builder()
                .create_with_backend(SmallDisk::default())
                .unwrap();
            let rows: Vec<_> = keys.iter().map(|key| (&key[..], &[0; 1_000][..])).collect();
            BulkLoader::begin(database)
                .unwrap()
                .append(Table::Files, &rows)
                .unwrap_err()
        };
        let error = append(&[[2; 4], [1; 4]]);
        assert!(matches!(error, StoreError::Corrupt { .. }), "{error}");
        let error = append(&(0..20_000).map(u32::to_be_bytes).collect::<Vec<_>>());
        assert!(matches!(error, StoreError::Database { .. }), "{error}");
    }
}
