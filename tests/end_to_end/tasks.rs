//! Replication and deletion of chunks through the protocol of existing nodes.

use std::fs;
use std::process::Stdio;

use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Command;
use zephyrfs_tests::{Response, Rest, TestNode, binary, until};

fn file(id: &str) -> Value {
    json!({"file_id": id, "file_name": "f", "file_size": 1_000, "file_hash": "h",
           "chunks": [{"chunk_id": format!("{id}-0"), "hash": "h0", "size": 1_000, "index": 0}]})
}

/// Creates a configuration file. It is deleted with its directory.
fn config(text: &str) -> (TempDir, String) {
    let directory = TempDir::new().unwrap();
    let path = directory.path().join("config.yaml");
    fs::write(&path, text).unwrap();
    (directory, path.display().to_string())
}

async fn heartbeat(rest: &Rest, node: &str) -> Vec<Value> {
    let path = format!("/api/v1/nodes/{node}/heartbeat");
    let stats = json!({"uptime_seconds": 1, "storage_available": 1_u64 << 40});
    let response = rest.post(&path, &json!({"stats": stats})).await;
    assert_eq!(response.status, 200, "{response:?}");
    let tasks = response.body["tasks"].as_array().unwrap();
    tasks
        .iter()
        .map(|task| serde_json::from_str(task.as_str().unwrap()).unwrap())
        .collect()
}

/// Sends heartbeats until the node gets tasks, and returns them.
async fn next_tasks(rest: &Rest, node: &str) -> Vec<Value> {
    until("the node gets tasks", async || {
        Some(heartbeat(rest, node).await).filter(|tasks| !tasks.is_empty())
    })
    .await
}

async fn locations(rest: &Rest, chunk: &str, operation: &str, node: &str) -> Response {
    let path = format!("/api/v1/chunks/{chunk}/locations");
    let body = json!({"node_ids": [node], "operation": operation});
    rest.request("PUT", &path, Some(&body)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn task_survives_crash_and_ends_when_node_reports_completion() {
    let (_directory, config) = config("coordinator: {gc_grace: 1s, replication_factor: 2}");
    let mut coordinator = TestNode::start_with(&[], &["--config", &config]).await;
    coordinator.register_nodes(1).await;
    let rest = coordinator.rest();
    assert_eq!(rest.post("/api/v1/files/register", &file("f")).await.status, 201);
    assert_eq!(locations(&rest, "f-0", "add", "n1").await.status, 200);
    coordinator.register_nodes(2).await;
    let first = next_tasks(&rest, "n2").await;
    assert_eq!(first[0]["type"], "replicate");
    assert_eq!(first[0]["hash"], "h0");
    coordinator.kill().await;
    coordinator.start_again().await;
    let rest = coordinator.rest();
    assert_eq!(next_tasks(&rest, "n2").await[0]["id"], first[0]["id"]);
    assert_eq!(locations(&rest, "f-0", "add", "n2").await.status, 200);
    assert!(heartbeat(&rest, "n2").await.is_empty());
    let found = rest.get("/api/v1/chunks/f-0/locations").await;
    assert_eq!(found.body["node_ids"], json!(["n1", "n2"]));

    let deleted = rest.request("DELETE", "/api/v1/files/f", None).await;
    assert_eq!(deleted.status, 200);
    for node in ["n1", "n2"] {
        let tasks = next_tasks(&rest, node).await;
        assert_eq!((tasks.len(), &tasks[0]["type"]), (1, &json!("delete")));
        assert_eq!(locations(&rest, "f-0", "remove", node).await.status, 200);
    }
    assert_eq!(locations(&rest, "f-0", "remove", "n1").await.status, 404);
    assert_eq!(coordinator.stop().await, Some(0));
}

/// Returns `Some` if each chunk has three locations on available nodes.
async fn all_have_three_copies(rest: &Rest) -> Option<()> {
    let list = rest.get("/api/v1/files?limit=1000").await;
    for item in list.body["items"].as_array()? {
        let info = rest
            .get(&format!("/api/v1/files/{}", item["file_id"].as_str()?))
            .await;
        for chunk in info.body["file_info"]["chunks"].as_array()? {
            let path = format!("/api/v1/chunks/{}/locations", chunk["chunk_id"].as_str()?);
            let found = rest.get(&path).await;
            if found.body["node_ids"].as_array()?.len() != 3 {
                return None;
            }
        }
    }
    Some(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn chunks_regain_all_copies_after_node_loss() {
    let (_directory, config) = config(
        "coordinator: {heartbeat_interval: 200ms, heartbeat_flush: 100ms, node_inactive_after: 3s, node_timeout: 1s, \
         repair_delay: 1s, repair_delay_few: 1s, repair_delay_last: 1s}",
    );
    let mut coordinator = TestNode::start_with(&[], &["--config", &config]).await;
    let url = coordinator.grpc_url();
    let arguments = [
        "run",
        "--endpoint",
        &url,
        "--nodes",
        "9",
        "--heartbeat",
        "200ms",
        "--copy-rate",
        "instant",
        "--files-per-second",
        "3",
        "--chunks-per-file",
        "2",
        "--chunk-size",
        "4KiB",
        "--fail",
        "2",
        "--fail-after",
        "3s",
        "-o",
        "json",
    ];
    let fleet = Command::new(binary("fleet"))
        .args(arguments)
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let rest = coordinator.rest();
    until("two nodes are inactive", async || {
        let silent = rest.get("/api/v1/nodes?status=inactive").await;
        (silent.body["items"].as_array()?.len() == 2).then_some(())
    })
    .await;
    until("every chunk has all copies and no tasks are left", async || {
        let tasks = rest.get("/api/v1/tasks").await;
        let is_idle = tasks.body["items"].as_array()?.is_empty();
        all_have_three_copies(&rest).await.filter(|()| is_idle)
    })
    .await;
    let pid = fleet.id().unwrap().to_string();
    assert!(zephyrfs_tests::send_signal("TERM", pid));
    let ended = fleet.wait_with_output().await.unwrap();
    let summary: Value = serde_json::from_slice(&ended.stdout).unwrap();
    assert!(
        summary["counts"]["tasks_replicated"].as_u64().unwrap() > 0,
        "{summary:#}"
    );
    assert_eq!(coordinator.stop().await, Some(0));
}
