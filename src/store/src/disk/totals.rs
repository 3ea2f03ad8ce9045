//! Number and size of the chunks on a disk.

use parking_lot::{Mutex, MutexGuard};

/// Chunks of one or more directories.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    pub(crate) chunks: u64,
    pub(crate) bytes: u64,
}

/// Totals of each directory below `chunks`. While one is locked, its files do not change.
#[derive(Debug)]
pub(super) struct TotalsByPrefix(Vec<Mutex<Option<Totals>>>);

impl TotalsByPrefix {
    /// Nothing is known before the first scan.
    pub(super) fn unknown() -> Self {
        Self((0..=u8::MAX).map(|_| Mutex::default()).collect())
    }

    pub(super) fn lock(&self, prefix: u8) -> MutexGuard<'_, Option<Totals>> {
        self.0[usize::from(prefix)].lock()
    }

    /// Forgets all totals, because the disk may have changed.
    pub(super) fn forget(&self) {
        for prefix in 0..=u8::MAX {
            *self.lock(prefix) = None;
        }
    }

    /// Returns the totals of the disk; `None` if it was not scanned completely yet.
    pub(super) fn sum(&self) -> Option<Totals> {
        (0..=u8::MAX).try_fold(Totals::default(), |sum, prefix| {
            let totals = (*self.lock(prefix))?;
            Some(Totals {
                chunks: sum.chunks + totals.chunks,
                bytes: sum.bytes + totals.bytes,
            })
        })
    }
}
