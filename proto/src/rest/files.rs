//! Bodies for files and chunks.

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use super::bounded::{
    ChunkIndex, ChunkList, ChunkSize, FileList, FileName, FileSize, Hash, Id, NodeIds, Operation, OptionalId,
};
use super::values::null_or_list;
use super::{ErrorBody, Object, WholeNumber};
use crate::ToSchema;
use crate::coordinator as wire;
use crate::coordinator::RegisterFileResponse;

/// A file in a list.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FileItem {
    #[serde(flatten)]
    pub summary: wire::FileSummary,
    /// Chunks by ascending index. Only if the request has the parameter `id`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub chunks: Option<Vec<wire::ChunkRecord>>,
}

/// A file to register.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(examples(json!({
    "file_id": "report",
    "file_name": "report.pdf",
    "file_size": 4096,
    "file_hash": "abc",
    "chunks": [{"chunk_id": "report-0", "hash": "abc", "size": 4096, "index": 0}],
})))]
pub struct RegisterFileRequest {
    #[schema(value_type = Id)]
    pub file_id: String,
    #[schema(value_type = FileName)]
    pub file_name: String,
    /// Size in bytes.
    #[schema(value_type = FileSize)]
    pub file_size: WholeNumber,
    /// Hash of the whole file.
    #[schema(value_type = Hash)]
    pub file_hash: String,
    /// Chunks of the file, in any order. Their indexes must be unique. A chunk can occur several times.
    #[serde(deserialize_with = "null_or_list")]
    #[schema(value_type = Option<ChunkList>, required)]
    pub chunks: Vec<Object<ChunkMetadata>>,
    /// Node that registers the file and already has its chunks. Omitted or empty for other clients.
    #[schema(value_type = Option<OptionalId>)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner_node_id: Option<String>,
    /// Register only if the file has this hash. If empty, the file must not exist. If omitted, there is no condition. The headers
    /// `If-Match` (with the hash) and `If-None-Match: *` mean the same.
    #[schema(value_type = Option<OptionalId>)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
    /// Place new copies only on nodes with this capability, such as `chunks-http`. Omitted or empty: on any node.
    #[schema(value_type = Option<OptionalId>)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub required_capability: Option<String>,
}

/// Files to register.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(examples(json!({
    "files": [
        {
            "file_id": "note-1",
            "file_name": "note-1.txt",
            "file_size": 12,
            "file_hash": "abc",
            "chunks": [{"chunk_id": "note-1-0", "hash": "abc", "size": 12, "index": 0}],
        },
        {
            "file_id": "note-2",
            "file_name": "note-2.txt",
            "file_size": 34,
            "file_hash": "def",
            "chunks": [{"chunk_id": "note-2-0", "hash": "def", "size": 34, "index": 0}],
        },
    ],
})))]
pub struct RegisterFilesRequest {
    #[schema(value_type = FileList)]
    pub files: Vec<Object<RegisterFileRequest>>,
}

/// Results of a request with several files.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct RegisterFilesResponse {
    /// One result for each file, in the order of the request.
    #[schema(value_type = Vec<FlatFileResult>)]
    pub results: Vec<RegisterFileResult>,
}

/// Result of one file of a request.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct RegisterFileResult {
    /// HTTP status that a request with only this file would have: 201 if it is registered.
    #[schema(minimum = 200, maximum = 599)]
    pub status: u16,
    #[serde(flatten)]
    pub body: RegisterFileBody,
}

// Generators of clients understand a union of named objects, but no object that contains a union.
/// Result of one file of a request.
#[cfg(feature = "openapi")]
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
#[schema(as = RegisterFileResult)]
#[expect(dead_code, reason = "describes `RegisterFileResult`")]
enum FlatFileResult {
    Response(FileResponseResult),
    Error(FileErrorResult),
}

/// The file is registered, or no storage node has enough space.
#[cfg(feature = "openapi")]
#[derive(Serialize, ToSchema)]
struct FileResponseResult {
    /// HTTP status that a request with only this file would have: 201 if it is registered.
    #[schema(minimum = 200, maximum = 599)]
    status: u16,
    #[serde(flatten)]
    body: RegisterFileResponse,
}

/// The file was rejected.
#[cfg(feature = "openapi")]
#[derive(Serialize, ToSchema)]
struct FileErrorResult {
    /// HTTP status that a request with only this file would have.
    #[schema(minimum = 200, maximum = 599)]
    status: u16,
    #[serde(flatten)]
    body: ErrorBody,
}

/// Response to the registration of one file.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum RegisterFileBody {
    /// The file is registered, or no storage node has enough space.
    Response(RegisterFileResponse),
    /// The file was rejected.
    Error(ErrorBody),
}

/// A chunk of a file to register.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ChunkMetadata {
    #[schema(value_type = Id)]
    pub chunk_id: String,
    /// Hash of the chunk.
    #[schema(value_type = Hash)]
    pub hash: String,
    /// Size in bytes.
    #[schema(value_type = ChunkSize)]
    pub size: WholeNumber,
    /// Position of the chunk in the file. Default: 0.
    #[schema(value_type = Option<ChunkIndex>)]
    pub index: Option<WholeNumber>,
}

impl ChunkMetadata {
    /// Describes the chunk at `index`. The coordinator rejects sizes that do not fit.
    pub fn at(index: usize, chunk_id: &str, hash: &str, size: u64) -> Object<Self> {
        Object(Self {
            chunk_id: chunk_id.to_owned(),
            hash: hash.to_owned(),
            size: WholeNumber(size.cast_signed()),
            index: Some(WholeNumber(index as i64)),
        })
    }
}

/// A change of the nodes that store a chunk.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(examples(json!({"node_ids": ["node-1"], "operation": "add"})))]
pub struct UpdateChunkLocationsRequest {
    /// Ids of one or more nodes.
    #[schema(value_type = NodeIds)]
    pub node_ids: Vec<String>,
    /// `add`: the nodes store the chunk. `remove`: they no longer store it.
    #[schema(value_type = Operation)]
    pub operation: String,
    /// Hash of the stored content. With it, a late report cannot be mistaken for one about newer content of the chunk id.
    #[serde(default)]
    #[schema(value_type = Option<Hash>)]
    pub hash: Option<String>,
}

/// Explanation of the placement of a chunk.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ChunkExplanation {
    pub chunk_id: String,
    /// Desired number of copies.
    #[serde(default)]
    #[schema(required)]
    pub wanted_replicas: i32,
    #[serde(default)]
    #[schema(required)]
    pub replicas: Vec<ReplicaDetails>,
    /// All other nodes, and whether they could store another copy.
    #[serde(default)]
    #[schema(required)]
    pub candidates: Vec<CandidateDetails>,
}

/// A copy of a chunk.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ReplicaDetails {
    pub node_id: String,
    /// `stored`: the node has confirmed the copy. `assigned`: the node was told to store it.
    #[serde(default)]
    #[schema(required)]
    pub state: String,
    /// `active`, `inactive`, `maintenance` or `draining`. Null if the node is unknown.
    #[schema(required)]
    pub node_status: Option<String>,
}

/// A node that could store another copy of a chunk, or could not.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CandidateDetails {
    pub node_id: String,
    /// The node could store another copy.
    #[serde(default)]
    #[schema(required)]
    pub eligible: bool,
    /// Reason why the node is not eligible, or null.
    #[schema(required)]
    pub reason: Option<String>,
}

/// A page of files with their health.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CheckedFiles {
    /// Files by ascending id.
    pub items: Vec<crate::coordinator::FileHealth>,
    /// `page_token` for the request of the next page. Null on the last page.
    pub next_page_token: Option<String>,
    /// With `unhealthy`: the number of healthy files on this page that are not listed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub omitted: Option<u64>,
}
