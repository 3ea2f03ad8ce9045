//! Registration, heartbeats, lookup and removal of nodes.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use zephyrfs_coordinator::jobs::{Expiry, Job as _};

use crate::server::{Server, send};

#[tokio::test(flavor = "multi_thread")]
async fn node_without_id_gets_a_generated_id() {
    let server = Server::start().await;
    let body = json!({"addresses": ["10.0.0.1:9000"], "storage_capacity": 1_000, "unknown": {"ignored": []}});
    let response = server.post("/api/v1/nodes/register", body).await;
    assert_eq!(response.status, 200);
    assert!(response.index.unwrap() > 0);
    assert_eq!(response.body["success"], true);
    assert_eq!(response.body["bootstrap_peers"], json!([]));
    let id = response.body["assigned_node_id"].as_str().unwrap();
    assert!(
        id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit()),
        "{id}"
    );
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn registered_node_is_returned_with_all_fields() {
    let server = Server::start().await;
    server.register_node("n1").await;
    let body = json!({
        "node_id": "n2", "addresses": ["a:1", "b:2"], "storage_capacity": i64::MAX, "capabilities": {"zone": "z1"},
    });
    let response = server.post("/api/v1/nodes/register", body).await;
    assert_eq!(response.body["assigned_node_id"], "n2");
    assert_eq!(response.body["bootstrap_peers"], json!(["n1:9000"]));

    let node = server.get("/api/v1/nodes/n2").await;
    assert_eq!(node.status, 200);
    assert!(node.index >= response.index);
    let registered = node.body["registered_at"].as_str().unwrap();
    assert!(
        registered.len() == 24 && registered.ends_with('Z'),
        "{registered}"
    );
    let expected = json!({
        "node_id": "n2", "addresses": ["a:1", "b:2"], "storage_capacity": i64::MAX,
        "capabilities": {"zone": "z1"}, "removed": false, "status": "active", "registered_at": registered,
        "last_heartbeat": node.body["last_heartbeat"], "stats": node.body["stats"],
    });
    assert_eq!(node.body, expected);

    server
        .get("/api/v1/nodes/unknown")
        .await
        .assert_error(404, "node unknown is not registered");
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeat_updates_statistics() {
    let server = Server::start().await;
    server.register_node("n1").await;
    let stats = json!({
        "storage_used": 1, "storage_available": 2, "chunks_stored": 3, "bandwidth_up": 4, "bandwidth_down": 5,
        "cpu_usage": 12.5, "memory_usage": 50, "uptime_seconds": 77,
    });
    let response = server
        .post(
            "/api/v1/nodes/n1/heartbeat",
            json!({"stats": stats, "node_id": "another"}),
        )
        .await;
    assert_eq!(response.status, 200);
    assert_eq!(
        (&response.body["success"], &response.body["tasks"]),
        (&json!(true), &json!([]))
    );

    let node = server.get("/api/v1/nodes/n1?consistency=local").await;
    assert_eq!(node.body["stats"]["uptime_seconds"], 77);
    assert_eq!(node.body["stats"]["cpu_usage"], 12.5);
    let last_heartbeat = node.body["last_heartbeat"].as_str().unwrap().to_owned();

    // A heartbeat without statistics keeps the previous ones.
    for body in [json!({}), json!({"stats": null})] {
        assert_eq!(server.post("/api/v1/nodes/n1/heartbeat", body).await.status, 200);
    }
    let node = server.get("/api/v1/nodes/n1?consistency=local").await;
    assert_eq!(node.body["stats"]["uptime_seconds"], 77);
    assert!(node.body["last_heartbeat"].as_str().unwrap() >= last_heartbeat.as_str());
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_for_unknown_node_return_404() {
    let server = Server::start().await;
    let response = server
        .post("/api/v1/nodes/unknown/heartbeat", json!({"stats": {}}))
        .await;
    assert_eq!(response.status, 404);
    assert_eq!(response.body["success"], false);
    assert_eq!(response.body["tasks"], json!([]));
    assert!(
        response.body["message"].as_str().unwrap().contains("unknown"),
        "{response:?}"
    );

    for path in ["unregister", "drain", "activate"] {
        let response = server
            .post_nothing(&format!("/api/v1/nodes/unknown/{path}"))
            .await;
        assert_eq!(
            (response.status.as_u16(), &response.body["success"]),
            (404, &json!(false)),
            "{path}"
        );
        assert!(response.index.is_some(), "{path}");
    }
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_unregisters_with_or_without_reason() {
    let server = Server::start().await;
    for (id, body) in [
        ("n1", None),
        ("n2", Some(json!({}))),
        ("n3", Some(json!({"reason": "retired"}))),
        ("n4", Some(json!({"reason": null}))),
        ("n5", Some(json!(null))),
    ] {
        server.register_node(id).await;
        let path = format!("/api/v1/nodes/{id}/unregister");
        let response = match body {
            None => server.post_nothing(&path).await,
            Some(body) => server.post(&path, body).await,
        };
        assert_eq!(
            (response.status.as_u16(), &response.body["success"]),
            (200, &json!(true)),
            "{id}"
        );
        assert_eq!(
            server.get(&format!("/api/v1/nodes/{id}")).await.body["status"],
            "inactive"
        );
    }
    let heartbeat = server.post("/api/v1/nodes/n1/heartbeat", json!({})).await;
    assert_eq!(heartbeat.status, 404, "it must register again");
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_and_maintenance_can_be_reverted() {
    let server = Server::start().await;
    server.register_node("n1").await;
    let state =
        |response: crate::server::RestResponse| (response.status.as_u16(), response.body["status"].clone());
    let drained = server.post_nothing("/api/v1/nodes/n1/drain").await;
    // The status alone does not show that the drain started: a silent node stays inactive.
    assert_eq!(
        drained.body["message"],
        "Drain started; the node's status is draining"
    );
    assert_eq!(state(drained), (200, json!("draining")));
    let maintained = server
        .post("/api/v1/nodes/n1/maintenance", json!({"for": "30m"}))
        .await;
    assert_eq!(state(maintained), (200, json!("maintenance")));
    assert_eq!(server.get("/api/v1/nodes/active").await.body["total_nodes"], 0);
    let activated = server.post_nothing("/api/v1/nodes/n1/activate").await;
    assert_eq!(state(activated), (200, json!("active")));
    for wrong in [json!({"for": "soon"}), json!({"for": "0s"}), json!({"for": ""})] {
        let response = server.post("/api/v1/nodes/n1/maintenance", wrong).await;
        response.assert_error(400, "for: must be a duration");
    }
    let response = server.post("/api/v1/nodes/n1/maintenance", json!({})).await;
    response.assert_error(400, "body: missing field `for`");
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn active_node_list_applies_limit_and_exclusions() {
    let server = Server::start().await;
    for number in 0..53 {
        server.register_node(&format!("node {number:02}")).await;
    }
    let count = |body: &Value| {
        (
            body["total_nodes"].clone(),
            body["nodes"].as_array().unwrap().len(),
        )
    };
    let nodes = server.get("/api/v1/nodes/active").await;
    assert_eq!(count(&nodes.body), (json!(50), 50));
    let nodes = server.get("/api/v1/nodes/active?limit=0").await;
    assert_eq!(count(&nodes.body), (json!(53), 53));
    assert!(nodes.index.is_some());
    let nodes = server
        .get("/api/v1/nodes/active?limit=0&exclude=node%2000&exclude=node+01&exclude=unknown&other=%FF")
        .await;
    assert_eq!(count(&nodes.body), (json!(51), 51));
    assert!(!nodes.body.to_string().contains("node 01"));
    for (query, details) in [
        (
            "limit=-1",
            "limit: must be a whole number from 0 to 2147483647, got \"-1\"",
        ),
        ("limit=x", "limit: must be a whole number"),
        ("exclude=", "exclude[0]: must not be empty"),
        (
            "exclude=a&exclude=%00",
            "exclude[1]: must not contain control characters",
        ),
        ("exclude=%FF", "exclude: is not UTF-8"),
    ] {
        let response = server.get(&format!("/api/v1/nodes/active?{query}")).await;
        response.assert_error(400, details);
    }
    let many = |count: usize| format!("/api/v1/nodes/active?{}", "exclude=node%2000&".repeat(count));
    assert_eq!(server.get(&many(1_000)).await.status, 200);
    let response = server.get(&many(1_001)).await;
    response.assert_error(413, "exclude: must have at most 1000 node ids, got 1001");
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn id_in_path_overrides_body_and_may_contain_special_characters() {
    let server = Server::start().await;
    let id = "a/b ü?&=%";
    server.register_node(id).await;
    server.register_node("other").await;
    let path = "/api/v1/nodes/a%2Fb%20%C3%BC%3F%26%3D%25";
    assert_eq!(server.get(path).await.body["node_id"], id);
    let response = server
        .post(&format!("{path}/unregister"), json!({"node_id": "other"}))
        .await;
    assert_eq!(response.status, 200);
    assert_eq!(server.get("/api/v1/nodes/other").await.body["status"], "active");
    assert_eq!(server.get(path).await.body["status"], "inactive");
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn request_repeated_with_idempotency_key_is_applied_once() {
    let server = Server::start().await;
    let register = |body: Value| {
        let request = server.request(reqwest::Method::POST, "/api/v1/nodes/register");
        send(request.header("Idempotency-Key", "key 1").json(&body))
    };
    let body = json!({"addresses": ["a:1"], "storage_capacity": 5});
    let (first, second) = (register(body.clone()).await, register(body).await);
    assert_eq!(first.status, 200);
    assert_eq!(first.body["assigned_node_id"], second.body["assigned_node_id"]);
    let other = register(json!({"addresses": ["a:2"], "storage_capacity": 5})).await;
    other.assert_error(422, "the idempotency key \"key 1\" was used for another request");
    let request = server.request(reqwest::Method::POST, "/api/v1/nodes/n1/drain");
    send(
        request
            .header("Idempotency-Key", "a")
            .header("Idempotency-Key", "b"),
    )
    .await
    .assert_error(400, "Idempotency-Key: must be given once");
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ids_can_be_words_of_the_api() {
    let server = Server::start().await;
    for id in ["register", "active", "..", "a/b?c"] {
        assert_eq!(server.register_node(id).await.status, 200, "{id}");
        assert_eq!(server.register_file(id, &["c"]).await.status, 201, "{id}");
        let encoded = id.replace('/', "%2F").replace('?', "%3F");
        let nodes = server.get(&format!("/api/v1/nodes?id={encoded}")).await.body;
        assert_eq!(
            (&nodes["items"][0]["node_id"], &nodes["items"][1]),
            (&json!(id), &json!(null))
        );
        let files = server.get(&format!("/api/v1/files?id={encoded}")).await.body;
        let file = &files["items"][0];
        assert_eq!(
            (&file["file_id"], &file["chunks"][0]["chunk_id"]),
            (&json!(id), &json!("c"))
        );
    }
    let node = server.get("/api/v1/nodes/register").await;
    assert_eq!(
        (node.status.as_u16(), &node.body["node_id"]),
        (200, &json!("register"))
    );
    let file = server.get("/api/v1/files/register").await;
    assert_eq!(file.body["file_info"]["file_id"], "register");
    assert_eq!(server.delete("/api/v1/files/register").await.status, 200);
    for path in ["/api/v1/files?id=register", "/api/v1/nodes?id=none"] {
        let nothing = server.get(path).await;
        assert_eq!(
            (nothing.status.as_u16(), &nothing.body["items"]),
            (200, &json!([])),
            "{path}"
        );
    }
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_whose_heartbeat_waits_to_be_recorded_does_not_expire() {
    // This server has no job that records heartbeats.
    let server = Server::start().await;
    server.register_node("alive").await;
    server.register_node("dead").await;
    let timeout = Duration::from_millis(10);
    let engine = Arc::clone(&server.engine);
    let mut expiry = Expiry::new(engine, Arc::clone(&server.service), timeout);
    tokio::time::sleep(timeout).await;
    expiry.run(Duration::ZERO).await.unwrap();
    tokio::time::sleep(timeout).await;
    server.post("/api/v1/nodes/alive/heartbeat", json!({})).await;
    expiry.run(timeout).await.unwrap();
    for (node, status) in [("alive", "active"), ("dead", "inactive")] {
        assert_eq!(
            server.get(&format!("/api/v1/nodes/{node}")).await.body["status"],
            status
        );
    }
    server.end().await;
}
