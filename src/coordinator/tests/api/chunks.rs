//! Lookup of chunks and updates of their locations.

use serde_json::{Value, json};
use tonic::Code;

use crate::harness::Replica;
use crate::harness::calls::Call;
use crate::harness::client::{Transport, over_both};
use crate::harness::requests::file;
use crate::harness::rest::{column, items, text};

over_both!(chunk_and_its_locations_are_returned);
async fn chunk_and_its_locations_are_returned(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    replica.register_nodes(&["n1", "n2", "n3", "n4"]).await;
    replica.add_file(file("f", &["c"])).await;
    let chunk = client.ok(Call::GetChunk("c")).await;
    let nodes = items(&chunk["stored_at_nodes"]);
    assert_eq!(nodes.len(), 3);
    let expected = json!({
        "chunk_id": "c", "hash": "hash of c", "size": 1_000, "index": 0, "file_id": "f",
        "stored_at_nodes": nodes, "created_at": 1_700_000_000,
    });
    assert_eq!(chunk, expected);
    let locations = client.ok(Call::Locations("c", 0)).await;
    assert_eq!(locations["node_ids"], chunk["stored_at_nodes"]);
    let addresses: Value = nodes.iter().map(|node| format!("{}:9000", text(node))).collect();
    assert_eq!(locations["node_addresses"], addresses);
    let few = client.ok(Call::Locations("c", 2)).await;
    assert_eq!(items(&few["node_ids"]).len(), 2);
    if transport == Transport::Rest {
        let wrong = replica.get("/api/v1/chunks/c/locations?preferred_count=few");
        wrong
            .await
            .assert_error(400, "preferred_count: must be a whole number");
    }
}

over_both!(unknown_chunk_is_reported_in_the_format_of_the_call);
async fn unknown_chunk_is_reported_in_the_format_of_the_call(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    let unknown = "chunk x is not known";
    for call in [Call::GetChunk("x"), Call::ExplainChunk("x")] {
        let reply = client.call(call).await;
        reply.assert_error(404, Code::Ok, unknown);
        assert!(reply.index.is_some());
    }
    let found = client.call(Call::Locations("x", 0)).await;
    found.assert_status(404, Code::Ok);
    let expected = json!({"success": false, "message": unknown, "node_ids": [], "node_addresses": []});
    assert_eq!(found.body, expected);
    let updated = client.call(Call::UpdateLocations("x", "add", &["n"])).await;
    updated.assert_rejected(404, "");
}

over_both!(chunk_locations_follow_node_reports_until_file_is_deleted);
async fn chunk_locations_follow_node_reports_until_file_is_deleted(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    replica.register_nodes(&["n1", "n2", "n3"]).await;
    replica.add_file(file("f", &["c"])).await;
    let added = client.ok(Call::UpdateLocations("c", "add", &["n3"])).await;
    assert_eq!(added["success"], true);
    let found = client.ok(Call::Locations("c", 0)).await;
    let nodes = items(&found["node_ids"]);
    assert_eq!((nodes.len(), text(&nodes[0])), (3, "n3"));
    assert_eq!(found["node_addresses"][0], "n3:9000");
    let first = client.ok(Call::Locations("c", 1)).await;
    assert_eq!(first["node_ids"], json!(["n3"]));

    let all = client.ok(Call::FindChunks(&["x", "c", "c"])).await;
    let unknown = json!({"is_known": false, "node_ids": []});
    let known = json!({"is_known": true, "node_ids": nodes});
    assert_eq!(all["results"], json!([unknown, known, known]));
    let addresses = column(&all["nodes"], "address");
    assert_eq!(addresses, ["n1:9000", "n2:9000", "n3:9000"]);

    client.ok(Call::UpdateLocations("c", "remove", &["n3"])).await;
    let found = client.ok(Call::Locations("c", 0)).await;
    assert!(!items(&found["node_ids"]).contains(&json!("n3")));

    client.ok(Call::DeleteFile("f")).await;
    client
        .call(Call::Locations("c", 0))
        .await
        .assert_rejected(404, "");
    let all = client.ok(Call::FindChunks(&["c"])).await;
    assert_eq!(all, json!({"results": [unknown], "nodes": []}));
}

over_both!(invalid_updates_and_lookups_are_rejected);
async fn invalid_updates_and_lookups_are_rejected(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    replica.fill().await;
    let reply = client.call(Call::UpdateLocations("c", "move", &["n"])).await;
    reply.assert_rejected(400, "unknown operation \"move\"");
    let reply = client.call(Call::UpdateLocations("c", "add", &[])).await;
    reply.assert_invalid("node_ids: must name at least one node");
    let reply = client.call(Call::UpdateLocations("c", "add", &["x"])).await;
    reply.assert_rejected(404, "node x is not registered");
    let reply = client.call(Call::FindChunks(&["c"; 1_001])).await;
    reply.assert_error(413, Code::ResourceExhausted, "chunk_ids");
    let reply = client.call(Call::FindChunks(&["c", ""])).await;
    reply.assert_invalid("chunk_ids[1]");
}

over_both!(chunk_explanation_lists_replicas_and_candidates);
async fn chunk_explanation_lists_replicas_and_candidates(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    replica.register_nodes(&["a", "b"]).await;
    client.ok(Call::Maintain("a", "30m")).await;
    replica.add_file(file("f", &["c"])).await;
    let chunk = client.ok(Call::GetChunk("c")).await;
    assert_eq!(chunk["stored_at_nodes"], json!(["b"]));
    for state in ["assigned", "stored"] {
        let explained = client.ok(Call::ExplainChunk("c")).await;
        assert_eq!(explained["wanted_replicas"], 3);
        let copy = json!({"node_id": "b", "state": state, "node_status": "active"});
        assert_eq!(explained["replicas"], json!([copy]));
        assert_eq!(items(&explained["candidates"]).len(), 2);
        for candidate in items(&explained["candidates"]) {
            assert!(candidate["eligible"] == false && !text(&candidate["reason"]).is_empty());
        }
        client.ok(Call::UpdateLocations("c", "add", &["b"])).await;
    }
}
