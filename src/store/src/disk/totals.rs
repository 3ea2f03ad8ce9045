//! Number and size of the chunks on a disk.

use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

/// Chunks of one or more directories.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    pub(crate) chunks: u64,
    pub(crate) bytes: u64,
}

/// Totals of each directory below `chunks`.
#[derive(Debug)]
pub(super) struct TotalsByPrefix {
    /// Never locked during I/O, so that a disk that hangs cannot block readers.
    totals: Mutex<Vec<Option<Totals>>>,
    directories: Vec<Mutex<()>>,
}

impl TotalsByPrefix {
    /// Nothing is known before the first scan.
    pub(super) fn unknown() -> Self {
        Self {
            totals: Mutex::new(vec![None; 256]),
            directories: (0..=u8::MAX).map(|_| Mutex::default()).collect(),
        }
    }

    /// Keeps others from changing the files of a directory.
    pub(super) fn lock(&self, prefix: u8) -> MutexGuard<'_, ()> {
        self.directories[usize::from(prefix)].lock()
    }

    pub(super) fn of(&self, prefix: u8) -> MappedMutexGuard<'_, Option<Totals>> {
        MutexGuard::map(self.totals.lock(), |all| &mut all[usize::from(prefix)])
    }

    /// Forgets all totals, because the disk may have changed.
    pub(super) fn forget(&self) {
        for prefix in 0..=u8::MAX {
            let _unchanging = self.lock(prefix);
            *self.of(prefix) = None;
        }
    }

    /// Returns the totals of the disk; `None` if it was not scanned completely yet.
    pub(super) fn sum(&self) -> Option<Totals> {
        self.totals
            .lock()
            .iter()
            .try_fold(Totals::default(), |sum, totals| {
                totals.map(|totals| Totals {
                    chunks: sum.chunks + totals.chunks,
                    bytes: sum.bytes + totals.bytes,
                })
            })
    }
}
