//! The simulated storage nodes of `fleet` with a real coordinator.

use serde_json::Value;
use zephyrfs_tests::{TestNode, run_to_end};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn fleet_registers_files_and_finds_every_chunk() {
    let mut node = TestNode::start().await;
    let url = node.grpc_url();
    let arguments = [
        "run",
        "--endpoint",
        &url,
        "--nodes",
        "12",
        "--zones",
        "3",
        "--heartbeat",
        "200ms",
        "--files-per-second",
        "50",
        "--total-files",
        "40",
        "--chunks-per-file",
        "2",
        "--chunk-size",
        "64KiB",
        "--verify",
        "-o",
        "json",
    ];
    let ended = run_to_end("fleet", &arguments, &[]).await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    let summary: Value = serde_json::from_str(&ended.stdout).unwrap();
    let status = node.rest().get("/api/v1/network/status").await.body;
    assert_eq!(status["network_stats"]["total_files"], 40, "{summary}");
    assert_eq!(status["network_stats"]["active_nodes"], 12);
    assert_eq!(node.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn fleet_fills_in_batches_and_fsck_sends_no_healthy_file() {
    let mut node = TestNode::start().await;
    let line = format!(
        "run --endpoint {} --nodes 12 --chunks 2000 --batches --files-per-second 0 --duration 100ms",
        node.grpc_url()
    );
    let ended = run_to_end("fleet", &line.split(' ').collect::<Vec<_>>(), &[]).await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    let page = node
        .rest()
        .get("/api/v1/fsck?unhealthy=true&limit=1000")
        .await
        .body;
    assert_eq!(
        page,
        serde_json::json!({"items": [], "next_page_token": null, "omitted": 250})
    );
    assert_eq!(node.stop().await, Some(0));
}
