//! Compares what the process of a storage node knows with the state: whether it is the registered one, and whether it has seen
//! a newer state.

use zephyrfs_core::command::{ReportOrder, UpdateCluster};
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::{ClusterRow, NodeRow};
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_core::{ReadSet, Rejection, View};

use crate::{RequestContext, Service, ServiceError, validate};

/// What the process of a storage node says about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeProcess {
    /// Its id, and the position of the report.
    pub order: ReportOrder,
    /// It was registered before.
    pub resumes: bool,
    /// This is its last heartbeat.
    pub is_stopping: bool,
    /// Highest applied index that the node has seen.
    pub seen_index: u64,
    /// Highest [`Service::state_time`] that it has seen.
    pub seen_time: u64,
}

impl NodeProcess {
    fn is_ahead_of(&self, index: AppliedIndex, cluster: Option<&ClusterRow>) -> bool {
        AppliedIndex::new(self.seen_index) > index
            || cluster.is_some_and(|cluster| cluster.never_had(Timestamp::from_millis(self.seen_time)))
    }
}

impl Service {
    /// Returns a mark of the state for nodes to remember. Unlike an index, it is not used again after a rollback.
    pub fn state_time(&self) -> u64 {
        self.cluster_state
            .get()
            .map_or(0, |row| row.supervised_at.as_millis())
    }

    /// Returns the position of a report, once the state can record it.
    pub(crate) fn order_of(
        &self,
        process: Option<&NodeProcess>,
    ) -> Result<Option<ReportOrder>, ServiceError> {
        let Some(NodeProcess { order, .. }) = process.filter(|_| self.rules_context().tracks_copies()) else {
            return Ok(None);
        };
        let _: String = validate::id(&self.limits, "incarnation", order.incarnation.clone())?;
        Ok(Some(order.clone()))
    }

    /// Returns the reason why the sender of a heartbeat has to register again. `known` comes from this replica's state.
    pub(crate) async fn refusal(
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
        self.refresh_cluster_state().await?;
        if check(known.value, known.index, self.cluster_state.get().as_ref()).is_none()
            || !self.rules_context().tracks_copies()
        {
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
    pub(crate) async fn detect_rollback(&self, context: &RequestContext) -> Result<bool, ServiceError> {
        let Some(process) = context
            .process
            .as_ref()
            .filter(|_| self.rules_context().tracks_copies())
        else {
            return Ok(false);
        };
        let At { index, value } = self.current_view(Vec::new(), context).await?;
        let is_ahead = process.is_ahead_of(index, value.cluster.as_ref());
        if is_ahead {
            self.update_cluster_state(UpdateCluster::RolledBack {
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
        self.read(
            "the state of the cluster",
            context.deadline,
            self.engine.view(reads, Freshness::default()),
        )
        .await
    }
}
