//! Counts of chunks that follow each change, without a pass over all chunks.
//!
//! Events do not contain the previous row, so this remembers how it counted each chunk. Healthy chunks take no
//! memory: they are the rest of the total.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::num::NonZeroU64;

use super::chunk_counts::adjust;
use super::unconfirmed::{self, UnconfirmedChunks};
use super::{ChunkCounts, ChunkSummary, TaskClass};
use crate::copies::Condition;
use crate::id::{ChunkId, FileId, Stage};
use crate::placement::Spread;
use crate::units::Timestamp;

/// Memory of a record.
const RECORD_BYTES: usize = 100;

/// Share of the memory for chunks that only wait for their first confirmation, in percent. Uploads fill it just when the
/// engine's buffers are full too.
const UNCONFIRMED_PERCENT: usize = 25;

/// Current counts of all chunks.
#[derive(Debug)]
pub struct HealthCounts {
    healthy: ChunkSummary,
    /// Spread with which a healthy chunk needs no record.
    best_spread: Spread,
    /// Spread that the chunks without a record have at least, and the same for those that the current pass has seen.
    usual_spread: Spread,
    usual_in_pass: Spread,
    max_bytes: usize,
    /// Incremented when changes were missed.
    generation: u32,
    /// Generation in which the last pass started.
    pass_generation: u32,
    /// Chunks that are [`ChunkSummary::UNCONFIRMED`].
    unconfirmed: UnconfirmedChunks,
    records: BTreeMap<u64, Record>,
    sums: Sums,
    /// Chunks beyond the limits, as the last pass found them, and as the current one does.
    untracked: ChunkCounts,
    untracked_in_pass: ChunkCounts,
    has_overflowed: bool,
}

#[derive(Debug, Clone, Copy)]
struct Record {
    summary: ChunkSummary,
    /// `None` if the chunk counts for no file.
    file: Option<NonZeroU64>,
    generation: u32,
}

/// Sums of the records.
#[derive(Debug, Default)]
struct Sums {
    counts: ChunkCounts,
    by_file: BTreeMap<(u64, Condition), u64>,
    /// Pending work by the second in which it began.
    by_age: BTreeMap<(TaskClass, u64), u64>,
}

/// A collision only makes a count too low by one.
fn key(id: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(id)
}

impl HealthCounts {
    /// Starts with all chunks counted as healthy, with `wanted` copies. Others take about `max_bytes` at most.
    pub fn new(wanted: usize, max_bytes: usize) -> Self {
        Self {
            healthy: ChunkSummary::new(wanted, Condition::Healthy),
            best_spread: Spread::NONE,
            usual_spread: Spread::NONE,
            usual_in_pass: Spread::NONE,
            max_bytes,
            generation: 0,
            pass_generation: 0,
            unconfirmed: UnconfirmedChunks::default(),
            records: BTreeMap::new(),
            sums: Sums::default(),
            untracked: ChunkCounts::default(),
            untracked_in_pass: ChunkCounts::default(),
            has_overflowed: false,
        }
    }

    /// Sets the spread that the network allows. If that changes, the counts are exact only after the next pass.
    pub fn set_best_spread(&mut self, spread: Spread) {
        self.best_spread = spread;
        self.usual_spread = self.usual_spread.narrower(spread);
        self.usual_in_pass = self.usual_in_pass.narrower(spread);
    }

    /// Records the state of a chunk of `file`. `is_pass` is true if the pass over all chunks found it.
    pub fn record(&mut self, chunk: &ChunkId, file: &FileId, mut summary: ChunkSummary, is_pass: bool) {
        let (chunk, generation) = (key(chunk.as_str()), self.generation);
        let is_current = file.stage() == Stage::Current;
        let mut plain = summary;
        plain.spread = None;
        let is_unconfirmed = plain == ChunkSummary::UNCONFIRMED;
        if is_unconfirmed {
            summary.spread = is_current.then_some(Spread::NONE);
        }
        let is_tracked = is_unconfirmed && self.has_room(&summary, is_unconfirmed);
        // Each registered chunk comes here, so the large map is searched only once.
        if !is_tracked || self.records.contains_key(&chunk) {
            self.remove(chunk);
        }
        if plain == self.healthy && summary.spread.is_none_or(|spread| spread == self.best_spread) {
            return;
        }
        let has_room = self.has_room(&summary, is_unconfirmed);
        if has_room && is_unconfirmed {
            self.unconfirmed.insert(chunk, is_current);
        } else if has_room {
            // Uploads are not among the files, but unreadable data must not be overlooked.
            let counts = is_current || summary.is_history_at_risk || summary.condition.is_unreadable();
            let record = Record {
                summary,
                file: NonZeroU64::new(key(file.as_str())).filter(|_| counts),
                generation,
            };
            self.sums.count(&record, 1);
            self.records.insert(chunk, record);
        } else {
            // A policy can give any number of healthy chunks another number of copies. The next audit counts them soon enough.
            self.has_overflowed |= summary.condition != Condition::Healthy || summary.pending.is_some();
            self.untracked_in_pass.count(&summary, i64::from(is_pass));
            // The tolerance must be a lower bound before the next pass too.
            for counts in [&mut self.untracked, &mut self.untracked_in_pass]
                .into_iter()
                .filter(|_| !is_pass)
            {
                counts.count_spread(summary.spread, 1);
                counts.poorly_spread = counts.poorly_spread.max(summary.is_poorly_spread.into());
            }
        }
    }

    /// The worse a chunk is, the more memory it may fill, so that harmless ones cannot displace it.
    fn has_room(&self, summary: &ChunkSummary, is_unconfirmed: bool) -> bool {
        let unconfirmed_bytes = self.unconfirmed.len() * unconfirmed::ENTRY_BYTES;
        if is_unconfirmed && unconfirmed_bytes >= self.max_bytes / 100 * UNCONFIRMED_PERCENT {
            return false;
        }
        let percent = match summary.condition {
            Condition::Healthy => 40,
            Condition::Unconfirmed => 70,
            Condition::Degraded => 90,
            Condition::Unavailable => 95,
            Condition::Lost => 100,
        };
        let used = unconfirmed_bytes + self.records.len() * RECORD_BYTES;
        used < self.max_bytes / 100 * percent
    }

    /// Records that a chunk is healthy, or belongs to no file.
    pub fn forget(&mut self, chunk: &ChunkId) {
        self.remove(key(chunk.as_str()));
    }

    fn remove(&mut self, chunk: u64) {
        if let Entry::Occupied(record) = self.records.entry(chunk) {
            self.sums.count(&record.remove(), -1);
        } else {
            self.unconfirmed.remove(chunk);
        }
    }

    /// Records that changes were missed. The next pass removes the chunks that it does not find.
    pub const fn invalidate(&mut self) {
        self.generation = self.generation.saturating_add(1);
    }

    /// Starts a pass over all chunks. Returns the argument for [`Self::end_pass`].
    pub fn start_pass(&mut self) -> u32 {
        self.has_overflowed = false;
        self.usual_in_pass = self.best_spread;
        self.untracked_in_pass = ChunkCounts::default();
        if self.pass_generation < self.generation {
            self.pass_generation = self.generation;
            self.unconfirmed.doubt_all();
        }
        self.generation
    }

    /// Ends a pass over all chunks.
    pub fn end_pass(&mut self, generation: u32) {
        self.untracked = std::mem::take(&mut self.untracked_in_pass);
        self.usual_spread = self.usual_in_pass;
        self.unconfirmed.remove_doubted();
        self.records.retain(|_, record| {
            let is_stale = record.generation < generation;
            if is_stale {
                self.sums.count(record, -1);
            }
            !is_stale
        });
    }

    /// Returns true if some chunks exceed the memory limits, so that only passes count them.
    pub const fn has_overflowed(&self) -> bool {
        self.has_overflowed || self.untracked.chunks > 0
    }

    /// Returns the counts, if `total` chunks belong to files.
    pub fn counts(&self, total: u64) -> ChunkCounts {
        let mut counts = self.sums.counts.clone();
        for (class, waiting) in &mut counts.waiting {
            let oldest = self.sums.by_age.range((*class, 0)..=(*class, u64::MAX)).next();
            waiting.oldest = oldest.map(|((_, second), _)| Timestamp::from_millis(second * 1_000));
        }
        counts.add(&self.untracked);
        counts.has_spread = true;
        for condition in self
            .untracked
            .by_condition
            .keys()
            .filter(|condition| condition.is_at_risk())
        {
            counts.files.entry(*condition).or_insert(1);
        }
        for condition in self.untracked.history_chunks.keys() {
            counts.versions.entry(*condition).or_insert(1);
        }
        counts.count(&ChunkSummary::UNCONFIRMED, self.unconfirmed.len() as i64);
        counts.count_spread(Some(Spread::NONE), self.unconfirmed.in_files() as i64);
        let rest = total.saturating_sub(counts.chunks).cast_signed();
        counts.count(&self.healthy, rest);
        counts.count_spread(Some(self.usual_spread), rest);
        counts
    }
}

impl Sums {
    fn count(&mut self, Record { summary, file, .. }: &Record, change: i64) {
        self.counts.count(summary, change);
        if let Some((class, since)) = summary.pending.zip(summary.since) {
            adjust(&mut self.by_age, (class, since.as_millis() / 1_000), change);
        }
        if let Some(file) = file.filter(|_| summary.condition.is_at_risk()) {
            self.count_file(file.get(), summary.is_history_at_risk, -1);
            adjust(&mut self.by_file, (file.get(), summary.condition), change);
            self.count_file(file.get(), summary.is_history_at_risk, 1);
        }
    }

    fn count_file(&mut self, file: u64, is_version: bool, change: i64) {
        let counts = if is_version {
            &mut self.counts.versions
        } else {
            &mut self.counts.files
        };
        let mut conditions = self
            .by_file
            .range((file, Condition::Healthy)..=(file, Condition::Lost));
        if let Some(((_, worst), _)) = conditions.next_back() {
            adjust(counts, *worst, change);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Condition::{Degraded, Healthy, Lost};
    use super::{ChunkSummary, Condition, FileId, HealthCounts, RECORD_BYTES, Stage};

    fn record(health_counts: &mut HealthCounts, chunk: &str, condition: Condition, is_pass: bool) {
        health_counts.record(
            &chunk.into(),
            &"f".into(),
            ChunkSummary::new(1, condition),
            is_pass,
        );
    }

    #[test]
    fn file_counts_once_with_its_worst_chunk() {
        let mut health_counts = HealthCounts::new(3, 1 << 20);
        for (chunk, condition) in [("a", Degraded), ("b", Degraded), ("b", Lost)] {
            record(&mut health_counts, chunk, condition, false);
        }
        assert_eq!(
            health_counts.counts(5).by_condition,
            [(Healthy, 3), (Degraded, 1), (Lost, 1)].into()
        );
        assert_eq!(health_counts.counts(5).files, [(Lost, 1)].into());
        health_counts.forget(&"b".into());
        assert_eq!(health_counts.counts(5).files, [(Degraded, 1)].into());
        health_counts.forget(&"a".into());
        assert_eq!(health_counts.counts(5), HealthCounts::new(3, 1 << 20).counts(5));
    }

    #[test]
    fn versions_are_counted_apart_from_current_files() {
        let mut health_counts = HealthCounts::new(3, 1 << 20);
        record(&mut health_counts, "a", Lost, false);
        let version = FileId::from("f").staged(Stage::Deleted, "1");
        for (chunk, condition) in [("a", Lost), ("b", Degraded)] {
            let mut summary = ChunkSummary::new(1, condition);
            summary.is_history_at_risk = true;
            health_counts.record(&chunk.into(), &version, summary, false);
        }
        let counts = health_counts.counts(2);
        assert_eq!(counts.versions, [(Lost, 1)].into());
        assert_eq!(counts.history_chunks, [(Degraded, 1), (Lost, 1)].into());
        assert_eq!((counts.files.len(), counts.without_source), (0, 0));
    }

    #[test]
    fn worse_chunks_find_room_when_harmless_ones_have_filled_theirs() {
        let mut health_counts = HealthCounts::new(3, 10 * RECORD_BYTES);
        for (condition, records) in [(Healthy, 4), (Degraded, 9), (Lost, 10)] {
            for number in 0..20 {
                record(
                    &mut health_counts,
                    &format!("{condition:?} {number}"),
                    condition,
                    false,
                );
            }
            assert_eq!(health_counts.records.len(), records);
        }
    }

    #[test]
    fn lost_chunk_is_counted_at_once_when_unavailable_ones_have_filled_their_room() {
        let mut health_counts = HealthCounts::new(3, 100 * RECORD_BYTES);
        for number in 0..200 {
            record(
                &mut health_counts,
                &number.to_string(),
                Condition::Unavailable,
                false,
            );
        }
        record(&mut health_counts, "lost", Lost, false);
        assert_eq!(health_counts.counts(201).by_condition.get(&Lost), Some(&1));
    }

    #[test]
    fn unconfirmed_chunks_take_only_a_quarter_of_the_memory_and_are_still_counted() {
        let mut health_counts = HealthCounts::new(3, 4_000);
        let pass = health_counts.start_pass();
        for number in 0..300 {
            let chunk = number.to_string().as_str().into();
            health_counts.record(&chunk, &"f".into(), ChunkSummary::UNCONFIRMED, true);
        }
        health_counts.end_pass(pass);
        assert_eq!(health_counts.unconfirmed.len(), 100);
        assert_eq!(health_counts.counts(300).unconfirmed, 300);
    }

    #[test]
    fn pass_counts_chunks_beyond_the_memory_limit() {
        let mut health_counts = HealthCounts::new(3, RECORD_BYTES);
        for _ in 0..2 {
            let pass = health_counts.start_pass();
            for chunk in ["a", "b", "c"] {
                record(&mut health_counts, chunk, Lost, true);
                record(&mut health_counts, chunk, Lost, false);
            }
            health_counts.end_pass(pass);
            assert_eq!(
                (
                    health_counts.records.len(),
                    health_counts.counts(5).without_source
                ),
                (1, 3)
            );
        }
        health_counts.forget(&"a".into());
        assert!(health_counts.has_overflowed());
        assert_eq!(health_counts.counts(5).files, [(Lost, 1)].into());
    }
}
