//! Heartbeats: batching in the log and detection of silent nodes.

use std::time::Duration;

use serde_json::json;
use zephyrfs_tests::{TestNode, until};

async fn applied(node: &TestNode) -> u64 {
    node.rest().get("/api/v1/cluster").await.body["applied_index"]
        .as_u64()
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeats_are_batched_in_log_and_visible_immediately() {
    let mut node = TestNode::start().await;
    node.register_nodes(50).await;
    let before = applied(&node).await;
    let rest = node.rest();
    for round in 0..20_u64 {
        for number in 1..=50 {
            let body = json!({"stats": {"storage_used": round, "storage_available": 1_000_000, "uptime_seconds": round}});
            let response = rest
                .post(&format!("/api/v1/nodes/n{number}/heartbeat"), &body)
                .await;
            assert_eq!(response.status, 200, "{response:?}");
        }
        let seen = rest.get("/api/v1/nodes/n7").await.body;
        assert_eq!(
            seen["stats"]["storage_used"], round,
            "the heartbeat is not visible immediately: {seen}"
        );
    }
    let entries = applied(&node).await - before;
    assert!(entries < 200, "1,000 heartbeats took {entries} log entries");
    assert_eq!(node.stop().await, Some(0));
    node.start_again().await;
    let seen = node.rest().get("/api/v1/nodes/n7").await.body;
    assert_eq!(
        seen["stats"]["storage_used"], 19,
        "a clean shutdown lost the last heartbeats: {seen}"
    );
    assert_eq!(node.stop().await, Some(0));
}

const SHORT_INTERVALS: [&str; 6] = [
    "--set",
    "coordinator.heartbeat_interval=200ms",
    "--set",
    "coordinator.heartbeat_flush=100ms",
    "--set",
    "coordinator.node_inactive_after=1s",
];

#[tokio::test(flavor = "multi_thread")]
async fn pause_of_the_coordinator_makes_no_live_node_inactive() {
    let mut node = TestNode::start_with(&[], &SHORT_INTERVALS).await;
    node.register_nodes(3).await;
    let rest = node.rest();
    let inactive = || {
        let events = node.events("Node inactive").into_iter();
        Vec::from_iter(events.map(|event| event["nodeID"].to_string()))
    };
    // Nodes with higher numbers send heartbeats meanwhile. The first `earlier` events are ignored.
    let until_inactive = async |silent: usize, earlier: usize| {
        until("the silent node is inactive", async || {
            let has_happened = inactive()[earlier..].contains(&format!("\"n{silent}\""));
            for number in silent + 1..=3 {
                let path = format!("/api/v1/nodes/n{number}/heartbeat");
                assert_eq!(rest.post(&path, &json!({"stats": {}})).await.status, 200);
            }
            has_happened.then_some(())
        })
        .await;
    };
    // The leader has to lead for the whole timeout before it considers nodes as silent.
    until_inactive(1, 0).await;
    // On a busy machine, the first heartbeats of the other nodes may have come too late.
    let before_pause = inactive().len();
    node.pause(Duration::from_secs(3)).await;
    // With PostgreSQL, the lease of the leader has expired.
    until("heartbeats are accepted again", async || {
        let response = rest
            .post("/api/v1/nodes/n3/heartbeat", &json!({"stats": {}}))
            .await;
        (response.status == 200).then_some(())
    })
    .await;
    until_inactive(2, before_pause).await;
    assert_eq!(inactive()[before_pause..], ["\"n2\""]);
    assert_eq!(node.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_node_is_inactive_until_next_heartbeat() {
    let mut node = TestNode::start_with(&[], &SHORT_INTERVALS).await;
    node.register_nodes(2).await;
    let rest = node.rest();
    let status = async |id: &str| {
        let body = rest.get(&format!("/api/v1/nodes/{id}")).await.body;
        body["status"].as_str().map(str::to_owned)
    };
    until("n1 is inactive while n2 sends heartbeats", async || {
        rest.post("/api/v1/nodes/n2/heartbeat", &json!({"stats": {}}))
            .await;
        (status("n1").await.as_deref() == Some("inactive")).then_some(())
    })
    .await;
    assert_eq!(status("n2").await.as_deref(), Some("active"));
    assert_eq!(rest.get("/api/v1/nodes/active").await.body["total_nodes"], 1);
    let response = rest
        .post("/api/v1/nodes/n1/heartbeat", &json!({"stats": {}}))
        .await;
    assert_eq!(response.body["success"], true);
    assert_eq!(
        status("n1").await.as_deref(),
        Some("active"),
        "the node is not active before the next flush"
    );
    assert_eq!(node.stop().await, Some(0));
}
