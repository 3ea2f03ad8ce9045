//! Priority classes of repair work.

use serde::{Deserialize, Serialize};

use crate::row::TaskReason;

/// Priority class of a task, most urgent first. A class cannot use the capacity that is reserved for more urgent ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TaskClass {
    /// Only one copy is stored.
    LastCopy,
    /// At most half of the wanted copies are stored.
    FewCopies,
    /// Fewer copies are stored than wanted.
    UnderTarget,
    /// Copies share a failure domain although another one is available.
    Misplaced,
    /// Copies move off a draining node.
    Drain,
    /// Surplus copies are dropped.
    Trim,
    /// Copies move from full nodes to emptier ones.
    Rebalance,
    /// Chunks are converted to shards, or back.
    Coding,
    /// Copies that no file needs are deleted.
    Garbage,
}

impl TaskClass {
    /// All classes, most urgent first.
    pub const ALL: [Self; 9] = [
        Self::LastCopy,
        Self::FewCopies,
        Self::UnderTarget,
        Self::Misplaced,
        Self::Drain,
        Self::Trim,
        Self::Rebalance,
        Self::Coding,
        Self::Garbage,
    ];

    /// Name in the APIs and metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::LastCopy => "last_copy",
            Self::FewCopies => "few_copies",
            Self::UnderTarget => "under_target",
            Self::Misplaced => "misplaced",
            Self::Drain => "drain",
            Self::Trim => "trim",
            Self::Rebalance => "rebalance",
            Self::Coding => "coding",
            Self::Garbage => "garbage",
        }
    }

    /// Returns true if chunks of this class are under-replicated, not just misplaced or surplus.
    pub const fn is_under_replicated(self) -> bool {
        matches!(self, Self::LastCopy | Self::FewCopies | Self::UnderTarget)
    }
}

impl From<TaskReason> for TaskClass {
    fn from(reason: TaskReason) -> Self {
        match reason {
            TaskReason::LastCopy => Self::LastCopy,
            TaskReason::FewCopies => Self::FewCopies,
            TaskReason::UnderTarget | TaskReason::Unconfirmed => Self::UnderTarget,
            TaskReason::Misplaced | TaskReason::Extra => Self::Misplaced,
            TaskReason::Draining => Self::Drain,
            TaskReason::Surplus | TaskReason::Audit => Self::Trim,
            TaskReason::Rebalance => Self::Rebalance,
            TaskReason::Coding => Self::Coding,
            TaskReason::Unreferenced | TaskReason::Replaced => Self::Garbage,
        }
    }
}
