//! Converts the progress of drains.

use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::rest::{DrainRecord, LeftChunkRecord};
use zephyrfs_service::{DrainStatus, LeftChunk};

use crate::convert::Convert;

fields!(status: DrainStatus => {
    status, obstacle,
    node_id: status.node,
    copies_left: status.progress.left.copies,
    bytes_left: status.progress.left.bytes,
    copies_at_start: status.drain.copies,
    bytes_at_start: status.drain.bytes,
    since: status.drain.since,
    eta_seconds: status.progress.eta.map(|eta| eta.get() / 1_000),
    then: status.drain.then.as_str(),
    drained: status.drain.done_at.is_some(),
    drained_at: status.drain.done_at,
    chunks: status.left,
} for wire::GetDrainStatusResponse {
    success: true,
    message: "",
    held_up: status.held_up,
    progress_permille: status.progress.done_permille,
}, DrainRecord {
    progress_percent: status.progress.done_permille as f64 / 10.0,
});

fields!(left: LeftChunk => { reason, chunk_id: left.chunk } for wire::LeftChunk, LeftChunkRecord);
