//! Deletions that wait for an operator: chunks that no file ever referenced, as far as the state shows.
//!
//! If there are many, the state is probably wrong, not the nodes: the coordinator may have started with an empty disk, or an
//! old backup was imported.

use std::time::Instant;

use zephyrfs_core::command::{PAGE, ReviewDisks, UpdateCluster};
use zephyrfs_core::engine::{At, Page};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::{ChunkRow, ClusterRow, DiskEvidence};
use zephyrfs_core::{Command, Usage};

use crate::deadline::{wait_until, with_margin};
use crate::error::ServiceError;
use crate::request::RequestContext;
use crate::state::Service;

/// Deletions that wait for a decision, and the reason why other copies are kept.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeletionStatus {
    /// Unknown chunks that are kept until an operator decides, as far as they were found before the deadline.
    pub waiting: Usage,
    /// Unknown chunks that an operator decided to keep.
    pub kept: Usage,
    /// Nodes that have not confirmed their copies since the state of the cluster was restored.
    pub unconfirmed: Vec<NodeId>,
}

/// Decision of an operator about deletions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeletionDecision {
    /// Delete the unknown chunks, and trust the restored state.
    Approve,
    /// Keep the unknown chunks.
    Keep,
}

/// Returns true if a chunk is kept until an operator or the leader allows its deletion.
pub(crate) fn is_waiting(chunk: &ChunkRow, cluster: Option<&ClusterRow>) -> bool {
    match cluster {
        Some(cluster) => !cluster.may_delete(chunk) && !cluster.is_kept(chunk),
        None => chunk.is_unknown(),
    }
}

impl Service {
    /// Returns the deletions that wait for an operator.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn deletion_status(&self, context: RequestContext) -> Result<At<DeletionStatus>, ServiceError> {
        let node_map = self.fresh_node_map(context.freshness, context.deadline).await?;
        let in_doubt = node_map
            .nodes()
            .filter(|node| node.row.disk.evidence == DiskEvidence::Restored && !node.row.is_removed());
        let mut status = DeletionStatus {
            unconfirmed: in_doubt.map(|node| node.id.clone()).collect(),
            ..DeletionStatus::default()
        };
        let search = self.count_unknown(&mut status, context.deadline);
        if let Some(ended) = wait_until(with_margin(context.deadline), search).await {
            ended?;
        }
        let index = self.engine.totals().index;
        Ok(At { index, value: status })
    }

    async fn count_unknown(
        &self,
        status: &mut DeletionStatus,
        deadline: Option<Instant>,
    ) -> Result<(), ServiceError> {
        let cluster = self.cluster_state.get();
        let mut cursor = None;
        loop {
            let page = self.engine.unreferenced_chunks(cursor, PAGE);
            let Page { items, next } = self.read("the unreferenced chunks", deadline, page).await?;
            for (_, row) in &items {
                if is_waiting(row, cluster.as_ref()) {
                    status.waiting.add(row.size);
                } else if cluster.as_ref().is_some_and(|cluster| cluster.is_kept(row)) {
                    status.kept.add(row.size);
                }
            }
            match next {
                Some(next) => cursor = Some(next),
                None => return Ok(()),
            }
            tokio::task::yield_now().await;
        }
    }

    /// Deletes or keeps the unknown chunks that nodes have reported so far.
    ///
    /// # Errors
    /// [`ServiceError`]; the same request can be sent again.
    pub async fn decide_deletions(
        &self,
        decision: DeletionDecision,
        context: RequestContext,
    ) -> Result<At<String>, ServiceError> {
        let status = self.deletion_status(context.clone()).await?.value;
        let until = self.engine.now();
        let (update, message) = match decision {
            DeletionDecision::Approve => (
                UpdateCluster::DeleteUnknown {
                    until,
                    by_operator: true,
                },
                format!(
                    "{} unknown chunks will be deleted after their quarantine, and {} nodes no longer need to send an \
                     inventory",
                    status.waiting.copies + status.kept.copies,
                    status.unconfirmed.len()
                ),
            ),
            DeletionDecision::Keep => (
                UpdateCluster::KeepUnknown { until },
                format!(
                    "{} unknown chunks are kept",
                    status.waiting.copies + status.kept.copies
                ),
            ),
        };
        let command = Command::UpdateCluster(update);
        let At { mut index, .. } = self.propose(command, None, context.deadline).await?;
        if decision == DeletionDecision::Approve {
            for trusted in status.unconfirmed.chunks(PAGE) {
                let command = Command::ReviewDisks(ReviewDisks {
                    trusted: trusted.to_vec(),
                    ..ReviewDisks::default()
                });
                index = self.propose(command, None, context.deadline).await?.index;
            }
        }
        tracing::warn!(decision = message, "An operator decided about deletions");
        Ok(At {
            index,
            value: message,
        })
    }
}
