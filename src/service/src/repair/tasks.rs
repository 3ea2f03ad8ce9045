//! Tasks that are currently assigned to nodes.

use std::collections::{BTreeMap, BTreeSet};

use zephyrfs_core::command::{
    AbandonTasks, PAGE, RenewTasks, RevokeDeletions, TaskRef, UNREGISTERED_TASK_LIFETIME,
};
use zephyrfs_core::engine::TaskKey;
use zephyrfs_core::id::{ChunkId, NodeId, TaskId};
use zephyrfs_core::repair::{NodeLookup, RepairMemory, Standing, TaskClass, TaskLimits, Workload};
use zephyrfs_core::row::{ChunkRow, DesiredState, NodeRow, TaskKind, TaskReason, TaskRow};
use zephyrfs_core::units::{Millis, Timestamp};
use zephyrfs_core::{Command, NodeMap, ReadSet, Response};

use super::Repairer;
use crate::base::{ServiceError, local, unexpected_response};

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

impl Repairer {
    /// Reads all tasks. Keeps only those that need an action, since there may be very many deletions.
    pub(super) async fn open_tasks(
        &self,
        node_map: &NodeMap,
        limits: TaskLimits,
        slow_nodes: &mut SlowNodes,
    ) -> Result<OpenTasks, ServiceError> {
        let mut open = OpenTasks {
            due: Vec::new(),
            workload: Workload::new(limits),
        };
        let now = self.base.now();
        let mut overdue = BTreeMap::new();
        let mut scan = self.base.scan_tasks(None, local(), None);
        while let Some(page) = scan.next_page().await? {
            for (key, task) in page {
                let (node, chunk): (&NodeId, &ChunkId) = (&key.0, &key.1);
                let domain = node_map.topology.failure_domain(node);
                let is_reachable = node_map.node(node).is_some_and(NodeRow::serves_reads);
                open.workload.add(node, chunk, domain, &task, is_reachable);
                let is_cut_off = || {
                    task.source
                        .as_ref()
                        .is_some_and(|source| node_map.failed_readers(source).contains(node))
                };
                let action = match task_action(&task, node_map.node(node), now) {
                    TaskAction::Renew
                        if task.kind == TaskKind::Replicate
                            && (node_map.is_full(node, task.size) || is_cut_off()) =>
                    {
                        TaskAction::Abandon
                    }
                    TaskAction::Abandon if is_reachable && slow_nodes.gets_more_time(node, &task) => {
                        TaskAction::Renew
                    }
                    action => action,
                };
                if action == TaskAction::Abandon {
                    slow_nodes.overdue.remove(&task.id);
                } else if task.attempt >= MAX_ATTEMPTS && task.kind != TaskKind::Delete {
                    overdue.insert(task.id, node.clone());
                }
                if action != TaskAction::Keep && open.due.len() < MAX_DUE_TASKS {
                    open.due.push((key, task, action));
                }
            }
        }
        slow_nodes.update(overdue, now, self.base.settings().task_time().times(MAX_ATTEMPTS));
        Ok(open)
    }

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
                time: self.base.settings().task_time(),
            });
            let Response::TasksRenewed { renewed } = self.base.propose_internal(command).await? else {
                return Err(unexpected_response("renew_tasks"));
            };
            tracing::debug!(renewed, "Tasks renewed");
        }
        for tasks in abandoned.chunks(PAGE) {
            let tasks = tasks.to_vec();
            let command = Command::AbandonTasks(AbandonTasks { tasks });
            let Response::TasksAbandoned { abandoned } = self.base.propose_internal(command).await? else {
                return Err(unexpected_response("abandon_tasks"));
            };
            tracing::info!(
                abandoned,
                "Tasks abandoned because their nodes did not finish them"
            );
        }
        for tasks in names(TaskAction::Revoke).chunks(PAGE) {
            self.base
                .propose_internal(Command::RevokeDeletions(RevokeDeletions {
                    tasks: tasks.to_vec(),
                    needs_inventory: true,
                }))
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

    /// Returns the nodes that failed to fetch a copy although they could have. A node is not at fault if it takes no
    /// copies now, if no other node had the chunk, or if the task was no longer sent because no file contains the
    /// chunk.
    async fn failed_nodes(
        &self,
        node_map: &NodeMap,
        open: &OpenTasks,
    ) -> Result<BTreeSet<NodeId>, ServiceError> {
        let takes = |node: &NodeId| node_map.node(node).is_some_and(NodeRow::accepts_copies);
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
            let chunks = self
                .base
                .view("the chunks of tasks", reads, local(), None)
                .await?
                .value
                .chunks;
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
    Standing::of_copies(row, node_map).any(|(id, copy)| copy.is_source && id != node && !node_map.is_late(id))
}

fn task_name((node, chunk): &TaskKey, task: &TaskRow) -> TaskRef {
    TaskRef {
        node: node.clone(),
        chunk: chunk.clone(),
        id: task.id,
    }
}

/// Attempts after which a node loses a copy task. Each attempt gets more time than the previous one, so with the
/// default settings this takes ten minutes.
const MAX_ATTEMPTS: u32 = 5;

/// The same for a node that keeps finishing other overdue tasks: more than five hours.
const MAX_SLOW_ATTEMPTS: u32 = 30;

/// Nodes that are behind with their tasks, but make progress. Taking the tasks away would waste their running transfers.
#[derive(Debug, Default)]
pub(super) struct SlowNodes {
    /// Tasks that were in their last usual attempt, or beyond it, in the previous round.
    overdue: BTreeMap<TaskId, NodeId>,
    /// Last time at which such a task ended without being abandoned.
    progress: BTreeMap<NodeId, Timestamp>,
}

impl SlowNodes {
    fn update(&mut self, overdue: BTreeMap<TaskId, NodeId>, now: Timestamp, timeout: Millis) {
        self.progress.retain(|_, at| now.since(*at) < timeout);
        let before = std::mem::replace(&mut self.overdue, overdue);
        let ended = before
            .into_iter()
            .filter(|(task, _)| !self.overdue.contains_key(task));
        self.progress.extend(ended.map(|(_, node)| (node, now)));
    }

    /// Urgent copies go to a faster node instead.
    fn gets_more_time(&self, node: &NodeId, task: &TaskRow) -> bool {
        (MAX_ATTEMPTS..MAX_SLOW_ATTEMPTS).contains(&task.attempt)
            && TaskClass::from(task.reason) > TaskClass::FewCopies
            && self.progress.contains_key(node)
    }
}

/// Action for a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TaskAction {
    Keep,
    Renew,
    Abandon,
    Revoke,
}

/// A node begins a deletion within this time after it was told, or not at all.
const DELETION_TIME: Millis = Millis::from_seconds(20);

/// Returns the action for a task. An unknown node has only just registered, so its tasks are kept.
pub(super) fn task_action(task: &TaskRow, node: Option<&NodeRow>, now: Timestamp) -> TaskAction {
    let Some(node) = node else { return TaskAction::Keep };
    if task.is_verified_deletion() {
        return if now < task.deadline.plus(DELETION_TIME) {
            TaskAction::Keep
        } else {
            TaskAction::Revoke
        };
    }
    if let DesiredState::Removed { at, .. } = node.desired {
        return match task.kind {
            // The node may return later and only then delete the copy.
            TaskKind::Delete if now.since(at) < UNREGISTERED_TASK_LIFETIME => TaskAction::Keep,
            TaskKind::Delete | TaskKind::Replicate | TaskKind::Verify => TaskAction::Abandon,
        };
    }
    if now < task.deadline {
        return TaskAction::Keep;
    }
    match task.kind {
        // The copy can return with its node at any time, so the deletion stays pending.
        TaskKind::Delete => TaskAction::Renew,
        TaskKind::Replicate if task.attempt < MAX_ATTEMPTS && node.accepts_copies() => TaskAction::Renew,
        TaskKind::Verify if task.attempt < MAX_ATTEMPTS && node.serves_reads() && task.source.is_some() => {
            TaskAction::Renew
        }
        TaskKind::Replicate | TaskKind::Verify => TaskAction::Abandon,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use zephyrfs_core::id::TaskId;
    use zephyrfs_core::row::{DesiredState, NodeRow, ObservedState, TaskKind, TaskReason, TaskRow};
    use zephyrfs_core::units::{ByteSize, Timestamp};

    use super::{
        MAX_ATTEMPTS, Millis, NodeId, SlowNodes, TaskAction, UNREGISTERED_TASK_LIFETIME, task_action,
    };

    const NOW: Timestamp = Timestamp::from_millis(1_000);

    const SILENT: ObservedState = ObservedState::Inactive {
        since: NOW,
        written_off: false,
    };

    fn task(kind: TaskKind, attempt: u32) -> TaskRow {
        TaskRow {
            id: TaskId::from_bytes([1; 16]),
            kind,
            reason: TaskReason::LastCopy,
            created_at: Timestamp::EPOCH,
            deadline: NOW,
            attempt,
            source: None,
            size: ByteSize::ZERO,
            is_planned: false,
        }
    }

    fn node(desired: DesiredState, observed: ObservedState) -> NodeRow {
        NodeRow {
            addresses: Vec::new(),
            capacity: ByteSize::ZERO,
            capabilities: BTreeMap::new(),
            registered_at: Timestamp::EPOCH,
            desired,
            observed,
            contact: zephyrfs_core::row::Contact::default(),
            disk: zephyrfs_core::row::DiskState::default(),
        }
    }

    #[test]
    fn task_is_renewed_at_its_deadline_and_ends_with_its_node() {
        let active = node(DesiredState::InService, ObservedState::Active);
        let silent = node(DesiredState::InService, SILENT);
        let reason = String::new();
        let gone = node(
            DesiredState::Removed {
                at: NOW,
                reason,
                drain: None,
            },
            SILENT,
        );
        let before = Timestamp::from_millis(999);
        for kind in TaskKind::ALL {
            assert_eq!(
                task_action(&task(kind, 1), Some(&active), before),
                TaskAction::Keep
            );
            assert_eq!(task_action(&task(kind, 1), Some(&active), NOW), TaskAction::Renew);
            assert_eq!(task_action(&task(kind, 1), None, NOW), TaskAction::Keep);
        }
        assert_eq!(
            task_action(&task(TaskKind::Replicate, 1), Some(&gone), before),
            TaskAction::Abandon
        );
        assert_eq!(
            task_action(&task(TaskKind::Delete, 1), Some(&gone), NOW),
            TaskAction::Keep
        );
        let later = NOW.plus(UNREGISTERED_TASK_LIFETIME);
        assert_eq!(
            task_action(&task(TaskKind::Delete, 1), Some(&gone), later),
            TaskAction::Abandon
        );
        let often = |kind| task(kind, MAX_ATTEMPTS);
        assert_eq!(
            task_action(&often(TaskKind::Replicate), Some(&active), NOW),
            TaskAction::Abandon
        );
        assert_eq!(
            task_action(&task(TaskKind::Replicate, 1), Some(&silent), NOW),
            TaskAction::Abandon
        );
        assert_eq!(
            task_action(&often(TaskKind::Delete), Some(&active), NOW),
            TaskAction::Renew
        );
        assert_eq!(
            task_action(&often(TaskKind::Delete), Some(&silent), NOW),
            TaskAction::Renew
        );
    }

    #[test]
    fn node_that_finishes_overdue_tasks_keeps_those_that_are_not_urgent() {
        let (mut slow, node, timeout) = (SlowNodes::default(), NodeId::from("n"), Millis::new(10));
        let urgent = task(TaskKind::Replicate, MAX_ATTEMPTS);
        let usual = TaskRow {
            reason: TaskReason::Draining,
            ..urgent.clone()
        };
        slow.update([(usual.id, node.clone())].into(), NOW, timeout);
        assert!(!slow.gets_more_time(&node, &usual));
        slow.update(BTreeMap::new(), NOW, timeout);
        assert!(slow.gets_more_time(&node, &usual) && !slow.gets_more_time(&node, &urgent));
        slow.update(BTreeMap::new(), NOW.plus(timeout), timeout);
        assert!(!slow.gets_more_time(&node, &usual));
    }
}
