//! Converts messages about chunks.

use zephyrfs_core::row::NodeStatus;
use zephyrfs_proto::rest::{CandidateDetails, ReplicaDetails};
use zephyrfs_proto::{coordinator as wire, rest};
use zephyrfs_service::{
    ChunkDetails, ChunkExplanation, ChunkLocation, ExplainedCandidate, ExplainedCopy, FoundChunks,
    LocationsQuery, RejectedCopies,
};

use crate::convert::Convert;

request!(wire::FindChunkLocationsRequest => LocationsQuery { chunk_id, preferred_count });

impl Convert<Vec<ChunkLocation>> for wire::FindChunkLocationsResponse {
    fn convert(locations: Vec<ChunkLocation>) -> Self {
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

impl Convert<FoundChunks> for wire::FindChunksResponse {
    fn convert(
        FoundChunks {
            holders,
            shards,
            addresses,
        }: FoundChunks,
    ) -> Self {
        let result = |(nodes, shards): (Option<Vec<_>>, _)| wire::FoundChunk {
            shards,
            is_known: nodes.is_some(),
            node_ids: nodes.into_iter().flatten().map(String::from).collect(),
        };
        let nodes = addresses.into_iter().map(|(node, address)| wire::NodeAddress {
            node_id: node.into(),
            address,
        });
        Self {
            results: holders.into_iter().zip(shards).map(result).collect(),
            nodes: nodes.collect(),
        }
    }
}

fields!(_done: () => {
    success: true,
    message: "chunk locations updated",
} for wire::UpdateChunkLocationsResponse);

fields!(copies: RejectedCopies => {
    success: true,
    message: "chunks recorded",
    recorded_removals: false,
    rejected: copies.0,
} for wire::ReportChunksResponse);

fields!(details: ChunkDetails => {
    success: true,
    message: "chunk found",
    chunk: Some(details),
} for wire::GetChunkResponse);

fields!(details: ChunkDetails => {
    shards: details.chunk.shard_names(details.chunk.nodes_stored_first()),
    stored_at_nodes: details.chunk.nodes_stored_first().collect::<Vec<_>>(),
    chunk_id: details.id,
    hash: details.chunk.hash,
    size: details.chunk.size,
    index: details.chunk.index,
    file_id: details.chunk.home.map(|home| home.public()),
    created_at: details.chunk.created_at,
} for wire::ChunkDetails);

fields!(explanation: ChunkExplanation => {
    replicas, candidates,
    chunk_id: explanation.chunk,
    wanted_replicas: explanation.wanted,
} for rest::ChunkExplanation, wire::ExplainChunkResponse {
    success: true,
    message: "chunk found",
});

fields!(copy: ExplainedCopy => {
    state,
    node_id: copy.node,
} for ReplicaDetails { node_status }, wire::ReplicaDetails {
    node_status: copy.node_status.map_or("unknown", NodeStatus::as_str),
});

fields!(candidate: ExplainedCandidate => {
    node_id: candidate.node,
    eligible: candidate.exclusion.is_none(),
    reason: candidate.exclusion,
} for wire::CandidateDetails, CandidateDetails);

#[cfg(test)]
mod tests {
    use zephyrfs_core::id::{ChunkId, ContentHash, FileId, NodeId};
    use zephyrfs_core::row::{ChunkCopy, ChunkRow, CopyState, Form, NodeStatus};
    use zephyrfs_core::units::{ByteSize, Timestamp};
    use zephyrfs_proto::coordinator as wire;

    use crate::convert::Convert as _;
    use zephyrfs_service::{
        ChunkDetails, ChunkExplanation, ChunkLocation, ExplainedCandidate, ExplainedCopy,
    };

    #[test]
    fn node_ids_and_addresses_have_the_same_order() {
        let location = |node: &str, address: &str| ChunkLocation {
            node: NodeId::from(node),
            address: address.to_owned(),
        };
        let response =
            wire::FindChunkLocationsResponse::convert(vec![location("a", "a:1"), location("b", "")]);
        assert!(response.success);
        assert_eq!(response.node_ids, ["a", "b"]);
        assert_eq!(response.node_addresses, ["a:1", ""]);
        let empty = wire::FindChunkLocationsResponse::convert(Vec::new());
        assert!(empty.success);
        assert_eq!(empty.message, "no active node has the chunk");
    }

    #[test]
    fn nodes_that_store_a_chunk_come_first() {
        let replica = |node: &str, state| ChunkCopy {
            node: NodeId::from(node),
            state,
            form: Form::Whole,
            further: Default::default(),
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
            codings: Vec::new(),
        };
        let id = ChunkId::from("c");
        let response = wire::GetChunkResponse::convert(ChunkDetails { id, chunk });
        let expected = wire::ChunkDetails {
            chunk_id: "c".to_owned(),
            hash: "h".to_owned(),
            size: 9,
            index: 2,
            file_id: "f".to_owned(),
            stored_at_nodes: vec!["stored".to_owned(), "assigned".to_owned()],
            created_at: 4,
            shards: Vec::new(),
        };
        assert_eq!(response.chunk, Some(expected));
    }

    #[test]
    fn explanation_has_the_reason_of_each_ineligible_node() {
        let response = wire::ExplainChunkResponse::convert(ChunkExplanation {
            chunk: ChunkId::from("c"),
            wanted: 3,
            replicas: vec![
                ExplainedCopy {
                    node: NodeId::from("a"),
                    state: CopyState::Stored,
                    node_status: Some(NodeStatus::Inactive),
                },
                ExplainedCopy {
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
