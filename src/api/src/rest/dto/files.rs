//! Converts bodies for files and chunks.

use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::rest::{
    CandidateDetails, ChunkExplanation, ChunkMetadata, FileItem, Object, RegisterFileRequest,
    RegisterFilesRequest, ReplicaDetails, UpdateChunkLocationsRequest,
};
use zephyrfs_service::{
    self as service, ChunkDescription, ExplainedCandidate, ExplainedReplica, FileDetails, FileRegistration,
    FileSummary, LocationUpdate,
};

use crate::convert::{Convert, Converted as _};
use crate::saturate::{to_i32, to_i64};

impl Convert<FileSummary> for FileItem {
    fn convert(file: FileSummary) -> Self {
        Self {
            summary: file.converted(),
            chunks: None,
        }
    }
}

impl Convert<FileDetails> for FileItem {
    fn convert(file: FileDetails) -> Self {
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

impl Convert<RegisterFilesRequest> for Vec<FileRegistration> {
    fn convert(RegisterFilesRequest { files }: RegisterFilesRequest) -> Self {
        files.into_iter().map(|Object(file)| file.converted()).collect()
    }
}

impl Convert<RegisterFileRequest> for FileRegistration {
    fn convert(request: RegisterFileRequest) -> Self {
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
            chunks: chunks
                .into_iter()
                .map(|Object(chunk)| chunk.converted())
                .collect(),
            owner_node_id: owner_node_id.unwrap_or_default(),
            replaces,
            required_capability: required_capability.unwrap_or_default(),
        }
    }
}

impl Convert<ChunkMetadata> for ChunkDescription {
    fn convert(chunk: ChunkMetadata) -> Self {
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

/// Adds the chunk id from the path.
pub(in crate::rest) fn location_update(
    request: UpdateChunkLocationsRequest,
    chunk_id: String,
) -> LocationUpdate {
    let UpdateChunkLocationsRequest {
        node_ids,
        operation,
        hash,
    } = request;
    LocationUpdate {
        chunk_id,
        node_ids,
        operation,
        hash: hash.unwrap_or_default(),
    }
}

impl Convert<service::ChunkExplanation> for ChunkExplanation {
    fn convert(explanation: service::ChunkExplanation) -> Self {
        let service::ChunkExplanation {
            chunk,
            wanted,
            replicas,
            candidates,
        } = explanation;
        Self {
            chunk_id: chunk.into(),
            wanted_replicas: to_i32(wanted),
            replicas: replicas.into_iter().map(ReplicaDetails::convert).collect(),
            candidates: candidates.into_iter().map(CandidateDetails::convert).collect(),
        }
    }
}

impl Convert<ExplainedReplica> for ReplicaDetails {
    fn convert(replica: ExplainedReplica) -> Self {
        let ExplainedReplica {
            node,
            state,
            node_status,
        } = replica;
        Self {
            node_id: node.into(),
            state: state.as_str().to_owned(),
            node_status: node_status.map(|status| status.as_str().to_owned()),
        }
    }
}

impl Convert<ExplainedCandidate> for CandidateDetails {
    fn convert(candidate: ExplainedCandidate) -> Self {
        let ExplainedCandidate { node, exclusion } = candidate;
        Self {
            node_id: node.into(),
            eligible: exclusion.is_none(),
            reason: exclusion,
        }
    }
}
