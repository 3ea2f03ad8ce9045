//! Registration, lookup and deletion of files.

mod batches;
mod placement;

use reqwest::Method;
use serde_json::json;
use tonic::Code;
use zephyrfs_proto::coordinator as wire;

use crate::harness::Replica;
use crate::harness::calls::Call;
use crate::harness::client::{Transport, over_both};
use crate::harness::requests::{json_file, wire_file};
use crate::harness::rest::{column, items, send, text};

over_both!(file_is_registered_read_and_deleted);
async fn file_is_registered_read_and_deleted(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    replica.register_nodes(&["n1", "n2", "n3"]).await;
    let mut request = wire_file("f", &["c1", "c2"]);
    request.chunks.reverse();
    let registered = client.call(Call::RegisterFile(&request)).await;
    registered.assert_status(201, Code::Ok);
    assert_eq!(registered.body["success"], true);
    let placements = &registered.body["chunk_placements"];
    assert_eq!(column(placements, "chunk_id"), ["c1", "c2"]);
    for placement in items(placements) {
        assert_eq!(placement["replication_factor"], 3);
        let mut nodes: Vec<_> = items(&placement["target_nodes"]).iter().map(text).collect();
        nodes.sort_unstable();
        assert_eq!(nodes, ["n1", "n2", "n3"]);
    }
    let again = client.call(Call::RegisterFile(&request)).await;
    again.assert_status(201, Code::Ok);
    assert_eq!(again.body, registered.body);

    replica.store("c1", &["n3"]).await;
    let index = registered.index.unwrap().to_string();
    let local = client.with("consistency", "local").with("at-least", &index);
    let found = local.call(Call::GetFile("f")).await;
    found.assert_status(200, Code::Ok);
    assert!(found.body["success"] == true && found.index >= registered.index);
    let info = &found.body["file_info"];
    let nodes = &info["chunks"][0]["stored_at_nodes"];
    assert_eq!(nodes[0], "n3");
    let first = json!({
        "chunk_id": "c1", "hash": "hash of c1", "size": 1_000, "index": 0, "stored_at_nodes": nodes,
        "replication_count": 3,
    });
    let expected = json!({
        "file_id": "f", "file_name": "f.bin", "file_size": 2_000, "file_hash": "hash of f",
        "owner_node_id": "owner", "created_at": 1_700_000_000, "last_accessed": 1_700_000_000,
        "written_at": 1_700_000_000, "content_type": "", "metadata": {},
        "attributes": null, "chunks": [first, info["chunks"][1]],
    });
    assert_eq!(*info, expected);

    if transport == Transport::Grpc {
        let stale = wire::DeleteFileRequest {
            file_id: "f".to_owned(),
            expected_hash: Some("stale".to_owned()),
        };
        let refused = replica.grpc().delete_file(stale).await.unwrap_err();
        assert_eq!(refused.code(), Code::Aborted);
    }
    let deleted = client.call(Call::DeleteFile("f")).await;
    deleted.assert_status(200, Code::Ok);
    assert_eq!(deleted.body["success"], true);
    let gone = client.call(Call::GetFile("f")).await;
    gone.assert_rejected(404, "file f is not registered");
    assert!(gone.body["file_info"].is_null() && gone.index >= deleted.index);
    client.call(Call::DeleteFile("f")).await.assert_rejected(404, "");
}

over_both!(file_without_storage_is_rejected);
async fn file_without_storage_is_rejected(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    let rejected = client.call(Call::RegisterFile(&wire_file("f", &["c"]))).await;
    rejected.assert_rejected(507, "no active node has room for chunk c");
    assert_eq!(rejected.body["chunk_placements"], json!([]));
    let found = client.call(Call::GetFile("f")).await;
    found.assert_rejected(404, "");
    assert!(rejected.index.is_some() && found.index.is_some());
}

over_both!(chunk_id_with_different_content_is_rejected);
async fn chunk_id_with_different_content_is_rejected(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    replica.fill().await;
    let mut other = wire_file("g", &["d", "c"]);
    other.chunks.reverse();
    other.chunks[0].hash = "other".to_owned();
    let reply = client.call(Call::RegisterFile(&other)).await;
    reply.assert_error(409, Code::InvalidArgument, "chunks[0].hash: ");
    assert!(reply.index.is_some());
    assert_eq!(items(&client.ok(Call::ListFiles).await["items"]).len(), 1);
}

over_both!(invalid_fields_are_named_and_change_nothing);
async fn invalid_fields_are_named_and_change_nothing(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    replica.register_nodes(&["n"]).await;
    let [mut negative, mut twice, unnamed] = ["f", "f", ""].map(|id| wire_file(id, &["c", "d"]));
    negative.chunks[1].size = -1;
    twice.chunks[1].index = 0;
    for (file, details) in [
        (negative, "chunks[1].size: must not be negative, got -1"),
        (twice, "chunks[1].index: must be unique"),
        (unnamed, "file_id: must not be empty"),
    ] {
        let reply = client.call(Call::RegisterFile(&file)).await;
        reply.assert_invalid(details);
    }
    let long = client.call(Call::GetFile(&"f".repeat(2_049))).await;
    long.assert_invalid("file_id: must be at most 2048 bytes");
    assert_eq!(client.ok(Call::ListFiles).await["items"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_or_mistyped_json_fields_are_named() {
    let replica = Replica::start().await;
    replica.register_node("n1").await;
    let register = async |change: &dyn Fn(&mut serde_json::Value)| {
        let mut body = json_file("f1", &["c1", "c2"]);
        change(&mut body);
        replica.post("/api/v1/files/register", body).await
    };
    for field in ["file_id", "file_name", "file_size", "file_hash", "chunks"] {
        let response = register(&|body| drop(body.as_object_mut().unwrap().remove(field))).await;
        response.assert_error(400, &format!("body: missing field `{field}`"));
    }
    for field in ["chunk_id", "hash", "size"] {
        let response = register(&|body| drop(body["chunks"][1].as_object_mut().unwrap().remove(field))).await;
        response.assert_error(400, &format!("chunks[1]: missing field `{field}`"));
    }
    let response = register(&|body| body["chunks"][1]["size"] = json!("1000")).await;
    response.assert_error(
        400,
        "chunks[1].size: invalid type: string \"1000\", expected a whole number",
    );

    // Optional fields.
    let response = register(&|body| {
        body.as_object_mut().unwrap().remove("owner_node_id");
        body["chunks"][0].as_object_mut().unwrap().remove("index");
    })
    .await;
    assert_eq!(response.status, 201, "{response:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn file_is_replaced_only_if_it_has_not_changed() {
    let replica = Replica::start().await;
    replica.register_node("n1").await;
    let register = async |hash: &str, header: Option<(&str, &str)>| {
        let mut body = json_file("f", &["c"]);
        body["file_hash"] = hash.into();
        let request = replica
            .request(Method::POST, "/api/v1/files/register")
            .json(&body);
        let request = match header {
            Some((name, value)) => request.header(name, value),
            None => request,
        };
        send(request).await.status.as_u16()
    };
    assert_eq!(register("1", Some(("If-Match", "\"0\""))).await, 412);
    assert_eq!(register("1", Some(("If-None-Match", "*"))).await, 201);
    assert_eq!(register("2", Some(("If-None-Match", "*"))).await, 412);
    assert_eq!(register("2", Some(("If-Match", "\"1\""))).await, 201);
    assert_eq!(register("3", Some(("If-Match", "\"1\""))).await, 412);
    assert_eq!(register("3", Some(("If-Match", "*"))).await, 400);
    assert_eq!(register("3", None).await, 201);
    let mut body = json_file("f", &["c"]);
    body["replaces"] = "2".into();
    let refused = replica.post("/api/v1/files/register", body).await;
    assert_eq!(refused.status, 412, "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn false_condition_changes_nothing_on_any_route() {
    let replica = Replica::start().await;
    replica.register_node("n1").await;
    let version = |id: &str, hash: &str| {
        let mut body = json_file(id, &[&format!("chunk-{hash}")]);
        body["file_hash"] = hash.into();
        body
    };
    let batch = |files| {
        replica
            .request(Method::POST, "/api/v1/files")
            .json(&json!({"files": files}))
    };
    send(batch(vec![version("f", "1"), version("no-hash", "")])).await;
    let files = ["f", "no-hash", "new"].map(|id| version(id, "2")).to_vec();
    let results = send(batch(files).header("If-None-Match", "*")).await.body;
    assert_eq!(
        [0, 1, 2].map(|at| results["results"][at]["status"].clone()),
        [412, 412, 201]
    );
    let mut contradicting = version("f", "2");
    contradicting["replaces"] = "0".into();
    assert_eq!(
        send(batch(vec![contradicting]).header("If-Match", "\"1\""))
            .await
            .status,
        412
    );

    let delete = |name, value| {
        replica
            .request(Method::DELETE, "/api/v1/files/f")
            .header(name, value)
    };
    for (request, status) in [
        (delete("If-Match", "\"2\""), 412),
        (delete("If-Match", "\"2\", \"1\""), 400),
        (delete("If-None-Match", "*"), 412),
        (delete("If-None-Match", "\"1\""), 400),
        (delete("If-Match", "\"1\"").header("If-None-Match", "*"), 412),
        (delete("If-Match", "\"1\""), 200),
        (delete("If-Match", "*"), 404),
        (
            replica
                .request(Method::POST, "/api/v1/nodes/n1/drain")
                .header("If-Match", "\"1\""),
            400,
        ),
    ] {
        let response = send(request).await;
        assert_eq!(response.status, status, "{response:?}");
    }
}
