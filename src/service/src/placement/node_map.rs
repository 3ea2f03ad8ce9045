//! Cached view of all storage nodes, shared by requests so that placing a file does not read all nodes.
//!
//! It shows this replica's state and is at most one second old, or up to ten seconds with very many nodes. If a
//! placement based on it is rejected, the nodes are read again with the freshness that the caller needs.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use tokio::sync::Mutex;
use zephyrfs_core::engine::{EngineError, Freshness, NodeWithHeartbeat};
use zephyrfs_core::id::{NodeId, NodePositions};
use zephyrfs_core::placement::{Candidate, Exclusion, Topology};
use zephyrfs_core::repair::{
    Brake, BrakePolicy, NodeLiveness, NodeLookup, Sieve, Successors, Witnesses, brake,
};
use zephyrfs_core::row::{HeartbeatRow, NodeRow};
use zephyrfs_core::units::{ByteSize, Millis, Timestamp};
use zephyrfs_core::{Engine, ReadSet};
use zephyrfs_runtime::{clock, panics};

use super::node_memory::NodeMemory;
use super::reservations::{Ledger, Reservations};
use crate::base::{local, rules_context};

/// Maximum age of a node map. Heartbeats are not recorded more often either.
const MAX_AGE: Duration = Duration::from_secs(1);

/// Larger maps may be older by one second per this many nodes, so that the cost does not grow with the network. In
/// a large network a single node matters less.
const NODES_PER_SECOND_OF_AGE: usize = 10_000;

/// Maximum age of a node map of any size. Every node has sent new statistics by then.
const MAX_AGE_LARGE: Duration = Duration::from_secs(10);

/// In larger networks a new registration does not invalidate the map. Otherwise each of very many registrations would
/// read all nodes.
const SMALL_NETWORK: usize = 1_000;

/// Maximum number of bootstrap peers.
const MAX_PEERS: usize = 5;

/// All nodes at one point in time.
pub(crate) struct NodeMap {
    /// Ordered by id.
    nodes: Vec<(NodeId, NodeWithHeartbeat)>,
    positions: NodePositions,
    /// Candidates for placement, in the same order.
    pub(crate) candidates: Vec<Candidate>,
    /// Candidates arranged for the placement planner.
    pub(crate) topology: Arc<Topology>,
    /// Set if very many nodes fell silent together.
    pub(crate) brake: Option<Brake>,
    /// Time of creation by the engine's clock; `built_at` is the same by the monotonic clock of this process.
    pub(crate) now: Timestamp,
    built_at: Instant,
    /// Nodes that can verify copies, once the data version allows it.
    verifiers: Vec<NodeId>,
    successors: OnceLock<Successors>,
    sieve: OnceLock<Sieve>,
    witnesses: OnceLock<Witnesses>,
    memory: OnceLock<NodeMemory>,
    late_after: Millis,
    registry_version: u64,
}

/// Holds the latest node map.
#[derive(Default)]
pub(crate) struct NodeMapCache {
    /// The map, and the number of its build.
    latest: parking_lot::Mutex<Option<(Arc<NodeMap>, u64)>>,
    /// Locked while a map is built, so that concurrent requests wait for the same one.
    building: Mutex<()>,
    next_build: AtomicU64,
}

impl NodeMap {
    /// Returns a node's last heartbeat.
    pub(crate) fn last_beat(&self, id: &NodeId) -> Option<HeartbeatRow> {
        let (_, beat) = self.find(id)?;
        *beat
    }

    /// Returns true if a node accepts chunks unless it is full.
    pub(crate) fn is_active(&self, id: &NodeId) -> bool {
        self.find(id).is_some_and(|(row, _)| row.accepts_copies())
    }

    /// Returns true if a node said in its last heartbeat that it has no space for a chunk.
    pub(crate) fn is_full(&self, id: &NodeId, size: ByteSize) -> bool {
        self.last_beat(id)
            .is_some_and(|beat| beat.stats.storage_available < size)
            && self.node(id).is_some_and(|node| node.kind().reports_free_space())
    }

    /// Returns the candidates without reserved space.
    pub(crate) fn as_reported(&self) -> Vec<Candidate> {
        self.nodes
            .iter()
            .map(|(id, (row, beat))| Candidate::new(id.clone(), row, beat.as_ref(), ByteSize::ZERO, self.now))
            .collect()
    }

    /// Returns true if a node has a capability.
    pub(crate) fn has_capability(&self, id: &NodeId, capability: &str) -> bool {
        self.find(id)
            .is_some_and(|(row, _)| row.capabilities.contains_key(capability))
    }

    /// Returns all nodes, ordered by id.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeLiveness<'_>> {
        self.nodes
            .iter()
            .map(|(id, (row, beat))| NodeLiveness::new(id, row, beat.as_ref()))
    }

    /// Returns the latest registration at each address.
    pub(crate) fn successors(&self) -> &Successors {
        self.successors.get_or_init(|| Successors::of(self.nodes()))
    }

    pub(crate) fn sieve(&self) -> &Sieve {
        self.sieve
            .get_or_init(|| Sieve::new(self, Arc::clone(&self.topology)))
    }

    /// Returns what the nodes say about each other.
    pub(crate) fn witnesses(&self) -> &Witnesses {
        self.witnesses.get_or_init(|| Witnesses::of(self.nodes(), self))
    }

    /// Returns the memory that the nodes take.
    pub(crate) fn memory(&self) -> &NodeMemory {
        self.memory.get_or_init(|| NodeMemory::of(self))
    }

    fn find(&self, id: &NodeId) -> Option<&NodeWithHeartbeat> {
        let at = self.positions.get(id)?;
        self.nodes.get(at as usize).map(|(_, node)| node)
    }

    /// Builds a map of this replica's nodes. Also returns the reservations that it includes and the previous map lacks.
    async fn build(
        engine: &dyn Engine,
        reservations: &Reservations,
        registry_version: u64,
        policy: &BrakePolicy,
    ) -> Result<(Arc<Self>, BTreeMap<NodeId, ByteSize>), EngineError> {
        reservations.release_abandoned(engine).await?;
        let nodes = engine.nodes(local()).await?.value;
        // Chunks may have arrived after the last heartbeat of a node that seems empty.
        let seem_empty = nodes.iter().filter(|(id, (row, beat))| {
            !row.serves_reads()
                && !row.is_removed()
                && row.kind().confirms_uploads()
                && NodeLiveness::new(id, row, beat.as_ref()).has_chunks == Some(false)
        });
        let reads = ReadSet {
            usage: seem_empty.map(|(id, _)| id.clone()).collect(),
            ..ReadSet::default()
        };
        let usage = if reads.usage.is_empty() {
            Default::default()
        } else {
            engine.view(reads, local()).await?.value.usage
        };
        let is_small = nodes.len() <= SMALL_NETWORK;
        let (built_at, now) = (clock::now(), engine.now());
        let ledger = {
            let mut ledger = reservations.lock();
            ledger.on_new_node_map(&nodes);
            ledger.clone()
        };
        let policy = *policy;
        let can_verify = rules_context(engine).tracks_copies();
        let build_map = move || {
            let mut node_map = Self::of(nodes, &ledger, registry_version, (built_at, now));
            node_map.late_after = policy.late_after;
            let verifiers = node_map.nodes().filter(|node| {
                can_verify
                    && node.row.kind().verifies()
                    && !node.row.is_removed()
                    && (node.row.serves_reads() || node.row.drain().is_none())
            });
            node_map.verifiers = verifiers.map(|node| node.id.clone()).collect();
            let nodes = node_map.nodes().map(|node| NodeLiveness {
                has_chunks: usage
                    .get(node.id)
                    .map(|usage| !usage.is_empty())
                    .or(node.has_chunks),
                ..node
            });
            node_map.brake = brake(nodes, now, &policy);
            (Arc::new(node_map), ledger.since_node_map().clone())
        };
        if is_small {
            return Ok(build_map());
        }
        // This takes tenths of a second with very many nodes and must not block the async runtime.
        panics::blocking(build_map)
            .await
            .map_err(|error| EngineError::Failed {
                reason: format!("cannot build the node map: {error}"),
            })
    }

    fn of(
        nodes: Vec<(NodeId, NodeWithHeartbeat)>,
        ledger: &Ledger,
        registry_version: u64,
        (built_at, now): (Instant, Timestamp),
    ) -> Self {
        let mut candidates: Vec<_> = nodes
            .iter()
            .map(|(id, (row, beat))| {
                let reserved = ledger.unreported(id);
                Candidate::new(id.clone(), row, beat.as_ref(), reserved, now)
            })
            .collect();
        // If no node reaches any other, clients still may.
        if candidates.iter().all(|candidate| candidate.unfit.is_some()) {
            for candidate in &mut candidates {
                candidate.unfit.take_if(|unfit| *unfit == Exclusion::Unreachable);
            }
        }
        Self {
            verifiers: Vec::new(),
            successors: OnceLock::new(),
            sieve: OnceLock::new(),
            witnesses: OnceLock::new(),
            memory: OnceLock::new(),
            topology: Arc::new(Topology::new(candidates.iter().cloned())),
            candidates,
            positions: nodes.iter().map(|(id, _)| id).collect(),
            nodes,
            brake: None,
            now,
            built_at,
            late_after: Millis::new(u64::MAX),
            registry_version,
        }
    }

    fn is_usable(&self, registry_version: u64, now: Instant) -> bool {
        let is_young = now.saturating_duration_since(self.built_at) < max_age(self.nodes.len());
        let is_current = self.registry_version == registry_version;
        is_young && (is_current || self.nodes.len() > SMALL_NETWORK)
    }

    /// Returns the only running node that verifies. No other one can test its address.
    pub(crate) fn only_witness(&self) -> Option<NodeLiveness<'_>> {
        let mut running = self
            .nodes()
            .filter(|node| node.row.kind().verifies() && node.row.serves_reads());
        running.next().filter(|_| running.next().is_none())
    }

    /// Returns the first addresses of active nodes other than `node`. `seed` selects the start in the list of nodes.
    pub(crate) fn peers_for(&self, node: &NodeId, seed: u64) -> Vec<String> {
        let count = self.nodes.len();
        let start = usize::try_from(seed)
            .unwrap_or_default()
            .checked_rem(count)
            .unwrap_or_default();
        self.nodes
            .iter()
            .cycle()
            .skip(start)
            .take(count)
            .filter(|(id, (row, _))| id != node && row.accepts_copies() && !row.first_address().is_empty())
            .map(|(_, (row, _))| row.first_address().to_owned())
            .take(MAX_PEERS)
            .collect()
    }
}

/// Returns the maximum age of a map with this many nodes.
fn max_age(nodes: usize) -> Duration {
    let times = u32::try_from(nodes / NODES_PER_SECOND_OF_AGE).unwrap_or(u32::MAX);
    MAX_AGE.saturating_mul(times.max(1)).min(MAX_AGE_LARGE)
}

impl NodeLookup for NodeMap {
    fn failed_readers(&self, id: &NodeId) -> &[NodeId] {
        self.witnesses().failed_readers(id)
    }

    fn verifiers(&self) -> &[NodeId] {
        &self.verifiers
    }

    fn node(&self, id: &NodeId) -> Option<&NodeRow> {
        self.find(id).map(|(row, _)| row.as_ref())
    }

    fn is_late(&self, id: &NodeId) -> bool {
        self.find(id).is_some_and(|(row, beat)| {
            NodeLiveness::new(id, row, beat.as_ref()).is_late(self.now, self.late_after)
        })
    }
}

impl NodeMapCache {
    /// Returns the last map that was built, of any age.
    pub(crate) fn latest(&self) -> Option<Arc<NodeMap>> {
        self.latest.lock().clone().map(|(node_map, _)| node_map)
    }

    /// Returns the cached map, or builds a new one if it is too old.
    pub(crate) async fn get(
        &self,
        engine: &dyn Engine,
        reservations: &Reservations,
        policy: &BrakePolicy,
    ) -> Result<Arc<NodeMap>, EngineError> {
        let is_usable = |node_map: &NodeMap, _| node_map.is_usable(engine.registry_version(), clock::now());
        self.reuse_or_build(engine, reservations, policy, is_usable).await
    }

    /// Returns a new map of a state with the given freshness. Requests that wait together share it.
    pub(crate) async fn refresh(
        &self,
        engine: &dyn Engine,
        reservations: &Reservations,
        freshness: Freshness,
        policy: &BrakePolicy,
    ) -> Result<Arc<NodeMap>, EngineError> {
        // Wait for the freshness before taking the lock: without a quorum this lasts until the deadline, and requests
        // that accept this replica's state must not wait for it.
        engine.view(ReadSet::default(), freshness).await?;
        // A build in progress may have read an older state.
        let next = self.next_build.load(Ordering::SeqCst);
        self.reuse_or_build(engine, reservations, policy, |_, build| build >= next)
            .await
    }

    async fn reuse_or_build(
        &self,
        engine: &dyn Engine,
        reservations: &Reservations,
        policy: &BrakePolicy,
        may_reuse: impl Fn(&NodeMap, u64) -> bool,
    ) -> Result<Arc<NodeMap>, EngineError> {
        let reusable = || {
            let (node_map, build) = self.latest.lock().clone()?;
            may_reuse(&node_map, build).then_some(node_map)
        };
        // The lock serves one request at a time, so heartbeats would queue behind every file of a batch.
        if let Some(node_map) = reusable() {
            return Ok(node_map);
        }
        let _building = self.building.lock().await;
        if let Some(node_map) = reusable() {
            return Ok(node_map);
        }
        let build = self.next_build.fetch_add(1, Ordering::SeqCst);
        // Read before the nodes: if a node registers in between, the next request builds a new map, at worst
        // unnecessarily.
        let version = engine.registry_version();
        let (node_map, included) = NodeMap::build(engine, reservations, version, policy).await?;
        // Freeing a large map takes long, so that happens after the locks are released.
        let _previous = {
            let mut ledger = reservations.lock();
            ledger.on_node_map_in_use(&included);
            self.latest.lock().replace((Arc::clone(&node_map), build))
        };
        Ok(node_map)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::Arc;
    use std::time::{Duration, Instant};

    use zephyrfs_core::engine::NodeWithHeartbeat;
    use zephyrfs_core::id::NodeId;
    use zephyrfs_core::row::{DesiredState, NodeRow, ObservedState};
    use zephyrfs_core::units::{ByteSize, Timestamp};

    use super::{Ledger, NodeMap, SMALL_NETWORK, max_age};

    fn node(id: String, observed: ObservedState) -> (NodeId, NodeWithHeartbeat) {
        let row = NodeRow {
            addresses: vec![format!("{id}:9000")],
            capacity: ByteSize::ZERO,
            capabilities: BTreeMap::new(),
            registered_at: Timestamp::EPOCH,
            desired: DesiredState::InService,
            observed,
            contact: zephyrfs_core::row::Contact::default(),
            disk: zephyrfs_core::row::DiskState::default(),
        };
        (NodeId::from(id), (Arc::new(row), None))
    }

    fn node_map(nodes: Vec<(NodeId, NodeWithHeartbeat)>, built_at: Instant) -> NodeMap {
        NodeMap::of(nodes, &Ledger::default(), 1, (built_at, Timestamp::EPOCH))
    }

    #[test]
    fn peers_are_up_to_five_other_active_nodes() {
        let silent = ObservedState::Inactive {
            since: Timestamp::EPOCH,
            written_off: false,
        };
        let mut nodes: Vec<_> = (0..8)
            .map(|n| {
                node(
                    format!("n{n}"),
                    if n == 3 { silent } else { ObservedState::Active },
                )
            })
            .collect();
        nodes.sort_by(|a, b| a.0.cmp(&b.0));
        let all = node_map(nodes, Instant::now());
        let mut ever = BTreeSet::new();
        for seed in 0..8 {
            let peers = all.peers_for(&NodeId::from("n1"), seed);
            assert_eq!(peers.iter().collect::<BTreeSet<_>>().len(), 5, "{peers:?}");
            ever.extend(peers);
        }
        let expected = ["n0:9000", "n2:9000", "n4:9000", "n5:9000", "n6:9000", "n7:9000"];
        assert_eq!(ever.iter().map(String::as_str).collect::<Vec<_>>(), expected);

        let alone = node_map(vec![node("n1".to_owned(), ObservedState::Active)], Instant::now());
        assert!(alone.peers_for(&NodeId::from("n1"), 7).is_empty());
        assert!(
            node_map(Vec::new(), Instant::now())
                .peers_for(&NodeId::from("n1"), 7)
                .is_empty()
        );
    }

    #[test]
    fn large_node_maps_may_be_older() {
        for (nodes, seconds) in [(0, 1), (19_999, 1), (20_000, 2), (100_000, 10), (usize::MAX, 10)] {
            assert_eq!(max_age(nodes), Duration::from_secs(seconds), "{nodes} nodes");
        }
    }

    #[test]
    fn node_map_is_reused_until_it_is_old_or_a_node_registers() {
        let built_at = Instant::now();
        let small = node_map(vec![node("a".to_owned(), ObservedState::Active)], built_at);
        let soon = built_at + Duration::from_millis(999);
        assert!(small.is_usable(1, soon));
        assert!(!small.is_usable(2, soon), "a node registered");
        assert!(!small.is_usable(1, built_at + Duration::from_secs(1)));

        let nodes = (0..=SMALL_NETWORK)
            .map(|n| node(format!("{n:04}"), ObservedState::Active))
            .collect();
        let large = node_map(nodes, built_at);
        assert!(
            large.is_usable(2, soon),
            "one more node is ignored in a large network"
        );
        assert!(!large.is_usable(1, built_at + Duration::from_secs(1)));
    }
}
