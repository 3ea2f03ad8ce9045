//! Gives disk space back by copying the state into a new file, because redb compacts only a database without readers.
//!
//! The writer of the state copies a few rows at a time from its last commit, and repeats each later commit for the rows that it has
//! copied. So the copy equals the state when it reaches the end, and commands are applied all the time.

use super::snapshot::{FileLease, ReceiveError};
use crate::disk::CheckedDatabase;
use crate::error::{Doing, StoreError};
use crate::kv::{Base, BulkLoader, Layer, Table};

/// Small, because most pages are written only once and in order.
const CACHE_BYTES: usize = 16 << 20;

/// Bytes that are held in memory at once.
const BATCH_BYTES: usize = 1 << 20;

/// A partial copy of the state.
pub(super) struct Compaction {
    // Dropped before the lease: the database must be closed before its file is deleted.
    copy: BulkLoader,
    /// Number of tables that are complete, and the last copied key of the next one.
    complete: u8,
    last: Option<Vec<u8>>,
    lease: FileLease,
}

impl Compaction {
    pub(super) fn begin(lease: FileLease) -> Result<Self, ReceiveError> {
        Ok(Self {
            copy: BulkLoader::begin(lease.open(CACHE_BYTES)?.database)?,
            complete: 0,
            last: None,
            lease,
        })
    }

    /// Copies about `bytes` of the last commit. Returns true if all rows are copied.
    pub(super) fn step(&mut self, base: &Base, mut bytes: usize) -> Result<bool, ReceiveError> {
        if !self.lease.is_valid() {
            return Err(ReceiveError::Superseded);
        }
        while let Some(table) = Table::from_number(self.complete) {
            if bytes == 0 {
                return Ok(false);
            }
            let (mut rows, mut taken) = (Vec::new(), 0);
            base.visit_after(table, self.last.as_deref(), |key, value| {
                rows.push((key.to_vec(), value.to_vec()));
                taken += key.len() + value.len();
                taken < bytes.min(BATCH_BYTES)
            })?;
            bytes = bytes.saturating_sub(taken);
            let batch: Vec<_> = rows.iter().map(|(key, value)| (&key[..], &value[..])).collect();
            self.copy.append(table, &batch)?;
            self.last = rows.pop().map(|(key, _)| key);
            self.complete += u8::from(self.last.is_none());
        }
        Ok(true)
    }

    /// Repeats a commit of the state.
    pub(super) fn follow(&mut self, layer: &Layer) -> Result<(), StoreError> {
        for table in Table::ALL.into_iter().take(self.complete.into()) {
            self.copy.change(table, layer.changes(table))?;
        }
        let (Some(table), Some(last)) = (Table::from_number(self.complete), &self.last) else {
            return Ok(());
        };
        self.copy.change(
            table,
            layer.changes(table).take_while(|(key, _)| *key <= &last[..]),
        )
    }

    /// Makes the complete copy of `base` durable, and opens it as a state.
    pub(super) fn finish(
        self,
        base: &Base,
        cache_size: usize,
    ) -> Result<(CheckedDatabase, FileLease), ReceiveError> {
        let database = self.copy.end()?;
        let copy = Base::last(&database)?;
        for table in Table::ALL {
            if copy.rows(table)? != base.rows(table)? {
                return Err(ReceiveError::Invalid(format!(
                    "the copy of {} has a different number of rows",
                    table.name()
                )));
            }
        }
        // The first durable commit. It includes all rows.
        drop(copy.commit(&database, &Layer::default())?);
        drop(copy);
        database.close().doing("close the copy of the state")?;
        let opened = self.lease.open(cache_size)?;
        self.lease.complete()?;
        Ok((opened, self.lease))
    }
}
