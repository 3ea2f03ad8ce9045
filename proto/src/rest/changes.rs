//! Bodies for changes and explanations.

use serde::{Deserialize, Serialize};

use super::{DrainRecord, TaskRecord};
use crate::ToSchema;
use crate::coordinator::{WatchedReplica, WhyNodeTasks};

/// A change: the data of an event that is named after its kind. The fields depend on `change`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct WatchEvent {
    /// Index of the change. All changes of one command have the same index.
    pub index: u64,
    /// Time of the change in RFC 3339, UTC.
    pub at: String,
    /// `node`, `file`, `chunk`, `task` or `cluster`.
    pub kind: String,
    /// Type of the change.
    ///
    /// - node: `registered`, `status_changed`, `updated`, `unregistered`
    /// - file: `registered`, `replaced`, `updated`, `deleted`
    /// - chunk: `created`, `replaced`, `held` (a file uses it again), `released` (no file uses it any more),
    ///   `replicas_changed`, `deleted`
    /// - task: `made`, `renewed`, `ended`
    /// - cluster: `term_began`, `members_changed`
    pub change: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub node_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub file_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub chunk_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub task_id: Option<String>,
    /// New status of a node.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub status: Option<String>,
    /// Previous status of a node.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub previous_status: Option<String>,
    /// Reason for unregistering a node or for a task.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub reason: Option<String>,
    /// Name of a file.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub name: Option<String>,
    /// Size of a file or chunk in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub size: Option<i64>,
    /// Number of chunks of a file.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub chunk_count: Option<usize>,
    /// All copies of a chunk after the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub replicas: Option<Vec<WatchedReplica>>,
    /// Type of a task: `replicate`, `verify` or `delete`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub task_type: Option<String>,
    /// Attempt number of a task, starting at 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub attempt: Option<u32>,
    /// Time until which a task is reserved for its node, in Unix seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub deadline: Option<i64>,
    /// Term of the new leader of the coordinator.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub term: Option<u64>,
    /// Replicas of the coordinator that vote.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub voters: Option<Vec<String>>,
    /// Replicas of the coordinator that do not vote yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub learners: Option<Vec<String>>,
}

/// A server-sent event.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct EventForm {
    /// Position from which to resume after this event: an index.
    pub id: Option<String>,
    /// Kind of the change, or `error`.
    pub event: Option<String>,
    /// JSON: a `WatchEvent`, or a `WatchError` if the event is named `error`.
    pub data: Option<String>,
}

/// The data of an event.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum WatchData {
    /// Data of a change.
    Change(Box<WatchEvent>),
    /// Data of the last event, if the coordinator ends the stream.
    Error(WatchError),
}

/// Reason why the coordinator ended a watch: the data of its last event, which is named `error`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct WatchError {
    /// Fixed short text that identifies the type of the error.
    pub error: String,
    /// Description of the problem, and how to continue.
    pub details: String,
    /// Only if the next changes are no longer available: the oldest index from which to watch. Read the current state
    /// again first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oldest_index: Option<u64>,
}

/// Explanation of the state of a file, a chunk, a node or a task.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct WhyAnswer {
    /// Summary in one sentence.
    #[serde(default)]
    #[schema(required)]
    pub summary: String,
    /// `file`, `chunk`, `node` or `task`.
    #[serde(default)]
    #[schema(required)]
    pub kind: String,
    #[serde(default)]
    #[schema(required)]
    pub id: String,
    /// Reasons why the desired state is not reached, and pending events.
    #[serde(default)]
    #[schema(required)]
    pub obstacles: Vec<String>,
    /// Only for a chunk, for a task that concerns a known chunk, and for an unhealthy file's worst chunk.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub chunk: Option<WhyChunk>,
    /// Only for a node, and for a task of a known node.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub node: Option<WhyNode>,
    /// Related tasks, or the task itself. At most 100.
    #[serde(default)]
    #[schema(required)]
    pub tasks: Vec<TaskRecord>,
    /// Recent changes, oldest first. At most 20.
    #[serde(default)]
    #[schema(required)]
    pub events: Vec<WatchEvent>,
    /// Changes up to this index are no longer available.
    #[serde(default)]
    #[schema(required)]
    pub events_after: u64,
}

/// A chunk, as repair sees it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct WhyChunk {
    /// Size in bytes.
    #[serde(default)]
    #[schema(required)]
    pub size: i64,
    #[schema(required, format = DateTime)]
    #[serde(default)]
    pub created_at: String,
    /// First file that contains the chunk. Null if there is none.
    #[schema(required)]
    pub home: Option<String>,
    /// Number of other files that contain the chunk.
    #[serde(default)]
    #[schema(required)]
    pub sharers: u32,
    /// Time at which the chunk became unreferenced. Null if a file contains it, or if the chunk is in quarantine.
    #[schema(required, format = DateTime)]
    pub unreferenced_since: Option<String>,
    /// End of the quarantine of a chunk that a node reported and that belongs to no known file. Otherwise null.
    #[schema(required, format = DateTime)]
    pub quarantine_until: Option<String>,
    #[serde(default)]
    #[schema(required)]
    pub replicas: Vec<WhyReplicaRecord>,
    /// Desired number of copies.
    #[serde(default)]
    #[schema(required)]
    pub copies_wanted: usize,
    /// Number of copies on active nodes in service.
    #[serde(default)]
    #[schema(required)]
    pub copies_sure: usize,
    /// Number of missing copies that are not assigned to a node yet.
    #[serde(default)]
    #[schema(required)]
    pub copies_missing: usize,
    /// Urgency of the repair, like `class` of a task. Null if no copy is missing.
    #[schema(required)]
    pub class: Option<String>,
    /// Time at which the chunk became under-replicated; for a damaged copy, an estimate. Null if no copies are missing.
    #[schema(required, format = DateTime)]
    pub lacking_since: Option<String>,
    /// Time until which repair waits for an inactive node to return. Null if it does not wait.
    #[schema(required, format = DateTime)]
    pub waits_until: Option<String>,
}

/// A copy of a chunk.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct WhyReplicaRecord {
    pub node_id: String,
    /// `stored`, `assigned`, `missing` or `deleting`.
    #[serde(default)]
    #[schema(required)]
    pub state: String,
    /// Status of the node. Null if the node is unknown.
    #[schema(required)]
    pub node_status: Option<String>,
    /// Description of how repair counts this copy.
    #[serde(default)]
    #[schema(required)]
    pub counts: String,
}

/// A node and its data.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct WhyNode {
    /// `active`, `inactive`, `maintenance` or `draining`.
    #[serde(default)]
    #[schema(required)]
    pub status: String,
    /// Desired state: `in_service`, `maintenance`, `draining` or `removed`.
    #[serde(default)]
    #[schema(required)]
    pub wanted: String,
    /// State according to its heartbeats: `active` or `inactive`.
    #[serde(default)]
    #[schema(required)]
    pub observed: String,
    /// Time at which the node stopped sending heartbeats. Null while it sends them.
    #[schema(required, format = DateTime)]
    pub silent_since: Option<String>,
    /// An operator decided not to wait for this node.
    #[serde(default)]
    #[schema(required)]
    pub written_off: bool,
    /// Time of the last heartbeat. Null if there was none.
    #[schema(required, format = DateTime)]
    pub last_heard: Option<String>,
    /// Time until which the node gets no new data that another node can store, because it repeatedly disconnects.
    /// Otherwise null.
    #[schema(required, format = DateTime)]
    pub held_until: Option<String>,
    /// Number of consecutive times that the node returned without staying connected. Null if `held_until` is null.
    #[schema(required)]
    pub returns: Option<u32>,
    /// Reason why no new chunks are placed on the node. Null if they can be.
    #[schema(required)]
    pub not_for_new_chunks: Option<String>,
    /// Reason why repair copies no chunks to the node. Null if it can.
    #[schema(required)]
    pub not_for_repair: Option<String>,
    /// Used share of its storage, with one decimal.
    #[serde(default)]
    #[schema(required)]
    pub used_percent: f64,
    /// Number of stored copies on the node, of chunks that belong to a file.
    #[serde(default)]
    #[schema(required)]
    pub copies: i64,
    /// Size of the stored copies on the node in bytes.
    #[serde(default)]
    #[schema(required)]
    pub bytes: i64,
    /// Number of tasks by class and type.
    #[serde(default)]
    #[schema(required)]
    pub tasks: Vec<WhyNodeTasks>,
    /// Progress of its drain, without the list of chunks. Null if the node is not draining.
    #[schema(required)]
    pub drain: Option<DrainRecord>,
    /// Repair is stopped because this node and others failed together.
    #[serde(default)]
    #[schema(required)]
    pub in_brake: bool,
}
