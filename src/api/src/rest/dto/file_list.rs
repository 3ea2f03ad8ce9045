//! Files in a list.

use serde::Serialize;
use utoipa::ToSchema;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_service::{FileDetails, FileSummary};

use crate::convert::Converted as _;
use crate::saturate::to_i64;

/// A file in a list.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct FileItem {
    #[serde(flatten)]
    summary: wire::FileSummary,
    /// Chunks by ascending index. Only if the request has the parameter `id`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    chunks: Option<Vec<wire::ChunkRecord>>,
}

impl From<FileSummary> for FileItem {
    fn from(file: FileSummary) -> Self {
        Self {
            summary: file.converted(),
            chunks: None,
        }
    }
}

impl From<FileDetails> for FileItem {
    fn from(file: FileDetails) -> Self {
        let wire::FileRecord {
            file_id,
            file_name,
            file_size,
            file_hash,
            chunks,
            owner_node_id,
            created_at,
            last_accessed: _,
        } = file.converted();
        Self {
            summary: wire::FileSummary {
                file_id,
                file_name,
                file_size,
                file_hash,
                chunk_count: to_i64(chunks.len()),
                owner_node_id,
                created_at,
            },
            chunks: Some(chunks),
        }
    }
}
