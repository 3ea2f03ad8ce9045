//! Files that are being written.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use blake3::Hasher;
use zephyrfs_runtime::shared_syncs::SharedSync;

use super::error::DiskError;
use super::file_system::{FileSystem, OpenFile};
use crate::copy_name::CopyName;

/// Directory of temporary files. It exists only on the disk, so writes fail once the disk is unmounted.
pub(super) const INCOMING: &str = "incoming";

/// A temporary file, which is deleted unless it is renamed.
#[derive(Debug)]
pub(crate) struct Incoming {
    files: Arc<dyn FileSystem>,
    path: PathBuf,
    file: Box<dyn OpenFile>,
    /// Boxed, because it has two kilobytes and moves between threads.
    hasher: Box<Hasher>,
    is_kept: bool,
}

impl Incoming {
    pub(super) fn create(files: &Arc<dyn FileSystem>, root: &Path) -> Result<Self, DiskError> {
        let directory = root.join(INCOMING);
        let path = directory.join(format!("{:032x}", rand::random::<u128>()));
        Ok(Self {
            file: files.create(&path).map_err(DiskError::at(&directory))?,
            files: Arc::clone(files),
            path,
            hasher: Box::default(),
            is_kept: false,
        })
    }

    /// Appends a part of the content.
    pub(crate) fn write(&mut self, part: &[u8]) -> Result<(), DiskError> {
        self.file
            .write_all_at(part, self.size())
            .map_err(DiskError::at(&self.path))?;
        self.hasher.update(part);
        Ok(())
    }

    /// Returns the number of bytes so far.
    pub(crate) fn size(&self) -> u64 {
        self.hasher.count()
    }

    pub(crate) fn file(&self) -> &dyn OpenFile {
        &*self.file
    }

    /// Makes the content durable if it is that of this chunk. A shard has no hash to compare with: the node has made it itself.
    pub(crate) fn complete(&self, id: CopyName, shared: &SharedSync) -> Result<(), DiskError> {
        let found = self.hasher.finalize();
        if id.shard.is_none() && !id.chunk.is_hash(&found) {
            return Err(DiskError::WrongContent {
                chunk: id.chunk,
                found,
            });
        }
        shared
            .or_own(|| self.file.sync())
            .map_err(DiskError::at(&self.path))
    }

    /// Makes the content durable. The file does not have its final name yet.
    pub(super) fn sync(&self) -> Result<(), DiskError> {
        self.file.sync().map_err(DiskError::at(&self.path))
    }

    pub(super) fn rename(mut self, target: &Path) -> Result<(), DiskError> {
        self.files
            .rename(&self.path, target)
            .map_err(DiskError::at(target))?;
        self.is_kept = true;
        Ok(())
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        if !self.is_kept {
            // What remains is deleted at the next start.
            let _deleted = self.files.remove(&self.path);
        }
    }
}
