//! Single heartbeats.
//!
//! A heartbeat is acknowledged without a write: it waits in memory until the next batch is recorded. Only the heartbeat
//! of an inactive node is recorded before the response, since that makes the node active again.

use std::sync::Arc;
use std::time::Instant;

use zephyrfs_core::command::ReviewDisks;
use zephyrfs_core::engine::{At, Freshness, KnownNode};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::{HeartbeatRow, NodeRow, NodeStats, ObservedState};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_core::{Command, ReadSet, Rejection, View};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::clock;

use super::pending::ReceivedBeat;
use crate::base::{RequestContext, ServiceError, wait_until};
use crate::nodes::{Nodes, validate};

impl Nodes {
    /// Drops the unrecorded heartbeat of a node that has been unregistered.
    pub(crate) fn forget_heartbeat(&self, node: &NodeId) {
        self.pending_beats.forget(node);
    }

    /// Accepts a heartbeat. Returns the current tasks of the node as JSON objects.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the node does not exist or was unregistered.
    pub async fn heartbeat(
        &self,
        report: wire::NodeHeartbeatRequest,
        context: RequestContext,
    ) -> Result<At<Vec<String>>, ServiceError> {
        let received = clock::now();
        let wire::NodeHeartbeatRequest { node_id, stats } = report;
        let id: NodeId = validate::id(&self.base.limits, "node_id", node_id)?;
        context.scope.check(id.as_str())?;
        let stats = stats.as_ref().map(validate::stats).transpose()?;
        let At { index, value: node } = self.beating_node(&id, context.deadline).await?;
        if let Some(rejection) = self
            .refusal(
                &id,
                At {
                    index,
                    value: &node.row,
                },
                &context,
            )
            .await?
        {
            return Err(ServiceError::Rejected { rejection, index });
        }
        if context
            .process
            .as_ref()
            .is_some_and(|process| process.is_stopping)
        {
            // Until it has started again, other nodes must not be stopped because of its copies.
            let command = Command::ReviewDisks(ReviewDisks {
                to_list: vec![id],
                ..ReviewDisks::default()
            });
            return Ok(At {
                index: self.base.propose(command, None, context.deadline).await?.index,
                value: Vec::new(),
            });
        }
        let beat = ReceivedBeat {
            received,
            stats: stats.unwrap_or_else(|| self.last_stats(&id, node.beat.as_ref())),
        };
        let has_tasks = node.tasks > 0;
        let node_id = id.clone();
        let index = match node.row.observed {
            ObservedState::Active => {
                self.pending_beats.keep(id, beat);
                index
            }
            ObservedState::Inactive { .. } => self.record_now(id, beat, context.deadline).await?,
        };
        if !has_tasks {
            let value = Vec::new();
            return Ok(At { index, value });
        }
        let value = match self.copies.tasks_for(&node_id, context.deadline).await {
            Ok(tasks) => tasks,
            // The heartbeat is accepted anyway; the next one returns the tasks.
            Err(error) => {
                tracing::debug!(node_id = %node_id, %error, "Cannot read the tasks of a node");
                Vec::new()
            }
        };
        Ok(At { index, value })
    }

    /// Returns the node from this replica's state, or from the leader's if it is not registered here: it may just have
    /// registered through another replica.
    async fn beating_node(
        &self,
        id: &NodeId,
        deadline: Option<Instant>,
    ) -> Result<At<KnownNode>, ServiceError> {
        let here = self.base.engine.known_nodes(std::slice::from_ref(id));
        let At { index, mut value } = self.base.read("the node", deadline, here).await?;
        if let Some(value) = value.pop().flatten().filter(|node| !node.row.is_removed()) {
            return Ok(At { index, value });
        }
        let reads = ReadSet {
            nodes: vec![id.clone()],
            node_tasks: vec![(id.clone(), 1)],
            ..ReadSet::default()
        };
        let At { index, value: view } = self
            .base
            .view("the node", reads, Freshness::default(), deadline)
            .await?;
        let row = registered(&view, id).map_err(|rejection| ServiceError::Rejected { rejection, index })?;
        let value = KnownNode {
            row: Arc::clone(row),
            beat: view.beats.get(id).copied(),
            tasks: view.tasks.len(),
        };
        Ok(At { index, value })
    }

    /// Returns the last statistics of a node; all zero if it never sent any.
    pub(crate) fn last_stats(&self, id: &NodeId, recorded: Option<&HeartbeatRow>) -> NodeStats {
        self.pending_beats
            .of(id)
            .map(|beat| beat.stats)
            .or_else(|| recorded.map(|beat| beat.stats))
            .unwrap_or_default()
    }

    async fn record_now(
        &self,
        id: NodeId,
        beat: ReceivedBeat,
        deadline: Option<Instant>,
    ) -> Result<AppliedIndex, ServiceError> {
        wait_until(deadline, self.urgent_beats.record(id, beat))
            .await
            .unwrap_or_else(|| {
                Err(ServiceError::UnknownOutcome {
                    reason:
                        "the deadline passed before the heartbeat was recorded; it is safe to send it again"
                            .to_owned(),
                })
            })
    }
}

/// Returns the node, unless it does not exist or was unregistered.
pub(crate) fn registered<'a>(view: &'a View, id: &NodeId) -> Result<&'a Arc<NodeRow>, Rejection> {
    match view.nodes.get(id) {
        None => Err(Rejection::NodeNotFound { node: id.clone() }),
        Some(node) if node.is_removed() => Err(Rejection::NodeRemoved { node: id.clone() }),
        Some(node) => Ok(node),
    }
}
