//! `syncfs` of Linux, where it is as safe as a sync of each file, and fast.

use std::fs::{self, File};
use std::io;
use std::sync::LazyLock;

use procfs_core::{FromRead as _, Meminfo};

use crate::files::SyncAll;

/// Earlier kernels do not report all write errors.
const FIRST_KERNEL: (u32, u32) = (5, 17);

/// The types of ext4 and XFS. On others, such as FUSE, `syncfs` may succeed without reaching the disk.
const FILE_SYSTEMS: [i128; 2] = [0xEF53, 0x5846_5342];

/// With more unwritten data on the machine, `syncfs` could wait long for the writes of other programs.
const MAX_UNWRITTEN_BYTES: u64 = 32 << 20;

#[derive(Debug)]
struct Syncfs(File);

pub(crate) fn handle(file: &File) -> Option<Box<dyn SyncAll>> {
    static REPORTS_ERRORS: LazyLock<bool> = LazyLock::new(|| {
        fs::read_to_string("/proc/sys/kernel/osrelease").is_ok_and(|release| reports_errors(&release))
    });
    let is_suitable = *REPORTS_ERRORS
        && FILE_SYSTEMS.contains(&rustix::fs::fstatfs(file).ok()?.f_type.into())
        && unwritten_bytes()? <= MAX_UNWRITTEN_BYTES;
    let file = is_suitable.then(|| file.try_clone())?.ok()?;
    Some(Box::new(Syncfs(file)))
}

impl SyncAll for Syncfs {
    fn sync(&self) -> io::Result<()> {
        rustix::fs::syncfs(&self.0)?;
        // Without a journal, ext4 writes metadata after it has flushed the disk's cache. Also, `syncfs` succeeds on a file
        // system that an error has made read-only.
        self.0.sync_data()
    }
}

fn reports_errors(release: &str) -> bool {
    let mut numbers = release.split(['.', '-']).map(|part| part.trim().parse().ok());
    numbers.next().flatten().zip(numbers.next().flatten()) >= Some(FIRST_KERNEL)
}

fn unwritten_bytes() -> Option<u64> {
    let memory = Meminfo::from_file("/proc/meminfo").ok()?;
    memory.dirty.checked_add(memory.writeback)
}

#[cfg(test)]
mod tests {
    use super::{handle, reports_errors, unwritten_bytes};

    #[test]
    fn old_and_unknown_kernels_are_not_trusted() {
        for release in ["5.17.0", "6.1.0-18-amd64\n", "6.8-rc1", "10.0\n"] {
            assert!(reports_errors(release), "{release}");
        }
        for release in ["5.15.0-91-generic", "5.4.0", "4.19", "6", ""] {
            assert!(!reports_errors(release), "{release}");
        }
    }

    #[test]
    fn other_file_systems_are_not_trusted() {
        assert!(handle(&std::fs::File::open("/proc/meminfo").unwrap()).is_none());
    }

    #[test]
    fn unwritten_data_of_this_machine_is_known() {
        assert!(unwritten_bytes().is_some());
    }
}
