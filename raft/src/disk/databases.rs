//! Operations that involve several files of a disk.

use zephyrfs_journal::Storage as _;

use super::open::{CheckedDatabase, open_checked};
use super::{DatabaseKind, Disk, JournalKind};
use crate::error::StoreError;

impl dyn Disk {
    /// Name of the log in messages.
    pub(crate) fn log_name(&self) -> String {
        match self.journal(JournalKind::Log) {
            Ok(Some(journal)) => journal.path(""),
            Ok(None) | Err(_) => self.name(DatabaseKind::Log),
        }
    }

    /// Opens the database of an incoming snapshot; creates it if it does not exist.
    ///
    /// # Errors
    /// The reason, with advice for the operator.
    pub(crate) fn open_incoming(&self, cache_size: usize) -> Result<CheckedDatabase, StoreError> {
        open_checked(self, DatabaseKind::Incoming, cache_size)
    }

    /// Deletes the database of an incoming snapshot.
    ///
    /// # Errors
    /// [`StoreError::File`].
    pub(crate) fn discard_incoming(&self) -> Result<(), StoreError> {
        self.remove(DatabaseKind::Incoming)?;
        self.remove(DatabaseKind::IncomingChecksums)
    }

    /// Replaces the state by the received snapshot. When this returns, a power cut cannot undo it. Open readers of the
    /// old state continue to read it.
    ///
    /// # Errors
    /// [`StoreError::File`]. After a power cut, the state is then either the old or the new one.
    pub(crate) fn promote_incoming(&self) -> Result<(), StoreError> {
        self.rename(DatabaseKind::Incoming, DatabaseKind::State)?;
        // After a crash in between, the checksums are those of another database, which the next start notices.
        self.rename(DatabaseKind::IncomingChecksums, DatabaseKind::Checksums)?;
        self.sync_directory()
    }

    /// Deletes the files that keep a replica from starting on its data.
    ///
    /// # Errors
    /// [`StoreError::File`].
    pub(crate) fn remove_marks(&self) -> Result<(), StoreError> {
        let marks = [
            DatabaseKind::Outvoted,
            DatabaseKind::Yielded,
            DatabaseKind::Ahead,
            DatabaseKind::Reached,
        ];
        marks.into_iter().try_for_each(|mark| self.remove(mark))
    }
}
