//! Converts messages about chunks.

use zephyrfs_core::row::{ChunkRow, NodeStatus};
use zephyrfs_proto::rest::{CandidateDetails, ReplicaDetails};
use zephyrfs_proto::{coordinator as wire, rest};
use zephyrfs_service::{
    ChunkDetails, ChunkExplanation, ChunkLocation, ExplainedCandidate, ExplainedReplica, FoundChunks,
    LocationUpdate, LocationsQuery, RejectedCopies, VerificationReport,
};

use crate::convert::{Convert, Converted as _};
use crate::response_message::ResponseMessage;
use crate::saturate::to_i32;

copy_fields!(UpdateChunkLocationsRequest => LocationUpdate { chunk_id, node_ids, operation, hash });

impl ResponseMessage<()> for wire::UpdateChunkLocationsResponse {
    fn success((): ()) -> Self {
        Self {
            success: true,
            message: "chunk locations updated".to_owned(),
        }
    }
}

impl ResponseMessage<RejectedCopies> for wire::ReportChunksResponse {
    fn success(RejectedCopies(rejected): RejectedCopies) -> Self {
        Self {
            success: true,
            message: "chunks recorded".to_owned(),
            recorded_removals: false,
            rejected: rejected.into_iter().map(String::from).collect(),
        }
    }
}

copy_fields!(Verification => VerificationReport { task_id, chunk_id, deadline, good, bad, unreachable });
copy_fields!(FindChunkLocationsRequest => LocationsQuery { chunk_id, preferred_count });

impl ResponseMessage<Vec<ChunkLocation>> for wire::FindChunkLocationsResponse {
    fn success(locations: Vec<ChunkLocation>) -> Self {
        let message = if locations.is_empty() {
            "no active node has the chunk"
        } else {
            "chunk found"
        };
        let (node_ids, node_addresses) = locations
            .into_iter()
            .map(|ChunkLocation { node, address }| (String::from(node), address))
            .unzip();
        Self {
            success: true,
            message: message.to_owned(),
            node_ids,
            node_addresses,
        }
    }
}

impl ResponseMessage<FoundChunks> for wire::FindChunksResponse {
    fn success(FoundChunks { holders, addresses }: FoundChunks) -> Self {
        let result = |nodes: Option<Vec<_>>| wire::FoundChunk {
            is_known: nodes.is_some(),
            node_ids: nodes.into_iter().flatten().map(String::from).collect(),
        };
        let nodes = addresses.into_iter().map(|(node, address)| wire::NodeAddress {
            node_id: node.into(),
            address,
        });
        Self {
            results: holders.into_iter().map(result).collect(),
            nodes: nodes.collect(),
        }
    }
}

impl ResponseMessage<ChunkDetails> for wire::GetChunkResponse {
    fn success(details: ChunkDetails) -> Self {
        Self {
            success: true,
            message: "chunk found".to_owned(),
            chunk: Some(details.converted()),
        }
    }
}

impl Convert<ChunkDetails> for wire::ChunkDetails {
    fn convert(ChunkDetails { id, chunk }: ChunkDetails) -> Self {
        let stored_at_nodes = chunk
            .nodes_stored_first()
            .map(|node| node.as_str().to_owned())
            .collect();
        let ChunkRow {
            is_lost: _,
            needs: _,
            other_sizes: _,
            hash,
            size,
            created_at,
            home,
            index,
            sharers: _,
            unreferenced_since: _,
            replicas: _,
        } = chunk;
        Self {
            chunk_id: id.into(),
            hash: hash.into(),
            size: size.to_wire(),
            index: to_i32(index),
            file_id: home.map_or_else(String::new, |home| home.public().into()),
            stored_at_nodes,
            created_at: created_at.as_unix_seconds(),
        }
    }
}

impl ResponseMessage<ChunkExplanation> for wire::ExplainChunkResponse {
    fn success(explanation: ChunkExplanation) -> Self {
        let ChunkExplanation {
            chunk,
            wanted,
            replicas,
            candidates,
        } = explanation;
        Self {
            success: true,
            message: "chunk found".to_owned(),
            chunk_id: chunk.into(),
            wanted_replicas: to_i32(wanted),
            replicas: replicas.into_iter().map(replica_details).collect(),
            candidates: candidates.into_iter().map(candidate_details).collect(),
        }
    }
}

fn replica_details(replica: ExplainedReplica) -> wire::ReplicaDetails {
    let ExplainedReplica {
        node,
        state,
        node_status,
    } = replica;
    wire::ReplicaDetails {
        node_id: node.into(),
        state: state.as_str().to_owned(),
        node_status: node_status.map_or("unknown", NodeStatus::as_str).to_owned(),
    }
}

fn candidate_details(candidate: ExplainedCandidate) -> wire::CandidateDetails {
    let ExplainedCandidate { node, exclusion } = candidate;
    wire::CandidateDetails {
        node_id: node.into(),
        eligible: exclusion.is_none(),
        reason: exclusion.unwrap_or_default(),
    }
}

impl Convert<ChunkExplanation> for rest::ChunkExplanation {
    fn convert(explanation: ChunkExplanation) -> Self {
        let ChunkExplanation {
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

#[cfg(test)]
mod tests {
    use zephyrfs_core::id::{ChunkId, ContentHash, FileId, NodeId};
    use zephyrfs_core::row::{ChunkCopy, ChunkRow, CopyState, NodeStatus};
    use zephyrfs_core::units::{ByteSize, Timestamp};
    use zephyrfs_proto::coordinator as wire;

    use crate::response_message::ResponseMessage as _;
    use zephyrfs_service::{
        ChunkDetails, ChunkExplanation, ChunkLocation, ExplainedCandidate, ExplainedReplica,
    };

    #[test]
    fn node_ids_and_addresses_have_the_same_order() {
        let location = |node: &str, address: &str| ChunkLocation {
            node: NodeId::from(node),
            address: address.to_owned(),
        };
        let response =
            wire::FindChunkLocationsResponse::success(vec![location("a", "a:1"), location("b", "")]);
        assert!(response.success);
        assert_eq!(response.node_ids, ["a", "b"]);
        assert_eq!(response.node_addresses, ["a:1", ""]);
        let empty = wire::FindChunkLocationsResponse::success(Vec::new());
        assert!(empty.success);
        assert_eq!(empty.message, "no active node has the chunk");
    }

    #[test]
    fn nodes_that_store_a_chunk_come_first() {
        let replica = |node: &str, state| ChunkCopy {
            node: NodeId::from(node),
            state,
        };
        let chunk = ChunkRow {
            hash: ContentHash::from("h"),
            size: ByteSize::new(9),
            created_at: Timestamp::from_millis(4_500),
            home: Some(FileId::from("f")),
            index: 2,
            sharers: 7,
            unreferenced_since: None,
            replicas: vec![
                replica("assigned", CopyState::Assigned),
                replica("stored", CopyState::Stored),
            ],
            is_lost: false,
            needs: Vec::new(),
            other_sizes: Vec::new(),
        };
        let id = ChunkId::from("c");
        let response = wire::GetChunkResponse::success(ChunkDetails { id, chunk });
        let expected = wire::ChunkDetails {
            chunk_id: "c".to_owned(),
            hash: "h".to_owned(),
            size: 9,
            index: 2,
            file_id: "f".to_owned(),
            stored_at_nodes: vec!["stored".to_owned(), "assigned".to_owned()],
            created_at: 4,
        };
        assert_eq!(response.chunk, Some(expected));
    }

    #[test]
    fn explanation_has_the_reason_of_each_ineligible_node() {
        let response = wire::ExplainChunkResponse::success(ChunkExplanation {
            chunk: ChunkId::from("c"),
            wanted: 3,
            replicas: vec![
                ExplainedReplica {
                    node: NodeId::from("a"),
                    state: CopyState::Stored,
                    node_status: Some(NodeStatus::Inactive),
                },
                ExplainedReplica {
                    node: NodeId::from("b"),
                    state: CopyState::Assigned,
                    node_status: None,
                },
            ],
            candidates: vec![
                ExplainedCandidate {
                    node: NodeId::from("d"),
                    exclusion: None,
                },
                ExplainedCandidate {
                    node: NodeId::from("e"),
                    exclusion: Some("too full".to_owned()),
                },
            ],
        });
        let states: Vec<_> = response
            .replicas
            .iter()
            .map(|replica| (replica.state.as_str(), replica.node_status.as_str()))
            .collect();
        assert_eq!(states, [("stored", "inactive"), ("assigned", "unknown")]);
        let candidates: Vec<_> = response
            .candidates
            .iter()
            .map(|candidate| (candidate.eligible, candidate.reason.as_str()))
            .collect();
        assert_eq!(candidates, [(true, ""), (false, "too full")]);
    }
}
