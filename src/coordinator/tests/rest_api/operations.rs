//! The repair brake and explanations of chunks, nodes and tasks.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;
use zephyrfs_coordinator::service::Repair;

use crate::server::{Server, TIMEOUT};

/// Reports a chunk as stored by all nodes that it was placed on, and returns them.
pub(crate) async fn store(server: &Server, chunk: &str) -> Vec<String> {
    let found = server.get(&format!("/api/v1/chunks/{chunk}/locations")).await;
    let nodes: Vec<String> = serde_json::from_value(found.body["node_ids"].clone()).unwrap();
    add(server, chunk, &nodes).await;
    nodes
}

pub(crate) async fn add(server: &Server, chunk: &str, nodes: &[String]) {
    let body = json!({"node_ids": nodes, "operation": "add"});
    let path = format!("/api/v1/chunks/{chunk}/locations");
    assert_eq!(server.put(&path, body).await.status, 200);
}

/// Runs repair until the response at `path` satisfies a condition, and returns its body.
pub(crate) async fn repair_until(
    server: &Server,
    repair: &mut Repair,
    path: &str,
    is_done: impl Fn(u16, &Value) -> bool,
) -> Value {
    let started = Instant::now();
    loop {
        server
            .service
            .repair(repair, Duration::from_secs(86_400))
            .await
            .unwrap();
        let response = server.get(path).await;
        if is_done(response.status.as_u16(), &response.body) {
            return response.body;
        }
        assert!(started.elapsed() < TIMEOUT, "{response:?}");
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
}

/// Starts a server with nodes n1, n2, ... and a file with one chunk. Returns the nodes that store the chunk.
pub(crate) async fn with_nodes(count: usize) -> (Server, Vec<String>) {
    let server = Server::start().await;
    for number in 1..=count {
        server.register_node(&format!("n{number}")).await;
    }
    assert_eq!(server.register_file("f", &["c"]).await.status, 201);
    let nodes = store(&server, "c").await;
    (server, nodes)
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("no text: {value}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_brake_is_reported_explained_and_released() {
    let (server, _) = with_nodes(3).await;
    let idle = server.get("/api/v1/repair").await.body;
    let expected = json!({
        "brake": null, "report": {"last_pass": null, "running_pass": null, "rebalancing": false},
        "paused": false, "throttle_bytes_per_second": 0, "problems": [idle["problems"][0]],
        "summary": {
            "files": 1, "files_by_health": {}, "repair_starts_in_seconds": null, "repair_ends_in_seconds": null,
            "usable_bytes": 899_999_000, "backup_interval_seconds": 0, "last_backup_at": null,
        },
    });
    assert_eq!(idle, expected);
    assert_eq!(idle["problems"][0]["kind"], "health_unknown");
    let mut repair = Repair::default();
    let is_over = |_, body: &Value| body["report"]["last_pass"]["chunks"] == 1;
    let seen = repair_until(&server, &mut repair, "/api/v1/repair", is_over).await;
    assert_eq!(seen["report"]["last_pass"]["by_copies"], json!({"3": 1}));

    server.expire("n1").await;
    server.expire("n2").await;
    let stopped = server.get("/api/v1/repair").await.body["brake"].clone();
    assert_eq!(
        (&stopped["silent"], &stopped["of"]),
        (&json!(["n1", "n2"]), &json!(3))
    );
    assert_eq!(text(&stopped["since"]).len(), 24);
    let why = server.get("/api/v1/why/chunk/c").await.body;
    let reason = "repair is stopped: 2 of 3 nodes failed together";
    assert_eq!(why["obstacles"], json!([reason]));
    assert!(
        text(&why["summary"]).contains("1 of 3 copies are available; repair is stopped"),
        "{why}"
    );
    let why = server.get("/api/v1/why/node/n1").await.body;
    assert_eq!(
        (&why["node"]["in_brake"], &why["node"]["observed"]),
        (&json!(true), &json!("inactive"))
    );
    let obstacles: Vec<&str> = why["obstacles"].as_array().unwrap().iter().map(text).collect();
    assert!(
        obstacles[0].starts_with("it has been inactive since "),
        "{obstacles:?}"
    );
    assert!(obstacles.contains(&reason), "{obstacles:?}");
    assert!(
        obstacles.contains(&"it gets no new chunks: it is inactive"),
        "{obstacles:?}"
    );
    assert_eq!(
        server.get("/api/v1/why/node/n3").await.body["node"]["in_brake"],
        false
    );

    let cleanup = server.post_nothing("/api/v1/admin/database/cleanup").await.body;
    assert!(
        text(&cleanup["message"]).contains("except for chunks: repair is stopped"),
        "{cleanup}"
    );

    let released = server.post_nothing("/api/v1/repair/release").await;
    assert_eq!(
        (released.status.as_u16(), &released.body["nodes"]),
        (200, &json!(2))
    );
    assert_eq!(server.get("/api/v1/repair").await.body["brake"], json!(null));
    assert_eq!(
        server.post_nothing("/api/v1/repair/release").await.body["nodes"],
        0
    );
    let why = server.get("/api/v1/why/node/n1").await.body;
    assert_eq!(why["node"]["written_off"], true);
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn chunk_explanation_describes_copies_and_delays() {
    let (server, nodes) = with_nodes(3).await;
    let whole = server.get("/api/v1/why/chunk/c").await;
    assert!(whole.index.is_some());
    let first = whole.body.as_object().unwrap();
    assert!(
        text(&first["summary"]).contains("has enough copies: 3 are available"),
        "{first:?}"
    );
    assert_eq!(first["obstacles"], json!([]));
    let chunk = &first["chunk"];
    assert_eq!(
        (&chunk["home"], &chunk["sharers"], &chunk["class"]),
        (&json!("f"), &json!(0), &json!(null))
    );
    assert_eq!(
        chunk["replicas"][0]["counts"],
        "counted: stored on an available node"
    );
    let changes: Vec<_> = first["events"]
        .as_array()
        .unwrap()
        .iter()
        .map(|event| text(&event["change"]))
        .collect();
    assert_eq!((changes[0], changes[1]), ("created", "replicas_changed"));

    // Repair waits for a single silent node.
    server.expire(&nodes[0]).await;
    let waiting = server.get("/api/v1/why/chunk/c").await.body;
    assert!(
        text(&waiting["obstacles"][0]).starts_with("waiting "),
        "{waiting}"
    );
    let chunk = &waiting["chunk"];
    assert_eq!(
        (&chunk["copies_sure"], &chunk["class"]),
        (&json!(2), &json!("under_target"))
    );
    assert!(
        chunk["waits_until"].is_string() && chunk["lacking_since"].is_string(),
        "{chunk}"
    );
    let of = |node: &str| {
        let replicas = chunk["replicas"].as_array().unwrap().iter();
        let mut found = replicas.filter(|replica| replica["node_id"] == node);
        found.next().unwrap().clone()
    };
    assert_eq!(of(&nodes[0])["counts"], "expected: its inactive node may return");
    assert_eq!(of(&nodes[0])["node_status"], "inactive");

    assert_eq!(server.delete("/api/v1/files/f").await.status, 200);
    let kept = server.get("/api/v1/why/chunk/c").await.body;
    assert!(
        text(&kept["summary"]).contains("of a deleted version of f"),
        "{kept}"
    );
    let version = &server.get("/api/v1/deleted-files").await.body["items"][0]["version"];
    let restore = json!({"file_id": "f", "version": version});
    assert_eq!(
        server.post("/api/v1/deleted-files/restore", restore).await.status,
        200
    );
    let keep_none = json!({"prefix": "", "keep_deleted": "0s"});
    assert_eq!(server.post("/api/v1/policies", keep_none).await.status, 200);
    assert_eq!(server.delete("/api/v1/files/f").await.status, 200);
    let released = server.get("/api/v1/why/chunk/c").await.body;
    assert!(
        text(&released["summary"]).contains("no file contains it: its copies are deleted after"),
        "{released}"
    );
    assert!(released["chunk"]["unreferenced_since"].is_string());
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn explanation_of_unknown_object_returns_404() {
    let server = Server::start().await;
    let no_task = "0".repeat(32);
    server
        .get("/api/v1/why/chunk/x")
        .await
        .assert_error(404, "chunk x");
    server.get("/api/v1/why/node/x").await.assert_error(404, "node x");
    server
        .get(&format!("/api/v1/why/task/{no_task}"))
        .await
        .assert_error(
            404,
            &format!("task {no_task} does not exist, and no event after index "),
        );
    server
        .get("/api/v1/why/task/x")
        .await
        .assert_error(400, "id: must be 32 hex digits");
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn flapping_node_reports_when_its_hold_ends() {
    let server = Server::start().await;
    // The heartbeat of an inactive node is answered only after it is recorded.
    let (service, stop) = (Arc::clone(&server.service), CancellationToken::new());
    let stopped = stop.clone();
    let flusher = tokio::spawn(async move { service.flush_heartbeats_until(stopped).await });
    server.register_node("n1").await;
    let come_back = async || {
        server.expire("n1").await;
        let beat = server.post("/api/v1/nodes/n1/heartbeat", json!({})).await;
        assert_eq!(beat.status, 200);
        server.get("/api/v1/nodes/n1").await.body
    };
    let once = come_back().await;
    assert!(
        once.get("held_until").is_none() && once.get("returns").is_none(),
        "{once}"
    );
    let twice = come_back().await;
    assert_eq!(twice["returns"], 2);
    assert!(
        text(&twice["held_until"]) > text(&twice["last_heartbeat"]),
        "{twice}"
    );
    let listed = server.get("/api/v1/nodes").await.body["items"][0].clone();
    assert_eq!(listed["held_until"], twice["held_until"]);
    let why = server.get("/api/v1/why/node/n1").await.body;
    let obstacle = text(&why["obstacles"][0]);
    assert!(
        obstacle.starts_with("it is flapping: it returned 2 times in a row and did not stay"),
        "{obstacle}"
    );
    assert!(
        text(&why["node"]["not_for_repair"]).contains("held down"),
        "{why}"
    );
    stop.cancel();
    flusher.await.unwrap();
    server.end().await;
}
