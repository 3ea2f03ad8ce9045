//! Requests about files, with unchecked values.

use crate::base::ChunkDescription;

/// Registration of a file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FileRegistration {
    /// File id, chosen by the client.
    pub file_id: String,
    /// File name.
    pub file_name: String,
    /// Length in bytes.
    pub file_size: i64,
    /// Hash of the whole content.
    pub file_hash: String,
    /// Chunks in any order.
    pub chunks: Vec<ChunkDescription>,
    /// Id of the node that registers the file; may be empty.
    pub owner_node_id: String,
    /// Hash of the version that this one may replace; empty if there must be none. `None` replaces any version.
    pub replaces: Option<String>,
    /// Capability that the nodes of new copies must have; may be empty.
    pub required_capability: String,
}

/// Narrows a list of uploads.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UploadFilter {
    /// Leave out the files whose ids sort before this text.
    pub start_at: String,
    /// List only the first part of each multipart upload, which stands for all of it.
    pub without_s3_parts: bool,
}
