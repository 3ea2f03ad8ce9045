//! Selection of nodes for chunks. Combines the node map, the reservations and the planner of the core.

use std::sync::Arc;
use std::time::Instant;

use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::placement::{PlacementPlan, PlanNodes};
use zephyrfs_core::row::ClusterRow;
use zephyrfs_core::units::ByteSize;
use zephyrfs_core::{NodeMap, ReadSet};

use super::Placer;
use super::node_map::CachedNodes;
use super::reservations::Reservations;
use crate::base::{RequestContext, ServiceError, local_at};

impl Placer {
    /// Returns the last node map, however old.
    pub(crate) fn latest_node_map(&self) -> Option<Arc<NodeMap>> {
        let cached = self.node_map_cache.latest()?;
        Some(Arc::clone(&cached.map))
    }

    pub(crate) const fn reservations(&self) -> &Reservations {
        &self.reservations
    }

    /// Returns the cached node map.
    pub(crate) async fn cached_node_map(
        &self,
        deadline: Option<Instant>,
    ) -> Result<Arc<NodeMap>, ServiceError> {
        let cached = self.cached_nodes(deadline).await?;
        Ok(Arc::clone(&cached.map))
    }

    /// Returns the cached node map, with the account of the memory that its nodes take.
    pub(crate) async fn cached_nodes(
        &self,
        deadline: Option<Instant>,
    ) -> Result<Arc<CachedNodes>, ServiceError> {
        self.base.refresh_cluster_state().await?;
        let cached = self
            .node_map_cache
            .get(&*self.base.engine, &self.reservations, &self.brake_policy);
        self.base.read("the list of nodes", deadline, cached).await
    }

    /// Returns a new node map of a state with the given freshness.
    pub(crate) async fn fresh_node_map(
        &self,
        freshness: Freshness,
        deadline: Option<Instant>,
    ) -> Result<Arc<NodeMap>, ServiceError> {
        self.base.refresh_cluster_state().await?;
        let refreshed = self.node_map_cache.refresh(
            &*self.base.engine,
            &self.reservations,
            freshness,
            &self.brake_policy,
        );
        let cached = self.base.read("the list of nodes", deadline, refreshed).await?;
        Ok(Arc::clone(&cached.map))
    }

    /// Selects nodes for chunks of the given sizes; a chunk that fits on no node gets none. Reserves `new_bytes` of
    /// each chunk on its nodes. Each chunk gets `wanted` nodes, including replacements for those that turn out to be unusable.
    pub(crate) fn plan_placement(
        &self,
        node_map: &NodeMap,
        nodes: PlanNodes<'_>,
        sizes: &[ByteSize],
        new_bytes: &[ByteSize],
        wanted: usize,
        party: u64,
    ) -> ReservedPlan {
        let policy = self.base.settings().placement();
        let mut ledger = self.reservations.lock();
        let seed = self.base.ids.seed();
        let plan = node_map
            .topology
            .plan_among(nodes, sizes, wanted, policy, seed, ledger.since_node_map());
        let reserved: Vec<_> = plan
            .bytes(new_bytes)
            .filter(|(node, bytes)| *bytes > ByteSize::ZERO && Some(*node) != nodes.holder)
            .map(|(node, bytes)| (node.clone(), bytes))
            .collect();
        for (node, bytes) in &reserved {
            ledger.reserve(party, node, *bytes, node_map.last_beat(node));
        }
        ReservedPlan { plan, reserved }
    }

    /// Releases reservations of a plan that was not carried out.
    pub(crate) fn release_reservations(&self, party: u64, reserved: &[(NodeId, ByteSize)]) {
        let mut ledger = self.reservations.lock();
        for (node, bytes) in reserved {
            ledger.release(party, node, *bytes);
        }
    }

    /// Reads all nodes and the state of the cluster. The cached state could lack an operator's last decision.
    pub(crate) async fn nodes_and_cluster(
        &self,
        context: &RequestContext,
    ) -> Result<(Arc<NodeMap>, At<Option<ClusterRow>>), ServiceError> {
        let reads = ReadSet {
            cluster: true,
            ..ReadSet::default()
        };
        let At { index, value: view } = self
            .base
            .view(
                "the state of the cluster",
                reads,
                context.freshness,
                context.deadline,
            )
            .await?;
        let node_map = self.fresh_node_map(local_at(index), context.deadline).await?;
        let value = view.cluster;
        Ok((node_map, At { index, value }))
    }
}

/// A placement plan with its reservations.
pub(crate) struct ReservedPlan {
    pub(crate) plan: PlacementPlan,
    pub(crate) reserved: Vec<(NodeId, ByteSize)>,
}
