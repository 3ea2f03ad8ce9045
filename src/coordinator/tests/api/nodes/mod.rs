//! Registration, heartbeats, lookup and removal of nodes.

mod registry;

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tonic::Code;
use zephyrfs_coordinator::jobs::{Expiry, Job as _};
use zephyrfs_proto::coordinator as wire;

use crate::harness::calls::Call;
use crate::harness::client::{Transport, over_both};
use crate::harness::requests::{assert_invalid, owned, registration};
use crate::harness::rest::text;
use crate::harness::{Replica, TIMEOUT};

over_both!(requests_for_unknown_node_are_rejected);
async fn requests_for_unknown_node_are_rejected(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    for call in [Call::Heartbeat, Call::Unregister, Call::Drain, Call::Activate] {
        let reply = client.call(call("ghost")).await;
        reply.assert_rejected(404, "");
        assert_eq!(reply.message(), "node ghost is not registered");
        assert!(reply.index.is_some(), "{reply:?}");
    }
    let heartbeat = client.call(Call::Heartbeat("ghost")).await;
    assert_eq!(heartbeat.body["tasks"], json!([]));
}

over_both!(drain_and_maintenance_can_be_reverted);
async fn drain_and_maintenance_can_be_reverted(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    let registered = client.ok(Call::RegisterNode(&registration("n"))).await;
    assert_eq!(registered["assigned_node_id"], "n");
    // The status alone does not show that the drain started: a silent node stays inactive.
    let started = transport.pick("Drain started; the node's status is draining", "node is draining");
    assert_eq!(client.ok(Call::Drain("n")).await["message"], started);
    for (call, status, active) in [
        (Call::Activate("n"), "active", 1),
        (Call::Drain("n"), "draining", 0),
        (Call::Maintain("n", "30m"), "maintenance", 0),
        (Call::Activate("n"), "active", 1),
    ] {
        assert_eq!(client.ok(call).await["status"], status);
        assert_eq!(client.ok(Call::ActiveNodes).await["total_nodes"], active);
    }
    for wrong in ["soon", "0s", ""] {
        let reply = client.call(Call::Maintain("n", wrong)).await;
        reply.assert_invalid(transport.pick("for: must be a duration", "for: "));
    }
    assert_eq!(client.ok(Call::ActiveNodes).await["total_nodes"], 1);
    if transport == Transport::Rest {
        let response = replica.post("/api/v1/nodes/n/maintenance", json!({})).await;
        response.assert_error(400, "body: missing field `for`");
    }
}

over_both!(too_many_addresses_are_rejected);
async fn too_many_addresses_are_rejected(transport: Transport) {
    let limited = Replica::start_with(|settings| settings.limits.max_addresses_per_node = 2).await;
    for (replica, limit) in [(&Replica::start().await, 16), (&limited, 2)] {
        let mut node = registration("n");
        node.addresses = vec!["a:1".to_owned(); limit + 1];
        let reply = replica.client(transport).call(Call::RegisterNode(&node)).await;
        reply.assert_error(413, Code::ResourceExhausted, "addresses: ");
        let expected = format!(
            "addresses: must have at most {limit} addresses, got {}",
            limit + 1
        );
        assert_eq!(reply.message(), expected);
    }
}

over_both!(request_repeated_with_idempotency_key_is_applied_once);
async fn request_repeated_with_idempotency_key_is_applied_once(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    let client = client.with("idempotency-key", "key 1");
    let mut node = registration("n");
    node.node_id.clear();
    let first = client.ok(Call::RegisterNode(&node)).await;
    let again = client.ok(Call::RegisterNode(&node)).await;
    assert_eq!(text(&first["assigned_node_id"]), again["assigned_node_id"]);
    node.addresses = owned(&["other:1"]);
    let other = client.call(Call::RegisterNode(&node)).await;
    let reused = "the idempotency key \"key 1\" was used for another request";
    other.assert_error(422, Code::InvalidArgument, reused);
    assert!(other.index.is_some());
    if transport == Transport::Rest {
        let twice = client.with("idempotency-key", "b").call(Call::Drain("n")).await;
        twice.assert_invalid("Idempotency-Key: must be given once");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_without_id_gets_a_generated_id() {
    let replica = Replica::start().await;
    let body = json!({"addresses": ["10.0.0.1:9000"], "storage_capacity": 1_000, "unknown": {"ignored": []}});
    let response = replica.post("/api/v1/nodes/register", body).await;
    assert_eq!(response.status, 200);
    assert!(response.index.unwrap() > 0);
    assert_eq!(response.body["success"], true);
    assert_eq!(response.body["bootstrap_peers"], json!([]));
    let id = response.body["assigned_node_id"].as_str().unwrap();
    assert!(
        id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit()),
        "{id}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn registered_node_is_returned_with_all_fields() {
    let replica = Replica::start().await;
    replica.register_node("n1").await;
    let body = json!({
        "node_id": "n2", "addresses": ["a:1", "b:2"], "storage_capacity": i64::MAX, "capabilities": {"zone": "z1"},
    });
    let response = replica.post("/api/v1/nodes/register", body).await;
    assert_eq!(response.body["assigned_node_id"], "n2");
    assert_eq!(response.body["bootstrap_peers"], json!(["n1:9000"]));

    let node = replica.get("/api/v1/nodes/n2").await;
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

    let response = replica.get("/api/v1/nodes/unknown").await;
    response.assert_error(404, "node unknown is not registered");
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeat_updates_statistics() {
    let replica = Replica::start().await;
    replica.register_node("n1").await;
    let stats = json!({
        "storage_used": 1, "storage_available": 2, "chunks_stored": 3, "bandwidth_up": 4, "bandwidth_down": 5,
        "cpu_usage": 12.5, "memory_usage": 50, "uptime_seconds": 77,
    });
    let response = replica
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

    let node = replica.get("/api/v1/nodes/n1?consistency=local").await;
    assert_eq!(node.body["stats"]["uptime_seconds"], 77);
    assert_eq!(node.body["stats"]["cpu_usage"], 12.5);
    let last_heartbeat = node.body["last_heartbeat"].as_str().unwrap().to_owned();

    // A heartbeat without statistics keeps the previous ones.
    for body in [json!({}), json!({"stats": null})] {
        assert_eq!(replica.post("/api/v1/nodes/n1/heartbeat", body).await.status, 200);
    }
    let node = replica.get("/api/v1/nodes/n1?consistency=local").await;
    assert_eq!(node.body["stats"]["uptime_seconds"], 77);
    assert!(node.body["last_heartbeat"].as_str().unwrap() >= last_heartbeat.as_str());
}

#[tokio::test(flavor = "multi_thread")]
async fn node_unregisters_with_or_without_reason() {
    let replica = Replica::start().await;
    for (id, body) in [
        ("n1", None),
        ("n2", Some(json!({}))),
        ("n3", Some(json!({"reason": "retired"}))),
        ("n4", Some(json!({"reason": null}))),
        ("n5", Some(json!(null))),
    ] {
        replica.register_node(id).await;
        let path = format!("/api/v1/nodes/{id}/unregister");
        let response = match body {
            None => replica.post_nothing(&path).await,
            Some(body) => replica.post(&path, body).await,
        };
        assert_eq!(response.status, 200, "{id}");
        assert_eq!(response.body["success"], true, "{id}");
        assert_eq!(
            replica.get(&format!("/api/v1/nodes/{id}")).await.body["status"],
            "inactive"
        );
    }
    let heartbeat = replica.post("/api/v1/nodes/n1/heartbeat", json!({})).await;
    assert_eq!(heartbeat.status, 404, "it must register again");
}

#[tokio::test(flavor = "multi_thread")]
async fn active_node_list_applies_limit_and_exclusions() {
    let replica = Replica::start().await;
    for number in 0..53 {
        replica.register_node(&format!("node {number:02}")).await;
    }
    let count = |body: &Value| {
        (
            body["total_nodes"].clone(),
            body["nodes"].as_array().unwrap().len(),
        )
    };
    let nodes = replica.get("/api/v1/nodes/active").await;
    assert_eq!(count(&nodes.body), (json!(50), 50));
    let nodes = replica.get("/api/v1/nodes/active?limit=0").await;
    assert_eq!(count(&nodes.body), (json!(53), 53));
    assert!(nodes.index.is_some());
    let nodes = replica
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
        let response = replica.get(&format!("/api/v1/nodes/active?{query}")).await;
        response.assert_error(400, details);
    }
    let many = |count: usize| format!("/api/v1/nodes/active?{}", "exclude=node%2000&".repeat(count));
    assert_eq!(replica.get(&many(1_000)).await.status, 200);
    let response = replica.get(&many(1_001)).await;
    response.assert_error(413, "exclude: must have at most 1000 node ids, got 1001");
}

#[tokio::test(flavor = "multi_thread")]
async fn id_in_path_overrides_body_and_may_contain_special_characters() {
    let replica = Replica::start().await;
    let id = "a/b ü?&=%";
    replica.register_node(id).await;
    replica.register_node("other").await;
    let path = "/api/v1/nodes/a%2Fb%20%C3%BC%3F%26%3D%25";
    assert_eq!(replica.get(path).await.body["node_id"], id);
    let response = replica
        .post(&format!("{path}/unregister"), json!({"node_id": "other"}))
        .await;
    assert_eq!(response.status, 200);
    assert_eq!(replica.get("/api/v1/nodes/other").await.body["status"], "active");
    assert_eq!(replica.get(path).await.body["status"], "inactive");
}

#[tokio::test(flavor = "multi_thread")]
async fn ids_can_be_words_of_the_api() {
    let replica = Replica::start().await;
    for id in ["register", "active", "..", "a/b?c"] {
        assert_eq!(replica.register_node(id).await.status, 200, "{id}");
        assert_eq!(replica.register_file(id, &["c"]).await.status, 201, "{id}");
        let encoded = id.replace('/', "%2F").replace('?', "%3F");
        let nodes = replica.get(&format!("/api/v1/nodes?id={encoded}")).await.body;
        assert_eq!(
            (&nodes["items"][0]["node_id"], &nodes["items"][1]),
            (&json!(id), &json!(null))
        );
        let files = replica.get(&format!("/api/v1/files?id={encoded}")).await.body;
        let file = &files["items"][0];
        assert_eq!(
            (&file["file_id"], &file["chunks"][0]["chunk_id"]),
            (&json!(id), &json!("c"))
        );
    }
    let node = replica.get("/api/v1/nodes/register").await;
    assert_eq!(node.status, 200);
    assert_eq!(node.body["node_id"], "register");
    let file = replica.get("/api/v1/files/register").await;
    assert_eq!(file.body["file_info"]["file_id"], "register");
    assert_eq!(replica.delete("/api/v1/files/register").await.status, 200);
    for path in ["/api/v1/files?id=register", "/api/v1/nodes?id=none"] {
        let nothing = replica.get(path).await;
        assert_eq!(
            (nothing.status.as_u16(), &nothing.body["items"]),
            (200, &json!([])),
            "{path}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_whose_heartbeat_waits_to_be_recorded_does_not_expire() {
    let replica = Replica::start().await;
    replica.register_node("alive").await;
    replica.register_node("dead").await;
    let timeout = Duration::from_millis(10);
    let mut expiry = Expiry::new(Arc::clone(&replica.service.nodes), timeout);
    replica.advance_clock(TIMEOUT);
    expiry.run(Duration::ZERO).await.unwrap();
    replica.advance_clock(TIMEOUT);
    replica.post("/api/v1/nodes/alive/heartbeat", json!({})).await;
    expiry.run(timeout).await.unwrap();
    for (node, status) in [("alive", "active"), ("dead", "inactive")] {
        assert_eq!(
            replica.get(&format!("/api/v1/nodes/{node}")).await.body["status"],
            status
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_grpc_requests_name_the_field_and_change_nothing() {
    let replica = Replica::start().await;
    let mut client = replica.grpc();
    let negative = wire::RegisterNodeRequest {
        storage_capacity: -1,
        ..registration("n")
    };
    assert_invalid(client.register_node(negative).await, "storage_capacity");
    let active = wire::GetActiveNodesRequest {
        limit: -1,
        exclude_nodes: vec![],
    };
    assert_invalid(client.get_active_nodes(active).await, "limit");
    let nodes = client.list_nodes(wire::ListNodesRequest::default()).await;
    assert_eq!(nodes.unwrap().into_inner().items, []);

    client.register_node(registration("n")).await.unwrap();
    let nan = wire::NodeStats {
        cpu_usage: f64::NAN,
        ..wire::NodeStats::default()
    };
    let beat = wire::NodeHeartbeatRequest {
        node_id: "n".to_owned(),
        stats: Some(nan),
        connectivity: None,
    };
    assert_invalid(client.node_heartbeat(beat).await, "stats.cpu_usage");
    let nodes = client.list_nodes(wire::ListNodesRequest::default()).await;
    let nodes = nodes.unwrap().into_inner().items;
    assert_eq!(nodes.len(), 1);
    assert_eq!(
        (nodes[0].status.as_str(), nodes[0].stats),
        ("active", Some(wire::NodeStats::default()))
    );
}
