//! Bulk loading of sorted rows into an empty database. It is many times faster than single writes and takes half the
//! space.

use std::borrow::Borrow;
use std::ops::Bound;

use redb::{Database, Durability, WriteTransaction};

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
                end.insert_before(key, value)
                    .map_err(|error| StoreError::corrupt(table.name(), error))?;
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
