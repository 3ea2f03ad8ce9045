//! The files below `chunks`. This module keeps no state, and does not know which copies count.

use std::path::PathBuf;
use std::sync::Arc;

use zephyrfs_coding::Shard;
use zephyrfs_runtime::shared_syncs::SharedSync;

use super::error::DiskError;
use super::file_system::{FileSystem, OpenFile, optional};
use super::incoming::Incoming;
use super::reader::ChunkReader;
use super::volume::{DAMAGED, Volume};
use crate::chunk_id::ChunkId;
use crate::copy_name::CopyName;

/// The chunk files of one disk.
#[derive(Debug)]
pub(super) struct ChunkFiles {
    volume: Arc<Volume>,
}

impl ChunkFiles {
    pub(super) const fn new(volume: Arc<Volume>) -> Self {
        Self { volume }
    }

    /// Returns the ids of the files with this prefix. Files with other names are not ours.
    pub(super) fn list(&self, prefix: u8) -> Result<Vec<CopyName>, DiskError> {
        let directory = self.volume.directory_of(prefix);
        let names = self.files().list(&directory).map_err(DiskError::at(&directory))?;
        let ids = names
            .iter()
            .filter_map(|name| name.to_str()?.parse::<CopyName>().ok());
        let ids: Vec<_> = ids.filter(|id| id.prefix() == prefix).collect();
        if ids.iter().any(|id| id.shard.is_some()) {
            self.volume.note_shards();
        }
        Ok(ids)
    }

    /// Returns the shards of a chunk that have a file. A listing of their directory would take longer.
    pub(super) fn shards_of(&self, chunk: ChunkId) -> Result<Vec<CopyName>, DiskError> {
        let mut found = Vec::new();
        for id in Shard::all()
            .take_while(|_| self.volume.may_have_shards())
            .map(|shard| CopyName::of_shard(chunk, shard))
        {
            found.extend(self.size(id)?.map(|_| id));
        }
        Ok(found)
    }

    /// Returns the size of a file without opening it; `None` if it is not here.
    pub(super) fn size(&self, id: CopyName) -> Result<Option<u64>, DiskError> {
        let path = self.path_of(id);
        optional(self.files().size(&path)).map_err(DiskError::at(&path))
    }

    /// Like [`Self::size`], but fails if the file cannot be opened.
    pub(super) fn opened_size(&self, id: CopyName) -> Result<Option<u64>, DiskError> {
        let Some(file) = self.open(id)? else {
            return Ok(None);
        };
        let size = file.size().map_err(DiskError::at(&self.path_of(id)))?;
        Ok(Some(size))
    }

    /// Returns a number that changes with the file.
    pub(super) fn revision(&self, id: CopyName) -> Option<u64> {
        self.files().revision(&self.path_of(id)).ok()
    }

    /// Opens a chunk; `None` if it is not here.
    pub(super) fn read(&self, id: CopyName) -> Result<Option<ChunkReader>, DiskError> {
        let Some(file) = self.open(id)? else {
            return Ok(None);
        };
        let reader = ChunkReader::new(id, file).map_err(DiskError::at(&self.path_of(id)))?;
        Ok(Some(reader))
    }

    /// Reads a whole chunk, or shard, checks it and returns the size of the chunk; `None` if it is not here.
    pub(super) fn verify(&self, id: CopyName) -> Result<Option<u64>, DiskError> {
        let Some(mut reader) = self.read(id)? else {
            return Ok(None);
        };
        let verified = reader.forget_cached().and_then(|()| reader.verify());
        verified.map_err(DiskError::at(&self.path_of(id)))?;
        Ok(Some(reader.chunk_size()))
    }

    /// Fails if the file or its directory is a link.
    pub(super) fn refuse_links(&self, id: CopyName) -> Result<(), DiskError> {
        self.refuse_linked_directory(id)?;
        self.volume.refuse_link(&self.path_of(id))
    }

    pub(super) fn refuse_linked_directory(&self, id: CopyName) -> Result<(), DiskError> {
        self.volume.refuse_link(&self.volume.directory_of(id.prefix()))
    }

    /// Gives a durable chunk its name, and replaces an existing file.
    pub(super) fn place(&self, id: CopyName, incoming: Incoming) -> Result<(), DiskError> {
        if id.shard.is_some() {
            self.volume.allow_shards()?;
        }
        // A directory with its name would keep the chunk out for good.
        let path = self.path_of(id);
        if self.files().size(&path).is_err() && self.files().list(&path).is_ok() {
            let aside = self.volume.root.join(DAMAGED).join(format!("{id}.directory"));
            self.files()
                .rename(&path, &aside)
                .map_err(DiskError::at(&aside))?;
            tracing::warn!(to = %aside.display(), "Moved a directory that occupied a chunk's path");
        }
        self.volume.place(incoming, id.prefix(), &id.to_string())?;
        Ok(())
    }

    /// Makes the name of a chunk durable.
    pub(super) fn sync_name(&self, id: CopyName, shared: &SharedSync) -> Result<(), DiskError> {
        let directory = self.volume.directory_of(id.prefix());
        shared
            .or_own(|| self.files().sync_directory(&directory))
            .map_err(DiskError::at(&directory))?;
        if self.volume.is_present() {
            Ok(())
        } else {
            Err(self.volume.missing())
        }
    }

    /// Moves a damaged chunk away, where an operator can still look at it.
    pub(super) fn move_to_damaged(&self, id: CopyName) -> Result<(), DiskError> {
        let aside = self.volume.root.join(DAMAGED).join(id.to_string());
        self.files()
            .rename(&self.path_of(id), &aside)
            .map_err(DiskError::at(&aside))
            .inspect_err(|error| self.volume.note_failure(error))
    }

    pub(super) fn remove(&self, id: CopyName) -> Result<(), DiskError> {
        let path = self.path_of(id);
        self.files().remove(&path).map_err(DiskError::at(&path))
    }

    /// Removes a chunk if `kept` has it in another file. A union mount can make both paths lead to one file, so the other copy
    /// must survive a move of this one.
    pub(super) fn remove_duplicate(&self, id: CopyName, kept: &Self) -> Result<(), DiskError> {
        let path = self.path_of(id);
        let moved = path.with_added_extension("duplicate");
        self.files().rename(&path, &moved).map_err(DiskError::at(&path))?;
        let finished = match kept.read(id) {
            Ok(Some(_)) => self.files().remove(&moved),
            Ok(None) | Err(_) => self.files().rename(&moved, &path),
        };
        finished.map_err(DiskError::at(&path))
    }

    fn open(&self, id: CopyName) -> Result<Option<Box<dyn OpenFile>>, DiskError> {
        let path = self.path_of(id);
        let file = optional(self.files().open(&path)).map_err(DiskError::at(&path))?;
        if file.is_some() {
            self.refuse_links(id)?;
        }
        Ok(file)
    }

    fn files(&self) -> &dyn FileSystem {
        &*self.volume.files
    }

    fn path_of(&self, id: CopyName) -> PathBuf {
        self.volume.directory_of(id.prefix()).join(id.to_string())
    }
}
