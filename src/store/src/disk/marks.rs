//! Marks of *fresh* chunks: a client has sent them, and the coordinator may not have heard of them yet.
//!
//! A mark is the empty file `incoming/ID.fresh`, so it outlasts the process. It is not synced: a chunk that has lost its mark
//! counts as unknown, and is kept.

use std::ffi::OsStr;
use std::path::PathBuf;

use super::error::DiskError;
use super::file_system::optional;
use super::incoming::INCOMING;
use super::volume::Volume;
use crate::chunk_id::ChunkId;

const SUFFIX: &str = ".fresh";

/// Returns the chunk that a file in `incoming` marks.
pub(super) fn marked_by(name: &OsStr) -> Option<ChunkId> {
    name.to_str()?.strip_suffix(SUFFIX)?.parse().ok()
}

impl Volume {
    pub(crate) fn mark_fresh(&self, id: ChunkId) -> Result<(), DiskError> {
        let created = self.files.create(&self.mark_of(id));
        created.map(drop).map_err(self.error())
    }

    pub(crate) fn remove_mark(&self, id: ChunkId) -> Result<(), DiskError> {
        let removed = optional(self.files.remove(&self.mark_of(id)));
        removed.map(drop).map_err(self.error())
    }

    pub(crate) fn fresh_chunks(&self) -> Result<Vec<ChunkId>, DiskError> {
        let names = optional(self.files.list(&self.root.join(INCOMING))).map_err(self.error())?;
        Ok(names
            .iter()
            .flatten()
            .filter_map(|name| marked_by(name))
            .collect())
    }

    fn mark_of(&self, id: ChunkId) -> PathBuf {
        self.root.join(INCOMING).join(format!("{id}{SUFFIX}"))
    }
}
