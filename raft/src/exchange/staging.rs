//! Staging of imported files and chunks.
//!
//! A dump contains the chunks after all files, in any order, but the state stores the chunks of a file together. Both are
//! therefore sorted by file, in a temporary database.

use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;
use zephyrfs_core::encoding::{self, Mark};
use zephyrfs_core::id::{ChunkId, FileId};
use zephyrfs_core::row::{ChunkRow, FileRow};

use super::sorter::{Sorted, Sorter};
use crate::disk::{DatabaseKind, Disk, open_database};
use crate::error::StoreError;
use crate::kv::Table;

/// Small, because pages are written and read in order.
const CACHE_BYTES: usize = 8 << 20;

/// A file or a chunk. The chunks of a file come directly before it.
#[derive(Serialize, serde::Deserialize)]
pub(super) enum Staged {
    Chunk(ChunkId, ChunkRow),
    File(FileId, FileRow),
}

/// Writes files and chunks to the staging database.
pub(super) struct StagingWriter(Sorter);

/// The complete staging database.
pub(super) struct StagedRows(Sorted);

impl StagingWriter {
    /// Creates an empty staging database.
    pub(super) fn begin(disk: &dyn Disk) -> Result<Self, StoreError> {
        disk.remove(DatabaseKind::Staging)?;
        let database = open_database(disk, DatabaseKind::Staging, CACHE_BYTES)?;
        Sorter::begin(Arc::new(database), Table::Files).map(Self)
    }

    pub(super) fn add(&mut self, row: &Staged) -> Result<(), StoreError> {
        let (file, is_file) = match row {
            Staged::Chunk(_, chunk) => (chunk.home.as_ref(), false),
            Staged::File(id, _) => (Some(id), true),
        };
        let file = file.map_or("", FileId::as_str).as_bytes();
        // The length keeps an id apart from those that begin with it.
        let key = [&(file.len() as u32).to_be_bytes(), file, &[u8::from(is_file)]].concat();
        self.0.add(&key, encode(row)?)
    }

    /// Ends the staging and opens its rows.
    pub(super) fn end(self) -> Result<StagedRows, StoreError> {
        self.0.end().map(StagedRows)
    }
}

impl StagedRows {
    /// All rows, grouped by file.
    pub(super) fn all(
        &self,
    ) -> Result<impl Iterator<Item = Result<Staged, StoreError>> + use<'_>, StoreError> {
        Ok(self.0.all()?.map(|pair| decode(&pair?.1)))
    }

    /// Returns a sorter for the entries of the chunk index, in the same database.
    pub(super) fn index_sorter(&self) -> Result<Sorter, StoreError> {
        Sorter::begin(Arc::clone(&self.0.database), Table::ChunkIndex)
    }
}

fn encode(row: &impl Serialize) -> Result<Vec<u8>, StoreError> {
    encoding::encode_marked(row, Mark::Byte).map_err(|error| StoreError::corrupt("staging", error))
}

fn decode<T: DeserializeOwned>(row: &[u8]) -> Result<T, StoreError> {
    encoding::decode_marked(row, Mark::Byte).map_err(|error| StoreError::corrupt("staging", error))
}
