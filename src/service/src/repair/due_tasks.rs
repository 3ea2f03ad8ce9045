//! Renewal and abandonment of tasks that have reached their deadline.

use std::collections::BTreeSet;

use zephyrfs_core::command::{AbandonTasks, PAGE, RenewTasks, TaskRef};
use zephyrfs_core::engine::TaskKey;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::repair::{NodeLookup, RepairMemory};
use zephyrfs_core::row::{ChunkRow, NodeRow, ReplicaState, TaskKind, TaskReason, TaskRow};
use zephyrfs_core::{Command, ReadSet, Response};

use super::task_action::TaskAction;
use super::tasks::OpenTasks;
use crate::engine_error::unexpected_response;
use crate::error::ServiceError;
use crate::freshness::local;
use crate::node_map::NodeMap;
use crate::state::Service;

impl Service {
    /// Renews due tasks, and abandons those that their nodes will not do.
    pub(super) async fn handle_due_tasks(
        &self,
        node_map: &NodeMap,
        open: &OpenTasks,
        memory: &mut RepairMemory,
    ) -> Result<(), ServiceError> {
        let names = |wanted: TaskAction| -> Vec<TaskRef> {
            let due = open.due.iter().filter(|(_, _, action)| *action == wanted);
            due.map(|(key, task, _)| task_name(key, task)).collect()
        };
        let (renewed, abandoned) = (names(TaskAction::Renew), names(TaskAction::Abandon));
        let failed = self.failed_nodes(node_map, open).await?;
        for tasks in renewed.chunks(PAGE) {
            let command = Command::RenewTasks(RenewTasks {
                tasks: tasks.to_vec(),
                time: self.task_time(),
            });
            let Response::TasksRenewed { renewed } = self.propose_internal(command).await? else {
                return Err(unexpected_response("renew_tasks"));
            };
            tracing::debug!(renewed, "Tasks renewed");
        }
        for tasks in abandoned.chunks(PAGE) {
            let tasks = tasks.to_vec();
            let command = Command::AbandonTasks(AbandonTasks { tasks });
            let Response::TasksAbandoned { abandoned } = self.propose_internal(command).await? else {
                return Err(unexpected_response("abandon_tasks"));
            };
            tracing::info!(
                abandoned,
                "Tasks abandoned because their nodes did not finish them"
            );
        }
        for node in failed {
            memory.failed(&node, self.engine.now(), self.task_time());
        }
        Ok(())
    }

    /// Returns the nodes that failed to fetch a copy although they could have. A node is not at fault if it takes no
    /// copies now, if no other node had the chunk, or if the task was no longer sent because no file contains the
    /// chunk.
    async fn failed_nodes(
        &self,
        node_map: &NodeMap,
        open: &OpenTasks,
    ) -> Result<BTreeSet<NodeId>, ServiceError> {
        let takes = |node: &NodeId| node_map.node(node).is_some_and(NodeRow::accepts_replicas);
        let suspect: Vec<&TaskKey> = open
            .due
            .iter()
            .filter(|((node, _), task, action)| {
                let is_copy = task.kind == TaskKind::Replicate && task.reason != TaskReason::Unconfirmed;
                *action == TaskAction::Abandon && is_copy && takes(node)
            })
            .map(|(key, _, _)| key)
            .collect();
        let mut failed_nodes = BTreeSet::new();
        for page in suspect.chunks(PAGE) {
            let reads = ReadSet {
                chunks: page.iter().map(|(_, chunk)| chunk.clone()).collect(),
                ..ReadSet::default()
            };
            let view = self.engine.view(reads, local());
            let chunks = self.read("the chunks of tasks", None, view).await?.value.chunks;
            let could_bring = |(node, chunk): &&&TaskKey| {
                chunks
                    .get(chunk)
                    .is_some_and(|row| row.is_referenced() && has_source(row, node, node_map))
            };
            failed_nodes.extend(page.iter().filter(could_bring).map(|(node, _)| node.clone()));
        }
        Ok(failed_nodes)
    }
}

/// Returns true if another available node is known to store the chunk.
fn has_source(row: &ChunkRow, node: &NodeId, node_map: &NodeMap) -> bool {
    row.replicas.iter().any(|replica| {
        replica.state == ReplicaState::Stored
            && replica.node != *node
            && !node_map.is_late(&replica.node)
            && node_map.node(&replica.node).is_some_and(NodeRow::serves_reads)
    })
}

fn task_name((node, chunk): &TaskKey, task: &TaskRow) -> TaskRef {
    TaskRef {
        node: node.clone(),
        chunk: chunk.clone(),
        id: task.id,
    }
}
