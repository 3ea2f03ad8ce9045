//! Decision to keep, renew or abandon a task.

use zephyrfs_core::command::UNREGISTERED_TASK_LIFETIME;
use zephyrfs_core::row::{DesiredState, NodeRow, TaskKind, TaskRow};
use zephyrfs_core::units::Timestamp;

/// Attempts after which a node loses a copy task. Each attempt gets more time than the previous one, so with the
/// default settings this takes ten minutes.
const MAX_ATTEMPTS: u32 = 5;

/// Action for a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TaskAction {
    Keep,
    Renew,
    Abandon,
}

/// Returns the action for a task. An unknown node has only just registered, so its tasks are kept.
pub(super) fn task_action(task: &TaskRow, node: Option<&NodeRow>, now: Timestamp) -> TaskAction {
    let Some(node) = node else { return TaskAction::Keep };
    if let DesiredState::Removed { at, .. } = node.desired {
        return match task.kind {
            // The node may return later and only then delete the copy.
            TaskKind::Delete if now.since(at) < UNREGISTERED_TASK_LIFETIME => TaskAction::Keep,
            TaskKind::Delete | TaskKind::Replicate => TaskAction::Abandon,
        };
    }
    if now < task.deadline {
        return TaskAction::Keep;
    }
    match task.kind {
        // The copy can return with its node at any time, so the deletion stays pending.
        TaskKind::Delete => TaskAction::Renew,
        TaskKind::Replicate if task.attempt < MAX_ATTEMPTS && node.accepts_replicas() => TaskAction::Renew,
        TaskKind::Replicate => TaskAction::Abandon,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use zephyrfs_core::id::TaskId;
    use zephyrfs_core::row::{DesiredState, NodeRow, ObservedState, TaskKind, TaskReason, TaskRow};
    use zephyrfs_core::units::{ByteSize, Timestamp};

    use super::{MAX_ATTEMPTS, TaskAction, UNREGISTERED_TASK_LIFETIME, task_action};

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
}
