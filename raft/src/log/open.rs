//! Opening the log of a replica, and creating its journal first if it has none.

use std::panic::{AssertUnwindSafe, catch_unwind};

use openraft::type_config::AsyncRuntime;
use zephyrfs_journal::{Journal, Storage as _};

use super::Identity;
use super::database::LogDatabase;
use super::journal::{Header, JournalWriter, load};
use super::tail::Tail;
use crate::disk::{DatabaseKind, Disk, JournalKind};
use crate::error::StoreError;

/// A log that is open for writing.
pub(super) struct OpenedLog<R: AsyncRuntime> {
    pub(super) journal: JournalWriter,
    pub(super) tail: Tail<R>,
}

/// Opens the log of a replica. Creates one with a new identity if there is none.
///
/// # Errors
/// The reason why it cannot be opened.
pub(super) fn open_log<R: AsyncRuntime>(disk: &dyn Disk) -> Result<OpenedLog<R>, StoreError> {
    if disk.journal(JournalKind::Log)?.is_none() {
        // The database library panics on some damage.
        catch_unwind(AssertUnwindSafe(|| create_journal::<R>(disk))).unwrap_or_else(|_| {
            Err(StoreError::Damaged {
                path: disk.name(DatabaseKind::Log),
                reason: "the database library panicked".to_owned(),
            })
        })?;
    }
    let directory = disk
        .journal(JournalKind::Log)?
        .ok_or_else(|| StoreError::Deleted {
            path: disk.log_name(),
        })?;
    // The process that renamed the journal may have ended before it synced the directory. A power cut could then bring back the
    // previous log, without the votes that are stored here from now on.
    disk.sync_directory()?;
    let path = directory.path("");
    let journal = Journal::open(directory, disk.segment_bytes())?;
    if journal.has_torn_tail() {
        tracing::info!(path, "Removed an incomplete write at the end of the Raft log");
    }
    let (header, tail) = load::<R>(&journal.reader(), &path)?;
    // Beside a journal, these are leftovers.
    if disk.exists(DatabaseKind::Log)? {
        disk.remove(DatabaseKind::Log)?;
    }
    if disk.journal(JournalKind::Replacement)?.is_some() {
        disk.remove_journal(JournalKind::Replacement)?;
    }
    let journal = JournalWriter::new(journal, header);
    Ok(OpenedLog { journal, tail })
}

/// Creates the journal from the log of an old release, from the replacement of lost data, or for a new replica.
fn create_journal<R: AsyncRuntime>(disk: &dyn Disk) -> Result<(), StoreError> {
    let database = LogDatabase::lock(disk)?;
    if disk.journal(JournalKind::Log)?.is_some() {
        // Another process was faster.
        return Ok(());
    }
    if let Some(header) = database.header()? {
        let entries = database.entries(header.first_index())?;
        let mut journal = JournalWriter::create::<R>(disk, header)?;
        journal.append_encoded(entries)?;
        journal.publish(disk, JournalKind::Log)?;
        tracing::info!(path = disk.log_name(), "Moved the Raft log to a journal");
        return Ok(());
    }
    database.refuse_import()?;
    if disk.journal(JournalKind::Replacement)?.is_some() {
        return disk.rename_journal(JournalKind::Replacement, JournalKind::Log);
    }
    let header = Header::new(Identity::mint::<R>());
    JournalWriter::create::<R>(disk, header)?.publish(disk, JournalKind::Log)
}
