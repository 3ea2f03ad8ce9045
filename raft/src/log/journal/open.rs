//! Opening the journal of a replica.

use openraft::type_config::AsyncRuntime;
use zephyrfs_journal::{Journal, Storage};

use super::super::backend::OpenedLog;
use super::{JournalBackend, load};
use crate::disk::{Disk, JournalKind};
use crate::error::StoreError;

/// Opens the journal if it is the log of this replica.
///
/// # Errors
/// The reason why it cannot be opened.
pub(in crate::log) fn open_journal<R: AsyncRuntime>(
    disk: &dyn Disk,
) -> Result<Option<OpenedLog<R>>, StoreError> {
    let Some(directory) = disk.journal(JournalKind::Log)? else {
        return Ok(None);
    };
    // The process that renamed the journal may have ended before it synced the directory. A power cut could then bring back the
    // previous log, without the votes that are stored here from now on.
    disk.sync_directory()?;
    let path = directory.path("");
    let journal = Journal::open(directory, disk.segment_bytes())?;
    if journal.has_torn_tail() {
        tracing::info!(path, "Removed an incomplete write at the end of the Raft log");
    }
    let (header, tail) = load::<R>(&journal.reader(), &path)?;
    Ok(Some(OpenedLog {
        identity: header.identity.clone(),
        tail,
        backend: Box::new(JournalBackend::new(journal, header)),
        migration: None,
    }))
}
