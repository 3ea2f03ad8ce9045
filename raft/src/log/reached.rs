//! How far the log reached when its replica failed.
//!
//! The state is written only once a second, and not after a failure. So it cannot show that a copy which replaced the log lacks
//! the last entries.

use redb::StorageBackend as _;

use crate::disk::{DatabaseKind, Disk};
use crate::error::StoreError;

/// Records that the replica `raft_id` has stored all entries up to `index`.
///
/// # Errors
/// The reason why it cannot be written.
pub(crate) fn record_reached(disk: &dyn Disk, raft_id: u64, index: u64) -> Result<(), StoreError> {
    let file = disk.open(DatabaseKind::Reached)?;
    let content = [raft_id, index].map(u64::to_le_bytes);
    let content = content.as_flattened();
    file.set_len(content.len() as u64)
        .and_then(|()| file.write(0, content))
        .and_then(|()| file.sync_data())
        .map_err(|source| file_error(disk, "write", source))
}

/// Returns the index that was recorded for this replica.
///
/// # Errors
/// The reason why it cannot be read.
pub(crate) fn reached(disk: &dyn Disk, raft_id: u64) -> Result<Option<u64>, StoreError> {
    if !disk.exists(DatabaseKind::Reached)? {
        return Ok(None);
    }
    let file = disk.open(DatabaseKind::Reached)?;
    let unreadable = |source| file_error(disk, "read", source);
    let mut content = [[0; 8]; 2];
    // The failure may have been a full disk.
    if file.len().map_err(unreadable)? != size_of_val(&content) as u64 {
        return Ok(None);
    }
    file.read(0, content.as_flattened_mut()).map_err(unreadable)?;
    let [owner, index] = content.map(u64::from_le_bytes);
    Ok((owner == raft_id).then_some(index))
}

/// Deletes the record once the log was found complete. A later leader may truncate the log below it.
///
/// # Errors
/// The reason why it cannot be deleted.
pub(crate) fn forget_reached(disk: &dyn Disk) -> Result<(), StoreError> {
    if disk.exists(DatabaseKind::Reached)? {
        disk.remove(DatabaseKind::Reached)?;
        disk.sync_directory()?;
    }
    Ok(())
}

/// Returns the error for a log that ends at `last`, although the replica has stored all entries up to `stored`.
pub(crate) fn older_log(disk: &dyn Disk, last: u64, stored: u64) -> StoreError {
    let path = format!("the Raft log beside {}", disk.name(DatabaseKind::State));
    StoreError::OlderCopy { path, last, stored }
}

fn file_error(disk: &dyn Disk, doing: &'static str, source: std::io::Error) -> StoreError {
    let path = disk.name(DatabaseKind::Reached);
    StoreError::File { doing, path, source }
}
