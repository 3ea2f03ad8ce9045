//! Deletions that wait for an operator.

use serde::Serialize;
use utoipa::ToSchema;
use zephyrfs_core::Usage;
use zephyrfs_service::DeletionStatus;

use crate::saturate::to_i64;

/// Deletions that wait for an operator.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct DeletionRecord {
    /// Chunks that no file ever referenced, as far as the coordinator knows, and that are kept until an operator decides.
    waiting: UnknownChunksRecord,
    /// Such chunks that an operator decided to keep.
    kept: UnknownChunksRecord,
    /// Ids of the nodes that have not confirmed their replicas since the state of the coordinator was restored.
    unconfirmed_nodes: Vec<String>,
}

/// Number and size of unknown chunks.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct UnknownChunksRecord {
    chunks: i64,
    bytes: i64,
}

impl From<Usage> for UnknownChunksRecord {
    fn from(usage: Usage) -> Self {
        Self {
            chunks: to_i64(usage.copies),
            bytes: usage.bytes.to_wire(),
        }
    }
}

impl From<DeletionStatus> for DeletionRecord {
    fn from(status: DeletionStatus) -> Self {
        let DeletionStatus {
            waiting,
            kept,
            unconfirmed,
        } = status;
        Self {
            waiting: waiting.into(),
            kept: kept.into(),
            unconfirmed_nodes: unconfirmed.iter().map(ToString::to_string).collect(),
        }
    }
}
