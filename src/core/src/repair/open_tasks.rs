//! Decides which of the tasks that nodes have are renewed, abandoned or revoked.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use super::{TaskClass, TaskLimits, Workload};
use crate::NodeMap;
use crate::command::{TaskRef, UNREGISTERED_TASK_LIFETIME};
use crate::copies::{NodeLookup, strength_by};
use crate::engine::TaskKey;
use crate::id::{NodeId, TaskId};
use crate::row::{ChunkRow, DesiredState, NodeRow, TaskKind, TaskReason, TaskRow};
use crate::units::{Millis, Timestamp};

/// Maximum number of due tasks that a round handles; the next round handles the rest.
const MAX_DUE_TASKS: usize = 10_000;

/// Attempts after which a node loses a copy task. Each attempt gets more time than the previous one, so with the
/// default settings this takes ten minutes.
const MAX_ATTEMPTS: u32 = 5;

/// The same for a node that keeps finishing other overdue tasks: more than five hours.
const MAX_SLOW_ATTEMPTS: u32 = 30;

/// A copy may take this many times as long as the limits of its nodes allow, because it shares them with clients.
const LINE_SHARERS: u32 = 4;
/// A node begins a deletion within this time after it was told, or not at all.
const DELETION_TIME: Millis = Millis::from_seconds(20);

/// Action for a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TaskAction {
    /// None yet.
    Keep,
    /// The node gets more time.
    Renew,
    /// The node loses the task.
    Abandon,
    /// The node has not reported a verified deletion in time, so an inventory has to show the outcome.
    Revoke,
}

/// All tasks: those that need an action, and the workload. The others are not kept, since there may be very many deletions.
#[derive(Debug)]
pub struct OpenTasks {
    due: Vec<DueTask>,
    /// Load of all tasks.
    pub workload: Workload,
}

#[derive(Debug)]
struct DueTask {
    name: TaskRef,
    kind: TaskKind,
    reason: TaskReason,
    action: TaskAction,
}

impl OpenTasks {
    /// Starts a round without tasks.
    pub fn new(limits: TaskLimits) -> Self {
        Self {
            due: Vec::new(),
            workload: Workload::new(limits),
        }
    }

    /// Counts a task, and decides about it.
    pub fn add(
        &mut self,
        key: TaskKey,
        task: &TaskRow,
        nodes: &NodeMap,
        slow_nodes: &mut SlowNodes,
        now: Timestamp,
    ) {
        let (node, chunk) = key;
        let domain = nodes.topology.failure_domain(&node);
        let is_running = nodes.node(&node).is_some_and(NodeRow::serves_reads);
        self.workload.add(&node, &chunk, domain, task, is_running);
        let action = match task_action(task, nodes.node(&node), now) {
            TaskAction::Renew if is_hopeless_copy(task, &node, nodes) => TaskAction::Abandon,
            TaskAction::Abandon if is_throttled_copy(task, &node, nodes, now) => TaskAction::Renew,
            TaskAction::Abandon if is_running && slow_nodes.gets_more_time(&node, task) => TaskAction::Renew,
            action => action,
        };
        slow_nodes.note(&node, task, action);
        if action != TaskAction::Keep && self.due.len() < MAX_DUE_TASKS {
            self.due.push(DueTask {
                name: TaskRef {
                    node,
                    chunk,
                    id: task.id,
                },
                kind: task.kind,
                reason: task.reason,
                action,
            });
        }
    }

    /// Counts the deletion of an unreferenced copy if the node has a free slot; otherwise returns false.
    pub fn add_deletion(&mut self, node: &NodeId) -> bool {
        let reason = TaskReason::Unreferenced;
        let has_room = self.workload.has_room_for_deletion(node, reason);
        if has_room {
            self.workload.count(node, None, TaskKind::Delete, reason, None);
        }
        has_room
    }

    /// Returns the tasks that need an action.
    pub fn tasks_with(&self, action: TaskAction) -> Vec<TaskRef> {
        let tasks = self.due.iter().filter(|task| task.action == action);
        tasks.map(|task| task.name.clone()).collect()
    }

    /// Returns the abandoned copies for which their nodes are to blame if they [`could_fetch`] them. A node is not at fault if it takes
    /// no copies now, or if the chunk may never have been uploaded.
    pub fn abandoned_copies(&self, nodes: &NodeMap) -> Vec<&TaskRef> {
        let is_blamed = |task: &&DueTask| {
            task.action == TaskAction::Abandon
                && task.kind == TaskKind::Replicate
                && task.reason != TaskReason::Unconfirmed
                && nodes.is_active(&task.name.node)
        };
        self.due.iter().filter(is_blamed).map(|task| &task.name).collect()
    }
}

/// Returns true if a node could have fetched a chunk: another available node is known to store it, and the task was still sent,
/// because a file contains the chunk.
pub fn could_fetch(row: &ChunkRow, node: &NodeId, nodes: &NodeMap) -> bool {
    let sources = strength_by(row, nodes, |id, copy| {
        copy.is_source && id != node && !nodes.is_late(id)
    });
    row.is_referenced() && sources > 0
}

/// Returns true if more time would not help a node to fetch a copy: it is full, or cannot read from the source.
fn is_hopeless_copy(task: &TaskRow, node: &NodeId, nodes: &NodeMap) -> bool {
    let cannot_read_from = |source: &NodeId| nodes.failed_readers(source).contains(node);
    task.kind == TaskKind::Replicate
        && (nodes.is_full(node, task.size) || task.source.as_ref().is_some_and(cannot_read_from))
}

/// Returns true if the rate limits of its nodes explain why a copy has not arrived yet.
fn is_throttled_copy(task: &TaskRow, node: &NodeId, nodes: &NodeMap, now: Timestamp) -> bool {
    let source = task.source.as_ref().and_then(|source| nodes.node(source));
    let source = source.filter(|source| source.serves_reads());
    // Urgent copies go to a faster target instead, but that does not help against a slow source.
    let target = nodes
        .node(node)
        .filter(|_| TaskClass::from(task.reason) > TaskClass::FewCopies);
    let sending = source.map(|source| source.terms.time_to_send(task.size));
    let receiving = target.map(|target| target.terms.time_to_receive(task.size));
    task.kind == TaskKind::Replicate
        && task.attempt < MAX_SLOW_ATTEMPTS
        && nodes.is_active(node)
        && !is_hopeless_copy(task, node, nodes)
        && sending
            .max(receiving)
            .is_some_and(|time| now.since(task.created_at) < time.times(LINE_SHARERS))
}

/// Returns the action for a task. An unknown node has only just registered, so its tasks are kept.
fn task_action(task: &TaskRow, node: Option<&NodeRow>, now: Timestamp) -> TaskAction {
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

/// Nodes that are behind with their tasks, but make progress. Taking the tasks away would waste their running transfers.
#[derive(Debug, Default)]
pub struct SlowNodes {
    /// Tasks that were in their last usual attempt, or beyond it, in the previous round.
    overdue: BTreeMap<TaskId, NodeId>,
    /// The same in the current round.
    still_overdue: BTreeMap<TaskId, NodeId>,
    /// Last time at which such a task ended without being abandoned.
    progress: BTreeMap<NodeId, Timestamp>,
}

impl SlowNodes {
    fn note(&mut self, node: &NodeId, task: &TaskRow, action: TaskAction) {
        if action == TaskAction::Abandon {
            self.overdue.remove(&task.id);
        } else if task.attempt >= MAX_ATTEMPTS && task.kind != TaskKind::Delete {
            self.still_overdue.insert(task.id, node.clone());
        }
    }

    /// Discards what a round that failed has noted.
    pub fn start_round(&mut self) {
        self.still_overdue.clear();
    }

    /// Finds the overdue tasks that have ended, after a round has added all tasks.
    pub fn end_round(&mut self, now: Timestamp, task_time: Millis) {
        let timeout = task_time.times(MAX_ATTEMPTS);
        self.progress.retain(|_, at| now.since(*at) < timeout);
        for (task, node) in std::mem::take(&mut self.overdue) {
            if !self.still_overdue.contains_key(&task) {
                self.progress.insert(node, now);
            }
        }
        self.overdue = std::mem::take(&mut self.still_overdue);
    }

    /// Urgent copies go to a faster node instead.
    fn gets_more_time(&self, node: &NodeId, task: &TaskRow) -> bool {
        (MAX_ATTEMPTS..MAX_SLOW_ATTEMPTS).contains(&task.attempt)
            && TaskClass::from(task.reason) > TaskClass::FewCopies
            && self.progress.contains_key(node)
    }
}
