//! Our programs from before the previous release are refused and named, and nothing that they store is lost.

use serde_json::{Value, json};
use zephyrfs_core::encoding::Version;
use zephyrfs_proto::coordinator::NodeHeartbeatRequest;
use zephyrfs_tests::{Response, Rest, TestNode, binary, run_to_end, until, until_ok};

use super::current_release;
use super::record::{send, send_heartbeats, upload};

const REFUSAL: &str = "too old for the cluster; install release 0.20 or later";

/// Registers a node with what `store` of 0.19 sends, and with further capabilities.
async fn register(rest: &Rest, id: &str, further: &[(&str, &str)]) -> Response {
    let mut capabilities = json!({"chunks-http": "1", "follows-cluster": "1", "host": id, "shards": "1", "ticket-sizes": "1",
        "ticket-trees": "1", "tickets": "1", "verifies": "1"});
    for (key, value) in further {
        capabilities[key] = json!(value);
    }
    let node = json!({"node_id": id, "addresses": [format!("{id}.invalid:9000")], "storage_capacity": 1_u64 << 40,
        "capabilities": capabilities});
    rest.post("/api/v1/nodes/register", &node).await
}

#[tokio::test(flavor = "multi_thread")]
async fn only_our_old_programs_are_refused() {
    let mut node = TestNode::start().await;
    let rest = node.rest();
    let get = async |url: String, user_agent: &str| {
        let request = rest.http().get(url).header("user-agent", user_agent);
        request.send().await.unwrap()
    };
    let files = || format!("{}/api/v1/files", rest.base());
    for old in ["coordinator/0.19.0", "gateway/0.18.0"] {
        let refused = get(files(), old).await;
        assert_eq!(refused.status(), 400, "{old}");
        assert!(refused.text().await.unwrap().contains(REFUSAL));
        let probe = get(format!("{}/health", node.health().base()), old).await;
        assert_eq!(probe.status(), 200, "{old}");
    }
    for other in ["coordinator/0.20.0", "curl/7.88.1", "Go-http-client/1.1"] {
        assert_eq!(get(files(), other).await.status(), 200, "{other}");
    }

    let refused = register(&rest, "old", &[]).await;
    assert!(
        refused.status == 409 && refused.body.to_string().contains(REFUSAL),
        "{refused:?}"
    );
    assert_eq!(
        register(&rest, "current", &[("release", "0.20.0")]).await.status,
        200
    );
    // These are like the nodes of the previous server.
    node.register_nodes(1).await;
    assert_eq!(node.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test upgrade"]
async fn old_node_is_named_and_keeps_the_only_copies_until_it_is_upgraded() {
    let release = current_release().program();
    let mut node = TestNode::start_program(&release, &[]).await;
    assert_eq!(register(&node.rest(), "n1", &[]).await.status, 200);
    upload(&node.rest(), "precious", &["only".to_owned()]).await;

    // Nothing delays repair or the deletion of garbage.
    let settings = [
        "heartbeat_interval=200ms",
        "node_inactive_after=5s",
        "repair_delay=0s",
        "repair_delay_few=0s",
        "repair_delay_last=0s",
        "gc_grace=0s",
        "brake_ratio=1",
    ];
    let mut arguments = Vec::from(settings.map(|setting| format!("--set=coordinator.{setting}")));
    arguments.push("--set=cluster.upgrade_after=0s".to_owned());
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    node.replace_program(&binary("coordinator"), &arguments).await;
    let rest = node.rest();
    send(&rest, "POST", "/cluster/apply-settings?force=true", json!({})).await;
    let beat = NodeHeartbeatRequest {
        node_id: "n1".to_owned(),
        ..NodeHeartbeatRequest::default()
    };
    let refusal = node.grpc().await.node_heartbeat(beat).await.unwrap().into_inner();
    assert!(
        !refusal.success && refusal.message.contains(REFUSAL),
        "{refusal:?}"
    );
    assert_eq!(register(&rest, "n1", &[]).await.status, 409);

    let status = async || run_to_end("coordinator", &["status", "--endpoint", rest.base()], &[]).await;
    let nodes_with = |status: &Value, kind: &str| {
        let mut problems = status["problems"].as_array().into_iter().flatten();
        problems
            .find(|problem| problem["kind"] == kind)
            .map(|problem| problem["summary"].to_string())
    };
    until_ok(
        "the status names the node, and its file as unavailable",
        async || {
            let output = status().await;
            let found: Value = serde_json::from_str(&output.stdout).unwrap_or_default();
            assert_ne!(found["summary"]["can_read"]["grade"], "good", "{found}");
            let is_named =
                nodes_with(&found, "nodes_too_old").is_some_and(|summary| summary.contains(": n1"));
            if is_named && nodes_with(&found, "files_unavailable").is_some() {
                Ok(())
            } else {
                Err(output.stdout)
            }
        },
    )
    .await;
    assert!(
        !node
            .events("Storage nodes are too old for this release")
            .is_empty()
    );
    send(&rest, "POST", "/admin/database/cleanup", json!({})).await;
    // The previous release can still take over, and serve the node.
    assert_eq!(
        rest.get("/api/v1/cluster").await.body["data_version"],
        Version::OLDEST_SERVED.0
    );

    assert_eq!(register(&rest, "n1", &[("release", "0.20.0")]).await.status, 200);
    until("the problems have ended", async || {
        send_heartbeats(&rest, &["n1"]).await;
        let found: Value = serde_json::from_str(&status().await.stdout).ok()?;
        let kinds = [
            "nodes_too_old",
            "files_unavailable",
            "files_lost",
            "health_unknown",
        ];
        kinds
            .iter()
            .all(|kind| nodes_with(&found, kind).is_none())
            .then_some(())
    })
    .await;
    let locations = rest.get("/api/v1/chunks/only/locations").await.body;
    assert_eq!(locations["node_ids"], json!(["n1"]), "{locations}");
    let tasks = rest.get("/api/v1/tasks").await.body;
    assert!(
        tasks["items"]
            .as_array()
            .unwrap()
            .iter()
            .all(|task| task["type"] != "delete"),
        "{tasks}"
    );
    assert_eq!(node.stop().await, Some(0));
}
