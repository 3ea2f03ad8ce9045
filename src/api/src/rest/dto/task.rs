//! Tasks of storage nodes.

use serde::Serialize;
use utoipa::ToSchema;
use zephyrfs_service::TaskDetails;

/// An unfinished task of a storage node.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct TaskRecord {
    id: String,
    /// `replicate` or `delete`.
    #[serde(rename = "type")]
    kind: &'static str,
    chunk_id: String,
    /// Node that executes the task.
    node_id: String,
    /// `pending`: not sent to the node yet. `issued`: sent to the node.
    state: &'static str,
    /// Reason for the task.
    reason: String,
    /// Urgency, from highest to lowest: `last_copy`, `few_copies`, `under_target`, `misplaced`, `drain`, `trim`,
    /// `rebalance` or `garbage`.
    class: &'static str,
    /// First node from which to copy the chunk. Omitted if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    source_node_id: Option<String>,
    /// Number of the attempt, starting with 1. Each renewal of the task is a new attempt.
    attempt: u32,
    /// Creation time in Unix seconds.
    created_at: i64,
    /// Time at which the task is renewed or withdrawn if it is not finished, in Unix seconds.
    deadline: i64,
}

impl From<TaskDetails> for TaskRecord {
    fn from(task: TaskDetails) -> Self {
        let TaskDetails {
            id,
            kind,
            chunk,
            node,
            state,
            reason,
            class,
            source,
            attempt,
            created_at,
            deadline,
        } = task;
        Self {
            id: id.to_string(),
            kind,
            chunk_id: chunk.into(),
            node_id: node.into(),
            state,
            reason,
            class: class.as_str(),
            source_node_id: source.map(String::from),
            attempt,
            created_at: created_at.as_unix_seconds(),
            deadline: deadline.as_unix_seconds(),
        }
    }
}
