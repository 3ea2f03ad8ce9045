//! Chunk locations and explanations over gRPC.

use zephyrfs_proto::coordinator as wire;

use super::messages::{chunk, file, registration};
use crate::support::grpc::GrpcReplica;

#[tokio::test(flavor = "multi_thread")]
async fn chunk_locations_follow_node_reports_until_file_is_deleted() {
    let replica = GrpcReplica::start().await;
    let mut client = replica.client();
    for id in ["n1", "n2", "n3"] {
        client.register_node(registration(id)).await.unwrap();
    }
    client
        .register_file(file("f", vec![chunk("c", 0)]))
        .await
        .unwrap();
    let stored = wire::UpdateChunkLocationsRequest {
        chunk_id: "c".to_owned(),
        node_ids: vec!["n3".to_owned()],
        operation: "add".to_owned(),
        hash: String::new(),
    };
    let updated = client.update_chunk_locations(stored).await.unwrap();
    assert!(updated.into_inner().success);

    let find = |preferred_count| wire::FindChunkLocationsRequest {
        chunk_id: "c".to_owned(),
        preferred_count,
    };
    let found = client.find_chunk_locations(find(0)).await.unwrap().into_inner();
    assert_eq!((found.node_ids.len(), found.node_ids[0].as_str()), (3, "n3"));
    assert_eq!(found.node_addresses[0], "n3:9000");
    let found = client.find_chunk_locations(find(1)).await.unwrap().into_inner();
    assert_eq!(found.node_ids, ["n3"]);

    let find_all = |ids: &[&str]| wire::FindChunksRequest {
        skip_forbidden: false,
        chunk_ids: ids.iter().map(ToString::to_string).collect(),
    };
    let all = client
        .find_chunks(find_all(&["x", "c", "c"]))
        .await
        .unwrap()
        .into_inner();
    let results: Vec<_> = all
        .results
        .iter()
        .map(|found| (found.is_known, found.node_ids.len()))
        .collect();
    assert_eq!(results, [(false, 0), (true, 3), (true, 3)]);
    assert_eq!(all.results[1].node_ids[0], "n3");
    let addresses: Vec<_> = all.nodes.iter().map(|node| node.address.as_str()).collect();
    assert_eq!(addresses, ["n1:9000", "n2:9000", "n3:9000"]);
    for (ids, field) in [(&["c"; 1_001][..], "chunk_ids"), (&["c", ""], "chunk_ids[1]")] {
        let refused = client.find_chunks(find_all(ids)).await.unwrap_err();
        assert!(refused.message().contains(field), "{refused}");
    }

    let deletion = wire::DeleteFileRequest {
        file_id: "f".to_owned(),
        expected_hash: None,
    };
    client.delete_file(deletion).await.unwrap();
    let found = client.find_chunk_locations(find(0)).await.unwrap();
    assert!(!found.into_inner().success);
    let all = client.find_chunks(find_all(&["c"])).await.unwrap().into_inner();
    assert!(!all.results[0].is_known && all.nodes.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_operation_returns_unsuccessful_response() {
    let replica = GrpcReplica::start().await;
    let mut client = replica.client();
    let update = wire::UpdateChunkLocationsRequest {
        chunk_id: "c".to_owned(),
        node_ids: vec!["n".to_owned()],
        operation: "move".to_owned(),
        hash: String::new(),
    };
    let response = client.update_chunk_locations(update).await.unwrap().into_inner();
    assert!(!response.success);
    assert!(response.message.contains("\"move\""), "{}", response.message);
}

#[tokio::test(flavor = "multi_thread")]
async fn chunk_explanation_lists_replicas_and_candidates() {
    let replica = GrpcReplica::start().await;
    let mut client = replica.client();
    for id in ["a", "b"] {
        client.register_node(registration(id)).await.unwrap();
    }
    let maintain = wire::MaintainNodeRequest {
        node_id: "a".to_owned(),
        r#for: "30m".to_owned(),
    };
    client.maintain_node(maintain).await.unwrap();
    client
        .register_file(file("f", vec![chunk("c", 0)]))
        .await
        .unwrap();

    let of_chunk = |chunk_id: &str| wire::GetChunkRequest {
        chunk_id: chunk_id.to_owned(),
    };
    let chunk = client
        .get_chunk(of_chunk("c"))
        .await
        .unwrap()
        .into_inner()
        .chunk
        .unwrap();
    assert_eq!(
        (chunk.file_id.as_str(), chunk.stored_at_nodes),
        ("f", vec!["b".to_owned()])
    );
    assert!(
        !client
            .get_chunk(of_chunk("d"))
            .await
            .unwrap()
            .into_inner()
            .success
    );
    let explain = wire::ExplainChunkRequest {
        chunk_id: "c".to_owned(),
    };
    let explained = client.explain_chunk(explain).await.unwrap().into_inner();
    assert_eq!(explained.wanted_replicas, 3);
    assert_eq!(explained.replicas.len(), 1);
    assert_eq!(explained.candidates.len(), 2);
    assert!(
        explained
            .candidates
            .iter()
            .all(|candidate| !candidate.eligible && !candidate.reason.is_empty())
    );
}
