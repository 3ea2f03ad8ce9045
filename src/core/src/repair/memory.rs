//! State that a leader keeps between repair rounds. A new leader starts without it; some repairs then start a little
//! later.

use std::collections::BTreeMap;

use super::{BandwidthBudget, Conversions};
use crate::id::{ChunkId, NodeId, digest};
use crate::units::{Millis, Timestamp};

/// Maximum number of chunks with surplus copies to remember. Others are trimmed later.
const MAX_SURPLUS: usize = 500_000;

/// Maximum backoff, as a multiple of the first one.
const MAX_BACKOFF_FACTOR: u32 = 32;

/// The failures of a node are forgotten if this many first backoffs pass without another failure after its backoff.
const FORGET_AFTER_PAUSES: u32 = 8;

/// State that a leader keeps between repair rounds.
#[derive(Debug, Default)]
pub struct RepairMemory {
    /// Chunks with surplus copies, by a digest of the chunk id.
    surplus: BTreeMap<u64, Surplus>,
    /// Number of the current pass over all chunks.
    pass: u64,
    backoffs: BTreeMap<NodeId, Backoff>,
    /// Bandwidth budget for copies.
    pub budget: BandwidthBudget,
    /// Conversions in progress.
    pub conversions: Conversions,
}

/// Surplus copies of a chunk, or a copy that will become surplus after a move.
#[derive(Debug, Clone)]
struct Surplus {
    since: Timestamp,
    /// The node that the chunk moves away from. Its copy is dropped first.
    from: Option<NodeId>,
    /// Last pass that saw the chunk.
    seen: u64,
}

/// Backoff of a node that failed to fetch copies.
#[derive(Debug, Clone, Copy)]
struct Backoff {
    consecutive: u32,
    until: Timestamp,
}

impl RepairMemory {
    /// Starts with an empty state.
    pub fn new(budget: BandwidthBudget) -> Self {
        Self {
            budget,
            ..Self::default()
        }
    }

    /// Returns since when a chunk is known to have surplus copies, and the node to drop a copy from first if the chunk
    /// was moved. `None` if too many chunks are remembered.
    pub fn surplus_since(&mut self, chunk: &ChunkId, now: Timestamp) -> Option<(Timestamp, Option<NodeId>)> {
        let key = digest(chunk);
        if let Some(known) = self.surplus.get_mut(&key) {
            known.seen = self.pass;
            return Some((known.since, known.from.clone()));
        }
        self.insert(key, now, None).then_some((now, None))
    }

    /// Records that a chunk moves away from a node. The old copy can be trimmed as soon as the new one is stored.
    pub fn expect_surplus(&mut self, chunk: &ChunkId, from: &NodeId) {
        self.insert(digest(chunk), Timestamp::EPOCH, Some(from.clone()));
    }

    /// Starts the waiting times of all surplus copies again, except for chunks that move. Called after a pause or a jump of the
    /// clock, which must not shorten them.
    pub fn restart_surplus(&mut self) {
        self.surplus.retain(|_, surplus| surplus.from.is_some());
    }

    /// Keeps the entry of a chunk whose move is still in progress.
    pub fn keep_surplus(&mut self, chunk: &ChunkId) {
        if self.surplus.is_empty() {
            return;
        }
        if let Some(known) = self.surplus.get_mut(&digest(chunk)) {
            known.seen = self.pass;
        }
    }

    /// Returns the node that a chunk moves away from.
    pub fn moves_from(&self, chunk: &ChunkId) -> Option<&NodeId> {
        self.surplus.get(&digest(chunk))?.from.as_ref()
    }

    /// Returns true if a chunk had surplus copies, or moves.
    pub fn has_surplus(&self, chunk: &ChunkId) -> bool {
        !self.surplus.is_empty() && self.surplus.contains_key(&digest(chunk))
    }

    /// Removes the entry of a chunk without surplus copies.
    pub fn clear_surplus(&mut self, chunk: &ChunkId) {
        if !self.surplus.is_empty() {
            self.surplus.remove(&digest(chunk));
        }
    }

    /// Ends a pass over all chunks. Removes the entries of chunks that it did not see, such as deleted ones.
    pub fn end_pass(&mut self) {
        let pass = self.pass;
        self.surplus.retain(|_, known| known.seen >= pass);
        self.pass += 1;
    }

    fn insert(&mut self, key: u64, since: Timestamp, from: Option<NodeId>) -> bool {
        let has_room = self.surplus.len() < MAX_SURPLUS;
        if has_room {
            let seen = self.pass;
            self.surplus.insert(key, Surplus { since, from, seen });
        }
        has_room
    }

    /// Records that a node failed to fetch copies, and starts a backoff that doubles with each consecutive failure.
    /// Failures during a backoff are ignored: those tasks were assigned before it started.
    pub fn failed(&mut self, node: &NodeId, now: Timestamp, pause: Millis) {
        if self.backoff_until(node, now).is_some() {
            return;
        }
        let before = self.backoffs.get(node).map_or(0, |backoff| backoff.consecutive);
        let until = now.plus(pause.times(2_u32.saturating_pow(before).min(MAX_BACKOFF_FACTOR)));
        let backoff = Backoff {
            consecutive: before.saturating_add(1),
            until,
        };
        self.backoffs.insert(node.clone(), backoff);
    }

    /// End of a node's backoff; `None` if it has none.
    pub fn backoff_until(&self, node: &NodeId, now: Timestamp) -> Option<Timestamp> {
        let backoff = self.backoffs.get(node)?;
        (now < backoff.until).then_some(backoff.until)
    }

    /// Removes backoffs that ended long ago, and full buckets of the budget.
    pub fn tidy(&mut self, now: Timestamp, pause: Millis) {
        self.backoffs
            .retain(|_, backoff| now < backoff.until.plus(pause.times(FORGET_AFTER_PAUSES)));
        self.budget.tidy(now);
    }
}

#[cfg(test)]
mod tests {
    use super::RepairMemory;
    use crate::id::{ChunkId, NodeId};
    use crate::units::{Millis, Timestamp};

    const PAUSE: Millis = Millis::from_seconds(60);

    fn at(seconds: u64) -> Timestamp {
        Timestamp::EPOCH.plus(Millis::from_seconds(seconds))
    }

    #[test]
    fn surplus_is_seen_again_after_a_restart_unless_the_chunk_moves() {
        let mut memory = RepairMemory::default();
        let (a, b, n) = (ChunkId::from("a"), ChunkId::from("b"), NodeId::from("n"));
        memory.surplus_since(&a, at(10));
        memory.expect_surplus(&b, &n);
        memory.restart_surplus();
        assert_eq!(memory.surplus_since(&a, at(20)), Some((at(20), None)));
        assert_eq!(
            memory.surplus_since(&b, at(20)),
            Some((Timestamp::EPOCH, Some(n)))
        );
    }

    #[test]
    fn surplus_keeps_the_time_it_was_first_seen() {
        let mut memory = RepairMemory::default();
        let (a, b, n) = (ChunkId::from("a"), ChunkId::from("b"), NodeId::from("n"));
        assert_eq!(memory.surplus_since(&a, at(10)), Some((at(10), None)));
        assert_eq!(memory.surplus_since(&a, at(20)), Some((at(10), None)));
        memory.clear_surplus(&a);
        assert_eq!(memory.surplus_since(&a, at(30)), Some((at(30), None)));
        memory.expect_surplus(&b, &n);
        assert_eq!(memory.surplus_since(&b, at(30)), Some((at(0), Some(n))));
    }

    #[test]
    fn surplus_not_seen_by_a_pass_is_forgotten() {
        let mut memory = RepairMemory::default();
        let (a, b, c) = (ChunkId::from("a"), ChunkId::from("b"), ChunkId::from("c"));
        for chunk in [&a, &b] {
            memory.surplus_since(chunk, at(10));
        }
        memory.expect_surplus(&c, &NodeId::from("n"));
        memory.end_pass();
        memory.surplus_since(&a, at(20));
        memory.keep_surplus(&c);
        memory.end_pass();
        assert_eq!(memory.surplus.len(), 2, "the pass did not see the other chunk");
    }

    #[test]
    fn backoff_doubles_up_to_a_limit_and_expires() {
        let mut memory = RepairMemory::default();
        let node = NodeId::from("n");
        let mut now = at(0);
        let mut pauses = Vec::new();
        for _ in 0..8 {
            memory.failed(&node, now, PAUSE);
            // A second failure at the same time is ignored.
            memory.failed(&node, now.plus(Millis::new(1)), PAUSE);
            let until = memory.backoff_until(&node, now).unwrap();
            pauses.push(until.since(now).get() / 60_000);
            assert_eq!(memory.backoff_until(&node, until), None);
            now = until;
        }
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 32, 32]);
        memory.tidy(now, PAUSE);
        assert_eq!(memory.backoffs.len(), 1, "too early");
        memory.tidy(now.plus(PAUSE.times(8)), PAUSE);
        assert!(memory.backoffs.is_empty());
    }
}
