//! Reads the tasks that nodes have, and proposes to renew or end those that are due.

use std::collections::BTreeSet;

use zephyrfs_core::command::{AbandonTasks, PAGE, RenewTasks, RevokeDeletions};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::repair::{OpenTasks, RepairMemory, SlowNodes, TaskAction, TaskLimits, could_fetch};
use zephyrfs_core::{NodeMap, ReadSet};

use super::Repairer;
use crate::base::{ServiceError, local};

impl Repairer {
    /// Reads all tasks.
    pub(super) async fn open_tasks(
        &self,
        node_map: &NodeMap,
        limits: TaskLimits,
        slow_nodes: &mut SlowNodes,
    ) -> Result<OpenTasks, ServiceError> {
        let mut open = OpenTasks::new(limits);
        let now = self.base.now();
        slow_nodes.start_round();
        let mut scan = self.base.scan_tasks(None, local(), None);
        while let Some(page) = scan.next_page().await? {
            for (key, task) in page {
                open.add(key, &task, node_map, slow_nodes, now);
            }
        }
        slow_nodes.end_round(now, self.base.settings().task_time());
        self.placement
            .reservations()
            .lock()
            .follow_tasks(&open.workload, self.base.now());
        Ok(open)
    }

    /// Renews due tasks, and abandons those that their nodes will not do.
    pub(super) async fn handle_due_tasks(
        &self,
        node_map: &NodeMap,
        open: &OpenTasks,
        memory: &mut RepairMemory,
    ) -> Result<(), ServiceError> {
        let failed = self.failed_nodes(node_map, open).await?;
        for tasks in open.tasks_with(TaskAction::Renew).chunks(PAGE) {
            let command = RenewTasks {
                tasks: tasks.to_vec(),
                time: self.base.settings().task_time(),
            };
            let renewed = self.base.propose_internal(command).await?;
            tracing::debug!(renewed, "Tasks renewed");
        }
        for tasks in open.tasks_with(TaskAction::Abandon).chunks(PAGE) {
            let tasks = tasks.to_vec();
            let command = AbandonTasks { tasks };
            let abandoned = self.base.propose_internal(command).await?;
            tracing::info!(
                abandoned,
                "Tasks abandoned because their nodes did not finish them"
            );
        }
        for tasks in open.tasks_with(TaskAction::Revoke).chunks(PAGE) {
            self.base
                .propose_internal(RevokeDeletions {
                    tasks: tasks.to_vec(),
                    needs_inventory: true,
                })
                .await?;
            tracing::info!(
                copies = tasks.len(),
                "Deletions revoked because their nodes did not report them in time"
            );
        }
        for node in failed {
            memory.failed(&node, self.base.now(), self.base.settings().task_time());
        }
        Ok(())
    }

    /// Returns the nodes that failed to fetch a copy although they could have.
    async fn failed_nodes(
        &self,
        node_map: &NodeMap,
        open: &OpenTasks,
    ) -> Result<BTreeSet<NodeId>, ServiceError> {
        let mut failed = BTreeSet::new();
        for tasks in open.abandoned_copies(node_map).chunks(PAGE) {
            let reads = ReadSet {
                chunks: tasks.iter().map(|task| task.chunk.clone()).collect(),
                ..ReadSet::default()
            };
            let view = self
                .base
                .view("the chunks of tasks", reads, local(), None)
                .await?;
            for task in tasks {
                let row = view.value.chunks.get(&task.chunk);
                if row.is_some_and(|row| could_fetch(row, &task.node, node_map)) {
                    failed.insert(task.node.clone());
                }
            }
        }
        Ok(failed)
    }
}
