//! Drains of nodes.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use zephyrfs_core::repair::DrainProgress;
use zephyrfs_core::row::Drain;
use zephyrfs_service::{DrainStatus, LeftChunk};

use super::time::rfc3339;
use crate::saturate::to_i64;

/// Options of a drain.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[schema(examples(json!({"force": false})))]
pub(in crate::rest) struct DrainRequest {
    /// Start the drain even if there are too few other nodes or too little space. Chunks that fit nowhere else stay on
    /// the node.
    #[serde(default)]
    pub(in crate::rest) force: Option<bool>,
}

/// Progress of a drain.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct DrainRecord {
    node_id: String,
    /// Status of the node: `draining`, or `inactive` while it sends no heartbeats and after it was unregistered.
    status: &'static str,
    /// Share of the data that has moved, with one decimal.
    progress_percent: f64,
    /// Number of replicas that remain on the node.
    copies_left: i64,
    /// Size of the remaining replicas in bytes.
    bytes_left: i64,
    /// Number of replicas on the node when the drain started.
    copies_at_start: i64,
    /// Size of the replicas on the node when the drain started, in bytes.
    bytes_at_start: i64,
    /// Start of the drain.
    #[schema(format = DateTime)]
    since: String,
    /// Estimated remaining time at the average rate so far. Null while nothing has moved.
    eta_seconds: Option<i64>,
    /// Action when the drain completes: `stay` keeps the node registered, `remove` unregisters it.
    then: &'static str,
    /// The drain is complete. The node has no data left and can be shut down.
    drained: bool,
    /// Time at which the drain completed. Null before that.
    #[schema(format = DateTime)]
    drained_at: Option<String>,
    /// Some of the remaining chunks, up to the requested number. Fewer if the search did not finish before the
    /// deadline.
    chunks: Vec<LeftChunkRecord>,
}

/// A chunk that remains on a draining node.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct LeftChunkRecord {
    chunk_id: String,
    /// Reason why the chunk has not moved yet.
    reason: String,
}

impl From<DrainStatus> for DrainRecord {
    fn from(status: DrainStatus) -> Self {
        let DrainStatus {
            node,
            status,
            drain,
            progress,
            left: chunks,
        } = status;
        let Drain {
            since,
            copies,
            bytes,
            then,
            done_at,
        } = drain;
        let DrainProgress {
            done_permille,
            left,
            eta,
        } = progress;
        Self {
            node_id: node.into(),
            status: status.as_str(),
            progress_percent: done_permille as f64 / 10.0,
            copies_left: to_i64(left.copies),
            bytes_left: left.bytes.to_wire(),
            copies_at_start: to_i64(copies),
            bytes_at_start: bytes.to_wire(),
            since: rfc3339(since),
            eta_seconds: eta.map(|eta| to_i64(eta.get() / 1_000)),
            then: then.as_str(),
            drained: done_at.is_some(),
            drained_at: done_at.map(rfc3339),
            chunks: chunks.into_iter().map(LeftChunkRecord::from).collect(),
        }
    }
}

impl From<LeftChunk> for LeftChunkRecord {
    fn from(LeftChunk { chunk, reason }: LeftChunk) -> Self {
        Self {
            chunk_id: chunk.into(),
            reason,
        }
    }
}
