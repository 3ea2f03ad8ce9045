//! Space reserved on nodes for chunks that the nodes have not reported yet.
//!
//! Without reservations, all files registered before their chunks arrive would be placed as if the nodes were still empty. A
//! reservation lasts until the used space that the node reports has grown by as much, until the upload should have ended,
//! or until it is abandoned. The space for repair follows its tasks instead.

use std::collections::{BTreeMap, HashMap, VecDeque};

use parking_lot::{Mutex, MutexGuard};
use zephyrfs_core::engine::{At, EngineError, NodeWithHeartbeat};
use zephyrfs_core::id::{ChunkId, NodeId, Stage};
use zephyrfs_core::repair::Workload;
use zephyrfs_core::row::{ChunkRow, HeartbeatRow, NodeStats};
use zephyrfs_core::units::{ByteSize, Millis, Timestamp};
use zephyrfs_core::{Engine, ReadSet};

use super::task_space::TaskSpace;
use crate::base::local;

/// A client is expected to upload a chunk within this time.
const UPLOAD_TIME: Millis = Millis::from_seconds(600);

/// Number of uploads that are watched: the largest ones. Each costs a row for every node map.
const MAX_WATCHED: usize = 1_000;

/// The [party](crate::Scope::party) of anonymous callers. Its reservations never give way.
const NO_PARTY: u64 = 0;

/// Reserved space of all nodes.
#[derive(Debug, Default)]
pub(crate) struct Reservations {
    ledger: Mutex<Ledger>,
    /// Open uploads by their reserved bytes and their first new chunk. Any replica may end an upload, and the row of that
    /// chunk shows how it ended.
    uploads: Mutex<BTreeMap<(ByteSize, ChunkId), OpenUpload>>,
}

#[derive(Debug)]
struct OpenUpload {
    party: u64,
    began: At<Timestamp>,
    reserved: Vec<(NodeId, ByteSize)>,
}

/// Reservations by node, accessed under the lock.
#[derive(Debug, Default, Clone)]
pub(crate) struct Ledger {
    unreported: HashMap<NodeId, Reservation>,
    for_tasks: TaskSpace,
    /// The part that the current node map does not include.
    since_node_map: BTreeMap<NodeId, ByteSize>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Reservation {
    /// Bytes by the last heartbeat of the node before they were reserved and by party, oldest first.
    parts: VecDeque<(Option<Timestamp>, u64, ByteSize)>,
    /// Used space in the last known heartbeat.
    used: ByteSize,
}

impl Reservation {
    fn add(&mut self, party: u64, bytes: ByteSize, since: Option<Timestamp>) {
        let mut recent = self
            .parts
            .iter_mut()
            .rev()
            .take_while(|(last, ..)| *last == since);
        match recent.find(|(_, holder, _)| *holder == party) {
            Some((.., sum)) => *sum = sum.plus(bytes),
            None => self.parts.push_back((since, party, bytes)),
        }
    }

    /// Removes bytes that were not needed, the latest first.
    fn release(&mut self, party: u64, mut bytes: ByteSize) {
        for (.., part) in self
            .parts
            .iter_mut()
            .rev()
            .filter(|(_, holder, _)| *holder == party)
        {
            (*part, bytes) = (part.minus(bytes), bytes.minus(*part));
        }
        self.parts.retain(|(.., part)| *part > ByteSize::ZERO);
    }

    /// See [`Ledger::make_room`].
    fn make_room(&mut self, party: u64, bytes: ByteSize) -> bool {
        let mut held = BTreeMap::<u64, ByteSize>::new();
        for (_, holder, part) in self.parts.iter().filter(|(_, holder, _)| *holder != NO_PARTY) {
            held.entry(*holder)
                .and_modify(|sum| *sum = sum.plus(*part))
                .or_insert(*part);
        }
        let own = held.remove(&party).unwrap_or_default();
        let Some((largest, most)) = held.into_iter().max_by_key(|(_, sum)| *sum) else {
            return false;
        };
        let excess = ByteSize::new(most.minus(own).get() / 2);
        // Otherwise each small difference between equals would cost a new node map.
        let gives_way = excess >= bytes.min(own) && excess > ByteSize::ZERO;
        if gives_way {
            self.release(largest, excess);
        }
        gives_way
    }

    /// Removes what a new heartbeat includes.
    fn heard(&mut self, beat: &HeartbeatRow) {
        // Some nodes report no statistics. Then the next heartbeat is all there is to wait for.
        let reports = beat.stats != NodeStats::default();
        let limit = if reports { UPLOAD_TIME } else { Millis::new(0) };
        self.parts.retain(|(since, ..)| {
            since.map_or(reports, |since| since >= beat.at || beat.at.since(since) < limit)
        });
        for (since, ..) in &mut self.parts {
            since.get_or_insert(beat.at);
        }
        let mut arrived = beat.stats.storage_used.minus(self.used);
        self.used = beat.stats.storage_used;
        while let Some((since, party, part)) = self.parts.pop_front() {
            if part > arrived {
                self.parts.push_front((since, party, part.minus(arrived)));
                return;
            }
            arrived = arrived.minus(part);
        }
    }

    fn bytes(&self) -> ByteSize {
        self.parts
            .iter()
            .fold(ByteSize::ZERO, |sum, (.., bytes)| sum.plus(*bytes))
    }
}

impl Reservations {
    /// Locks the reservations while a plan is made, so that no space is reserved twice.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock()
    }

    /// Remembers what an upload has reserved. `chunk` is one that it has added.
    pub(crate) fn watch(
        &self,
        chunk: ChunkId,
        began: At<Timestamp>,
        party: u64,
        reserved: Vec<(NodeId, ByteSize)>,
    ) {
        let bytes = reserved
            .iter()
            .fold(ByteSize::ZERO, |sum, (_, bytes)| sum.plus(*bytes));
        let mut uploads = self.uploads.lock();
        uploads.insert(
            (bytes, chunk),
            OpenUpload {
                party,
                began,
                reserved,
            },
        );
        if uploads.len() > MAX_WATCHED {
            uploads.pop_first();
        }
    }

    /// Releases the space of uploads that have ended without a commit.
    pub(crate) async fn release_abandoned(&self, engine: &dyn Engine) -> Result<(), EngineError> {
        let watched: Vec<_> = self.uploads.lock().keys().cloned().collect();
        if watched.is_empty() {
            return Ok(());
        }
        let reads = ReadSet {
            chunks: watched.iter().map(|(_, chunk)| chunk.clone()).collect(),
            ..ReadSet::default()
        };
        let (At { index, value: view }, now) = (engine.view(reads, local()).await?, engine.now());
        let (mut uploads, mut ledger) = (self.uploads.lock(), self.lock());
        for key in watched {
            let Some(upload) = uploads.get(&key).filter(|upload| upload.began.index <= index) else {
                continue;
            };
            match view.chunks.get(&key.1).and_then(ChunkRow::stage) {
                _ if now.since(upload.began.value) >= UPLOAD_TIME => {}
                Some(Stage::Upload) => continue,
                Some(Stage::Current | Stage::Deleted) => {}
                None => upload
                    .reserved
                    .iter()
                    .for_each(|(node, bytes)| ledger.release(upload.party, node, *bytes)),
            }
            uploads.remove(&key);
        }
        Ok(())
    }
}

impl Ledger {
    /// Returns the bytes reserved since the node map was built, as input for the planner.
    pub(crate) const fn since_node_map(&self) -> &BTreeMap<NodeId, ByteSize> {
        &self.since_node_map
    }

    /// Reserves bytes on a node after its last known heartbeat.
    pub(crate) fn reserve(
        &mut self,
        party: u64,
        node: &NodeId,
        bytes: ByteSize,
        last_beat: Option<HeartbeatRow>,
    ) {
        let reservation = self
            .unreported
            .entry(node.clone())
            .or_insert_with(|| Reservation {
                parts: VecDeque::new(),
                used: last_beat.map_or(ByteSize::ZERO, |beat| beat.stats.storage_used),
            });
        reservation.add(party, bytes, last_beat.map(|beat| beat.at));
        self.add_since_node_map(node, bytes);
    }

    /// Reserves bytes for a node's task to make a copy.
    pub(crate) fn reserve_for_task(
        &mut self,
        node: &NodeId,
        chunk: &ChunkId,
        bytes: ByteSize,
        now: Timestamp,
    ) {
        self.for_tasks.reserve(node, chunk, bytes, now);
        self.add_since_node_map(node, bytes);
    }

    /// Ends the reservations of all tasks that are not in the workload.
    pub(crate) fn follow_tasks(&mut self, workload: &Workload, now: Timestamp) {
        self.for_tasks
            .follow(|node, chunk| workload.copy_reason(node, chunk).is_some(), now);
    }

    fn add_since_node_map(&mut self, node: &NodeId, bytes: ByteSize) {
        let since_node_map = self.since_node_map.entry(node.clone()).or_default();
        *since_node_map = since_node_map.plus(bytes);
    }

    /// Makes room for a party that lacks nodes for `bytes`: on each node, the party that has reserved most gives up half of its
    /// lead. Its uploads continue, and the space goes to the chunks that arrive first. Returns true if a new node map has more room.
    pub(crate) fn make_room(&mut self, party: u64, bytes: ByteSize) -> bool {
        party != NO_PARTY
            && self.unreported.values_mut().fold(false, |any, reservation| {
                reservation.make_room(party, bytes) | any
            })
    }

    /// Releases bytes of a plan that was not carried out.
    pub(crate) fn release(&mut self, party: u64, node: &NodeId, bytes: ByteSize) {
        if let Some(reservation) = self.unreported.get_mut(node) {
            reservation.release(party, bytes);
        }
        if let Some(since_node_map) = self.since_node_map.get_mut(node) {
            *since_node_map = since_node_map.minus(bytes);
        }
    }

    /// Updates the reservations for a new node map with these nodes, ordered by id. Drops those that a heartbeat includes,
    /// and those of nodes that no longer exist. The new map includes the rest, see [`Self::unreported`].
    pub(crate) fn on_new_node_map(&mut self, nodes: &[(NodeId, NodeWithHeartbeat)]) {
        self.for_tasks.release_reported(|node| {
            let at = nodes.binary_search_by(|(id, _)| id.cmp(node)).ok()?;
            Some(nodes[at].1.1.map_or(Timestamp::EPOCH, |beat| beat.at))
        });
        self.unreported.retain(|node, reservation| {
            let Ok(at) = nodes.binary_search_by(|(id, _)| id.cmp(node)) else {
                return false;
            };
            if let Some(beat) = &nodes[at].1.1 {
                reservation.heard(beat);
            }
            !reservation.parts.is_empty()
        });
    }

    /// Notes that plans now use the map with the reservations `included`. Until then, they use the previous one.
    pub(crate) fn on_node_map_in_use(&mut self, included: &BTreeMap<NodeId, ByteSize>) {
        self.since_node_map.retain(|node, bytes| {
            *bytes = bytes.minus(included.get(node).copied().unwrap_or_default());
            *bytes > ByteSize::ZERO
        });
    }

    /// Returns the bytes that are reserved on a node and not reported by it.
    pub(crate) fn unreported(&self, node: &NodeId) -> ByteSize {
        let for_uploads = self
            .unreported
            .get(node)
            .map_or(ByteSize::ZERO, Reservation::bytes);
        for_uploads.plus(self.for_tasks.bytes_on(node))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use zephyrfs_core::engine::NodeWithHeartbeat;
    use zephyrfs_core::id::NodeId;
    use zephyrfs_core::row::{DesiredState, HeartbeatRow, NodeRow, NodeStats, ObservedState};
    use zephyrfs_core::units::{ByteSize, Millis, Timestamp};

    use super::Reservations;

    fn node(id: &str, beat_at: Option<u64>) -> (NodeId, NodeWithHeartbeat) {
        let row = NodeRow {
            addresses: Vec::new(),
            capacity: ByteSize::ZERO,
            capabilities: BTreeMap::new(),
            registered_at: Timestamp::EPOCH,
            desired: DesiredState::InService,
            observed: ObservedState::Active,
            contact: zephyrfs_core::row::Contact::default(),
            ..NodeRow::default()
        };
        let beat = beat_at.map(|at| HeartbeatRow {
            at: Timestamp::from_millis(at),
            stats: NodeStats::default(),
        });
        (NodeId::from(id), (Arc::new(row), beat))
    }

    #[test]
    fn reservation_lasts_until_the_chunks_have_arrived() {
        let reservations = Reservations::default();
        let mut ledger = reservations.lock();
        let a = NodeId::from("a");
        let beat = |seconds, used| HeartbeatRow {
            at: Timestamp::EPOCH.plus(Millis::from_seconds(seconds)),
            stats: NodeStats {
                storage_used: ByteSize::new(used),
                storage_available: ByteSize::new(1_000),
                ..NodeStats::default()
            },
        };
        let mut left = |seconds, used| {
            let mut node = node("a", None);
            node.1.1 = Some(beat(seconds, used));
            ledger.on_new_node_map(&[node]);
            let left = ledger.unreported(&a).get();
            if seconds == 0 {
                ledger.reserve(1, &a, ByteSize::new(30), Some(beat(0, 100)));
            }
            left
        };
        assert_eq!(left(0, 100), 0);
        assert_eq!(left(10, 100), 30);
        assert_eq!(left(20, 110), 20);
        assert_eq!(left(599, 110), 20);
        assert_eq!(left(600, 110), 0, "the client has given up");
    }

    #[test]
    fn reservation_on_a_node_without_statistics_lasts_until_the_next_heartbeat() {
        let reservations = Reservations::default();
        let mut ledger = reservations.lock();
        let (a, b) = (NodeId::from("a"), NodeId::from("b"));
        let at = |millis| node("a", Some(millis)).1.1;
        ledger.reserve(1, &a, ByteSize::new(10), at(5));
        ledger.reserve(1, &a, ByteSize::new(20), at(5));
        ledger.reserve(1, &b, ByteSize::new(1), None);

        ledger.on_new_node_map(&[node("a", Some(5)), node("b", None)]);
        assert_eq!(ledger.unreported(&a), ByteSize::new(30));
        assert_eq!(ledger.unreported(&b), ByteSize::new(1));

        ledger.on_new_node_map(&[node("a", Some(6)), node("b", None)]);
        assert_eq!(ledger.unreported(&a), ByteSize::ZERO);
        ledger.on_new_node_map(&[node("b", Some(1))]);
        assert_eq!(ledger.unreported(&b), ByteSize::ZERO);
    }

    #[test]
    fn new_node_map_includes_earlier_reservations() {
        let reservations = Reservations::default();
        let mut ledger = reservations.lock();
        let a = NodeId::from("a");
        ledger.reserve(1, &a, ByteSize::new(10), None);
        ledger.on_new_node_map(&[node("a", None)]);
        let included = ledger.since_node_map().clone();
        ledger.reserve(1, &a, ByteSize::new(5), None);
        assert_eq!(
            ledger.since_node_map()[&a],
            ByteSize::new(15),
            "the previous map is still in use"
        );
        ledger.on_node_map_in_use(&included);
        assert_eq!(ledger.since_node_map()[&a], ByteSize::new(5));
        assert_eq!(ledger.unreported(&a), ByteSize::new(15));
        ledger.release(1, &a, ByteSize::new(5));
        assert_eq!(ledger.since_node_map()[&a], ByteSize::ZERO);
        assert_eq!(ledger.unreported(&a), ByteSize::new(10));
    }

    #[test]
    fn reservations_of_missing_nodes_are_dropped() {
        let reservations = Reservations::default();
        let mut ledger = reservations.lock();
        ledger.reserve(1, &NodeId::from("gone"), ByteSize::new(10), None);
        ledger.on_new_node_map(&[]);
        let included = ledger.since_node_map().clone();
        ledger.on_node_map_in_use(&included);
        assert!(ledger.unreported.is_empty() && ledger.since_node_map().is_empty());
    }
}
