//! Checks before a drain starts, and its completion once the node is empty.

use std::time::Instant;

use zephyrfs_core::command::{FinishDrains, PAGE};
use zephyrfs_core::engine::Freshness;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::repair::{NodeLookup, check_room};
use zephyrfs_core::row::{AfterDrain, NodeRow};
use zephyrfs_core::units::ByteSize;
use zephyrfs_core::{Command, ReadSet, Response};

use crate::engine_error::unexpected_response;
use crate::error::ServiceError;
use crate::freshness::local;
use crate::node_map::NodeMap;
use crate::state::Service;

impl Service {
    /// Completes the drains of nodes that have no copies left.
    pub(super) async fn finish_drains(&self, node_map: &NodeMap) -> Result<(), ServiceError> {
        let draining: Vec<NodeId> = node_map
            .nodes()
            .filter(|node| {
                let drain = node.row.drain();
                drain.is_some_and(|drain| drain.done_at.is_none() || drain.then == AfterDrain::Remove)
            })
            .map(|node| node.id.clone())
            .collect();
        let mut left = Vec::new();
        for nodes in draining.chunks(PAGE) {
            let reads = ReadSet {
                usage: nodes.to_vec(),
                ..ReadSet::default()
            };
            let view = self.engine.view(reads, local());
            let usage = self
                .read("what lies on draining nodes", None, view)
                .await?
                .value
                .usage;
            let (empty, others): (Vec<_>, Vec<_>) =
                usage.into_iter().partition(|(_, usage)| usage.is_empty());
            left.extend(others);
            let empty: Vec<NodeId> = empty.into_iter().map(|(node, _)| node).collect();
            if empty.is_empty() {
                continue;
            }
            let command = Command::FinishDrains(FinishDrains { nodes: empty });
            let Response::DrainsFinished { drained, removed } = self.propose_internal(command).await? else {
                return Err(unexpected_response("finish_drains"));
            };
            for node in drained {
                tracing::info!(node_id = %node, "Node drained; it can be switched off");
            }
            for node in removed {
                self.pending_beats.forget(&node);
                tracing::info!(node_id = %node, "Node drained and unregistered; it can be switched off");
            }
        }
        self.repair_state.set_drains(left);
        Ok(())
    }

    /// Rejects a drain if the other nodes have no space for the chunks, or if fewer than `others_needed` are in
    /// service.
    ///
    /// # Errors
    /// [`ServiceError::DrainRefused`] with the shortfall, or the error of a failed read.
    pub(crate) async fn check_drain(
        &self,
        node: &NodeId,
        then: AfterDrain,
        others_needed: usize,
        deadline: Option<Instant>,
    ) -> Result<(), ServiceError> {
        let node_map = self.fresh_node_map(Freshness::default(), deadline).await?;
        // A repeated request, for example after a lost response, is accepted even if space has run out since.
        let is_in_progress =
            |row: &NodeRow| row.is_removed() || row.drain().is_some_and(|drain| drain.then == then);
        if node_map.node(node).is_some_and(is_in_progress) {
            return Ok(());
        }
        let leaving: Vec<NodeId> = node_map
            .nodes()
            .filter(|other| other.row.drain().is_some() && other.id != node)
            .map(|other| other.id.clone())
            .collect();
        let reads = ReadSet {
            usage: leaving.iter().chain([node]).cloned().collect(),
            ..ReadSet::default()
        };
        let view = self.engine.view(reads, local());
        let view = self.read("what lies on the node", deadline, view).await?;
        let usage = |node: &NodeId| view.value.usage.get(node).copied().unwrap_or_default();
        let leaving = leaving
            .iter()
            .fold(ByteSize::ZERO, |sum, other| sum.plus(usage(other).bytes));
        let others = node_map.candidates.iter().filter(|other| other.id != *node);
        check_room(usage(node), others, leaving, others_needed).map_err(|shortfall| {
            ServiceError::DrainRefused {
                node: node.clone(),
                shortfall,
                index: view.index,
            }
        })
    }
}
