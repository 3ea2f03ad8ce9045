//! Keeps callers from waiting for a disk that hangs.

use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;

use tokio::time::sleep;

use super::Disks;
use crate::disk::{Directory, DiskError, TICK};

impl Disks {
    /// Lets the time of all watchdogs pass, and takes disks that hang out of use.
    pub(crate) fn tick(&self) {
        for directory in &self.directories {
            let is_overdue = directory.watchdog.tick();
            if directory.fail_if_hung().is_err() && is_overdue {
                self.hangs.send_replace(());
            }
        }
    }

    /// Waits for work on the disks, unless one begins to hang meanwhile. Work on the others gets a moment to finish.
    pub(crate) async fn unless_hung<T>(&self, work: impl Future<Output = T>) -> Result<T, DiskError> {
        let mut hangs = self.hangs.subscribe();
        let abandoned = async {
            // The sender lives as long as `self`.
            let _is_changed = hangs.changed().await;
            sleep(TICK).await;
        };
        tokio::select! {
            biased;
            result = work => Ok(result),
            () = abandoned => Err(DiskError::Hung),
        }
    }

    /// Returns a check that fails once [`Self::unless_hung`] may have given up. The work has then lost the lock of its chunk, and must
    /// not go on to change other disks.
    pub(crate) fn guard(&self) -> impl Fn() -> Result<(), DiskError> + use<> {
        let hangs = self.hangs.subscribe();
        move || {
            if hangs.borrow().has_changed() {
                Err(DiskError::Hung)
            } else {
                Ok(())
            }
        }
    }

    /// Checks a disk on a thread of its own, so that the node starts even if the disk hangs. With `counts_time`, no job does that yet.
    pub(super) fn check_in_time(
        self: &Arc<Self>,
        directory: &Arc<Directory>,
        counts_time: bool,
    ) -> Result<(), DiskError> {
        let (disks, checked, (sender, result)) = (Arc::clone(self), Arc::clone(directory), mpsc::channel());
        thread::Builder::new()
            .spawn(move || sender.send(disks.check(&checked)))
            .map_err(directory.volume.error())?;
        let check_time = self.guard();
        loop {
            match result.recv_timeout(TICK) {
                Ok(checked) => return checked,
                Err(RecvTimeoutError::Timeout) if counts_time => self.tick(),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Err(DiskError::NotReady),
            }
            check_time()?;
        }
    }
}
