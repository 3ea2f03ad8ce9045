//! Events of a watch.

use serde::Serialize;
use utoipa::ToSchema;
use zephyrfs_proto::coordinator::WatchedReplica;
use zephyrfs_service::{ChangeDetails, ServiceError};

use super::time::rfc3339;
use crate::convert::Convert;
use crate::error::error_status;

/// A change: the data of an event that is named after its kind. The fields depend on `change`.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct WatchEvent {
    /// Index of the change. All changes of one command have the same index.
    index: u64,
    /// Time of the change in RFC 3339, UTC.
    at: String,
    /// `node`, `file`, `chunk`, `task` or `cluster`.
    pub(in crate::rest) kind: &'static str,
    /// Type of the change.
    ///
    /// - node: `registered`, `status_changed`, `updated`, `unregistered`
    /// - file: `registered`, `replaced`, `updated`, `deleted`
    /// - chunk: `created`, `replaced`, `held` (a file uses it again), `released` (no file uses it any more),
    ///   `replicas_changed`, `deleted`
    /// - task: `made`, `renewed`, `ended`
    /// - cluster: `term_began`, `members_changed`
    change: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    node_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    file_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    chunk_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    task_id: Option<String>,
    /// New status of a node.
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<&'static str>,
    /// Previous status of a node.
    #[serde(skip_serializing_if = "Option::is_none")]
    previous_status: Option<&'static str>,
    /// Reason for unregistering a node or for a task.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    /// Name of a file.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// Size of a file or chunk in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    size: Option<i64>,
    /// Number of chunks of a file.
    #[serde(skip_serializing_if = "Option::is_none")]
    chunk_count: Option<usize>,
    /// All replicas of a chunk after the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    replicas: Option<Vec<WatchedReplica>>,
    /// Type of a task: `replicate` or `delete`.
    #[serde(skip_serializing_if = "Option::is_none")]
    task_type: Option<&'static str>,
    /// Number of the attempt of a task, starting with 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    attempt: Option<u32>,
    /// Time until which a task is reserved for its node, in Unix seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    deadline: Option<i64>,
    /// Term of the new leader of the coordinator.
    #[serde(skip_serializing_if = "Option::is_none")]
    term: Option<u64>,
    /// Replicas of the coordinator that vote.
    #[serde(skip_serializing_if = "Option::is_none")]
    voters: Option<Vec<String>>,
    /// Replicas of the coordinator that do not vote yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    learners: Option<Vec<String>>,
}

/// A server-sent event.
#[derive(Debug, Serialize, ToSchema)]
#[allow(dead_code, reason = "describes what axum writes")]
pub(in crate::rest) struct EventForm {
    /// Position from which to resume after this event: an index.
    id: Option<String>,
    /// Kind of the change, or `error`.
    event: Option<String>,
    /// JSON: a `WatchEvent`, or a `WatchError` if the event is named `error`.
    data: Option<String>,
}

/// The data of an event.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(in crate::rest) enum WatchData {
    /// Data of a change.
    Change(Box<WatchEvent>),
    /// Data of the last event, if the coordinator ends the stream.
    Error(WatchError),
}

/// Reason why the coordinator ended a watch: the data of its last event, which is named `error`.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct WatchError {
    /// Fixed short text that identifies the type of the error.
    error: &'static str,
    /// Description of the problem, and how to continue.
    details: String,
    /// Only if the next changes are no longer available: the oldest index from which to watch. Read the current state
    /// again first.
    #[serde(skip_serializing_if = "Option::is_none")]
    oldest_index: Option<u64>,
}

impl From<ChangeDetails> for WatchEvent {
    fn from(details: ChangeDetails) -> Self {
        let ChangeDetails {
            index,
            at,
            kind,
            change,
            node,
            file,
            chunk,
            task,
            status,
            previous_status,
            reason,
            name,
            size,
            chunk_count,
            replicas,
            task_type,
            attempt,
            deadline,
            term,
            voters,
            learners,
        } = details;
        Self {
            index: index.get(),
            at: rfc3339(at),
            kind,
            change,
            node_id: node.map(String::from),
            file_id: file.map(String::from),
            chunk_id: chunk.map(String::from),
            task_id: task.map(|id| id.to_string()),
            status,
            previous_status,
            reason,
            name,
            size: size.map(|size| size.to_wire()),
            chunk_count,
            replicas: replicas.map(|replicas| replicas.into_iter().map(WatchedReplica::convert).collect()),
            task_type,
            attempt,
            deadline: deadline.map(|deadline| deadline.as_unix_seconds()),
            term,
            voters,
            learners,
        }
    }
}

impl From<&ServiceError> for WatchError {
    fn from(error: &ServiceError) -> Self {
        let oldest_index = match error {
            ServiceError::TooOld { oldest, .. } => Some(oldest.get()),
            _ => None,
        };
        Self {
            error: error_status(error).text,
            details: error.to_string(),
            oldest_index,
        }
    }
}
