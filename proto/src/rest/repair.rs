//! Bodies for repair, tasks and deletions.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use super::bounded::ByteCount;
use super::{DataSummary, Problem, WholeNumber};
use crate::ToSchema;

/// Status of repair.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct RepairRecord {
    /// Reason why repair is stopped. Null if it is not stopped.
    #[schema(required)]
    pub brake: Option<BrakeRecord>,
    /// Statistics of the leader since its election. Null if the responding replica has received none recently.
    #[schema(required)]
    pub report: Option<ReportRecord>,
    /// Conditions that need an operator, the most urgent first. Earlier versions omit the list.
    #[schema(required, nullable = false)]
    pub problems: Option<Vec<Problem>>,
    /// An operator has paused repair.
    #[serde(default)]
    #[schema(required)]
    pub paused: bool,
    /// An operator's limit for the total copy rate. 0 if the configured limit applies.
    #[serde(default)]
    #[schema(required)]
    pub throttle_bytes_per_second: i64,
    /// Statistics that show whether the data is safe. Earlier versions omit them.
    #[schema(required, nullable = false)]
    pub summary: Option<DataSummary>,
}

/// Limit for the bandwidth of repair.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(examples(json!({"bytes_per_second": 50_000_000})))]
pub struct ThrottleRepairRequest {
    /// Limit for the total copy rate. 0 restores the configured limit.
    #[schema(value_type = ByteCount)]
    pub bytes_per_second: WholeNumber,
}

/// Repair is stopped because many nodes failed together.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct BrakeRecord {
    /// Time at which the first of them failed.
    #[schema(required, format = DateTime)]
    #[serde(default)]
    pub since: String,
    /// Ids of the nodes. They are inactive or have lost their disks.
    #[serde(default)]
    #[schema(required)]
    pub silent: Vec<String>,
    /// Number of nodes that were active before.
    #[serde(default)]
    #[schema(required)]
    pub of: usize,
    /// Failure domains that are lost completely, such as `zone b`.
    #[serde(default)]
    #[schema(required)]
    pub domains: Vec<String>,
}

/// Repair statistics of the leader.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ReportRecord {
    /// Last complete pass over all chunks. Null before the first one.
    #[schema(required)]
    pub last_pass: Option<PassRecord>,
    /// Current pass. Null between passes.
    #[schema(required)]
    pub running_pass: Option<RunningPassRecord>,
    /// Repair moves copies from full to empty nodes.
    #[serde(default)]
    #[schema(required)]
    pub rebalancing: bool,
}

/// A complete pass over all chunks.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct PassRecord {
    /// Duration in seconds.
    #[serde(default)]
    #[schema(required)]
    pub took_seconds: f64,
    #[schema(required, format = DateTime)]
    #[serde(default)]
    pub ended: String,
    /// Number of chunks that belong to a file.
    #[serde(default)]
    #[schema(required)]
    pub chunks: u64,
    /// Number of chunks by their number of reliable copies. `10` means ten or more.
    #[serde(default)]
    #[schema(required)]
    pub by_copies: BTreeMap<String, u64>,
    /// Pending and running work, by the `class` of its tasks.
    #[serde(default)]
    #[schema(required)]
    pub waiting: BTreeMap<String, WaitingRecord>,
    /// Number of under-replicated chunks that are not copied yet, because an inactive node may return.
    #[serde(default)]
    #[schema(required)]
    pub awaiting_nodes: u64,
    /// Number of under-replicated chunks that cannot be copied, because no copy is available.
    #[serde(default)]
    #[schema(required)]
    pub without_source: u64,
    /// Number of chunks without a confirmed copy. Clients may not have uploaded them yet.
    #[serde(default)]
    #[schema(required)]
    pub unconfirmed: u64,
}

/// Chunks with pending or running work.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct WaitingRecord {
    /// Number of chunks.
    #[serde(default)]
    #[schema(required)]
    pub chunks: u64,
    /// Bytes to copy or delete.
    #[serde(default)]
    #[schema(required)]
    pub bytes: i64,
    /// Longest waiting time in seconds when the pass ended. Null if unknown.
    #[schema(required)]
    pub oldest_seconds: Option<i64>,
}

/// A pass that has not finished.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct RunningPassRecord {
    /// Elapsed time in seconds.
    #[serde(default)]
    #[schema(required)]
    pub seconds: f64,
    /// Number of chunks checked so far.
    #[serde(default)]
    #[schema(required)]
    pub chunks: u64,
}

/// Result of resuming repair.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ReleaseRepairResponse {
    /// Repair is no longer stopped.
    #[serde(default)]
    #[schema(required)]
    pub success: bool,
    #[serde(default)]
    #[schema(required)]
    pub message: String,
    /// Number of failed nodes that repair no longer waits for. 0 if repair was not stopped.
    #[serde(default)]
    #[schema(required)]
    pub nodes: u64,
    /// Number of nodes that are about to become inactive. Repair still waits for them, and they may stop it again.
    #[serde(default)]
    #[schema(required)]
    pub late: usize,
    /// Reason why repair is still stopped. Null if it is not stopped.
    #[schema(required)]
    pub brake: Option<BrakeRecord>,
}

/// An unfinished task of a storage node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TaskRecord {
    pub id: String,
    /// `replicate`, `verify` or `delete`.
    #[serde(default, rename = "type")]
    #[schema(required)]
    pub kind: String,
    #[serde(default)]
    #[schema(required)]
    pub chunk_id: String,
    /// Node that executes the task.
    #[serde(default)]
    #[schema(required)]
    pub node_id: String,
    /// `pending`: not sent to the node yet. `issued`: sent to the node.
    #[serde(default)]
    #[schema(required)]
    pub state: String,
    /// Reason for the task.
    #[serde(default)]
    #[schema(required)]
    pub reason: String,
    /// Urgency, from highest to lowest: `last_copy`, `few_copies`, `under_target`, `misplaced`, `drain`, `trim`,
    /// `rebalance` or `garbage`.
    #[serde(default)]
    #[schema(required)]
    pub class: String,
    /// First node from which to copy the chunk. Omitted if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub source_node_id: Option<String>,
    /// Attempt number, starting at 1. Each renewal of the task is a new attempt.
    #[serde(default)]
    #[schema(required)]
    pub attempt: u32,
    /// Creation time in Unix seconds.
    #[serde(default)]
    #[schema(required)]
    pub created_at: i64,
    /// Time at which the task is renewed or withdrawn if it is not finished, in Unix seconds.
    #[serde(default)]
    #[schema(required)]
    pub deadline: i64,
}

/// Deletions awaiting operator approval.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct DeletionRecord {
    /// Chunks that no file ever referenced, as far as the coordinator knows, and that are kept until an operator decides.
    pub waiting: UnknownChunksRecord,
    /// Such chunks that an operator decided to keep.
    pub kept: UnknownChunksRecord,
    /// Ids of the nodes that have not confirmed their copies since the state of the coordinator was restored.
    #[serde(default)]
    #[schema(required)]
    pub unconfirmed_nodes: Vec<String>,
    /// Ids of the nodes that come from another cluster, which may still need their chunks.
    #[serde(default)]
    #[schema(required)]
    pub foreign_nodes: Vec<String>,
    /// The cluster was recovered from its nodes. Trimming, expiry and garbage collection wait for a decision.
    #[serde(default)]
    #[schema(required)]
    pub is_on_hold: bool,
    /// Limits an approval to what is shown here. Null if the count did not finish in time: there may be more chunks.
    #[schema(required)]
    pub as_of: Option<i64>,
}

/// Number and size of unknown chunks.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct UnknownChunksRecord {
    #[serde(default)]
    #[schema(required)]
    pub chunks: i64,
    #[serde(default)]
    #[schema(required)]
    pub bytes: i64,
}
