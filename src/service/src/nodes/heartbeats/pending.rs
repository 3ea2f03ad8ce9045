//! Latest heartbeat of each node that is not recorded yet.
//!
//! There is at most one per registered node, since heartbeats of other nodes are rejected before.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::time::Instant;

use parking_lot::{Mutex, MutexGuard};
use zephyrfs_core::engine::NodeWithHeartbeat;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::{HeartbeatRow, NodeRow, NodeStats};
use zephyrfs_core::units::{Millis, Timestamp};

/// Heartbeats of one node between two recordings contradict each other if their uptimes differ by more than this many
/// seconds.
const MAX_UPTIME_STEP: u64 = 60;

/// Heartbeats that wait to be recorded.
#[derive(Debug, Default)]
pub(crate) struct PendingBeats(Mutex<HashMap<NodeId, PendingBeat>>);

#[derive(Debug, Clone, Copy)]
struct PendingBeat {
    latest: ReceivedBeat,
    /// An earlier heartbeat, perhaps from another machine with the same id. It is recorded first: if only the latest were
    /// recorded, the rules might never see the other machine.
    contradicting: Option<ReceivedBeat>,
}

impl PendingBeat {
    const fn new(latest: ReceivedBeat) -> Self {
        Self {
            latest,
            contradicting: None,
        }
    }

    fn replace(&mut self, beat: ReceivedBeat) {
        let uptimes = [self.latest, beat].map(|beat| beat.stats.uptime_seconds);
        if uptimes[0].abs_diff(uptimes[1]) > MAX_UPTIME_STEP {
            self.contradicting = Some(self.latest);
        }
        self.latest = beat;
    }

    fn next_to_record(&self) -> ReceivedBeat {
        self.contradicting.unwrap_or(self.latest)
    }

    /// Returns true if no heartbeat is left after this one was recorded.
    fn is_done_after(&mut self, beat: &ReceivedBeat) -> bool {
        let was_recorded = |kept: &mut ReceivedBeat| kept.received == beat.received;
        if self.contradicting.take_if(was_recorded).is_some() {
            return false;
        }
        self.contradicting.is_none() && self.latest.received == beat.received
    }
}

impl PendingBeats {
    /// Replaces the pending heartbeats of nodes, unless those were received later. Among equal times, the last one counts.
    pub(crate) fn keep_all(&self, new: impl IntoIterator<Item = (NodeId, ReceivedBeat)>) {
        let mut beats = self.beats();
        for (node, beat) in new {
            match beats.entry(node) {
                Entry::Occupied(kept) if beat.received < kept.get().latest.received => {}
                Entry::Occupied(mut kept) => kept.get_mut().replace(beat),
                Entry::Vacant(entry) => {
                    entry.insert(PendingBeat::new(beat));
                }
            }
        }
    }

    /// Returns the pending heartbeat of a node.
    pub(crate) fn of(&self, node: &NodeId) -> Option<ReceivedBeat> {
        self.beats().get(node).map(|beat| beat.latest)
    }

    /// Removes the heartbeat of an unregistered node.
    pub(crate) fn forget(&self, node: &NodeId) {
        self.beats().remove(node);
    }

    /// Returns one pending heartbeat of each node, ordered by node: with very many nodes, recording neighbouring rows
    /// together is several times faster. They stay pending, and visible to reads, until [`Self::recorded`] is called.
    pub(super) fn all(&self) -> Vec<(NodeId, ReceivedBeat)> {
        let mut all: Vec<_> = self
            .beats()
            .iter()
            .map(|(node, beat)| (node.clone(), beat.next_to_record()))
            .collect();
        all.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        all
    }

    /// Removes recorded heartbeats, except those that were replaced in the meantime. Returns the later heartbeats of nodes
    /// that sent contradicting ones.
    pub(super) fn recorded(&self, recorded: &[(NodeId, ReceivedBeat)]) -> Vec<(NodeId, ReceivedBeat)> {
        let mut beats = self.beats();
        let mut later = Vec::new();
        for (node, beat) in recorded {
            let Some(kept) = beats.get_mut(node) else {
                continue;
            };
            let contradicted = kept.contradicting.is_some();
            if kept.is_done_after(beat) {
                beats.remove(node);
            } else if contradicted {
                later.push((node.clone(), kept.next_to_record()));
            }
        }
        later
    }

    /// Returns the last heartbeat of a node, pending or recorded. `now` is the time of the engine, `instant` that of
    /// this process.
    pub(crate) fn newest(
        &self,
        node: &NodeId,
        row: &NodeRow,
        recorded: Option<HeartbeatRow>,
        now: Timestamp,
        instant: Instant,
    ) -> Option<HeartbeatRow> {
        newest_of(self.of(node), row, recorded, now, instant)
    }

    /// Does the same as [`Self::newest`] for a list of nodes.
    pub(crate) fn merge_into(
        &self,
        nodes: &mut [(NodeId, NodeWithHeartbeat)],
        now: Timestamp,
        instant: Instant,
    ) {
        let beats = self.beats();
        for (id, (row, beat)) in nodes {
            *beat = newest_of(beats.get(id).map(|beat| beat.latest), row, *beat, now, instant);
        }
    }

    fn beats(&self) -> MutexGuard<'_, HashMap<NodeId, PendingBeat>> {
        self.0.lock()
    }
}

/// Prefers the pending heartbeat: a client must read back what it just sent, even if the clock of this process is
/// behind the leader's clock, which sets the recorded times. This hides a heartbeat that another replica recorded
/// since, for at most one flush interval.
fn newest_of(
    pending: Option<ReceivedBeat>,
    row: &NodeRow,
    recorded: Option<HeartbeatRow>,
    now: Timestamp,
    instant: Instant,
) -> Option<HeartbeatRow> {
    let Some(pending) = pending.filter(|_| !row.is_removed()) else {
        return recorded;
    };
    let received_at = now.minus(pending.age(instant));
    Some(HeartbeatRow {
        at: recorded.map_or(received_at, |recorded| recorded.at.max(received_at)),
        stats: pending.stats,
    })
}

/// A heartbeat received by this process.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct ReceivedBeat {
    /// Time by the monotonic clock of this process. The command contains the age instead.
    pub(crate) received: Instant,
    /// Statistics sent by the node.
    pub(crate) stats: NodeStats,
}

impl ReceivedBeat {
    /// Returns the time since the heartbeat was received.
    pub(super) fn age(&self, now: Instant) -> Millis {
        Millis::from(now.saturating_duration_since(self.received))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::{Duration, Instant};

    use zephyrfs_core::id::NodeId;
    use zephyrfs_core::row::{DesiredState, HeartbeatRow, NodeRow, NodeStats, ObservedState};
    use zephyrfs_core::units::{ByteSize, Timestamp};

    use super::{PendingBeats, ReceivedBeat};

    fn beat(received: Instant, chunks_stored: u64) -> ReceivedBeat {
        ReceivedBeat {
            received,
            stats: stats(chunks_stored),
        }
    }

    fn stats(chunks_stored: u64) -> NodeStats {
        NodeStats {
            chunks_stored,
            ..NodeStats::default()
        }
    }

    fn row(desired: DesiredState) -> NodeRow {
        NodeRow {
            addresses: Vec::new(),
            capacity: ByteSize::ZERO,
            capabilities: BTreeMap::new(),
            registered_at: Timestamp::EPOCH,
            desired,
            observed: ObservedState::Active,
            contact: zephyrfs_core::row::Contact::default(),
            ..NodeRow::default()
        }
    }

    #[test]
    fn beat_stays_pending_until_recorded_unless_replaced() {
        let pending = PendingBeats::default();
        let start = Instant::now();
        let (a, b) = (NodeId::from("a"), NodeId::from("b"));
        pending.keep_all([(a.clone(), beat(start, 1))]);
        pending.keep_all([(b.clone(), beat(start, 2))]);
        let taken = pending.all();
        assert_eq!(taken.len(), 2);
        assert_eq!(pending.all().len(), 2, "still visible while the command runs");

        let newer = beat(start + Duration::from_millis(1), 3);
        pending.keep_all([(a.clone(), newer)]);
        assert!(pending.recorded(&taken).is_empty());
        assert_eq!(pending.of(&a), Some(newer));
        assert_eq!(pending.of(&b), None);
    }

    #[test]
    fn delayed_beat_does_not_replace_a_later_one() {
        let pending = PendingBeats::default();
        let start = Instant::now();
        let (a, b) = (NodeId::from("a"), NodeId::from("b"));
        let later = beat(start + Duration::from_millis(1), 2);
        pending.keep_all([(a.clone(), later)]);
        pending.keep_all([(a.clone(), beat(start, 1))]);
        pending.keep_all([
            (a.clone(), beat(start, 1)),
            (b.clone(), beat(start, 3)),
            (b.clone(), beat(start, 4)),
        ]);
        assert_eq!(pending.of(&a), Some(later));
        assert_eq!(
            pending.of(&b),
            Some(beat(start, 4)),
            "the last one of a window counts"
        );
    }

    #[test]
    fn heartbeats_of_two_machines_with_one_id_are_both_recorded() {
        let pending = PendingBeats::default();
        let (start, node) = (Instant::now(), NodeId::from("a"));
        for (uptime_seconds, millis) in [(86_400, 0), (30, 1), (86_401, 2), (31, 3)] {
            let mut beat = beat(start + Duration::from_millis(millis), 1);
            beat.stats.uptime_seconds = uptime_seconds;
            pending.keep_all([(node.clone(), beat)]);
        }
        let uptime = |taken: &[(NodeId, ReceivedBeat)]| taken[0].1.stats.uptime_seconds;
        let first = pending.all();
        assert_eq!(uptime(&first), 86_401);
        let second = pending.recorded(&first);
        assert_eq!(uptime(&second), 31);
        assert!(pending.recorded(&second).is_empty());
        assert!(pending.all().is_empty());
    }

    #[test]
    fn node_has_one_pending_beat_at_most() {
        let pending = PendingBeats::default();
        let start = Instant::now();
        for n in 0..1_000 {
            pending.keep_all([(NodeId::from("a"), beat(start + Duration::from_millis(n), n))]);
        }
        assert_eq!(pending.all().len(), 1);
        pending.forget(&NodeId::from("a"));
        assert!(pending.all().is_empty());
    }

    #[test]
    fn reads_include_the_pending_beat_and_its_time_never_decreases() {
        let pending = PendingBeats::default();
        let start = Instant::now();
        let now = Timestamp::from_millis(100_000);
        let node = NodeId::from("a");
        let beat_row = |at, chunks_stored| {
            Some(HeartbeatRow {
                at: Timestamp::from_millis(at),
                stats: stats(chunks_stored),
            })
        };
        let later = start + Duration::from_secs(3);
        let row = row(DesiredState::InService);
        let newest = |recorded| pending.newest(&node, &row, recorded, now, later);
        assert_eq!(newest(None), None);
        assert_eq!(newest(beat_row(5, 1)), beat_row(5, 1));

        pending.keep_all([(node.clone(), beat(start, 2))]);
        assert_eq!(newest(None), beat_row(97_000, 2));
        assert_eq!(newest(beat_row(5, 1)), beat_row(97_000, 2));
        assert_eq!(
            newest(beat_row(97_001, 1)),
            beat_row(97_001, 2),
            "the leader's clock is ahead"
        );

        let mut listed = vec![(node.clone(), (std::sync::Arc::new(row.clone()), None))];
        pending.merge_into(&mut listed, now, later);
        assert_eq!(listed[0].1.1, beat_row(97_000, 2));
    }

    #[test]
    fn pending_beat_of_a_removed_node_is_hidden() {
        let pending = PendingBeats::default();
        let now = Instant::now();
        let node = NodeId::from("a");
        pending.keep_all([(node.clone(), beat(now, 2))]);
        let tombstone = row(DesiredState::Removed {
            at: Timestamp::EPOCH,
            reason: String::new(),
            drain: None,
        });
        assert_eq!(
            pending.newest(&node, &tombstone, None, Timestamp::EPOCH, now),
            None
        );
    }
}
