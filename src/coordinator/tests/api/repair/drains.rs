//! Draining and decommissioning of nodes.

use std::time::{Duration, Instant};

use serde_json::json;
use tonic::Code;
use zephyrfs_coordinator::service::{NodeStateRequest, Repair, RequestContext};

use super::start;
use crate::harness::Replica;
use crate::harness::calls::Call;
use crate::harness::client::{Transport, over_both};
use crate::harness::requests::{file, plain};
use crate::harness::rest::text;
use crate::repair::{add, repair_until, store, with_nodes};

over_both!(impossible_drain_is_rejected_unless_forced);
async fn impossible_drain_is_rejected_unless_forced(transport: Transport) {
    let replica = Replica::start().await;
    let client = replica.client(transport);
    replica.register_nodes(&["a", "b", "c"]).await;
    replica.add_file(file("f", &["x"])).await;
    replica.store("x", &["a", "b", "c"]).await;
    let need = "it has chunks that need 3 copies on different nodes";
    let refused = client.call(Call::Decommission("a")).await;
    refused.assert_rejected(409, "");
    for part in [need, "only 2 nodes would be left"] {
        assert!(refused.message().contains(part), "{refused:?}");
    }
    if transport == Transport::Rest {
        let path = "/api/v1/nodes/a/decommission";
        let null = replica.post(path, json!({"force": null})).await;
        assert_eq!((null.status.as_u16(), null.body), (409, refused.body));
        let invalid = replica.post(path, json!({"force": "yes"})).await;
        invalid.assert_error(400, "force: ");
        assert!(client.ok(Call::GetNode("a")).await.get("drained").is_none());
    }
    for (id, http) in [("a", 409), ("unknown", 404)] {
        let none = client.call(Call::DrainStatus(id, 0)).await;
        none.assert_error(http, Code::Ok, &format!("node {id} "));
    }
    let many = client.call(Call::DrainStatus("a", 101)).await;
    many.assert_invalid(transport.pick(
        "chunks: must be a whole number from 0 to 100, got \"101\"",
        "chunks: must be at most 100, got 101",
    ));

    for (call, then) in [
        (Call::ForceDecommission("a"), "remove"),
        (Call::ForceDrain("a"), "stay"),
        (Call::Drain("a"), "stay"),
    ] {
        let state = transport.pick("Drain started; the node's status is draining", "node is draining");
        let shortage = format!(
            "{state}; the drain cannot finish until nodes are added or return to service: {need}, and only 2 other nodes are in service"
        );
        let started = client.ok(call).await;
        assert_eq!(started["status"], "draining");
        assert!(then == "remove" || started["message"] == shortage, "{started}");
        let status = client.ok(Call::DrainStatus("a", 100)).await;
        let reason = text(&status["chunks"][0]["reason"]);
        assert!(reason.starts_with("no node can take a copy: "), "{reason}");
        assert!(reason.contains("3 x it already holds the chunk"), "{reason}");
        let chunks = json!([{"chunk_id": "x", "reason": reason}]);
        let rest = json!({
            "node_id": "a", "status": "draining", "progress_percent": 0.0, "copies_left": 1, "bytes_left": 1_000,
            "copies_at_start": 1, "bytes_at_start": 1_000, "since": "2023-11-14T22:13:20.000Z", "eta_seconds": null,
            "then": then, "drained": false, "drained_at": null, "chunks": chunks,
        });
        let grpc = json!({
            "success": true, "message": status["message"], "progress_permille": 0, "copies_left": 1, "bytes_left": 1_000,
            "since": 1_700_000_000, "eta_seconds": null, "then": then, "drained": false, "chunks": chunks,
        });
        assert_eq!(status, transport.pick(rest, grpc));
        let node = client.ok(Call::GetNode("a")).await;
        assert!(node["drained"] == false && node["held_until"].is_null() && node["returns"].is_null());
        assert_eq!(client.ok(Call::CancelDrain("a")).await["status"], "active");
        client.call(Call::CancelDrain("a")).await.assert_rejected(409, "");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_that_is_expected_on_a_faulty_node_counts_as_left() {
    let replica = start().await;
    replica.register_nodes(&["n1", "n2", "n3"]).await;
    assert_eq!(replica.register_file("f", &["c"]).await.status, 201);
    add(&replica, "c", &["n2".to_owned()]).await;
    let faulty = json!({
        "node_id": "n1", "addresses": ["n1:9000"], "storage_capacity": 0, "capabilities": {"disk-fault": "missing"},
    });
    assert_eq!(replica.post("/api/v1/nodes/register", faulty).await.status, 200);
    assert_eq!(replica.post_nothing("/api/v1/nodes/n1/drain").await.status, 200);
    let drain = replica.get("/api/v1/nodes/n1/drain?chunks=1").await.body;
    assert!(
        text(&drain["obstacle"]).contains("missing or read-only"),
        "{drain}"
    );
    assert!(
        drain["copies_at_start"] == 1 && drain["copies_left"] == 1 && drain["chunks"][0]["chunk_id"] == "c",
        "{drain}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn all_copies_on_a_large_missing_disk_count_as_left() {
    let replica = Replica::start().await;
    replica.register_nodes(&["n1", "n2", "n3"]).await;
    for number in 0..22 {
        let ids: Vec<_> = (0..1_000).map(|chunk| format!("{number}-{chunk}")).collect();
        let file = file(
            &number.to_string(),
            &ids.iter().map(String::as_str).collect::<Vec<_>>(),
        );
        let held = file
            .chunks
            .iter()
            .map(|chunk| zephyrfs_proto::coordinator::HeldChunk {
                chunk_id: chunk.chunk_id.clone(),
                hash: chunk.hash.clone(),
                size: chunk.size,
                ..Default::default()
            });
        let chunks = held.collect();
        replica.add_file(file).await;
        replica
            .service
            .copies
            .report_chunks("n2".to_owned(), chunks, plain())
            .await
            .unwrap();
    }
    let faulty = json!({
        "node_id": "n1", "addresses": ["n1:9000"], "storage_capacity": 0, "capabilities": {"disk-fault": "missing"},
    });
    assert_eq!(replica.post("/api/v1/nodes/register", faulty).await.status, 200);
    let drains = &replica.service.drains;
    let patient = || RequestContext {
        deadline: Some(Instant::now() + Duration::from_secs(600)),
        ..plain()
    };
    drains
        .set_node_state(
            "n1".to_owned(),
            NodeStateRequest::Drain { force: true },
            patient(),
        )
        .await
        .unwrap();
    let status = drains
        .drain_status("n1".to_owned(), 0, patient())
        .await
        .unwrap()
        .value;
    assert_eq!(
        (status.drain.copies, status.progress.left.copies),
        (22_000, 22_000)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_moves_all_copies_until_node_can_be_switched_off() {
    let (replica, nodes) = with_nodes(4).await;
    let leaving = &nodes[0];
    let started = replica
        .post_nothing(&format!("/api/v1/nodes/{leaving}/drain"))
        .await;
    assert_eq!(started.status, 200, "{started:?}");
    let mut repair = Repair::default();
    let path = format!("/api/v1/nodes/{leaving}/drain?chunks=9");
    let status = repair_until(&replica, &mut repair, &path, |_, body| {
        body["chunks"][0]["reason"]
            .as_str()
            .is_some_and(|reason| reason.contains("is assigned"))
    });
    let status = status.await;
    let other = ["n1", "n2", "n3", "n4"].map(str::to_owned);
    let other = other.iter().find(|id| !nodes.contains(id)).unwrap();
    let expected = format!("node {other} is assigned to fetch a copy (attempt 1)");
    assert_eq!(status["chunks"], json!([{"chunk_id": "c", "reason": expected}]));

    let tasks = replica.get("/api/v1/tasks").await.body["items"].clone();
    assert_eq!(
        (&tasks[0]["class"], &tasks[0]["node_id"]),
        (&json!("drain"), &json!(other))
    );
    let task = text(&tasks[0]["id"]).to_owned();
    let why = replica.get(&format!("/api/v1/why/task/{task}")).await.body;
    let summary = text(&why["summary"]);
    assert!(
        summary.contains(&format!("tells node {other} to replicate chunk c")) && summary.contains("draining"),
        "{summary}"
    );
    assert!(text(&why["obstacles"][0]).contains("next heartbeat"), "{why}");
    assert_eq!(why["chunk"]["class"], "drain");
    assert_eq!(why["node"]["status"], "active");
    assert_eq!(why["events"][0]["change"], "made");

    add(&replica, "c", std::slice::from_ref(other)).await;
    let done = repair_until(&replica, &mut repair, &path, |_, body| body["drained"] == true).await;
    assert_eq!(
        (
            &done["progress_percent"],
            &done["copies_left"],
            &done["eta_seconds"]
        ),
        (&json!(100.0), &json!(0), &json!(0))
    );
    assert!(done["drained_at"].is_string());
    assert_eq!(
        replica.get(&format!("/api/v1/nodes/{leaving}")).await.body["drained"],
        true
    );
    let why = replica.get(&format!("/api/v1/why/node/{leaving}")).await.body;
    assert!(text(&why["summary"]).contains("can be switched off"), "{why}");
    assert_eq!(
        (&why["node"]["wanted"], &why["node"]["drain"]["drained"]),
        (&json!("draining"), &json!(true))
    );
    let changes: Vec<_> = why["events"]
        .as_array()
        .unwrap()
        .iter()
        .map(|event| &event["change"])
        .collect();
    assert!(
        changes.contains(&&json!("registered")) && changes.contains(&&json!("status_changed")),
        "{why}"
    );

    // The events still describe a finished task.
    let finished = replica.get(&format!("/api/v1/why/task/{task}")).await;
    finished.assert_error(
        404,
        &format!("task {task} no longer exists: it was to replicate chunk c"),
    );
    assert!(
        text(&finished.body["details"]).contains("was ended at"),
        "{finished:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn decommissioned_node_is_unregistered_when_empty() {
    let replica = start().await;
    replica.register_node("n1").await;
    let started = replica.post("/api/v1/nodes/n1/decommission", json!({})).await;
    assert_eq!(started.status, 200, "{started:?}");
    let drain = replica.get("/api/v1/nodes/n1/drain").await.body;
    assert_eq!(
        (&drain["then"], &drain["progress_percent"]),
        (&json!("remove"), &json!(100.0))
    );
    let mut repair = Repair::default();
    let path = "/api/v1/nodes/n1/drain?chunks=9";
    let done = repair_until(&replica, &mut repair, path, |_, body| {
        body["status"] == "inactive"
    })
    .await;
    let expected = json!({
        "node_id": "n1", "status": "inactive", "progress_percent": 100.0, "copies_left": 0, "bytes_left": 0,
        "copies_at_start": 0, "bytes_at_start": 0, "since": done["since"], "eta_seconds": 0, "then": "remove",
        "drained": true, "drained_at": done["drained_at"], "chunks": [],
    });
    assert_eq!(done, expected);
    assert_eq!(text(&done["drained_at"]).len(), 24);
    let why = replica.get("/api/v1/why/node/n1").await.body;
    assert_eq!(why["node"]["wanted"], "removed");
    assert!(
        text(&why["obstacles"][0]).contains("it was unregistered"),
        "{why}"
    );

    // After it registers again, the node stays drained and can still be switched off.
    replica.register_node("n1").await;
    let again = replica.get(path).await.body;
    assert_eq!(
        (&again["status"], &again["then"], &again["drained"]),
        (&json!("draining"), &json!("stay"), &json!(true))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn node_unregistered_during_drain_has_no_drain_status() {
    let (replica, nodes) = with_nodes(4).await;
    let leaving = &nodes[0];
    for verb in ["decommission", "unregister"] {
        let path = format!("/api/v1/nodes/{leaving}/{verb}");
        assert_eq!(replica.post_nothing(&path).await.status, 200, "{verb}");
    }
    let response = replica.get(&format!("/api/v1/nodes/{leaving}/drain")).await;
    response.assert_error(404, &format!("node {leaving} was unregistered"));
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_without_enough_nodes_starts_and_reports_the_shortage() {
    let (replica, _) = with_nodes(3).await;
    let started = replica.post_nothing("/api/v1/nodes/n1/drain").await;
    let shortage = |others| {
        format!(
            "; the drain cannot finish until nodes are added or return to service: it has chunks that need 3 copies on different nodes, \
             and only {others} other nodes are in service"
        )
    };
    assert_eq!(started.status, 200, "{started:?}");
    assert_eq!(
        text(&started.body["message"]),
        format!("Drain started; the node's status is draining{}", shortage(2))
    );
    let forced = replica
        .post("/api/v1/nodes/n2/decommission", json!({"force": true}))
        .await;
    assert!(
        text(&forced.body["message"]).ends_with(&shortage(1)),
        "{forced:?}"
    );

    // The last node in service is rejected for a different reason.
    replica
        .post("/api/v1/nodes/n2/drain", json!({"force": true}))
        .await;
    let refused = replica.post_nothing("/api/v1/nodes/n3/drain").await;
    assert_eq!(refused.status, 409, "{refused:?}");
    assert_eq!(
        text(&refused.body["message"]),
        "node n3 is not drained: no other node is in service; add nodes or return some to service, or use force to drain it anyway"
    );

    // With enough other nodes, the message reports no shortage.
    let cancelled = replica.post_nothing("/api/v1/nodes/n2/cancel-drain").await;
    assert_eq!(cancelled.body["status"], "active");
    replica.register_node("n4").await;
    let started = replica.post_nothing("/api/v1/nodes/n1/drain").await;
    assert_eq!(
        started.body["message"],
        "Drain started; the node's status is draining"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_drain_request_succeeds_after_another_node_fails() {
    let (replica, nodes) = with_nodes(4).await;
    let decommission = async |node: &str| {
        let path = format!("/api/v1/nodes/{node}/decommission");
        replica.post(&path, json!({})).await.status.as_u16()
    };
    assert_eq!(decommission(&nodes[0]).await, 200);
    replica.expire(&nodes[1]).await;
    assert_eq!(decommission(&nodes[0]).await, 200);
    assert_eq!(
        decommission(&nodes[2]).await,
        409,
        "a drain of another node must be rejected"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_warns_if_the_other_nodes_speak_another_protocol() {
    let (replica, _) = with_nodes(3).await;
    let node = json!({
        "node_id": "new", "addresses": ["new:9000"], "storage_capacity": 1_000_000_000,
        "capabilities": {"chunks-http": "1"},
    });
    assert!(
        replica
            .post("/api/v1/nodes/register", node)
            .await
            .status
            .is_success()
    );
    let started = replica.post_nothing("/api/v1/nodes/new/drain").await;
    let warning = "WARNING: only 0 other nodes in service have the capability chunks-http";
    assert!(text(&started.body["message"]).contains(warning), "{started:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_has_no_remaining_time_if_no_node_can_take_a_chunk() {
    let (replica, _) = with_nodes(3).await;
    replica.register_file("g", &["d"]).await;
    store(&replica, "d").await;
    replica
        .post("/api/v1/nodes/n1/drain", json!({"force": true}))
        .await;
    let removal = json!({"node_ids": ["n1"], "operation": "remove"});
    replica.put("/api/v1/chunks/d/locations", removal).await;
    let status = replica.get("/api/v1/nodes/n1/drain?chunks=5").await.body;
    assert_eq!(status["progress_percent"], 50.0, "{status}");
    assert_eq!(status["eta_seconds"], json!(null));
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_has_no_remaining_time_while_it_waits_for_another_node() {
    let (replica, _) = with_nodes(4).await;
    replica.register_file("g", &["d"]).await;
    for chunk in ["c", "d"] {
        add(&replica, chunk, &["n1", "n2", "n3", "n4"].map(str::to_owned)).await;
    }
    replica.post_nothing("/api/v1/nodes/n1/drain").await;
    let removal = json!({"node_ids": ["n1"], "operation": "remove"});
    replica.put("/api/v1/chunks/d/locations", removal).await;
    let has_estimate = async || {
        let named = replica.get("/api/v1/nodes/n1/drain?chunks=1").await.body;
        let plain = replica.get("/api/v1/nodes/n1/drain").await.body;
        let why = replica.get("/api/v1/why/node/n1").await.body["node"]["drain"].take();
        [named, plain, why].map(|status| status["eta_seconds"].is_number())
    };
    assert_eq!(has_estimate().await, [true; 3]);
    let set = replica
        .post("/api/v1/nodes/n2/maintenance", json!({"for": "1h"}))
        .await;
    assert_eq!(set.status, 200, "{set:?}");
    assert_eq!(has_estimate().await, [false; 3], "running, in maintenance");
    replica.expire("n2").await;
    assert_eq!(has_estimate().await, [false; 3], "stopped");
}

#[tokio::test(flavor = "multi_thread")]
async fn decommission_needs_only_as_many_nodes_as_the_chunks() {
    let replica = start().await;
    replica.register_nodes(&["n1", "n2"]).await;
    replica
        .post("/api/v1/policies", json!({"prefix": "few*", "copies": 2}))
        .await;
    let chunks: Vec<String> = (0..2_500).map(|number| format!("c{number}")).collect();
    let chunks: Vec<&str> = chunks.iter().map(String::as_str).collect();
    assert_eq!(replica.register_file("few", &chunks).await.status, 201);
    store(&replica, "c0").await;
    replica.register_node("n3").await;
    // This chunk is not on the first page. It does not count until it is stored.
    assert_eq!(replica.register_file("other", &["z"]).await.status, 201);
    let started = replica.post_nothing("/api/v1/nodes/n1/decommission").await;
    assert_eq!(started.status, 200, "{started:?}");
    replica.post_nothing("/api/v1/nodes/n1/cancel-drain").await;

    store(&replica, "z").await;
    assert_eq!(
        replica.post_nothing("/api/v1/nodes/n1/decommission").await.status,
        409
    );
    let started = replica.post_nothing("/api/v1/nodes/n1/drain").await;
    assert!(
        text(&started.body["message"]).contains("need 3 copies"),
        "{started:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_names_the_node_whose_maintenance_it_waits_for() {
    let (replica, nodes) = with_nodes(4).await;
    add(&replica, "c", &["n1", "n2", "n3", "n4"].map(str::to_owned)).await;
    let drain = format!("/api/v1/nodes/{}/drain", nodes[0]);
    assert_eq!(replica.post_nothing(&drain).await.status, 200);
    let maintenance = format!("/api/v1/nodes/{}/maintenance", nodes[1]);
    assert_eq!(replica.post(&maintenance, json!({"for": "1h"})).await.status, 200);
    let status = replica.get(&format!("{drain}?chunks=1")).await.body;
    let expected = format!("until the maintenance of {} ends", nodes[1]);
    assert!(
        text(&status["chunks"][0]["reason"]).contains(&expected),
        "{status}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_two_simultaneous_drains_reports_the_shortage() {
    let (replica, nodes) = with_nodes(4).await;
    let both = async |verb: &str| {
        let [one, other] = [0, 1].map(|at| format!("/api/v1/nodes/{}/{verb}", nodes[at]));
        let (one, other) = tokio::join!(replica.post_nothing(&one), replica.post_nothing(&other));
        assert!(one.status == 200 && other.status == 200, "{one:?} {other:?}");
        format!("{} {}", one.body, other.body)
    };
    for _ in 0..10 {
        let answers = both("drain").await;
        assert!(answers.contains("cannot finish"), "{answers}");
        both("cancel-drain").await;
    }
}
