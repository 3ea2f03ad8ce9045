//! The check, which decides if a disk can be used.

use std::io;
use std::sync::OnceLock;

use rand::seq::IndexedRandom as _;

use super::{Directory, Finding};
use crate::disk::disk_state::CheckChange;
use crate::disk::error::DiskError;

impl Directory {
    /// Checks if the disk is there and can be written, and logs changes. The error says why it cannot be used.
    pub(crate) fn check(&self, node_id: &OnceLock<String>) -> Result<(), DiskError> {
        // An earlier check may be stuck with the lock.
        self.fail_if_hung()?;
        let _checking = self.checking.lock();
        let checked = self.attach_and_probe(node_id);
        self.fail_if_hung()?;
        match &checked {
            Err(error) if error.is_inconclusive() => return checked,
            // A disk that disappears during its check would otherwise pass for a read-only one.
            Err(_) => self.volume.detach_if_absent(),
            Ok(()) if self.state.is_usable() => {}
            Ok(()) => {
                // The chunks may have changed while the disk was out of use. Their old totals must never count.
                self.totals.forget();
                self.state.put_in_use();
            }
        }
        let disk = self.volume.root.display();
        match self.state.note_check(&checked) {
            CheckChange::Unchanged => {}
            CheckChange::Failed(error) => {
                tracing::error!(%error, %disk, "A disk cannot be used; its chunks are copied elsewhere. Replace it, or mount it again");
            }
            CheckChange::Recovered => {
                tracing::info!(%disk, "A disk can be used again");
                self.bad_copies.retry_failed();
            }
        }
        checked
    }

    /// Takes a disk that hangs out of use. Waits for no lock that a stuck thread may hold.
    pub(crate) fn fail_if_hung(&self) -> Result<(), DiskError> {
        if !self.watchdog.hangs() {
            return Ok(());
        }
        let is_new = self.state.note_hang();
        if is_new {
            tracing::error!(disk = %self.volume.root.display(), "A disk does not answer; its chunks are copied elsewhere. Check it and its cable, or raise --disk-timeout if it is only slow");
        }
        Err(DiskError::Hung)
    }

    fn attach_and_probe(&self, node_id: &OnceLock<String>) -> Result<(), DiskError> {
        let is_newly_attached = self.volume.attach(node_id)?;
        if is_newly_attached {
            self.state.take_out_of_use();
            self.restore_findings();
        }
        for id in self.bad_copies.forbidden() {
            self.verify(id)?;
        }
        self.look_for_recovery()?;
        if self.bad_copies.are_too_many() {
            let error = io::Error::other("too many chunks cannot be read");
            return Err(self.volume.error()(error));
        }
        // The second attempt restores directories that the first one missed.
        match self.volume.probe().or_else(|_| self.volume.probe()) {
            // A full disk still keeps its chunks.
            Err(error @ DiskError::Full) => self.note_failed_write(&error, 0),
            Err(error) => return Err(error),
            Ok(()) => self.retry_refused_write(),
        }
        Ok(())
    }

    /// Tries one unreadable chunk, less and less often. Reads can fail and recover without any probe noticing.
    fn look_for_recovery(&self) -> Result<(), DiskError> {
        let candidates = self.bad_copies.count_check();
        let Some(&id) = self.volume.random.draw(|rng| candidates.choose(rng)) else {
            return Ok(());
        };
        if let Finding::Good { .. } = self.verify(id)? {
            self.bad_copies.retry_failed();
        }
        Ok(())
    }
}
