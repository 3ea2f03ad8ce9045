//! Heartbeats: batching in the log and detection of silent nodes.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use zephyrfs_tests::{TestNode, binary, until};

async fn applied(node: &TestNode) -> u64 {
    node.rest().get("/api/v1/cluster").await.body["applied_index"]
        .as_u64()
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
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

async fn until_logged_as_inactive(node: &TestNode, id: &str) {
    until("the silent node is inactive", async || {
        let events = node.events("Node inactive");
        events.iter().any(|event| event["nodeID"] == id).then_some(())
    })
    .await;
}

async fn status(node: &TestNode, id: &str) -> Value {
    node.rest().get(&format!("/api/v1/nodes/{id}")).await.body["status"].take()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn pause_of_the_coordinator_does_not_count_as_silence_of_a_node() {
    const PAUSE: Duration = Duration::from_secs(3);
    let mut node = TestNode::start_with(&[], &SHORT_INTERVALS).await;
    let rest = node.rest();
    let beat = json!({"stats": {}});
    // The leader has to lead for the whole timeout before it considers nodes as silent.
    node.register_nodes(1).await;
    until_logged_as_inactive(&node, "n1").await;

    let began = Instant::now();
    node.register_nodes(2).await;
    assert_eq!(rest.post("/api/v1/nodes/n2/heartbeat", &beat).await.status, 200);
    node.pause(PAUSE).await;
    until_logged_as_inactive(&node, "n2").await;
    // A pause counts for at most a quarter of the timeout. A busy machine only makes this time longer.
    let elapsed = began.elapsed();
    assert!(
        elapsed > PAUSE + Duration::from_millis(500),
        "the node was inactive after {elapsed:?}"
    );
    // With PostgreSQL, the lease of the leader has expired.
    until("heartbeats are accepted again", async || {
        let response = rest.post("/api/v1/nodes/n2/heartbeat", &beat).await;
        (response.status == 200).then_some(())
    })
    .await;
    assert_eq!(node.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_node_is_inactive_until_next_heartbeat() {
    let mut node = TestNode::start_with(&[], &SHORT_INTERVALS).await;
    node.register_nodes(2).await;
    let rest = node.rest();
    let beat = json!({"stats": {}});
    until("only n2, which sends heartbeats, is active", async || {
        rest.post("/api/v1/nodes/n2/heartbeat", &beat).await;
        let statuses = [status(&node, "n1").await, status(&node, "n2").await];
        let active = rest.get("/api/v1/nodes/active").await.body;
        (statuses == ["inactive", "active"] && active["total_nodes"] == 1).then_some(())
    })
    .await;

    // With the default timeout, the node cannot become inactive again before its status is read.
    node.replace_program(&binary("coordinator"), &[]).await;
    assert_eq!(status(&node, "n1").await, "inactive");
    let response = node.rest().post("/api/v1/nodes/n1/heartbeat", &beat).await;
    assert_eq!(response.body["success"], true);
    assert_eq!(
        status(&node, "n1").await,
        "active",
        "the node is not active before the next flush"
    );
    assert_eq!(node.stop().await, Some(0));
}
