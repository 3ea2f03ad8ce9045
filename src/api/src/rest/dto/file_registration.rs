//! Registration of files.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use zephyrfs_proto::coordinator::RegisterFileResponse;
use zephyrfs_service::{ChunkDescription, FileRegistration};

use super::bounded::{ChunkIndex, ChunkList, ChunkSize, FileList, FileName, FileSize, Hash, Id, OptionalId};
use super::error::ErrorBody;
use crate::rest::number::WholeNumber;
use crate::rest::object::{Object, null_or_list};

/// A file to register.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(examples(json!({
    "file_id": "report",
    "file_name": "report.pdf",
    "file_size": 4096,
    "file_hash": "abc",
    "chunks": [{"chunk_id": "report-0", "hash": "abc", "size": 4096, "index": 0}],
})))]
pub(in crate::rest) struct RegisterFileRequest {
    #[schema(value_type = Id)]
    file_id: String,
    #[schema(value_type = FileName)]
    file_name: String,
    /// Size in bytes.
    #[schema(value_type = FileSize)]
    file_size: WholeNumber,
    /// Hash of the whole file.
    #[schema(value_type = Hash)]
    file_hash: String,
    /// Chunks of the file, in any order. Their indexes must be unique. A chunk can occur several times.
    #[serde(deserialize_with = "null_or_list")]
    #[schema(value_type = Option<ChunkList>, required)]
    chunks: Vec<Object<ChunkMetadata>>,
    /// Node that registers the file and already has its chunks. Omitted or empty for other clients.
    #[schema(value_type = Option<OptionalId>)]
    owner_node_id: Option<String>,
    /// Register only if the file has this hash, or if it does not exist if this is empty. Omitted: always. The headers
    /// `If-Match` (with the hash) and `If-None-Match: *` mean the same.
    #[schema(value_type = Option<OptionalId>)]
    replaces: Option<String>,
    /// Place new copies only on nodes with this capability, such as `chunks-http`. Omitted or empty: on any node.
    #[schema(value_type = Option<OptionalId>)]
    required_capability: Option<String>,
}

/// Files to register.
#[derive(Debug, Deserialize, ToSchema)]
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
pub(in crate::rest) struct RegisterFilesRequest {
    #[schema(value_type = FileList)]
    files: Vec<Object<RegisterFileRequest>>,
}

impl From<RegisterFilesRequest> for Vec<FileRegistration> {
    fn from(RegisterFilesRequest { files }: RegisterFilesRequest) -> Self {
        files.into_iter().map(|Object(file)| file.into()).collect()
    }
}

/// Results of a request with several files.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct RegisterFilesResponse {
    /// One result for each file, in the order of the request.
    pub(in crate::rest) results: Vec<RegisterFileResult>,
}

/// Result of one file of a request.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct RegisterFileResult {
    /// HTTP status that a request with only this file would have: 201 if it is registered.
    #[schema(minimum = 200, maximum = 599)]
    pub(in crate::rest) status: u16,
    #[serde(flatten)]
    pub(in crate::rest) body: RegisterFileBody,
}

/// Response to the registration of one file.
#[derive(Debug, Serialize, ToSchema)]
#[serde(untagged)]
pub(in crate::rest) enum RegisterFileBody {
    /// The file is registered, or no storage node has enough space.
    Response(RegisterFileResponse),
    /// The file was rejected.
    Error(ErrorBody),
}

/// A chunk of a file to register.
#[derive(Debug, Deserialize, ToSchema)]
pub(in crate::rest) struct ChunkMetadata {
    #[schema(value_type = Id)]
    chunk_id: String,
    /// Hash of the chunk.
    #[schema(value_type = Hash)]
    hash: String,
    /// Size in bytes.
    #[schema(value_type = ChunkSize)]
    size: WholeNumber,
    /// Position of the chunk in the file. Default: 0.
    #[schema(value_type = Option<ChunkIndex>)]
    index: Option<WholeNumber>,
}

impl From<RegisterFileRequest> for FileRegistration {
    fn from(request: RegisterFileRequest) -> Self {
        let RegisterFileRequest {
            file_id,
            file_name,
            file_size,
            file_hash,
            chunks,
            owner_node_id,
            replaces,
            required_capability,
        } = request;
        Self {
            file_id,
            file_name,
            file_size: file_size.0,
            file_hash,
            chunks: chunks.into_iter().map(|Object(chunk)| chunk.into()).collect(),
            owner_node_id: owner_node_id.unwrap_or_default(),
            replaces,
            required_capability: required_capability.unwrap_or_default(),
        }
    }
}

impl From<ChunkMetadata> for ChunkDescription {
    fn from(chunk: ChunkMetadata) -> Self {
        let ChunkMetadata {
            chunk_id,
            hash,
            size,
            index,
        } = chunk;
        Self {
            chunk_id,
            hash,
            size: size.0,
            index: index.unwrap_or_default().0,
        }
    }
}
