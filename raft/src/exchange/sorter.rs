//! Sorts more rows than fit into memory: in runs, which are appended to a table of a temporary database and merged when read.

use std::ops::Bound;
use std::sync::Arc;

use itertools::Itertools as _;
use redb::Database;

use crate::error::StoreError;
use crate::kv::{Base, BulkLoader, Pair, Table};

/// Approximate size of a run in bytes.
const RUN_BYTES: usize = if cfg!(test) { 2 << 10 } else { 16 << 20 };

/// Approximate memory of a row besides its key and value.
const ROW_OVERHEAD: usize = 80;

/// A stored key begins with the number of its run. It ends with that of its row, which makes it unique.
const PREFIX: usize = size_of::<u32>();
const SUFFIX: usize = size_of::<u64>();

/// Collects rows. Only one sorter at a time can write to a database.
pub(super) struct Sorter {
    table: Table,
    run: Vec<(Vec<u8>, Vec<u8>)>,
    run_bytes: usize,
    runs: u32,
    rows: u64,
    loader: BulkLoader<Arc<Database>>,
}

/// All rows of a sorter.
pub(super) struct Sorted {
    table: Table,
    runs: u32,
    // Dropped before the database that it reads.
    base: Base,
    pub(super) database: Arc<Database>,
}

impl Sorter {
    /// Uses an empty table of the state for other content.
    pub(super) fn begin(database: Arc<Database>, table: Table) -> Result<Self, StoreError> {
        Ok(Self {
            table,
            run: Vec::new(),
            run_bytes: 0,
            runs: 0,
            rows: 0,
            loader: BulkLoader::begin(database)?,
        })
    }

    /// Adds a row. Keys may be equal, but none may be the beginning of a longer one.
    pub(super) fn add(&mut self, key: &[u8], value: Vec<u8>) -> Result<(), StoreError> {
        let key = [&self.runs.to_be_bytes(), key, &self.rows.to_be_bytes()].concat();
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
        self.loader.append(self.table, &rows)?;
        self.run.clear();
        (self.runs, self.run_bytes) = (self.runs + 1, 0);
        Ok(())
    }

    pub(super) fn end(mut self) -> Result<Sorted, StoreError> {
        self.write_run()?;
        let database = self.loader.end()?;
        Ok(Sorted {
            table: self.table,
            runs: self.runs,
            base: Base::last(&database)?,
            database,
        })
    }
}

impl Sorted {
    /// All rows by ascending key. Those with equal keys keep their order.
    pub(super) fn all(&self) -> Result<impl Iterator<Item = Result<Pair, StoreError>> + use<'_>, StoreError> {
        let runs = (0..self.runs).map(|run| {
            let (start, end) = (run.to_be_bytes(), (run + 1).to_be_bytes());
            let rows = self
                .base
                .range(self.table, (Bound::Included(&start), Bound::Excluded(&end)));
            // The merge moves its iterators, which are large.
            rows.map(Box::new)
        });
        let runs: Vec<_> = runs.try_collect()?;
        let merged = runs.into_iter().kmerge_by(|one, other| match (one, other) {
            (Ok((one, _)), Ok((other, _))) => one.get(PREFIX..) < other.get(PREFIX..),
            (one, _) => one.is_err(),
        });
        Ok(merged.map(|pair| {
            let (key, value) = pair?;
            let key = key.get(PREFIX..key.len().saturating_sub(SUFFIX));
            let key = key.ok_or_else(|| StoreError::corrupt("staging", "key is too short"))?;
            Ok((key.into(), value))
        }))
    }
}
