//! Replacing the data of a replica that has lost a part of it.
//!
//! Such a replica may have forgotten votes and acknowledged entries, so it must not take part under its old identity. It gets an
//! empty log with a new one. The old files are kept under other names until the replica has all data again.

use openraft::type_config::AsyncRuntime;

use super::identity::Identity;
use super::journal::{Header, JournalWriter};
use crate::disk::{DatabaseKind, Disk, JournalKind};
use crate::error::StoreError;

/// Renames the data of a replica and creates an empty log that belongs to the cluster `cluster_id`.
///
/// After a crash, the next start finds either the old data, or the new log with the old state. It handles the first like any
/// lost data, and the second with [`replace_state`].
///
/// # Errors
/// The reason why the files cannot be replaced.
pub(crate) fn replace_data<R: AsyncRuntime>(disk: &dyn Disk, cluster_id: &str) -> Result<(), StoreError> {
    // The new log comes first: creating it fails on a full disk, and the old one may have the only record of the cluster id.
    // A start ignores it while the old log exists.
    let identity = Identity {
        cluster_id: cluster_id.to_owned(),
        ..Identity::mint::<R>()
    };
    disk.remove_journal(JournalKind::Replacement)?;
    JournalWriter::create::<R>(disk, Header::new(identity))?.publish(disk, JournalKind::Replacement)?;
    if disk.journal(JournalKind::Log)?.is_none() {
        replace(disk, DatabaseKind::Log, DatabaseKind::DamagedLog)?;
    } else {
        // A database beside a journal is outdated, and must not take its place.
        disk.remove(DatabaseKind::Log)?;
        disk.sync_directory()?;
        if disk.journal(JournalKind::Damaged)?.is_some() {
            disk.remove_journal(JournalKind::Log)?;
        } else {
            disk.rename_journal(JournalKind::Log, JournalKind::Damaged)?;
        }
    }
    disk.sync_directory()?;
    disk.rename_journal(JournalKind::Replacement, JournalKind::Log)?;
    disk.sync_directory()?;
    replace_state(disk)
}

/// Renames the state.
///
/// # Errors
/// The reason why it cannot be renamed.
pub(crate) fn replace_state(disk: &dyn Disk) -> Result<(), StoreError> {
    replace(disk, DatabaseKind::State, DatabaseKind::DamagedState)?;
    disk.remove(DatabaseKind::Checksums)?;
    disk.remove_marks()?;
    disk.sync_directory()
}

/// Returns true if there is renamed data.
///
/// # Errors
/// The reason why this cannot be found out.
pub(crate) fn has_replaced_data(disk: &dyn Disk) -> Result<bool, StoreError> {
    Ok(disk.journal(JournalKind::Damaged)?.is_some()
        || disk.exists(DatabaseKind::DamagedLog)?
        || disk.exists(DatabaseKind::DamagedState)?)
}

/// Deletes the renamed data.
///
/// # Errors
/// The reason why it cannot be deleted.
pub(crate) fn delete_replaced_data(disk: &dyn Disk) -> Result<(), StoreError> {
    disk.remove_journal(JournalKind::Damaged)?;
    disk.remove(DatabaseKind::DamagedLog)?;
    disk.remove(DatabaseKind::DamagedState)?;
    disk.sync_directory()
}

/// Renames a database if it exists. If there is an earlier replaced one, it is kept instead: the replica has not been complete
/// since then.
fn replace(disk: &dyn Disk, from: DatabaseKind, to: DatabaseKind) -> Result<(), StoreError> {
    if !disk.exists(from)? {
        return Ok(());
    }
    if disk.exists(to)? {
        return disk.remove(from);
    }
    disk.rename(from, to)
}
