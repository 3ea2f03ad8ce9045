//! Registration of several files in one request.

use prost::Message as _;
use serde_json::{Value, json};
use tonic::Code;
use zephyrfs_proto::coordinator as wire;

use crate::harness::Replica;
use crate::harness::calls::Call;
use crate::harness::client::{Transport, over_both};
use crate::harness::requests::{json_file, large_wire_file, registration, wire_file};
use crate::harness::rest::{column, items, text};

const CREATED: (i32, Code) = (201, Code::Ok);

/// Asserts the HTTP status or the gRPC code of each file.
#[track_caller]
fn assert_statuses(transport: Transport, body: &Value, expected: &[(i32, Code)]) {
    assert_eq!(items(&body["results"]).len(), expected.len(), "{body}");
    for (result, &(http, grpc)) in items(&body["results"]).iter().zip(expected) {
        assert_eq!(result["status"], transport.pick(http, grpc as i32), "{result}");
    }
}

over_both!(files_are_registered_with_results_in_order);
async fn files_are_registered_with_results_in_order(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    replica.register_nodes(&["n"]).await;
    let names: Vec<String> = (0..1_000).map(|number| format!("f{number}")).collect();
    let files: Vec<_> = names.iter().map(|name| wire_file(name, &[name])).collect();
    let registered = client.call(Call::RegisterFiles(&files)).await;
    registered.assert_status(200, Code::Ok);
    assert_statuses(transport, &registered.body, &[CREATED; 1_000]);
    let message = transport.pick(
        "File registered",
        "file registered; too few nodes have room for 3 copies, so the rest follows later",
    );
    for (result, name) in items(&registered.body["results"]).iter().zip(&names) {
        let expected = json!({
            "status": result["status"], "success": true, "message": message,
            "chunk_placements": [{"chunk_id": name, "target_nodes": ["n"], "replication_factor": 3}],
        });
        assert_eq!(*result, expected);
    }
    // The index covers all files.
    let index = registered.index.unwrap().to_string();
    let local = client.with("consistency", "local").with("at-least", &index);
    let status = local.ok(Call::NetworkStatus).await;
    assert_eq!(status["network_stats"]["total_files"], 1_000);
    if transport == Transport::Rest {
        let listed = local.with("limit", "1000").ok(Call::ListFiles).await;
        assert_eq!(items(&listed["items"]).len(), 1_000);
    }
}

over_both!(failed_files_do_not_affect_the_others);
async fn failed_files_do_not_affect_the_others(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    replica.fill().await;
    let mut files = ["a", "c", "negative", "unnamed", "huge", "b"].map(|id| wire_file(id, &[id]));
    files[1].chunks[0].hash = "other".to_owned();
    files[2].chunks[0].size = -1;
    files[3].file_id.clear();
    files[4].chunks[0].size = 1 << 40;
    let registered = (CREATED, transport.pick("File registered", "file registered"));
    let expected = [
        registered,
        ((409, Code::InvalidArgument), "chunks[0].hash: "),
        ((400, Code::InvalidArgument), "chunks[0].size: "),
        ((400, Code::InvalidArgument), "file_id: must not be empty"),
        (
            (507, Code::ResourceExhausted),
            "no active node has room for chunk huge",
        ),
        registered,
    ];
    let body = client.ok(Call::RegisterFiles(&files)).await;
    assert_statuses(transport, &body, &expected.map(|(status, _)| status));
    let listed = client.ok(Call::ListFiles).await;
    assert_eq!(column(&listed["items"], "file_id"), ["a", "b", "f"]);
    for ((file, result), (status, reason)) in files.iter().zip(items(&body["results"])).zip(expected) {
        let message = text(result.get("details").unwrap_or(&result["message"]));
        assert!(message.starts_with(reason), "{result}");
        assert_eq!(result["success"] == true, status == CREATED);
        if transport == Transport::Rest {
            // The bodies are those of single requests.
            let mut single = client.call(Call::RegisterFile(file)).await.body;
            single["status"] = result["status"].clone();
            assert_eq!(*result, single);
        }
    }
}

over_both!(repeated_request_with_the_same_key_returns_the_same_results);
async fn repeated_request_with_the_same_key_returns_the_same_results(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    replica.register_nodes(&["n1", "n2"]).await;
    let with_key = |key: &str| client.with("idempotency-key", key);
    let files = ["a", "b"].map(|id| wire_file(id, &[id]));
    let register = Call::RegisterFiles(&files);
    let first = with_key("k").ok(register).await;
    assert_statuses(transport, &first, &[CREATED; 2]);
    client.ok(Call::UpdateLocations("a", "remove", &["n2"])).await;
    assert_eq!(with_key("k").ok(register).await, first);
    assert_ne!(with_key("other").ok(register).await, first);

    // The key belongs to the position.
    let twice = ["a", "a"].map(|id| wire_file(id, &[id]));
    let reused = with_key("k").ok(Call::RegisterFiles(&twice)).await;
    assert_statuses(transport, &reused, &[CREATED, (422, Code::InvalidArgument)]);
    let longest = with_key(&"k".repeat(252)).ok(register).await;
    assert_statuses(transport, &longest, &[CREATED; 2]);
    let long = with_key(&"k".repeat(253)).call(register).await;
    long.assert_invalid("idempotency-key: must be at most 252 bytes");
    let empty = with_key("").call(register).await;
    empty.assert_invalid(transport.pick("Idempotency-Key: ", "idempotency-key: "));
}

over_both!(invalid_lists_are_rejected_with_the_field);
async fn invalid_lists_are_rejected_with_the_field(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    replica.register_nodes(&["n"]).await;
    let none = client.call(Call::RegisterFiles(&[])).await;
    none.assert_invalid("files: must not be empty");
    let mut files = vec![wire_file("f", &[]); 1_001];
    let many = client.call(Call::RegisterFiles(&files)).await;
    many.assert_error(413, Code::ResourceExhausted, "files: ");
    assert_eq!(many.message(), "files: must have at most 1000 files, got 1001");
    if transport == Transport::Rest {
        let mut incomplete = json_file("g", &["c"]);
        incomplete["chunks"][0].as_object_mut().unwrap().remove("hash");
        let body = json!({"files": [json_file("f", &[]), incomplete]});
        let response = replica.post("/api/v1/files", body).await;
        response.assert_error(400, "files[1].chunks[0]: missing field `hash`");
    } else {
        // Each chunk takes two bytes on the wire and thirty times as much when decoded.
        files[0].chunks = vec![wire::ChunkMetadata::default(); 100_000];
        let reply = client.call(Call::RegisterFiles(&files[..1])).await;
        let expected = "files: too many fields; a message of this length may have 65536";
        assert_eq!(reply.message(), expected);
    }
    assert_eq!(client.ok(Call::ListFiles).await["items"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_name_fewer_nodes_if_they_are_too_large_and_unreadable_files_are_rejected() {
    const MAX: usize = 20_000;
    let replica = Replica::start_with(|settings| settings.grpc.max_message_size = MAX).await;
    let mut client = replica.grpc();
    for node in ["a", "b", "c"] {
        let node = registration(&node.repeat(64));
        client.register_node(node).await.unwrap();
    }
    let files = vec![
        large_wire_file("f", 60),
        large_wire_file("large", 300),
        large_wire_file("g", 60),
    ];
    let request = wire::RegisterFilesRequest { files };
    let response = client.register_files(request).await.unwrap().into_inner();
    let codes: Vec<_> = response.results.iter().map(|it| Code::from(it.code)).collect();
    assert_eq!(codes, [Code::Ok, Code::ResourceExhausted, Code::Ok]);
    assert!(response.encoded_len() <= MAX, "{}", response.encoded_len());
    for (result, chunks) in response.results.into_iter().zip([60, 0, 60]) {
        let file = result.response.unwrap();
        assert_eq!(file.chunk_placements.len(), chunks);
        assert!(
            file.chunk_placements
                .iter()
                .all(|chunk| chunk.target_nodes.len() == 2)
        );
        let problem = "300 chunks do not fit in a message of 20000 bytes";
        assert_eq!(file.message.contains(problem), chunks == 0, "{}", file.message);
    }
}
