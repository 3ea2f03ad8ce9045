//! Released segments that the next ones reuse. Their blocks are allocated and written, so that a sync writes no metadata.

use parking_lot::{Mutex, MutexGuard};

use crate::disk::{Disk, DiskFile};
use crate::error::Error;
use crate::names;
use crate::storage::Access;

/// Released segments become spare files up to this number; others are deleted.
const MAX_SPARES: usize = 2;

/// The spare files of a journal.
pub(crate) struct Spares {
    disk: Disk,
    file_bytes: u64,
    numbers: Mutex<Numbers>,
}

#[derive(Default)]
struct Numbers {
    ready: Vec<u32>,
    last: u32,
}

impl Spares {
    pub(crate) fn new(disk: Disk, file_bytes: u64) -> Self {
        Self {
            disk,
            file_bytes,
            numbers: Mutex::default(),
        }
    }

    /// Finds the spare files that an earlier process left, completes the release of segments before `first_segment`, and
    /// deletes unfinished files.
    pub(crate) fn collect(&self, first_segment: u32) -> Result<(), Error> {
        let mut released = Vec::new();
        for name in self.disk.list()? {
            if name == names::NEW_SEGMENT {
                self.disk.remove(&name)?;
            } else if let Some(number) = names::spare_number(&name) {
                let mut numbers = self.numbers();
                numbers.last = numbers.last.max(number);
                if self.is_usable(&name)? && numbers.ready.len() < MAX_SPARES {
                    numbers.ready.push(number);
                } else {
                    self.disk.remove(&name)?;
                }
            } else if names::segment_number(&name).is_some_and(|number| number < first_segment) {
                released.push(name);
            }
        }
        released.iter().try_for_each(|name| self.recycle(name))
    }

    /// Renames a spare file. Returns `None` if there is none of this size.
    pub(crate) fn take(&self, name: &str, bytes: u64) -> Result<Option<DiskFile>, Error> {
        if bytes != self.file_bytes {
            return Ok(None);
        }
        let Some(number) = self.numbers().ready.pop() else {
            return Ok(None);
        };
        self.disk.rename(&names::spare(number), name)?;
        self.disk.open(name, Access::Write)
    }

    /// Turns a released segment into a spare file, or deletes it.
    pub(crate) fn recycle(&self, name: &str) -> Result<(), Error> {
        if self.numbers().ready.len() < MAX_SPARES && self.is_usable(name)? {
            self.add(name)
        } else {
            self.disk.remove(name)
        }
    }

    fn add(&self, name: &str) -> Result<(), Error> {
        let mut numbers = self.numbers();
        let number = numbers.last.wrapping_add(1);
        self.disk.rename(name, &names::spare(number))?;
        numbers.last = number;
        numbers.ready.push(number);
        Ok(())
    }

    fn is_usable(&self, name: &str) -> Result<bool, Error> {
        let file = self.disk.open(name, Access::Read)?;
        Ok(file.is_some_and(|file| file.size().is_ok_and(|size| size == self.file_bytes)))
    }

    fn numbers(&self) -> MutexGuard<'_, Numbers> {
        self.numbers.lock()
    }
}
