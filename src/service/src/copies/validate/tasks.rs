//! Validation of task filters.

use crate::base::ServiceError;
use crate::base::validate::invalid;

/// Delivery state of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TaskState {
    /// Not sent to the node yet.
    Pending,
    /// Sent to the node.
    Issued,
}

impl TaskState {
    /// Returns the name in the APIs.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Issued => "issued",
        }
    }
}

/// Validates a task state; empty means all.
pub(crate) fn task_state(word: &str) -> Result<Option<TaskState>, ServiceError> {
    match word {
        "" => Ok(None),
        "pending" => Ok(Some(TaskState::Pending)),
        "issued" => Ok(Some(TaskState::Issued)),
        _ => invalid("state", "must be pending or issued"),
    }
}

#[cfg(test)]
mod tests {
    use super::{TaskState, task_state};

    #[test]
    fn task_state_is_pending_or_issued() {
        assert_eq!(task_state(""), Ok(None));
        for state in [TaskState::Pending, TaskState::Issued] {
            assert_eq!(task_state(state.as_str()), Ok(Some(state)));
        }
        let error = task_state("done").expect_err("no such state");
        assert_eq!(error.to_string(), "state: must be pending or issued");
    }
}
