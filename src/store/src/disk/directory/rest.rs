//! Lets an idle disk spin down. While it *rests*, the node's own jobs write nothing to it, and read only what the kernel has cached.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::Directory;

#[derive(Debug, Default)]
pub(super) struct Rest {
    is_resting: AtomicBool,
    was_used: AtomicBool,
    /// Free bytes at the last look.
    available: Mutex<Option<u64>>,
}

impl Directory {
    pub(crate) fn is_resting(&self) -> bool {
        self.rest.is_resting.load(Ordering::Relaxed)
    }

    pub(crate) fn set_resting(&self, is_resting: bool) {
        self.rest.is_resting.store(is_resting, Ordering::Relaxed);
    }

    /// Records work that has woken the disk, or a failure that needs a check.
    pub(crate) fn note_use(&self) {
        self.rest.was_used.store(true, Ordering::Relaxed);
    }

    /// Returns true once after each use.
    pub(crate) fn take_use(&self) -> bool {
        self.rest.was_used.swap(false, Ordering::Relaxed)
    }

    /// Returns false if the disk needs a check, as far as that shows without waking it.
    pub(crate) fn may_rest(&self) -> bool {
        self.is_usable() && !self.refuses_writes() && self.volume.looks_sound()
    }

    /// Returns true if the free space has changed since the last call. Another program may have deleted chunks.
    pub(crate) fn has_space_changed(&self) -> bool {
        let space = self.volume.files.space(&self.volume.root);
        let available = space.ok().map(|space| space.available);
        std::mem::replace(&mut *self.rest.available.lock(), available) != available
    }
}
