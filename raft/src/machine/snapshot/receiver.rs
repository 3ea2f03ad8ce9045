//! Receives one snapshot at a time. A newer snapshot replaces an older one.

use std::sync::Arc;

use futures::channel::mpsc;
use parking_lot::{Mutex, MutexGuard};

use super::error::ReceiveError;
use super::incoming::{IncomingSnapshot, WriterHandle};
use super::incoming_file::{FileLease, IncomingFile};
use super::part::SnapshotId;
use super::writer::{SnapshotWriter, StateOptions};
use crate::disk::Disk;
use crate::error::StoreError;
use crate::workers::Workers;

/// Number of parts that may wait for the disk. The worker holds one more.
pub(super) const PARTS_WAITING: usize = 4;

/// Receives the snapshots of a replica.
pub(crate) struct SnapshotReceiver {
    file: Arc<IncomingFile>,
    workers: Arc<dyn Workers>,
    /// Cache size of the database that replaces the state.
    pub(in crate::machine) cache_size: usize,
    /// The last snapshot and its writer, which may have stopped.
    last: Mutex<Option<(SnapshotId, WriterHandle)>>,
}

impl SnapshotReceiver {
    pub(crate) fn new(disk: Arc<dyn Disk>, workers: Arc<dyn Workers>, cache_size: usize) -> Self {
        Self {
            file: Arc::new(IncomingFile::new(disk)),
            workers,
            cache_size,
            last: Mutex::default(),
        }
    }

    /// Starts to receive a snapshot for the replica `raft_id`, or resumes it.
    ///
    /// # Errors
    /// [`ReceiveError`].
    pub(crate) async fn begin(&self, id: SnapshotId, raft_id: u64) -> Result<IncomingSnapshot, ReceiveError> {
        let writer = self.writer(id, raft_id)?;
        IncomingSnapshot::resume(writer).await
    }

    /// Returns the running writer of this snapshot, or starts one.
    fn writer(&self, id: SnapshotId, raft_id: u64) -> Result<WriterHandle, ReceiveError> {
        let mut last = self.last();
        if let Some((last_id, writer)) = &*last
            && *last_id == id
            && !writer.is_closed()
            && self.file.is_receiving()
        {
            return Ok(writer.clone());
        }
        // Dropping its last sender ends the previous writer.
        *last = None;
        let lease = self.file.lease()?;
        let (requests, taken) = mpsc::channel(PARTS_WAITING - 1);
        let writer = WriterHandle::new(requests);
        *last = Some((id, writer.clone()));
        drop(last);
        let options = StateOptions {
            raft_id,
            cache_size: self.cache_size,
            workers: Arc::clone(&self.workers),
        };
        let work = SnapshotWriter::run(lease, id, options, taken, writer.failure());
        self.workers
            .start("snapshot", Box::pin(work))
            .map_err(|source| StoreError::File {
                doing: "start the writer thread of",
                path: self.file.path(),
                source,
            })?;
        Ok(writer)
    }

    /// Lends the file of incoming snapshots until the next one needs it.
    pub(in crate::machine) fn lend_file(&self) -> Result<FileLease, ReceiveError> {
        self.file.lease_if_unused()
    }

    /// Ends the writer of a partial snapshot, which deletes it.
    pub(crate) fn abandon(&self) {
        *self.last() = None;
    }

    /// Rejects all further snapshots and deletes a partial one.
    pub(crate) fn close(&self) -> Result<(), StoreError> {
        let mut last = self.last();
        *last = None;
        self.file.close()
    }

    fn last(&self) -> MutexGuard<'_, Option<(SnapshotId, WriterHandle)>> {
        self.last.lock()
    }
}
