//! A file that holds disk space for the replica.
//!
//! The reserve of [`DiskSpace`] binds only this process. When another program fills the disk, the replica must still write its
//! state, vote and start again. Each write that finds the disk full takes a piece of the ballast. Deleting all of it at once
//! would only hand the space to the other program.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Arc;

use zephyrfs_journal::{Access, Storage, StorageFile};

use super::DiskSpace;

/// Space for the rows that wait for a commit. A commit may also copy any page of the state, so its size is added.
const BASE_BYTES: u64 = 32 << 20;

/// Size of the piece that a write takes. A large write takes several.
const PIECE_BYTES: u64 = 128 << 10;

/// The ballast of one replica.
#[derive(Debug, Clone)]
pub(super) struct Ballast(Arc<PathBuf>);

impl Ballast {
    pub(super) fn at(path: PathBuf) -> Self {
        Self(Arc::new(path))
    }

    /// Lets the ballast grow to its size for a state of `state_bytes`, if that leaves the reserve free.
    pub(super) fn refill(&self, space: DiskSpace, state_bytes: u64) -> io::Result<()> {
        let wanted = BASE_BYTES.saturating_add(state_bytes).min(space.reserve / 2);
        // Not its length: a copy of the data directory may have a sparse file.
        let held = match self.0.metadata() {
            Ok(metadata) => metadata.blocks().saturating_mul(512),
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            Err(error) => return Err(error),
        };
        let missing = wanted.saturating_sub(held);
        if missing == 0 || space.available < space.reserve.saturating_add(missing) {
            return Ok(());
        }
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(&*self.0)?;
        Ok(rustix::fs::fallocate(
            &file,
            rustix::fs::FallocateFlags::empty(),
            0,
            wanted,
        )?)
    }

    /// Runs a write, and repeats it with pieces of the ballast while the disk is full.
    ///
    /// A sync must not be repeated like this: after it has failed, the next one can succeed although data is lost.
    pub(super) fn write<T>(&self, write: impl Fn() -> io::Result<T>) -> io::Result<T> {
        loop {
            let result = write();
            let is_full = result.as_ref().is_err_and(|error| {
                matches!(
                    error.kind(),
                    io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
                )
            });
            if !is_full {
                return result;
            }
            if let Err(error) = self.release_piece() {
                tracing::warn!(%error, ballast = %self.0.display(), "The disk is full, and its ballast gives no more space");
                return result;
            }
        }
    }

    /// Shortens the file. At last it is deleted, which frees an inode.
    fn release_piece(&self) -> io::Result<()> {
        let file = File::options().write(true).open(&*self.0)?;
        match file.metadata()?.len() {
            0 => std::fs::remove_file(&*self.0),
            bytes => file.set_len(bytes.saturating_sub(PIECE_BYTES)),
        }
    }
}

/// A directory or file of a journal that draws on the ballast.
pub(super) struct WithBallast<T> {
    pub(super) inner: T,
    pub(super) ballast: Ballast,
}

impl<S> WithBallast<S> {
    fn file(&self, inner: Arc<dyn StorageFile>) -> Arc<dyn StorageFile> {
        let ballast = self.ballast.clone();
        Arc::new(WithBallast { inner, ballast })
    }
}

impl<S: Storage> Storage for WithBallast<S> {
    fn open(&self, name: &str, access: Access) -> io::Result<Arc<dyn StorageFile>> {
        Ok(self.file(self.inner.open(name, access)?))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
        Ok(self.file(self.ballast.write(|| self.inner.create(name))?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.ballast.write(|| self.inner.rename(from, to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.inner.remove(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.inner.list()
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.inner.sync_directory()
    }

    fn path(&self, name: &str) -> String {
        self.inner.path(name)
    }
}

impl StorageFile for WithBallast<Arc<dyn StorageFile>> {
    fn size(&self) -> io::Result<u64> {
        self.inner.size()
    }

    fn set_size(&self, bytes: u64) -> io::Result<()> {
        self.ballast.write(|| self.inner.set_size(bytes))
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.inner.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.ballast.write(|| self.inner.write_at(offset, bytes))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.inner.sync_data()
    }

    fn lock(&self, access: Access) -> io::Result<bool> {
        self.inner.lock(access)
    }
}
