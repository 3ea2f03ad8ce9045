//! Cached view of all storage nodes, shared by requests so that placing a file does not read all nodes.
//!
//! It shows this replica's state and is at most one second old, or up to ten seconds with very many nodes. If a
//! placement based on it is rejected, the nodes are read again with the freshness that the caller needs.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use tokio::sync::Mutex;
use zephyrfs_core::copies::NodeLiveness;
use zephyrfs_core::engine::{EngineError, Freshness};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::repair::BrakePolicy;
use zephyrfs_core::units::ByteSize;
use zephyrfs_core::{Engine, NodeMap, NodeMapInput, ReadSet};
use zephyrfs_runtime::{clock, panics};

use super::node_memory::NodeMemory;
use super::reservations::Reservations;
use crate::base::local;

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

/// A node map, with what the cache knows about it.
pub(crate) struct CachedNodes {
    pub(crate) map: Arc<NodeMap>,
    /// Time of creation by the monotonic clock of this process.
    built_at: Instant,
    registry_version: u64,
    memory: OnceLock<NodeMemory>,
}

/// Holds the latest node map.
#[derive(Default)]
pub(crate) struct NodeMapCache {
    /// The map, and the number of its build.
    latest: parking_lot::Mutex<Option<(Arc<CachedNodes>, u64)>>,
    /// Locked while a map is built, so that concurrent requests wait for the same one.
    building: Mutex<()>,
    next_build: AtomicU64,
}

impl CachedNodes {
    /// Returns the memory that the nodes take.
    pub(super) fn memory(&self) -> &NodeMemory {
        self.memory.get_or_init(|| NodeMemory::of(&self.map))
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
        let seem_empty = nodes
            .iter()
            .filter(|(id, (row, beat))| NodeMap::seems_empty(NodeLiveness::new(id, row, beat.as_ref())));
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
        let built_at = clock::now();
        let now = engine.now();
        let ledger = {
            let mut ledger = reservations.lock();
            ledger.on_new_node_map(&nodes);
            ledger.clone()
        };
        let input = NodeMapInput {
            nodes,
            usage,
            now,
            brake: *policy,
        };
        let build_map = move || {
            let cached = Self {
                map: Arc::new(NodeMap::new(input, |id| ledger.unreported(id))),
                built_at,
                registry_version,
                memory: OnceLock::new(),
            };
            (Arc::new(cached), ledger.since_node_map().clone())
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

    fn is_usable(&self, registry_version: u64, now: Instant) -> bool {
        let nodes = self.map.candidates.len();
        let is_young = now.saturating_duration_since(self.built_at) < max_age(nodes);
        let is_current = self.registry_version == registry_version;
        is_young && (is_current || nodes > SMALL_NETWORK)
    }
}

/// Returns the maximum age of a map with this many nodes.
fn max_age(nodes: usize) -> Duration {
    let times = u32::try_from(nodes / NODES_PER_SECOND_OF_AGE).unwrap_or(u32::MAX);
    MAX_AGE.saturating_mul(times.max(1)).min(MAX_AGE_LARGE)
}

impl NodeMapCache {
    /// Returns the last map that was built, of any age.
    pub(crate) fn latest(&self) -> Option<Arc<CachedNodes>> {
        self.latest.lock().clone().map(|(cached, _)| cached)
    }

    /// Returns the cached map, or builds a new one if it is too old.
    pub(crate) async fn get(
        &self,
        engine: &dyn Engine,
        reservations: &Reservations,
        policy: &BrakePolicy,
    ) -> Result<Arc<CachedNodes>, EngineError> {
        let is_usable = |cached: &CachedNodes, _| cached.is_usable(engine.registry_version(), clock::now());
        self.reuse_or_build(engine, reservations, policy, is_usable).await
    }

    /// Returns a new map of a state with the given freshness. Requests that wait together share it.
    pub(crate) async fn refresh(
        &self,
        engine: &dyn Engine,
        reservations: &Reservations,
        freshness: Freshness,
        policy: &BrakePolicy,
    ) -> Result<Arc<CachedNodes>, EngineError> {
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
        may_reuse: impl Fn(&CachedNodes, u64) -> bool,
    ) -> Result<Arc<CachedNodes>, EngineError> {
        let reusable = || {
            let (cached, build) = self.latest.lock().clone()?;
            may_reuse(&cached, build).then_some(cached)
        };
        // The lock serves one request at a time, so heartbeats would queue behind every file of a batch.
        if let Some(cached) = reusable() {
            return Ok(cached);
        }
        let _building = self.building.lock().await;
        if let Some(cached) = reusable() {
            return Ok(cached);
        }
        let build = self.next_build.fetch_add(1, Ordering::SeqCst);
        // Read before the nodes: if a node registers in between, the next request builds a new map, at worst
        // unnecessarily.
        let version = engine.registry_version();
        let (cached, included) = CachedNodes::build(engine, reservations, version, policy).await?;
        // Freeing a large map takes long, so that happens after the locks are released.
        let _previous = {
            let mut ledger = reservations.lock();
            ledger.on_node_map_in_use(&included);
            self.latest.lock().replace((Arc::clone(&cached), build))
        };
        Ok(cached)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;
    use std::time::{Duration, Instant};

    use zephyrfs_core::engine::NodeWithHeartbeat;
    use zephyrfs_core::id::NodeId;
    use zephyrfs_core::row::{DesiredState, NodeRow, ObservedState};
    use zephyrfs_core::units::{ByteSize, Millis, Timestamp};

    use super::{BrakePolicy, CachedNodes, NodeMap, NodeMapInput, OnceLock, SMALL_NETWORK, max_age};

    fn node(id: String, observed: ObservedState) -> (NodeId, NodeWithHeartbeat) {
        let row = NodeRow {
            addresses: vec![format!("{id}:9000")],
            capacity: ByteSize::ZERO,
            capabilities: BTreeMap::new(),
            registered_at: Timestamp::EPOCH,
            desired: DesiredState::InService,
            observed,
            contact: zephyrfs_core::row::Contact::default(),
            ..NodeRow::default()
        };
        (NodeId::from(id), (Arc::new(row), None))
    }

    fn node_map(nodes: Vec<(NodeId, NodeWithHeartbeat)>, built_at: Instant) -> CachedNodes {
        let input = NodeMapInput {
            nodes,
            usage: BTreeMap::new(),
            now: Timestamp::EPOCH,
            brake: BrakePolicy {
                ratio_permille: 300,
                window: Millis::from_seconds(60),
                late_after: Millis::from_seconds(45),
                max_away: Millis::from_seconds(86_400),
            },
        };
        CachedNodes {
            map: Arc::new(NodeMap::new(input, |_| ByteSize::ZERO)),
            built_at,
            registry_version: 1,
            memory: OnceLock::new(),
        }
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
