//! Interface between the log and its storage. The writer can replace the storage between two commits.

use std::sync::Arc;

use openraft::type_config::AsyncRuntime;
use parking_lot::RwLock;

use super::tail::Tail;
use super::write::Change;
use super::{Entry, Identity, LogId};
use crate::error::StoreError;

/// A log that was opened.
pub(super) struct OpenedLog<R: AsyncRuntime> {
    pub(super) identity: Identity,
    pub(super) tail: Tail<R>,
    pub(super) backend: Box<dyn Backend<R>>,
    /// `None` if the log is in its final storage.
    pub(super) migration: Option<Box<dyn Migration<R>>>,
}

/// Storage of the log, as its writer uses it.
pub(super) trait Backend<R: AsyncRuntime>: Send {
    /// Stores changes in their order and syncs them. After a crash during the call, the storage has a part of them, from the
    /// first one on.
    ///
    /// `committed` is the committed position to save with them. It is never beyond the last entry.
    ///
    /// # Errors
    /// The reason. Nothing can be written afterwards.
    fn commit(&mut self, changes: &[Change<R>], committed: Option<LogId<R>>) -> Result<(), StoreError>;

    /// Returns true if a commit without changes would remove more purged entries.
    fn is_purging(&self) -> bool {
        false
    }

    /// Called when no commit follows immediately.
    ///
    /// # Errors
    /// The reason. Nothing can be written afterwards.
    fn pause(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Saves the committed position and ends all writes.
    ///
    /// # Errors
    /// The reason. Nothing is lost that a commit has stored.
    fn close(self: Box<Self>, committed: Option<LogId<R>>) -> Result<(), StoreError>;

    /// Returns the entries for reading, during writes too.
    fn entries(&self) -> Box<dyn StoredEntries<R>>;
}

/// Entries in the storage. They may include purged and truncated ones.
pub(super) trait StoredEntries<R: AsyncRuntime>: Send + Sync {
    /// Passes the entries from `start` to before `end` to `take`, in order, until it returns false. Returns false then.
    ///
    /// # Errors
    /// The reason why an entry cannot be read.
    fn read(&self, start: u64, end: u64, take: &mut dyn FnMut(Entry<R>) -> bool) -> Result<bool, StoreError>;
}

/// The current storage for reading, until the log is closed. Clones share it.
pub(super) struct CurrentEntries<R: AsyncRuntime>(Arc<RwLock<Option<Box<dyn StoredEntries<R>>>>>);

impl<R: AsyncRuntime> Clone for CurrentEntries<R> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<R: AsyncRuntime> CurrentEntries<R> {
    pub(super) fn new(backend: &dyn Backend<R>) -> Self {
        Self(Arc::new(RwLock::new(Some(backend.entries()))))
    }

    /// As [`StoredEntries::read`].
    pub(super) fn read(
        &self,
        start: u64,
        end: u64,
        take: &mut dyn FnMut(Entry<R>) -> bool,
    ) -> Result<bool, StoreError> {
        match &*self.0.read() {
            Some(stored) => stored.read(start, end, take),
            None => Err(StoreError::Stopped("the log is closed".to_owned())),
        }
    }

    /// Replaces the storage by one with the same entries.
    pub(super) fn replace(&self, backend: &dyn Backend<R>) {
        // Closing the previous storage syncs it, so that happens after the lock is released.
        let _previous = self.0.write().replace(backend.entries());
    }

    /// Waits for reads in progress, and gives up the storage. The process may exit before all clones are dropped.
    pub(super) fn close(&self) {
        *self.0.write() = None;
    }
}

/// Moves the log to another storage.
pub(super) trait Migration<R: AsyncRuntime>: Send {
    /// Copies some entries. Returns true if the copy is complete. Then [`Migration::finish`] must follow before the next
    /// commit.
    ///
    /// # Errors
    /// The reason why the copy failed. The log can still be used.
    fn copy_step(&mut self) -> Result<bool, StoreError>;

    /// Makes the copy the log.
    ///
    /// # Errors
    /// The reason. It is unknown which of the two is the log, so nothing can be written afterwards.
    fn finish(self: Box<Self>) -> Result<Box<dyn Backend<R>>, StoreError>;
}
