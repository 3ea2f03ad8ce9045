//! Compares what the process of a storage node knows with the state: whether it is the registered one, and whether it has seen
//! a newer state.

use zephyrfs_core::command::UpdateCluster;
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::{ClusterRow, NodeRow};
use zephyrfs_core::units::Timestamp;
use zephyrfs_core::{ReadSet, Rejection, View};

use super::Nodes;
use crate::base::{RequestContext, ServiceError};

impl Nodes {
    /// Returns a mark of the state for nodes to remember. Unlike an index, it is not used again after a rollback.
    pub fn state_time(&self) -> u64 {
        self.base
            .cluster_state
            .get()
            .map_or(0, |row| row.supervised_at.as_millis())
    }

    /// Returns the reason why the sender of a heartbeat has to register again. `known` comes from this replica's state.
    pub(super) async fn refusal(
        &self,
        id: &NodeId,
        known: At<&NodeRow>,
        context: &RequestContext,
    ) -> Result<Option<Rejection>, ServiceError> {
        let process = context.process.as_deref();
        if process.is_none() && !known.value.disk.needs_inventory {
            return Ok(None);
        }
        let check = |row: &NodeRow, index, cluster: Option<&ClusterRow>| {
            let node = id.clone();
            if process.is_some_and(|process| process.order.incarnation != row.incarnation()) {
                return Some(Rejection::NodeInUse { node });
            }
            let is_outdated = row.disk.needs_inventory
                || process.is_some_and(|process| process.is_ahead_of(index, cluster));
            is_outdated.then_some(Rejection::InventoryNeeded { node })
        };
        self.base.refresh_cluster_state().await?;
        if check(known.value, known.index, self.base.cluster_state.get().as_ref()).is_none() {
            return Ok(None);
        }
        // This replica may only be behind.
        let At { index, value } = self.current_view(vec![id.clone()], context).await?;
        Ok(value
            .nodes
            .get(id)
            .and_then(|row| check(row, index, value.cluster.as_ref())))
    }

    /// Returns true, and records it, if a node of this cluster has seen a state that is gone.
    pub(super) async fn detect_rollback(&self, context: &RequestContext) -> Result<bool, ServiceError> {
        let Some(process) = context.process.as_ref() else {
            return Ok(false);
        };
        let At { index, value } = self.current_view(Vec::new(), context).await?;
        let is_ahead = process.is_ahead_of(index, value.cluster.as_ref());
        if is_ahead {
            self.base
                .update_cluster_state(UpdateCluster::RolledBack {
                    seen: Timestamp::from_millis(process.seen_time),
                })
                .await?;
        }
        Ok(is_ahead)
    }

    async fn current_view(
        &self,
        nodes: Vec<NodeId>,
        context: &RequestContext,
    ) -> Result<At<View>, ServiceError> {
        let reads = ReadSet {
            nodes,
            cluster: true,
            ..ReadSet::default()
        };
        self.base
            .view(
                "the state of the cluster",
                reads,
                Freshness::default(),
                context.deadline,
            )
            .await
    }
}
