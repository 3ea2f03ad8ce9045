//! Changes of tables with random keys, which are written to their tables later.
//!
//! Each change of such a table writes a page of its own if the table is large. If changes are collected over many commits
//! and written in the order of their keys, each page is written once for several of them. Until then, the changes of each
//! commit are a *run*: in memory, where reads find them, and in a table of their own, to which runs are appended.

mod sorted_changes;

use std::cmp::Reverse;
use std::ops::Bound;
use std::sync::Arc;

use itertools::Itertools;
use redb::{ReadTransaction, ReadableTable as _, TableDefinition, TableError, WriteTransaction};

use self::sorted_changes::SortedChanges;
use super::base::write_changes;
use super::key_filter::KeyHash;
use super::layer::{Change, Layer, Table};
use crate::error::{Doing, StoreError};

/// Tables with random keys that many commands change.
pub(super) const TABLES: [Table; 3] = [Table::Files, Table::ChunkIndex, Table::Requests];

/// Runs by number, table and part. It exists only if runs were stored.
const RUNS: TableDefinition<'static, (u64, u8, u32), &'static [u8]> = TableDefinition::new(RUNS_NAME);
const RUNS_NAME: &str = "delayed_changes";

/// Together with its key, a part of this size fits in 64 KiB, to which redb rounds it up.
const PART_BYTES: usize = 60_000;

/// Each change is written after at most about this many commits. Reads check all runs.
const MAX_RUNS: usize = 32;

/// Fewer runs are kept if they are larger than this together.
pub(super) const MAX_BYTES: usize = 32 << 20;

/// Larger rows share a page with few others, so delaying them would cost memory and save few writes.
const LARGE_ROW_BYTES: usize = 1 << 10;

/// All runs as of one commit.
#[derive(Clone, Default)]
pub(super) struct DelayedChanges {
    /// From the oldest to the newest.
    runs: Vec<Arc<Run>>,
    /// All changes before this place are written.
    written: Place,
}

/// The changes of one commit.
struct Run {
    number: u64,
    changes: [SortedChanges; TABLES.len()],
    /// The place that was reached when the run was added. One round later, all of its changes are written.
    since: Place,
}

/// A place in the tables, which are written round by round.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    round: u64,
    table: usize,
    key: Box<[u8]>,
}

impl DelayedChanges {
    /// Reads the stored runs.
    pub(super) fn load(transaction: &ReadTransaction) -> Result<Self, StoreError> {
        let stored = match transaction.open_table(RUNS) {
            Ok(stored) => stored,
            Err(TableError::TableDoesNotExist(_)) => return Ok(Self::default()),
            Err(error) => return Err(error).doing("open a table"),
        };
        let mut runs: Vec<(u64, [Vec<u8>; TABLES.len()])> = Vec::new();
        for row in stored.iter().doing("read a table")? {
            let (key, part) = row.doing("read a table")?;
            let (number, table, _) = key.value();
            if runs.last().is_none_or(|(last, _)| *last != number) {
                runs.push((number, Default::default()));
            }
            let encoded = runs
                .last_mut()
                .and_then(|(_, tables)| tables.get_mut(usize::from(table)))
                .ok_or_else(|| StoreError::corrupt(RUNS_NAME, format!("unknown table {table}")))?;
            encoded.extend(part.value());
        }
        let runs = runs.into_iter().map(|(number, tables)| {
            let [files, chunks, requests] = tables.map(SortedChanges::decode);
            let changes = files.zip(chunks).zip(requests);
            let ((files, chunks), requests) = changes.ok_or_else(|| {
                StoreError::corrupt(RUNS_NAME, format!("run {number} has unreadable changes"))
            })?;
            Ok(Arc::new(Run {
                number,
                changes: [files, chunks, requests],
                since: Place::default(),
            }))
        });
        Ok(Self {
            runs: runs.collect::<Result<_, StoreError>>()?,
            written: Place::default(),
        })
    }

    /// Returns true if the changes of a table can be delayed.
    pub(super) fn includes(table: Table) -> bool {
        index(table).is_some()
    }

    /// Returns the hash of a key for the filters, which cover only these tables.
    pub(super) fn hash_of(table: Table, key: &[u8]) -> Option<KeyHash> {
        Self::includes(table).then(|| KeyHash::of(key))
    }

    /// Number of delayed changes of a table.
    pub(super) fn count(&self, table: Table) -> usize {
        let count = |table: usize| self.runs.iter().map(|run| run.changes[table].len()).sum();
        index(table).map_or(0, count)
    }

    /// Size of all runs.
    pub(super) fn bytes(&self) -> usize {
        self.runs.iter().map(|run| run.bytes()).sum()
    }

    /// The delayed change of a key. `None` if there is none.
    pub(super) fn get(&self, table: Table, key: &[u8], hash: KeyHash) -> Option<Option<Arc<[u8]>>> {
        let table = index(table)?;
        let newest_first = self.runs.iter().rev();
        let change = newest_first
            .filter_map(|run| run.changes[table].get(key, hash))
            .next();
        change.map(|value| value.map(Into::into))
    }

    /// The latest changes in a range, in ascending order.
    pub(super) fn range<'a>(
        &'a self,
        table: Table,
        range: (Bound<&[u8]>, Bound<&[u8]>),
    ) -> impl Iterator<Item = Change<'a>> + use<'a> {
        let runs = index(table).map(|table| self.runs.iter().map(move |run| &run.changes[table]));
        let runs = runs.into_iter().flatten().enumerate();
        runs.map(|(number, changes)| changes.range(range).map(move |change| (change, Reverse(number))))
            .kmerge_by(|((key, _), newest), ((other, _), other_newest)| (key, newest) < (other, other_newest))
            .map(|(change, _)| change)
            .dedup_by(|(key, _), (other, _)| key == other)
    }

    /// Deletes the stored runs.
    pub(super) fn delete_all(transaction: &WriteTransaction) -> Result<(), StoreError> {
        transaction.delete_table(RUNS).doing("delete a table").map(drop)
    }

    /// Writes the changes of these tables in a layer. Returns what remains to be written.
    pub(super) fn write(&self, transaction: &WriteTransaction, layer: &Layer) -> Result<Self, StoreError> {
        let mut after = self.clone();
        if !layer.may_delay_changes() || self.has_large_rows_with(layer) {
            // Reads prefer runs to tables, so a remaining run would hide the newer changes.
            if !after.runs.is_empty() {
                after.written = after.write_next(transaction, usize::MAX)?;
                after.store(transaction, None)?;
            }
            for table in TABLES {
                write_changes(transaction, table, layer.changes(table))?;
            }
            return Ok(after);
        }
        let added = after.add(layer)?;
        let count = after.due();
        after.written = after.write_next(transaction, count)?;
        // The estimate is too low if keys ascend, or if runs differ in size.
        while after.unwritten_bytes() > MAX_BYTES {
            after.written = after.write_next(transaction, count)?;
        }
        after.store(transaction, added)?;
        Ok(after)
    }

    /// Returns true if the rows of the runs and the layer are large on average. The runs count too, so that one large
    /// row does not force many small ones to be written early.
    fn has_large_rows_with(&self, layer: &Layer) -> bool {
        let rows_of = |table| self.count(table) + layer.table(table).len();
        let rows: usize = TABLES.into_iter().map(rows_of).sum();
        self.bytes() + layer.delayable_bytes() > rows * LARGE_ROW_BYTES
    }

    /// Size of the runs that must be kept.
    fn unwritten_bytes(&self) -> usize {
        let unwritten = self.runs.iter().filter(|run| !run.is_written(&self.written));
        unwritten.map(|run| run.bytes()).sum()
    }

    /// Adds the changes of a layer as a run, and returns its number.
    fn add(&mut self, layer: &Layer) -> Result<Option<u64>, StoreError> {
        let number = self.runs.last().map_or(0, |last| last.number + 1);
        let encode = |table| {
            SortedChanges::encode(layer.changes(table))
                .ok_or_else(|| StoreError::corrupt(table.name(), "a row is longer than 4 GiB"))
        };
        let [files, chunks, requests] = TABLES.map(encode);
        let changes = [files?, chunks?, requests?];
        if changes.iter().all(|changes| changes.len() == 0) {
            return Ok(None);
        }
        self.runs.push(Arc::new(Run {
            number,
            changes,
            since: self.written.clone(),
        }));
        Ok(Some(number))
    }

    /// Number of changes to write now, so that runs of the current size stay within the limits.
    fn due(&self) -> usize {
        let Some(newest) = self.runs.last() else {
            return 0;
        };
        let typical = newest.bytes().max(self.bytes() / self.runs.len()).max(1);
        let rounds = (MAX_BYTES / typical).clamp(1, MAX_RUNS);
        let changes = self.runs.iter().flat_map(|run| &run.changes);
        changes.map(SortedChanges::len).sum::<usize>().div_ceil(rounds)
    }

    /// Writes the next changes to their tables, at most one round. Returns the place after them.
    fn write_next(&self, transaction: &WriteTransaction, mut count: usize) -> Result<Place, StoreError> {
        let start = &self.written;
        let next_round = start.round + 1;
        let rest = (start.table + 1..TABLES.len()).map(|table| (start.round, table));
        let begin = (0..=start.table).map(|table| (next_round, table));
        for (round, table) in [(start.round, start.table)].into_iter().chain(rest).chain(begin) {
            let is_first = round == start.round && table == start.table;
            let is_last = round == next_round && table == start.table;
            let from = if is_first {
                Bound::Included(&*start.key)
            } else {
                Bound::Unbounded
            };
            let until = if is_last {
                Bound::Excluded(&*start.key)
            } else {
                Bound::Unbounded
            };
            let mut changes = self.range(TABLES[table], (from, until));
            let written = changes.by_ref().take(count).inspect(|_| count -= 1);
            write_changes(transaction, TABLES[table], written)?;
            if let Some((key, _)) = changes.next() {
                let key = key.into();
                return Ok(Place { round, table, key });
            }
        }
        Ok(Place {
            round: next_round,
            ..start.clone()
        })
    }

    /// Removes the runs whose changes are all written, and stores the added one if it remains.
    fn store(&mut self, transaction: &WriteTransaction, added: Option<u64>) -> Result<(), StoreError> {
        let remaining = self.runs.partition_point(|run| run.is_written(&self.written));
        let removed: Vec<_> = self.runs.drain(..remaining).collect();
        let mut stored = transaction.open_table(RUNS).doing("open a table")?;
        if let Some(last) = removed.last() {
            stored
                .retain_in(..(last.number + 1, 0, 0), |_, _| false)
                .doing("delete rows")?;
        }
        let newest = self.runs.last().filter(|newest| Some(newest.number) == added);
        if let Some(run) = newest {
            for (table, changes) in (0..).zip(&run.changes) {
                for (part, bytes) in (0..).zip(changes.encoded().chunks(PART_BYTES)) {
                    stored
                        .insert((run.number, table, part), bytes)
                        .doing("write a row")?;
                }
            }
        }
        Ok(())
    }
}

impl Run {
    fn bytes(&self) -> usize {
        self.changes.iter().map(|changes| changes.encoded().len()).sum()
    }

    fn is_written(&self, written: &Place) -> bool {
        let Place { round, table, key } = &self.since;
        (written.round, written.table, &written.key) >= (round + 1, *table, key)
    }
}

fn index(table: Table) -> Option<usize> {
    TABLES.iter().position(|delayed| *delayed == table)
}
