//! Reading the entries of a journal, during writes too.

use std::sync::Arc;

use openraft::type_config::AsyncRuntime;
use parking_lot::RwLock;
use zephyrfs_journal::{Error, Reader};

use super::super::Entry;
use super::super::record::decode_entry;
use crate::error::StoreError;

/// Entries on disk, until the log is closed. They may include purged and truncated ones. Clones share the reader.
#[derive(Clone)]
pub(in crate::log) struct StoredEntries(Arc<RwLock<Option<Reader>>>);

impl StoredEntries {
    pub(super) fn new(reader: Reader) -> Self {
        Self(Arc::new(RwLock::new(Some(reader))))
    }

    /// Waits for reads in progress, and gives up the files. The process may exit before all clones are dropped.
    pub(in crate::log) fn close(&self) {
        *self.0.write() = None;
    }

    /// Passes the entries from `start` to before `end` to `take`, in order, until it returns false. Returns false then.
    ///
    /// # Errors
    /// The reason why an entry cannot be read.
    pub(in crate::log) fn read<R: AsyncRuntime>(
        &self,
        start: u64,
        end: u64,
        take: &mut dyn FnMut(Entry<R>) -> bool,
    ) -> Result<bool, StoreError> {
        let reader = self.0.read();
        let Some(reader) = &*reader else {
            return Err(StoreError::Stopped("the log is closed".to_owned()));
        };
        if start >= end {
            return Ok(true);
        }
        for record in reader.read(start) {
            let record = match record {
                Ok(record) => record,
                // They were purged during the read, so nothing needs them.
                Err(Error::Released { .. }) => return Ok(false),
                Err(error) => return Err(error.into()),
            };
            // Records without a key are not read.
            let index = record.key.unwrap_or(end);
            if index >= end {
                break;
            }
            if !take(decode_entry::<R>(index, &record.payload)?) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
