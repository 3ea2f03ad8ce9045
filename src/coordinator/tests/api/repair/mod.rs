//! The repair brake and explanations of chunks, nodes and tasks.

mod data_health;
mod drains;
mod leaders;
mod messages;

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tonic::Code;
use zephyrfs_coordinator::service::{Repair, Settings};
use zephyrfs_proto::coordinator as wire;

use crate::harness::Replica;
use crate::harness::calls::Call;
use crate::harness::client::{Transport, over_both};
use crate::harness::requests::file;
use crate::harness::rest::{assert_fields, items, text};

/// Maximum wait for repair. It is shorter than the pause between passes, so a result must not need another pass.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(25);

/// Starts a replica whose clock runs, which estimates and delays need.
async fn start() -> Replica {
    Replica::start_with(|settings| {
        settings.clock_runs = true;
        settings.policy = Settings::default();
    })
    .await
}

/// Reports a chunk as stored by all nodes that it was placed on, and returns them.
pub(crate) async fn store(replica: &Replica, chunk: &str) -> Vec<String> {
    let found = replica.get(&format!("/api/v1/chunks/{chunk}/locations")).await;
    let nodes: Vec<String> = serde_json::from_value(found.body["node_ids"].clone()).unwrap();
    add(replica, chunk, &nodes).await;
    nodes
}

pub(crate) async fn add(replica: &Replica, chunk: &str, nodes: &[String]) {
    let body = json!({"node_ids": nodes, "operation": "add"});
    let path = format!("/api/v1/chunks/{chunk}/locations");
    assert_eq!(replica.put(&path, body).await.status, 200);
}

/// Runs repair until the response at `path` satisfies a condition, and returns its body.
pub(crate) async fn repair_until(
    replica: &Replica,
    repair: &mut Repair,
    path: &str,
    is_done: impl Fn(u16, &Value) -> bool,
) -> Value {
    let started = Instant::now();
    loop {
        replica
            .service
            .repair
            .repair(repair, Duration::from_secs(86_400))
            .await
            .unwrap();
        let response = replica.get(path).await;
        if is_done(response.status.as_u16(), &response.body) {
            return response.body;
        }
        assert!(started.elapsed() < REPAIR_TIMEOUT, "{response:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Starts a replica with nodes n1, n2, ... and a file with one chunk. Returns the nodes that store the chunk.
pub(crate) async fn with_nodes(count: usize) -> (Replica, Vec<String>) {
    let replica = start().await;
    for number in 1..=count {
        replica.register_node(&format!("n{number}")).await;
    }
    assert_eq!(replica.register_file("f", &["c"]).await.status, 201);
    let nodes = store(&replica, "c").await;
    (replica, nodes)
}

over_both!(repair_brake_is_reported_explained_and_released);
async fn repair_brake_is_reported_explained_and_released(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    replica.register_nodes(&["a", "b", "c"]).await;
    replica.add_file(file("f", &["x"])).await;
    replica.store("x", &["a", "b", "c"]).await;
    let idle = client.ok(Call::RepairStatus).await;
    assert!(idle["brake"].is_null() && idle["report"].is_object(), "{idle}");
    if transport == Transport::Rest {
        let expected = json!({
            "brake": null, "report": {"last_pass": null, "running_pass": null, "rebalancing": false},
            "paused": false, "throttle_bytes_per_second": 0, "problems": [idle["problems"][0]],
            "summary": {
                "files": 1, "files_by_health": {}, "versions_by_health": {}, "history_bytes": 0,
                "repair_starts_in_seconds": null, "repair_ends_in_seconds": null,
                "usable_bytes": 899_999_000, "backup_interval_seconds": 0, "last_backup_at": null,
                "surviving_backup_at": null,
                "backup": {"grade": "bad", "text": "none is known to survive the loss of all replicas; set backup.recovery_key_file"},
                "can_read": {"grade": "unknown", "text": "unknown: the leader has no current counts"},
                "can_store": {"grade": "good", "text": "yes: 858.3 MiB with 3 copies"},
                "may_fail": {"grade": "unknown", "text": "unknown"},
                "tolerated_failures": {}, "room_bytes": {"3": 899_999_000},
            },
        });
        assert_eq!(idle, expected);
        assert_eq!(idle["problems"][0]["kind"], "health_unknown");
        let mut repair = Repair::default();
        let is_over = |_, body: &Value| body["report"]["last_pass"]["chunks"] == 1;
        let seen = repair_until(&replica, &mut repair, "/api/v1/repair", is_over).await;
        assert_eq!(seen["report"]["last_pass"]["by_copies"], json!({"3": 1}));
    }

    replica.expire("a").await;
    replica.expire("b").await;
    let since = transport.pick(json!("2023-11-14T22:14:05.000Z"), json!(1_700_000_045));
    let brake = &client.ok(Call::RepairStatus).await["brake"];
    assert_fields(brake, &json!({"silent": ["a", "b"], "of": 3, "since": since}));
    let why = client.ok(Call::Why("chunk", "x")).await;
    let reason = "repair is stopped: 2 of 3 nodes failed together";
    assert_eq!(why["obstacles"], json!([reason]));
    let summary = "1 of 3 copies are available; repair is stopped";
    assert!(text(&why["summary"]).contains(summary), "{why}");
    let facts = json!({"copies_wanted": 3, "copies_sure": 1, "class": "last_copy"});
    assert_fields(&why["chunk"], &facts);
    assert_eq!(items(&why["chunk"]["replicas"]).len(), 3);

    let why = client.ok(Call::Why("node", "a")).await;
    let summary = "Node a is inactive and stores 1 copy;";
    assert!(text(&why["summary"]).starts_with(summary), "{why}");
    let since = transport.pick(json!("2023-11-14T22:13:20.000Z"), json!(1_700_000_000));
    let facts = json!({"in_brake": true, "observed": "inactive", "silent_since": since, "copies": 1});
    assert_fields(&why["node"], &facts);
    let obstacles: Vec<&str> = items(&why["obstacles"]).iter().map(text).collect();
    assert!(obstacles[0].starts_with("it has been inactive since "), "{why}");
    for obstacle in [reason, "it gets no new chunks: it is inactive"] {
        assert!(obstacles.contains(&obstacle), "{why}");
    }
    assert_eq!(client.ok(Call::Why("node", "c")).await["node"]["in_brake"], false);
    if transport == Transport::Rest {
        let cleanup = replica.post_nothing("/api/v1/admin/database/cleanup").await.body;
        let exception = "except for chunks: repair is stopped";
        assert!(text(&cleanup["message"]).contains(exception), "{cleanup}");
    }

    assert_eq!(client.ok(Call::ReleaseRepair).await["nodes"], 2);
    assert!(client.ok(Call::RepairStatus).await["brake"].is_null());
    assert_eq!(client.ok(Call::ReleaseRepair).await["nodes"], 0);
    let why = client.ok(Call::Why("node", "a")).await;
    assert_eq!(why["node"]["written_off"], true);
}

over_both!(explanation_of_unknown_object_is_refused);
async fn explanation_of_unknown_object_is_refused(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    let task = "0".repeat(32);
    let no_task = format!("task {task} does not exist, and no event after index ");
    for (kind, id, details) in [
        ("chunk", "x", "chunk x"),
        ("node", "x", "node x"),
        ("task", &task, &no_task),
    ] {
        let reply = client.call(Call::Why(kind, id)).await;
        reply.assert_error(404, Code::Ok, details);
    }
    let reply = client.call(Call::Why("task", "x")).await;
    reply.assert_invalid("id: must be 32 hex digits");
    if transport == Transport::Grpc {
        let reply = client.call(Call::Why("disk", "x")).await;
        reply.assert_invalid("kind: must be file, chunk, node or task, got \"disk\"");
        let oversized = client.call(Call::Why(&"x".repeat(100_000), "x")).await;
        oversized.assert_invalid("kind: ");
        assert!(oversized.message().len() < 200);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn chunk_explanation_describes_copies_and_delays() {
    let (replica, nodes) = with_nodes(3).await;
    let whole = replica.get("/api/v1/why/chunk/c").await;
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
    replica.expire(&nodes[0]).await;
    let waiting = replica.get("/api/v1/why/chunk/c").await.body;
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
    assert_eq!(of(&nodes[0])["counts"], "expected: on an inactive node");
    assert_eq!(of(&nodes[0])["node_status"], "inactive");

    assert_eq!(replica.delete("/api/v1/files/f").await.status, 200);
    let kept = replica.get("/api/v1/why/chunk/c").await.body;
    assert!(
        text(&kept["summary"]).contains("of a deleted version of f"),
        "{kept}"
    );
    let version = &replica.get("/api/v1/deleted-files").await.body["items"][0]["version"];
    let restore = json!({"file_id": "f", "version": version});
    assert_eq!(
        replica
            .post("/api/v1/deleted-files/restore", restore)
            .await
            .status,
        200
    );
    let keep_none = json!({"prefix": "", "keep_deleted": "0s"});
    assert_eq!(replica.post("/api/v1/policies", keep_none).await.status, 200);
    replica.register_file("g", &["d"]).await;
    assert_eq!(replica.delete("/api/v1/files/g").await.status, 200);
    let released = replica.get("/api/v1/why/chunk/d").await.body;
    assert!(
        text(&released["summary"]).contains("no file contains it: its copies are deleted after"),
        "{released}"
    );
    assert!(released["chunk"]["unreferenced_since"].is_string());
}

#[tokio::test(flavor = "multi_thread")]
async fn flapping_node_reports_when_its_hold_ends() {
    let replica = start().await;
    replica.register_node("n1").await;
    let come_back = async || {
        replica.expire("n1").await;
        let beat = replica.post("/api/v1/nodes/n1/heartbeat", json!({})).await;
        assert_eq!(beat.status, 200);
        replica.get("/api/v1/nodes/n1").await.body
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
    let listed = replica.get("/api/v1/nodes").await.body["items"][0].clone();
    assert_eq!(listed["held_until"], twice["held_until"]);
    let why = replica.get("/api/v1/why/node/n1").await.body;
    let obstacle = text(&why["obstacles"][0]);
    assert!(
        obstacle.starts_with("it is flapping: it returned 2 times in a row and did not stay"),
        "{obstacle}"
    );
    assert!(
        text(&why["node"]["not_for_repair"]).contains("held down"),
        "{why}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn files_and_stops_are_checked_and_repair_is_controlled() {
    let (replica, _) = with_nodes(3).await;
    let mut client = replica.grpc();
    let files = client.check_files(wire::ListFilesRequest::default()).await;
    assert_eq!(files.unwrap().get_ref().items[0].health, "healthy");
    let of_versions = wire::ListFilesRequest {
        versions: true,
        ..wire::ListFilesRequest::default()
    };
    assert_eq!(client.check_files(of_versions).await.unwrap().get_ref().items, []);
    for (ids, ok, files) in [("n1 n2", true, 0), ("n1 n2 n3", false, 1), ("unknown", false, 0)] {
        let request = wire::CheckStopRequest {
            node_ids: ids.split(' ').map(str::to_owned).collect(),
            zone: String::new(),
        };
        let check = client.check_stop(request).await.unwrap().into_inner();
        assert_eq!((check.ok, check.files.len()), (ok, files), "{check:?}");
    }
    let service = &replica.service;
    service
        .repair
        .repair(&mut Repair::default(), Duration::ZERO)
        .await
        .unwrap();
    client.pause_repair(wire::PauseRepairRequest {}).await.unwrap();
    client
        .throttle_repair(wire::ThrottleRepairRequest { bytes_per_second: 7 })
        .await
        .unwrap();
    let status = client
        .get_repair_status(wire::GetRepairStatusRequest {})
        .await
        .unwrap()
        .into_inner();
    assert_eq!((status.paused, status.throttle_bytes_per_second), (true, 7));
    assert!(
        status
            .problems
            .iter()
            .any(|problem| problem.kind == "repair_paused")
    );
    client.resume_repair(wire::ResumeRepairRequest {}).await.unwrap();
    let status = client.get_repair_status(wire::GetRepairStatusRequest {}).await;
    assert!(!status.unwrap().get_ref().paused);
    replica.stop().await;
}
