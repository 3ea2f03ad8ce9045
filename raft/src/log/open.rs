//! Opening the log of a replica, in whichever storage it is.

use std::sync::Arc;

use openraft::type_config::AsyncRuntime;

use super::Identity;
use super::backend::OpenedLog;
use super::database::{CACHE_BYTES, DatabaseBackend, load};
use super::journal::{ToJournal, open_journal};
use crate::disk::{DatabaseKind, Disk, open_database, refuse_bbolt};
use crate::error::StoreError;

/// Opens the log of a replica. Creates one with a new identity if there is none.
///
/// # Errors
/// The reason why it cannot be opened.
pub(super) fn open_log<R: AsyncRuntime>(disk: &dyn Disk) -> Result<OpenedLog<R>, StoreError> {
    let Some(opened) = open_journal::<R>(disk)? else {
        return open_log_database::<R>(disk);
    };
    // Left by a migration that was interrupted after its last step, or created by an older program that did not find a log.
    if disk.exists(DatabaseKind::Log)? {
        disk.remove(DatabaseKind::Log)?;
    }
    Ok(opened)
}

fn open_log_database<R: AsyncRuntime>(disk: &dyn Disk) -> Result<OpenedLog<R>, StoreError> {
    if !disk.exists(DatabaseKind::Log)? {
        // A new log would prevent the import of that file.
        refuse_bbolt(disk)?;
    }
    let path = disk.name(DatabaseKind::Log);
    let database = open_database(disk, DatabaseKind::Log, CACHE_BYTES)?;
    let identity = Identity::load_or_mint::<R>(&database, &path)?;
    let tail = load::<R>(&database)?;
    let database = Arc::new(database);
    let purged = tail.purged.map(|purged| purged.index);
    Ok(OpenedLog {
        identity,
        tail,
        migration: Some(Box::new(ToJournal::new::<R>(
            disk.shared(),
            Arc::clone(&database),
        ))),
        backend: Box::new(DatabaseBackend::new(database, purged)),
    })
}

/// Moves the log of a replica that is not running to a journal. Creates a log if there is none.
#[cfg(test)]
pub(crate) fn prepare_journal<R: AsyncRuntime>(disk: &dyn Disk) {
    if let Some(mut migration) = open_log::<R>(disk).unwrap().migration {
        while !migration.copy_step().unwrap() {}
        drop(migration.finish().unwrap());
    }
}

#[cfg(test)]
mod tests {
    use openraft::TokioRuntime;
    use tempfile::TempDir;

    use super::open_log;
    use crate::disk::{DatabaseKind, Disk, Files};
    use crate::error::StoreError;
    use crate::tests::support::{content, disk};

    #[test]
    fn migration_changes_nothing_in_a_directory_that_has_replaced_its_own() {
        let open = |disk: &Files| {
            drop(disk.open(DatabaseKind::State).unwrap());
            open_log::<TokioRuntime>(disk).unwrap().migration.unwrap()
        };
        for is_copied in [false, true] {
            let directory = TempDir::new().unwrap();
            let [own, other, trash] = ["own", "other", "trash"].map(|name| directory.path().join(name));
            let mut migration = open(&disk(&own));
            // The other replica was stopped during its own migration.
            assert!(open(&disk(&other)).copy_step().unwrap());
            let before = content(&other);
            assert!(!is_copied || migration.copy_step().unwrap());
            std::fs::rename(&own, trash).unwrap();
            std::fs::rename(other, &own).unwrap();
            let refused = if is_copied {
                migration.finish().map(drop)
            } else {
                migration.copy_step().map(drop)
            };
            assert!(matches!(refused, Err(StoreError::Deleted { .. })), "{refused:?}");
            assert!(content(&own) == before);
        }
    }
}
