//! Facts about a node in an explanation.

use zephyrfs_core::repair::TaskClass;
use zephyrfs_core::row::{NodeStatus, TaskKind, Usage};
use zephyrfs_core::units::Timestamp;

use crate::drains::DrainStatus;

/// State and usage of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeFacts {
    /// Status that combines desired and observed state.
    pub status: NodeStatus,
    /// Desired state: `in_service`, `maintenance`, `draining` or `removed`.
    pub wanted: &'static str,
    /// Observed state: `active` or `inactive`.
    pub observed: &'static str,
    /// Time since which the node is inactive.
    pub silent_since: Option<Timestamp>,
    /// An operator wrote the node off, so repair does not wait for it.
    pub written_off: bool,
    /// Time of the last heartbeat.
    pub last_heard: Option<Timestamp>,
    /// Set while the node is held down for flapping: end of the hold, and number of returns.
    pub flapping: Option<(Timestamp, u32)>,
    /// Reason why the node gets no new chunks.
    pub not_for_new_chunks: Option<String>,
    /// Reason why the node gets no copies from repair.
    pub not_for_repair: Option<String>,
    /// Used share of the capacity, in permille.
    pub used_permille: u64,
    /// Stored copies on the node.
    pub usage: Usage,
    /// Numbers of tasks.
    pub tasks: Vec<TaskCount>,
    /// Progress of the drain.
    pub drain: Option<DrainStatus>,
    /// Repair is stopped because this node and others fell silent together.
    pub in_brake: bool,
}

/// Number of tasks of one class and kind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskCount {
    /// Urgency.
    pub class: TaskClass,
    /// Type of the tasks.
    pub kind: TaskKind,
    /// Number of tasks.
    pub tasks: u64,
}
