//! Converts the progress of drains.

use zephyrfs_core::repair::DrainProgress;
use zephyrfs_core::row::Drain;
use zephyrfs_core::units::Timestamp;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::rest::{DrainRecord, LeftChunkRecord};
use zephyrfs_service::{DrainStatus, LeftChunk};

use super::rfc3339;
use crate::convert::Convert;
use crate::response_message::ResponseMessage;
use crate::saturate::{to_i64, to_u32};

impl ResponseMessage<DrainStatus> for wire::GetDrainStatusResponse {
    fn success(status: DrainStatus) -> Self {
        let DrainStatus {
            node,
            status,
            drain,
            progress,
            left: chunks,
            obstacle,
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
            success: true,
            message: String::new(),
            node_id: node.into(),
            status: status.to_string(),
            progress_permille: to_u32(done_permille),
            copies_left: left.copies,
            bytes_left: left.bytes.to_wire(),
            copies_at_start: copies,
            bytes_at_start: bytes.to_wire(),
            since: since.as_unix_seconds(),
            eta_seconds: eta.map(|eta| to_i64(eta.get() / 1_000)),
            then: then.as_str().to_owned(),
            drained: done_at.is_some(),
            drained_at: done_at.map_or(0, Timestamp::as_unix_seconds),
            obstacle: obstacle.unwrap_or_default(),
            chunks: chunks.into_iter().map(left_chunk).collect(),
        }
    }
}

fn left_chunk(LeftChunk { chunk, reason }: LeftChunk) -> wire::LeftChunk {
    wire::LeftChunk {
        chunk_id: chunk.into(),
        reason,
    }
}

impl Convert<DrainStatus> for DrainRecord {
    fn convert(status: DrainStatus) -> Self {
        let DrainStatus {
            node,
            status,
            drain,
            progress,
            left: chunks,
            obstacle,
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
            status: status.as_str().to_owned(),
            progress_percent: done_permille as f64 / 10.0,
            copies_left: to_i64(left.copies),
            bytes_left: left.bytes.to_wire(),
            copies_at_start: to_i64(copies),
            bytes_at_start: bytes.to_wire(),
            since: rfc3339(since),
            eta_seconds: eta.map(|eta| to_i64(eta.get() / 1_000)),
            then: then.as_str().to_owned(),
            drained: done_at.is_some(),
            drained_at: done_at.map(rfc3339),
            obstacle,
            chunks: chunks.into_iter().map(LeftChunkRecord::convert).collect(),
        }
    }
}

impl Convert<LeftChunk> for LeftChunkRecord {
    fn convert(LeftChunk { chunk, reason }: LeftChunk) -> Self {
        Self {
            chunk_id: chunk.into(),
            reason,
        }
    }
}
