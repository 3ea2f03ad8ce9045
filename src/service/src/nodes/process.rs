//! Detects a rollback: the process of a storage node has seen a newer state.

use zephyrfs_core::ReadSet;
use zephyrfs_core::command::UpdateCluster;
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::units::Timestamp;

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

    /// Returns true, and records it, if a node of this cluster has seen a state that is gone.
    pub(super) async fn detect_rollback(&self, context: &RequestContext) -> Result<bool, ServiceError> {
        let Some(process) = context.process.as_ref() else {
            return Ok(false);
        };
        let reads = ReadSet {
            cluster: true,
            ..ReadSet::default()
        };
        let view = self.base.view(
            "the state of the cluster",
            reads,
            Freshness::default(),
            context.deadline,
        );
        let At { index, value } = view.await?;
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
}
