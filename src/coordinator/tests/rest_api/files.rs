//! Registration, lookup and deletion of files.

use reqwest::Method;
use serde_json::json;

use crate::server::{Server, file, send};

#[tokio::test(flavor = "multi_thread")]
async fn file_is_registered_read_and_deleted() {
    let server = Server::start().await;
    for id in ["n1", "n2", "n3"] {
        server.register_node(id).await;
    }
    let registered = server.register_file("f1", &["c1", "c2"]).await;
    assert_eq!(registered.status, 201);
    assert_eq!(registered.body["success"], true);
    let placements = registered.body["chunk_placements"].as_array().unwrap();
    assert_eq!(placements.len(), 2);
    for (placement, chunk) in placements.iter().zip(["c1", "c2"]) {
        assert_eq!(placement["chunk_id"], chunk);
        assert_eq!(placement["target_nodes"].as_array().unwrap().len(), 3);
        assert_eq!(placement["replication_factor"], 3);
    }
    let again = server.register_file("f1", &["c1", "c2"]).await;
    assert_eq!((again.status.as_u16(), &again.body), (201, &registered.body));

    let index = registered.index.unwrap();
    let found = server
        .get(&format!("/api/v1/files/f1?consistency=local&at_least={index}"))
        .await;
    assert_eq!(found.status, 200);
    assert!(found.index.unwrap() >= index);
    let info = &found.body["file_info"];
    assert_eq!(found.body["success"], true);
    let created = info["created_at"].as_i64().unwrap();
    assert!(created > 1_700_000_000, "{info}");
    let nodes = &info["chunks"][0]["stored_at_nodes"];
    assert_eq!(
        info["chunks"][0],
        json!({
            "chunk_id": "c1", "hash": "hash of c1", "size": 1_000, "index": 0, "stored_at_nodes": nodes,
            "replication_count": 3,
        })
    );
    let mut rest = info.clone();
    rest.as_object_mut().unwrap().remove("chunks");
    assert_eq!(
        rest,
        json!({
            "file_id": "f1", "file_name": "f1.bin", "file_size": 2_000, "file_hash": "hash of f1",
            "owner_node_id": "owner", "created_at": created, "last_accessed": created, "attributes": null,
        })
    );

    let deleted = server.delete("/api/v1/files/f1").await;
    assert_eq!(
        (deleted.status.as_u16(), &deleted.body["success"]),
        (200, &json!(true))
    );
    let gone = server.get("/api/v1/files/f1").await;
    assert_eq!(gone.status, 404);
    assert_eq!(
        (&gone.body["success"], &gone.body["file_info"]),
        (&json!(false), &json!(null))
    );
    assert!(gone.index >= deleted.index);
    let again = server.delete("/api/v1/files/f1").await;
    assert_eq!(
        (again.status.as_u16(), &again.body["success"]),
        (404, &json!(false))
    );
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn registration_without_storage_returns_507() {
    let server = Server::start().await;
    let rejected = server.register_file("f1", &["c1"]).await;
    assert_eq!(rejected.status, 507);
    assert_eq!(rejected.body["success"], false);
    assert_eq!(rejected.body["chunk_placements"], json!([]));
    assert_eq!(server.get("/api/v1/files/f1").await.status, 404);
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn chunk_id_with_different_content_is_rejected() {
    let server = Server::start().await;
    server.register_node("n1").await;
    server.register_file("f1", &["c1"]).await;
    let mut other = file("f2", &["c1"]);
    other["chunks"][0]["hash"] = json!("another");
    let response = server.post("/api/v1/files/register", other).await;
    response.assert_error(409, "chunks[0]");
    assert!(response.index.is_some());
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_or_invalid_fields_are_named() {
    let server = Server::start().await;
    server.register_node("n1").await;
    let register = async |change: &dyn Fn(&mut serde_json::Value)| {
        let mut body = file("f1", &["c1", "c2"]);
        change(&mut body);
        server.post("/api/v1/files/register", body).await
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
    let response = register(&|body| body["chunks"][1]["size"] = json!(-1)).await;
    response.assert_error(400, "chunks[1].size: must not be negative, got -1");
    let response = register(&|body| body["file_id"] = json!("")).await;
    response.assert_error(400, "file_id: must not be empty");
    let response = register(&|body| body["chunks"][1]["index"] = json!(0)).await;
    response.assert_error(400, "chunks[1].index: must be unique");

    // Optional fields.
    let response = register(&|body| {
        body.as_object_mut().unwrap().remove("owner_node_id");
        body["chunks"][0].as_object_mut().unwrap().remove("index");
    })
    .await;
    assert_eq!(response.status, 201, "{response:?}");
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn read_waits_for_at_least_index_until_request_timeout() {
    let server = Server::start_with(|settings| {
        settings.rest.request_timeout = std::time::Duration::from_millis(300);
    })
    .await;
    let late = server.get("/api/v1/files?at_least=1000000").await;
    late.assert_error(504, "");
    assert_eq!(late.body["error"], "deadline exceeded");
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn file_is_replaced_only_if_it_has_not_changed() {
    let server = Server::start().await;
    server.register_node("n1").await;
    let register = async |hash: &str, header: Option<(&str, &str)>| {
        let mut body = file("f", &["c"]);
        body["file_hash"] = hash.into();
        let request = server.request(Method::POST, "/api/v1/files/register").json(&body);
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
    let mut body = file("f", &["c"]);
    body["replaces"] = "2".into();
    let refused = server.post("/api/v1/files/register", body).await;
    assert_eq!(refused.status, 412, "{refused:?}");
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn false_condition_changes_nothing_on_any_route() {
    let server = Server::start().await;
    server.register_node("n1").await;
    let version = |id: &str, hash: &str| {
        let mut body = file(id, &[&format!("chunk-{hash}")]);
        body["file_hash"] = hash.into();
        body
    };
    let batch = |files| {
        server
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
        server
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
            server
                .request(Method::POST, "/api/v1/nodes/n1/drain")
                .header("If-Match", "\"1\""),
            400,
        ),
    ] {
        let response = send(request).await;
        assert_eq!(response.status, status, "{response:?}");
    }
    server.end().await;
}
