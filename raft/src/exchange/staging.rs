//! Staging of imported files and chunks.
//!
//! A dump contains the chunks after all files, in any order, but the state stores the chunks of a file together. Both are
//! therefore sorted by file: in runs that fit into memory, which are appended to a temporary database and merged when read.

use std::ops::Bound;

use itertools::Itertools as _;
use redb::Database;
use serde::Serialize;
use serde::de::DeserializeOwned;
use zephyrfs_core::encoding::{self, Mark};
use zephyrfs_core::id::{ChunkId, FileId};
use zephyrfs_core::row::{ChunkRow, FileRow};

use crate::disk::{DatabaseKind, Disk, open_database};
use crate::error::StoreError;
use crate::kv::{Base, BulkLoader, Table};

/// Small, because pages are written and read in order.
const CACHE_BYTES: usize = 8 << 20;

/// Approximate size of a run in bytes.
const RUN_BYTES: usize = if cfg!(test) { 2 << 10 } else { 16 << 20 };

/// Approximate memory of a row besides its key and value.
const ROW_OVERHEAD: usize = 80;

/// The staging database uses a table of the state with other content.
const TABLE: Table = Table::Files;

/// A file or a chunk. The chunks of a file come directly before it.
#[derive(Serialize, serde::Deserialize)]
pub(super) enum Staged {
    Chunk(ChunkId, ChunkRow),
    File(FileId, FileRow),
}

/// Writes files and chunks to the staging database.
pub(super) struct StagingWriter {
    run: Vec<(Vec<u8>, Vec<u8>)>,
    run_bytes: usize,
    runs: u32,
    rows: u64,
    loader: BulkLoader,
}

/// The complete staging database.
pub(super) struct StagedRows {
    runs: u32,
    // Dropped before the database that it reads.
    base: Base,
    _database: Database,
}

impl StagingWriter {
    /// Creates an empty staging database.
    pub(super) fn begin<D: Disk>(disk: &D) -> Result<Self, StoreError> {
        disk.remove(DatabaseKind::Staging)?;
        Ok(Self {
            run: Vec::new(),
            run_bytes: 0,
            runs: 0,
            rows: 0,
            loader: BulkLoader::begin(open_database(disk, DatabaseKind::Staging, CACHE_BYTES)?)?,
        })
    }

    pub(super) fn add(&mut self, row: &Staged) -> Result<(), StoreError> {
        let (file, is_file) = match row {
            Staged::Chunk(_, chunk) => (chunk.home.as_ref(), false),
            Staged::File(id, _) => (Some(id), true),
        };
        let file = file.map_or("", FileId::as_str).as_bytes();
        // The length keeps an id apart from those that begin with it, and the number of the row makes the key unique.
        let (run, length) = (self.runs.to_be_bytes(), (file.len() as u32).to_be_bytes());
        let key = [
            &run,
            &length,
            file,
            &[u8::from(is_file)],
            &self.rows.to_be_bytes(),
        ]
        .concat();
        let value = encode(row)?;
        self.rows += 1;
        self.run_bytes += key.len() + value.capacity() + ROW_OVERHEAD;
        self.run.push((key, value));
        if self.run_bytes > RUN_BYTES {
            self.write_run()?;
        }
        Ok(())
    }

    fn write_run(&mut self) -> Result<(), StoreError> {
        self.run.sort_unstable();
        let rows: Vec<_> = self
            .run
            .iter()
            .map(|(key, value)| (&key[..], &value[..]))
            .collect();
        self.loader.append(TABLE, &rows)?;
        self.run.clear();
        (self.runs, self.run_bytes) = (self.runs + 1, 0);
        Ok(())
    }

    /// Ends the staging and opens its rows.
    pub(super) fn end(mut self) -> Result<StagedRows, StoreError> {
        self.write_run()?;
        let database = self.loader.end()?;
        Ok(StagedRows {
            runs: self.runs,
            base: Base::last(&database)?,
            _database: database,
        })
    }
}

impl StagedRows {
    /// All rows, grouped by file.
    pub(super) fn all(
        &self,
    ) -> Result<impl Iterator<Item = Result<Staged, StoreError>> + use<'_>, StoreError> {
        let runs = (0..self.runs).map(|run| {
            let (start, end) = (run.to_be_bytes(), (run + 1).to_be_bytes());
            self.base
                .range(TABLE, (Bound::Included(&start), Bound::Excluded(&end)))
        });
        let runs: Vec<_> = runs.try_collect()?;
        let merged = runs.into_iter().kmerge_by(|one, other| match (one, other) {
            (Ok((one, _)), Ok((other, _))) => one.get(size_of::<u32>()..) < other.get(size_of::<u32>()..),
            (one, _) => one.is_err(),
        });
        Ok(merged.map(|pair| decode(&pair?.1)))
    }
}

fn encode(row: &impl Serialize) -> Result<Vec<u8>, StoreError> {
    encoding::encode_marked(row, Mark::Byte).map_err(|error| StoreError::corrupt("staging", error))
}

fn decode<T: DeserializeOwned>(row: &[u8]) -> Result<T, StoreError> {
    encoding::decode_marked(row, Mark::Byte).map_err(|error| StoreError::corrupt("staging", error))
}
