//! A database file whose page cache is not trusted after an error.

use std::fs::File;
use std::io;
use std::ops::Bound;

use redb::backends::FileBackend;
use redb::{BackendError, StorageBackend};

use super::ballast::Ballast;

/// A database file.
///
/// After a failed write, Linux marks the pages as clean. The next process would read content that is not on disk, and build on it
/// until the next power cut. So the pages are removed from the cache.
#[derive(Debug)]
pub struct DatabaseFile {
    backend: FileBackend,
    file: File,
    ballast: Ballast,
}

impl DatabaseFile {
    pub(super) fn new(file: File, ballast: Ballast) -> Result<Self, redb::DatabaseError> {
        let clone = file.try_clone().map_err(redb::StorageError::Io)?;
        Ok(Self {
            backend: FileBackend::new(clone)?,
            file,
            ballast,
        })
    }

    /// Returns the result of a write, and removes the cached pages if it failed.
    fn check(&self, written: io::Result<()>) -> io::Result<()> {
        if written.is_err()
            && let Err(error) = drop_cached_pages(&self.file)
        {
            tracing::warn!(%error, "Cannot remove a database from the page cache after a failed write");
        }
        written
    }
}

#[cfg(target_os = "linux")]
fn drop_cached_pages(file: &File) -> io::Result<()> {
    Ok(rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed)?)
}

#[cfg(not(target_os = "linux"))]
fn drop_cached_pages(_: &File) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

impl StorageBackend for DatabaseFile {
    fn len(&self) -> io::Result<u64> {
        self.backend.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.backend.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.check(self.ballast.write(|| self.backend.set_len(len)))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.check(self.backend.sync_data())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.check(self.ballast.write(|| self.backend.write(offset, data)))
    }

    fn close(&self) -> io::Result<()> {
        self.backend.close()
    }

    forward_locks!(|this| this.backend);
}
