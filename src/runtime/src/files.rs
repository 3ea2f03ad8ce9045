//! Operations on files. Tests replace them with a simulation that loses power, fills up and fails.

use std::ffi::OsString;
use std::fmt::Debug;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt as _};
use std::path::Path;

use rustix::fs::Mode;
use rustix::process::{Resource, getrlimit, setrlimit};

use crate::direct;

/// Makes the files and directories that this process creates from now on private to its user.
pub fn keep_private() {
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
}

/// Returns the number of files and connections that this process may have open.
pub fn descriptor_limit() -> usize {
    let limit = getrlimit(Resource::Nofile).current;
    limit
        .and_then(|limit| limit.try_into().ok())
        .unwrap_or(usize::MAX)
}

/// Raises [`descriptor_limit`] as far as allowed. Many systems have a low default for compatibility with old programs.
pub fn raise_descriptor_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        tracing::debug!(%error, "Cannot raise the file descriptor limit");
    }
}

/// The mounted file systems. Content and names are durable only after their sync.
#[expect(missing_docs, reason = "the other methods work like those of `std::fs`")]
pub trait FileSystem: Debug + Send + Sync {
    /// Opens a file for writing, and creates it if it is missing.
    fn create(&self, path: &Path) -> io::Result<Box<dyn OpenFile>>;
    fn open(&self, path: &Path) -> io::Result<Box<dyn OpenFile>>;
    /// Locks a file, and creates it if it is missing. Fails with `WouldBlock` if it is locked.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>>;
    /// Returns the size of a regular file. Anything else is `NotFound`.
    fn size(&self, path: &Path) -> io::Result<u64>;
    /// Returns a number that changes when a file is written or replaced.
    fn revision(&self, path: &Path) -> io::Result<u64>;
    /// Returns true if the last part of the path is a symbolic link or a mount point.
    fn is_link(&self, path: &Path) -> bool;
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Creates a directory unless it exists. Its parent must exist.
    fn create_directory(&self, path: &Path) -> io::Result<()>;
    fn list(&self, directory: &Path) -> io::Result<Vec<OsString>>;
    fn sync_directory(&self, path: &Path) -> io::Result<()>;
    fn space(&self, path: &Path) -> io::Result<Space>;
    /// Returns a number that falls if the file system with `path` is unmounted; 0 on the root file system.
    fn mount_level(&self, path: &Path) -> io::Result<usize>;
}

/// An open file.
#[expect(missing_docs, reason = "the other methods work like those of `std::fs`")]
pub trait OpenFile: Debug + Send {
    fn size(&self) -> io::Result<u64>;
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
    fn write_all_at(&self, content: &[u8], offset: u64) -> io::Result<()>;
    fn set_len(&self, length: u64) -> io::Result<()>;
    fn sync(&self) -> io::Result<()>;
    /// Makes the next reads come from the disk instead of the page cache.
    fn forget_cached(&self) -> io::Result<()> {
        Ok(())
    }
    /// Identifies the file system.
    fn file_system(&self) -> Option<u64> {
        None
    }
    /// Returns a handle to sync the whole file system; `None` if that is unsafe or slow now.
    fn sync_all_handle(&self) -> Option<Box<dyn SyncAll>> {
        None
    }
}

/// Reads a part of a file in order.
#[derive(Debug)]
pub struct Section {
    file: Box<dyn OpenFile>,
    unread: Range<u64>,
}

impl Section {
    /// Begins at the start of the range. The file must not be shorter than its end.
    pub const fn new(file: Box<dyn OpenFile>, unread: Range<u64>) -> Self {
        Self { file, unread }
    }
}

impl io::Read for Section {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let left = self.unread.end.saturating_sub(self.unread.start);
        let length = left.min(buffer.len() as u64) as usize;
        self.file
            .read_exact_at(&mut buffer[..length], self.unread.start)?;
        self.unread.start += length as u64;
        Ok(length)
    }
}

/// Syncs a whole file system.
pub trait SyncAll: Debug {
    /// Makes all content and names durable.
    ///
    /// # Errors
    /// If any write to the file system has failed since the handle was created or last used.
    fn sync(&self) -> io::Result<()>;
}

/// Keeps other processes away until it is dropped.
pub trait Lock: Debug + Send + Sync {
    /// Returns true if the path still leads to the locked file.
    fn is_in_place(&self) -> bool;
}

/// Space of a file system, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    /// Identifies the file system. Several directories may share one.
    pub file_system: u64,
    /// Size.
    pub total: u64,
    /// Free space that this process may use.
    pub available: u64,
}

impl Space {
    /// Returns the space of the file system with `path`.
    ///
    /// # Errors
    /// Those of the operating system.
    pub fn of(path: &Path) -> io::Result<Self> {
        let found = rustix::fs::statvfs(path)?;
        let has_inodes = found.f_files == 0 || found.f_favail > 0;
        Ok(Self {
            file_system: path.metadata()?.dev(),
            total: found.f_blocks.saturating_mul(found.f_frsize),
            available: if has_inodes {
                found.f_bavail.saturating_mul(found.f_frsize)
            } else {
                0
            },
        })
    }
}

impl OpenFile for File {
    fn size(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        direct::transfer(self, direct::is_suitable(buffer, offset), || {
            FileExt::read_exact_at(self, buffer, offset)
        })
    }

    fn write_all_at(&self, content: &[u8], offset: u64) -> io::Result<()> {
        direct::transfer(self, direct::is_suitable(content, offset), || {
            FileExt::write_all_at(self, content, offset)
        })
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        Self::set_len(self, length)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }

    #[cfg(target_os = "linux")]
    fn forget_cached(&self) -> io::Result<()> {
        Ok(rustix::fs::fadvise(self, 0, None, rustix::fs::Advice::DontNeed)?)
    }

    fn file_system(&self) -> Option<u64> {
        Some(self.metadata().ok()?.dev())
    }

    #[cfg(target_os = "linux")]
    fn sync_all_handle(&self) -> Option<Box<dyn SyncAll>> {
        crate::syncfs::handle(self)
    }
}
