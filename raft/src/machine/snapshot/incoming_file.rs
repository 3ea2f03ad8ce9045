//! The file of an incoming snapshot, which one snapshot at a time uses.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::error::ReceiveError;
use crate::disk::{CheckedDatabase, DatabaseKind, Disk};
use crate::error::StoreError;

/// The file of incoming snapshots. A newer snapshot takes it from an older one.
pub(super) struct IncomingFile {
    disk: Arc<dyn Disk>,
    current: Mutex<Current>,
}

struct Current {
    /// Incremented with every snapshot, so that an older one cannot change the files of a newer one.
    number: u64,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Empty,
    Receiving,
    /// The snapshot is complete and waiting to be installed.
    Complete,
    Closed,
}

impl IncomingFile {
    pub(super) fn new(disk: Arc<dyn Disk>) -> Self {
        let current = Current {
            number: 0,
            stage: Stage::Empty,
        };
        Self {
            disk,
            current: Mutex::new(current),
        }
    }

    /// Name of the file in messages.
    pub(super) fn path(&self) -> String {
        self.disk.name(DatabaseKind::Incoming)
    }

    /// Returns true if a snapshot is being received.
    pub(super) fn is_receiving(&self) -> bool {
        self.current().stage == Stage::Receiving
    }

    /// Empties the file for a new snapshot, which replaces one that is being received.
    pub(super) fn lease(self: &Arc<Self>) -> Result<FileLease, ReceiveError> {
        self.lease_if(|_| true)
    }

    /// Returns the file unless a snapshot uses it.
    pub(super) fn lease_if_unused(self: &Arc<Self>) -> Result<FileLease, ReceiveError> {
        self.lease_if(|stage| stage == Stage::Empty)
    }

    fn lease_if(self: &Arc<Self>, may_take: fn(Stage) -> bool) -> Result<FileLease, ReceiveError> {
        let mut current = self.current();
        match current.stage {
            Stage::Closed => return Err(ReceiveError::Stopping),
            Stage::Complete => return Err(ReceiveError::Busy),
            stage if !may_take(stage) => return Err(ReceiveError::Busy),
            Stage::Receiving | Stage::Empty => {}
        }
        current.number += 1;
        current.stage = Stage::Empty;
        self.disk.discard_incoming()?;
        current.stage = Stage::Receiving;
        Ok(FileLease {
            file: Arc::clone(self),
            number: current.number,
        })
    }

    /// Rejects all further snapshots and deletes a partial one.
    pub(super) fn close(&self) -> Result<(), StoreError> {
        let mut current = self.current();
        current.number += 1;
        current.stage = Stage::Closed;
        self.disk.discard_incoming()
    }

    fn current(&self) -> MutexGuard<'_, Current> {
        self.current.lock()
    }
}

/// The right to use the file of an incoming snapshot. Dropping it deletes the file, unless a newer snapshot uses it.
pub(in crate::machine) struct FileLease {
    file: Arc<IncomingFile>,
    number: u64,
}

impl FileLease {
    /// Name of the file in messages.
    pub(super) fn path(&self) -> String {
        self.file.path()
    }

    /// Returns true if no newer snapshot has started.
    pub(in crate::machine) fn is_valid(&self) -> bool {
        self.file.current().number == self.number
    }

    /// Opens the file, which is empty or has the content written so far.
    pub(in crate::machine) fn open(&self, cache_size: usize) -> Result<CheckedDatabase, ReceiveError> {
        let _current = self.valid()?;
        Ok(self.file.disk.open_incoming(cache_size)?)
    }

    /// Marks the snapshot as complete. No other snapshot can start until this one is installed or dropped.
    pub(in crate::machine) fn complete(&self) -> Result<(), ReceiveError> {
        self.valid()?.stage = Stage::Complete;
        Ok(())
    }

    /// Replaces the state's file by this one.
    pub(in crate::machine) fn promote(&self) -> Result<(), StoreError> {
        let mut current = self
            .valid()
            .map_err(|error| StoreError::Stopped(error.to_string()))?;
        self.file.disk.promote_incoming()?;
        current.number += 1;
        current.stage = Stage::Empty;
        Ok(())
    }

    fn valid(&self) -> Result<MutexGuard<'_, Current>, ReceiveError> {
        let current = self.file.current();
        if current.number == self.number {
            Ok(current)
        } else {
            Err(ReceiveError::Superseded)
        }
    }
}

impl Drop for FileLease {
    fn drop(&mut self) {
        let Ok(mut current) = self.valid() else { return };
        current.stage = Stage::Empty;
        if let Err(error) = self.file.disk.discard_incoming() {
            tracing::warn!(%error, "Cannot delete a partial snapshot; the next start retries");
        }
    }
}
