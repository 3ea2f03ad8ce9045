//! Chunks and their locations.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use zephyrfs_service::{self as service, ExplainedCandidate, ExplainedReplica, LocationUpdate};

use super::bounded::{NodeIds, Operation};
use crate::saturate::to_i32;

/// A change of the nodes that store a chunk.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(examples(json!({"node_ids": ["node-1"], "operation": "add"})))]
pub(in crate::rest) struct UpdateChunkLocationsRequest {
    /// Ids of one or more nodes.
    #[schema(value_type = NodeIds)]
    node_ids: Vec<String>,
    /// `add`: the nodes store the chunk. `remove`: they no longer store it.
    #[schema(value_type = Operation)]
    operation: String,
    /// Hash of the stored content. With it, a late report cannot be mistaken for one about newer content of the chunk id.
    #[serde(default)]
    hash: Option<String>,
}

impl UpdateChunkLocationsRequest {
    /// Adds the chunk id from the path.
    pub(in crate::rest) fn with_id(self, chunk_id: String) -> LocationUpdate {
        let Self {
            node_ids,
            operation,
            hash,
        } = self;
        LocationUpdate {
            chunk_id,
            node_ids,
            operation,
            hash: hash.unwrap_or_default(),
        }
    }
}

/// Explanation of the placement of a chunk.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct ChunkExplanation {
    chunk_id: String,
    /// Desired number of replicas.
    wanted_replicas: i32,
    replicas: Vec<ReplicaDetails>,
    /// All other nodes, and whether they could store another replica.
    candidates: Vec<CandidateDetails>,
}

/// A replica of a chunk.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct ReplicaDetails {
    node_id: String,
    /// `stored`: the node has confirmed the replica. `assigned`: the node was told to store it.
    state: &'static str,
    /// `active`, `inactive`, `maintenance` or `draining`. Null if the node is unknown.
    node_status: Option<&'static str>,
}

/// A node that could store another replica of a chunk, or could not.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct CandidateDetails {
    node_id: String,
    /// The node could store another replica.
    eligible: bool,
    /// Reason why the node is not eligible, or null.
    reason: Option<String>,
}

impl From<service::ChunkExplanation> for ChunkExplanation {
    fn from(explanation: service::ChunkExplanation) -> Self {
        let service::ChunkExplanation {
            chunk,
            wanted,
            replicas,
            candidates,
        } = explanation;
        Self {
            chunk_id: chunk.into(),
            wanted_replicas: to_i32(wanted),
            replicas: replicas.into_iter().map(ReplicaDetails::from).collect(),
            candidates: candidates.into_iter().map(CandidateDetails::from).collect(),
        }
    }
}

impl From<ExplainedReplica> for ReplicaDetails {
    fn from(replica: ExplainedReplica) -> Self {
        let ExplainedReplica {
            node,
            state,
            node_status,
        } = replica;
        Self {
            node_id: node.into(),
            state: state.as_str(),
            node_status: node_status.map(|status| status.as_str()),
        }
    }
}

impl From<ExplainedCandidate> for CandidateDetails {
    fn from(candidate: ExplainedCandidate) -> Self {
        let ExplainedCandidate { node, exclusion } = candidate;
        Self {
            node_id: node.into(),
            eligible: exclusion.is_none(),
            reason: exclusion,
        }
    }
}
