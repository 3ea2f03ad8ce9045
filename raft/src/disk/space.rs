//! Free space of a disk.
//!
//! A process whose disk is full cannot even delete files. So a part of the disk is reserved: first for everything but new
//! files, and the rest for what a running process needs.

use std::io;
use std::path::Path;

/// Share of a disk that is reserved, as a divisor, and the limits of the reserve in bytes. On small disks, it is larger.
const SHARE: u64 = 20;
const MIN_RESERVE: u64 = 64 << 20;
const MAX_RESERVE: u64 = 1 << 30;

/// The minimum applies only up to this share of a disk, as a divisor.
const MAX_SHARE: u64 = 4;

/// Part of the reserve that only a running process may use, as a divisor.
const LAST_SHARE: u64 = 4;

/// With fewer free inodes, a disk counts as full: a snapshot and a new segment of the log need several files.
const MIN_INODES: u64 = 4;

/// Free space of a disk, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    /// Space that is left.
    pub available: u64,
    /// Space that new files must not use.
    pub reserve: u64,
}

impl DiskSpace {
    /// A disk without a limit.
    pub const UNLIMITED: Self = Self {
        available: u64::MAX,
        reserve: 0,
    };

    /// Reads the free space of the disk with a path.
    ///
    /// # Errors
    /// If the path does not exist.
    pub fn of(path: &Path) -> io::Result<Self> {
        let found = rustix::fs::statvfs(path)?;
        // Some file systems have no fixed number of inodes.
        let has_inodes = found.f_files == 0 || found.f_favail >= MIN_INODES;
        Ok(Self {
            available: if has_inodes {
                found.f_bavail.saturating_mul(found.f_frsize)
            } else {
                0
            },
            reserve: reserve(found.f_blocks.saturating_mul(found.f_frsize)),
        })
    }

    /// Describes what is left, for messages.
    pub(crate) fn left(&self) -> String {
        match self.available {
            0 => "no blocks or no inodes".to_owned(),
            bytes => format!("{} MiB", bytes >> 20),
        }
    }

    /// Returns true if files can be registered.
    pub const fn has_room(&self) -> bool {
        self.available >= self.reserve
    }

    /// Returns the bytes that a new state may take beside the old one. It may use more than files, because it frees the old one.
    pub const fn for_snapshot(&self) -> u64 {
        self.available.saturating_sub(self.reserve / 2)
    }

    /// Returns true if the log can grow at all.
    pub const fn has_room_for_log(&self) -> bool {
        self.available >= self.reserve / LAST_SHARE
    }
}

fn reserve(total: u64) -> u64 {
    (total / SHARE)
        .max(MIN_RESERVE.min(total / MAX_SHARE))
        .min(MAX_RESERVE)
}

#[cfg(test)]
mod tests {
    use super::{DiskSpace, reserve};

    #[test]
    fn reserve_fits_the_size_of_the_disk() {
        for (total, expected) in [
            (8 << 20, 2 << 20),
            (256 << 20, 64 << 20),
            (1 << 30, 64 << 20),
            (10 << 30, (10 << 30) / 20),
            (1 << 40, 1 << 30),
        ] {
            assert_eq!(reserve(total), expected, "{total}");
        }
    }

    #[test]
    fn last_part_of_the_reserve_is_not_for_the_log() {
        let left = |available| DiskSpace {
            available,
            reserve: 400,
        };
        assert!(left(400).has_room() && !left(399).has_room());
        assert!(left(100).has_room_for_log() && !left(99).has_room_for_log());
        assert!(DiskSpace::UNLIMITED.has_room());
        assert!(DiskSpace::of("/no/such/path".as_ref()).is_err());
    }
}
