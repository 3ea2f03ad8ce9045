//! Statistics of all chunks.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::TaskClass;
use crate::copies::Condition;
use crate::placement::Spread;
use crate::units::{ByteSize, Timestamp};

/// Higher numbers of copies are counted as this one.
const MAX_COPIES: usize = 10;

/// Counts of chunks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ChunkCounts {
    /// Chunks that belong to files.
    pub chunks: u64,
    /// Chunks by their number of healthy copies (see [`ChunkHealth::available`](super::ChunkHealth::available)).
    pub by_copies: BTreeMap<usize, u64>,
    /// Pending and running work, by class.
    pub waiting: BTreeMap<TaskClass, PendingWork>,
    /// Under-replicated chunks for which repair waits for a silent node to return.
    pub awaiting_nodes: u64,
    /// Chunks without a confirmed copy: the client may not have delivered the first one yet.
    pub unconfirmed: u64,
    /// Under-replicated chunks of current files without a reachable copy.
    pub without_source: u64,
    /// Chunks by condition, without the unreadable ones of `history_chunks`.
    pub by_condition: BTreeMap<Condition, u64>,
    /// Degraded, unavailable and lost files, by their worst chunk. A shared chunk counts only for its home, and a
    /// degraded one only if that is a current file.
    pub files: BTreeMap<Condition, u64>,
    /// Chunks on draining nodes that need further copies elsewhere, by their desired number of copies.
    pub draining_by_wanted: BTreeMap<u8, u64>,
    /// For each level of a [`Spread`], the chunks of current files by the number of domains with a readable copy.
    pub by_spread: [BTreeMap<u8, u64>; Spread::LEVELS],
    /// Unused, but replicas of 0.20 expect it in the encoded report.
    pub has_spread: bool,
    /// Chunks of current files that have all their copies, but in fewer failure domains than the network offers.
    pub poorly_spread: u64,
    /// Those of `without_source` that a read-only disk may still serve.
    pub maybe_readable: u64,
    /// Degraded, unavailable and lost chunks that only versions need.
    pub history_chunks: BTreeMap<Condition, u64>,
    /// Like `files`, for the versions with these chunks.
    pub versions: BTreeMap<Condition, u64>,
    /// Under-replicated chunks with shards whose repair waits for room.
    pub lacking_room: u64,
    /// Chunks whose conversion waits for the monthly traffic of a node.
    pub conversions_awaiting_traffic: u64,
    /// Chunks whose conversion waits until a node wakes up.
    pub conversions_awaiting_sleepers: u64,
}

/// Pending work of one class.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PendingWork {
    /// Number of chunks.
    pub chunks: u64,
    /// Bytes to copy or to drop.
    pub bytes: ByteSize,
    /// Time since when the oldest work has been pending.
    pub oldest: Option<Timestamp>,
}

/// Contribution of one chunk to the counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChunkSummary {
    copies: u8,
    pub(super) condition: Condition,
    pub(super) awaits_node: bool,
    pub(super) lacks_room: bool,
    /// Spread of the readable copies; `None` unless the chunk belongs to a current file.
    pub(super) spread: Option<Spread>,
    pub(super) is_poorly_spread: bool,
    pub(super) may_be_readable: bool,
    pub(super) conversion_awaits_traffic: bool,
    pub(super) conversion_awaits_sleeper: bool,
    /// Only versions need the chunk, and it is degraded or unreadable.
    pub(super) is_history_at_risk: bool,
    /// Desired number of copies, if a drain waits for some of them.
    pub(super) drain_needs: Option<u8>,
    /// Class, size and start of the pending work.
    pub(super) pending: Option<TaskClass>,
    bytes: ByteSize,
    pub(super) since: Option<Timestamp>,
}

impl ChunkSummary {
    /// A chunk that waits for its first confirmation.
    pub const UNCONFIRMED: Self = Self {
        copies: 0,
        condition: Condition::Unconfirmed,
        awaits_node: false,
        lacks_room: false,
        spread: None,
        is_poorly_spread: false,
        may_be_readable: false,
        conversion_awaits_traffic: false,
        conversion_awaits_sleeper: false,
        is_history_at_risk: false,
        drain_needs: None,
        pending: None,
        bytes: ByteSize::ZERO,
        since: None,
    };

    pub(super) fn new(copies: usize, condition: Condition) -> Self {
        Self {
            copies: copies.min(MAX_COPIES) as u8,
            condition,
            ..Self::UNCONFIRMED
        }
    }

    pub(super) const fn set_pending(&mut self, class: TaskClass, bytes: ByteSize, since: Option<Timestamp>) {
        (self.pending, self.bytes, self.since) = (Some(class), bytes, since);
    }
}

/// Changes a count, and removes it at zero.
pub(super) fn adjust<K: Ord + Copy>(counts: &mut BTreeMap<K, u64>, key: K, change: i64) {
    let count = counts.entry(key).or_default();
    *count = count.saturating_add_signed(change);
    if *count == 0 {
        counts.remove(&key);
    }
}

impl ChunkCounts {
    /// Adds a number of equal chunks, or subtracts them. Subtracting does not correct [`PendingWork::oldest`].
    pub(super) fn count(&mut self, summary: &ChunkSummary, chunks: i64) {
        // Such a chunk has problems of its own, so that deleting a lost file ends the alert about files.
        let is_unreadable_history = summary.is_history_at_risk && summary.condition.is_unreadable();
        for (count, applies) in [
            (&mut self.chunks, true),
            (&mut self.poorly_spread, summary.is_poorly_spread),
            (&mut self.maybe_readable, summary.may_be_readable),
            (&mut self.awaiting_nodes, summary.awaits_node),
            (&mut self.lacking_room, summary.lacks_room),
            (
                &mut self.conversions_awaiting_traffic,
                summary.conversion_awaits_traffic,
            ),
            (
                &mut self.conversions_awaiting_sleepers,
                summary.conversion_awaits_sleeper,
            ),
            (&mut self.unconfirmed, summary.condition == Condition::Unconfirmed),
            (
                &mut self.without_source,
                summary.condition.is_unreadable() && !is_unreadable_history,
            ),
        ] {
            *count = count.saturating_add_signed(chunks * i64::from(applies));
        }
        adjust(&mut self.by_copies, summary.copies.into(), chunks);
        if !is_unreadable_history {
            adjust(&mut self.by_condition, summary.condition, chunks);
        }
        if summary.is_history_at_risk {
            adjust(&mut self.history_chunks, summary.condition, chunks);
        }
        self.count_spread(summary.spread, chunks);
        if let Some(wanted) = summary.drain_needs {
            adjust(&mut self.draining_by_wanted, wanted, chunks);
        }
        let Some(class) = summary.pending else { return };
        let waiting = self.waiting.entry(class).or_default();
        let bytes = summary.bytes.to_wire().saturating_mul(chunks);
        waiting.chunks = waiting.chunks.saturating_add_signed(chunks);
        waiting.bytes = ByteSize::new(waiting.bytes.get().saturating_add_signed(bytes));
        waiting.oldest = Timestamp::earlier(waiting.oldest, summary.since);
        if waiting.chunks == 0 {
            self.waiting.remove(&class);
        }
    }

    /// Adds the counts of other chunks, but not their files, which may be the same.
    pub(super) fn add(&mut self, other: &Self) {
        self.chunks += other.chunks;
        self.poorly_spread += other.poorly_spread;
        self.maybe_readable += other.maybe_readable;
        for (counts, others) in self.by_spread.iter_mut().zip(&other.by_spread) {
            for (domains, chunks) in others {
                *counts.entry(*domains).or_default() += chunks;
            }
        }
        self.awaiting_nodes += other.awaiting_nodes;
        self.lacking_room += other.lacking_room;
        self.conversions_awaiting_traffic += other.conversions_awaiting_traffic;
        self.conversions_awaiting_sleepers += other.conversions_awaiting_sleepers;
        self.without_source += other.without_source;
        self.unconfirmed += other.unconfirmed;
        for (copies, chunks) in &other.by_copies {
            *self.by_copies.entry(*copies).or_default() += chunks;
        }
        for (condition, chunks) in &other.by_condition {
            *self.by_condition.entry(*condition).or_default() += chunks;
        }
        for (condition, chunks) in &other.history_chunks {
            *self.history_chunks.entry(*condition).or_default() += chunks;
        }
        for (wanted, chunks) in &other.draining_by_wanted {
            *self.draining_by_wanted.entry(*wanted).or_default() += chunks;
        }
        for (class, more) in &other.waiting {
            let waiting = self.waiting.entry(*class).or_default();
            waiting.chunks += more.chunks;
            waiting.bytes = waiting.bytes.plus(more.bytes);
            waiting.oldest = Timestamp::earlier(waiting.oldest, more.oldest);
        }
    }

    /// Returns the bytes that repair has to copy for under-replicated chunks now.
    pub fn missing_bytes(&self) -> ByteSize {
        let missing = self
            .waiting
            .iter()
            .filter(|(class, _)| class.is_under_replicated());
        missing.fold(ByteSize::ZERO, |sum, (_, work)| sum.plus(work.bytes))
    }

    pub(super) fn count_spread(&mut self, spread: Option<Spread>, chunks: i64) {
        for (counts, domains) in self
            .by_spread
            .iter_mut()
            .zip(spread.into_iter().flat_map(|spread| spread.0))
        {
            adjust(counts, domains, chunks);
        }
    }

    /// Returns the spread that each chunk of a current file has at least; `None` if there is no such chunk.
    pub fn narrowest_spread(&self) -> Option<Spread> {
        let mut spread = Spread::NONE;
        for (domains, counts) in spread.0.iter_mut().zip(&self.by_spread) {
            *domains = *counts.keys().next()?;
        }
        Some(spread)
    }
}
