//! Tasks that are currently assigned to nodes.

use zephyrfs_core::command::PAGE;
use zephyrfs_core::engine::{At, Page, TaskKey};
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::repair::{NodeLookup, TaskLimits, Workload};
use zephyrfs_core::row::{NodeRow, TaskKind, TaskReason, TaskRow};

use super::task_action::{TaskAction, task_action};
use crate::error::ServiceError;
use crate::freshness::local;
use crate::node_map::NodeMap;
use crate::state::Service;

/// Maximum number of due tasks that a round handles; the next round handles the rest.
const MAX_DUE_TASKS: usize = 10_000;

/// Tasks in this replica's state: those that need an action, and the workload of all of them.
#[derive(Debug)]
pub(super) struct OpenTasks {
    pub(super) due: Vec<(TaskKey, TaskRow, TaskAction)>,
    pub(super) workload: Workload,
}

impl OpenTasks {
    /// Counts the deletion of an unreferenced copy if the node has a free slot; otherwise returns false.
    pub(super) fn add_deletion(&mut self, node: &NodeId) -> bool {
        let reason = TaskReason::Unreferenced;
        let has_room = self.workload.has_room_for_deletion(node, reason);
        if has_room {
            self.workload.count(node, None, TaskKind::Delete, reason, None);
        }
        has_room
    }
}

impl Service {
    /// Reads all tasks. Keeps only those that need an action, since there may be very many deletions.
    pub(super) async fn open_tasks(
        &self,
        node_map: &NodeMap,
        limits: TaskLimits,
    ) -> Result<OpenTasks, ServiceError> {
        let mut open = OpenTasks {
            due: Vec::new(),
            workload: Workload::new(limits),
        };
        let now = self.engine.now();
        let mut after = None;
        loop {
            let page = self.engine.tasks(None, after, PAGE, local());
            let At { value, .. } = self.read("the tasks", None, page).await?;
            let Page { items, next } = value;
            for (key, task) in items {
                let (node, chunk): (&NodeId, &ChunkId) = (&key.0, &key.1);
                let domain = node_map.topology.failure_domain(node);
                let is_reachable = node_map.node(node).is_some_and(NodeRow::serves_reads);
                open.workload.add(node, chunk, domain, &task, is_reachable);
                let action = task_action(&task, node_map.node(node), now);
                if action != TaskAction::Keep && open.due.len() < MAX_DUE_TASKS {
                    open.due.push((key, task, action));
                }
            }
            match next {
                Some(last) => after = Some(last),
                None => return Ok(open),
            }
            tokio::task::yield_now().await;
        }
    }
}
