//! Draining and decommissioning of nodes.

use serde_json::json;
use zephyrfs_coordinator::service::Repair;
use zephyrfs_core::encoding::Version;

use crate::operations::{add, repair_until, store, text, with_nodes};
use crate::server::Server;

#[tokio::test(flavor = "multi_thread")]
async fn impossible_drain_is_rejected_unless_forced() {
    let (server, _) = with_nodes(3).await;
    let path = "/api/v1/nodes/n1/decommission";
    for refused in [
        server.post_nothing(path).await,
        server.post(path, json!({"force": null})).await,
    ] {
        assert_eq!(
            (refused.status.as_u16(), &refused.body["success"]),
            (409, &json!(false))
        );
        let message = text(&refused.body["message"]);
        assert!(
            message.contains("it has chunks that need 3 copies on different nodes")
                && message.contains("only 2 nodes would be left"),
            "{message}"
        );
    }
    server
        .post(path, json!({"force": "yes"}))
        .await
        .assert_error(400, "force: ");
    server
        .get("/api/v1/nodes/n1/drain")
        .await
        .assert_error(409, "node n1 ");
    assert!(server.get("/api/v1/nodes/n1").await.body.get("drained").is_none());

    let forced = server
        .post("/api/v1/nodes/n1/drain", json!({"force": true}))
        .await;
    assert_eq!(
        (forced.status.as_u16(), &forced.body["status"]),
        (200, &json!("draining"))
    );
    let status = server.get("/api/v1/nodes/n1/drain?chunks=5").await.body;
    assert_eq!(text(&status["since"]).len(), 24);
    let reason = text(&status["chunks"][0]["reason"]);
    assert!(
        reason.starts_with("no node can take a copy: ") && reason.contains("3 x it already holds the chunk"),
        "{reason}"
    );
    let expected = json!({
        "node_id": "n1", "status": "draining", "progress_percent": 0.0, "copies_left": 1, "bytes_left": 1_000,
        "copies_at_start": 1, "bytes_at_start": 1_000, "since": status["since"], "eta_seconds": null, "then": "stay",
        "drained": false, "drained_at": null, "chunks": [{"chunk_id": "c", "reason": reason}],
    });
    assert_eq!(status, expected);
    assert_eq!(server.get("/api/v1/nodes/n1").await.body["drained"], false);
    server
        .get("/api/v1/nodes/n1/drain?chunks=101")
        .await
        .assert_error(400, "chunks: must be a whole number from 0 to 100, got \"101\"");
    assert_eq!(server.get("/api/v1/nodes/n1/drain?chunks=100").await.status, 200);

    let cancelled = server.post_nothing("/api/v1/nodes/n1/cancel-drain").await;
    assert_eq!(
        (cancelled.status.as_u16(), &cancelled.body["status"]),
        (200, &json!("active"))
    );
    let again = server.post_nothing("/api/v1/nodes/n1/cancel-drain").await;
    assert_eq!(
        (again.status.as_u16(), &again.body["success"]),
        (409, &json!(false))
    );
    server
        .get("/api/v1/nodes/unknown/drain")
        .await
        .assert_error(404, "node unknown");
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_that_is_expected_on_a_faulty_node_counts_as_left() {
    let server = Server::start().await;
    for node in ["n1", "n2", "n3"] {
        server.register_node(node).await;
    }
    assert_eq!(server.register_file("f", &["c"]).await.status, 201);
    add(&server, "c", &["n2".to_owned()]).await;
    let faulty = json!({
        "node_id": "n1", "addresses": ["n1:9000"], "storage_capacity": 0, "capabilities": {"disk-fault": "missing"},
    });
    assert_eq!(server.post("/api/v1/nodes/register", faulty).await.status, 200);
    assert_eq!(server.post_nothing("/api/v1/nodes/n1/drain").await.status, 200);
    let drain = server.get("/api/v1/nodes/n1/drain?chunks=1").await.body;
    assert!(
        text(&drain["obstacle"]).contains("missing or read-only"),
        "{drain}"
    );
    assert!(
        drain["copies_at_start"] == 1 && drain["copies_left"] == 1 && drain["chunks"][0]["chunk_id"] == "c",
        "{drain}"
    );
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_moves_all_copies_until_node_can_be_switched_off() {
    let (server, nodes) = with_nodes(4).await;
    let leaving = &nodes[0];
    let started = server
        .post_nothing(&format!("/api/v1/nodes/{leaving}/drain"))
        .await;
    assert_eq!(started.status, 200, "{started:?}");
    let mut repair = Repair::default();
    let path = format!("/api/v1/nodes/{leaving}/drain?chunks=9");
    let status = repair_until(&server, &mut repair, &path, |_, body| {
        body["chunks"][0]["reason"]
            .as_str()
            .is_some_and(|reason| reason.contains("is assigned"))
    });
    let status = status.await;
    let other = ["n1", "n2", "n3", "n4"].map(str::to_owned);
    let other = other.iter().find(|id| !nodes.contains(id)).unwrap();
    let expected = format!("node {other} is assigned to fetch a copy (attempt 1)");
    assert_eq!(status["chunks"], json!([{"chunk_id": "c", "reason": expected}]));

    let tasks = server.get("/api/v1/tasks").await.body["items"].clone();
    assert_eq!(
        (&tasks[0]["class"], &tasks[0]["node_id"]),
        (&json!("drain"), &json!(other))
    );
    let task = text(&tasks[0]["id"]).to_owned();
    let why = server.get(&format!("/api/v1/why/task/{task}")).await.body;
    let summary = text(&why["summary"]);
    assert!(
        summary.contains(&format!("tells node {other} to replicate chunk c")) && summary.contains("draining"),
        "{summary}"
    );
    assert!(text(&why["obstacles"][0]).contains("next heartbeat"), "{why}");
    assert_eq!(why["chunk"]["class"], "drain");
    assert_eq!(why["node"]["status"], "active");
    assert_eq!(why["events"][0]["change"], "made");

    add(&server, "c", std::slice::from_ref(other)).await;
    let done = repair_until(&server, &mut repair, &path, |_, body| body["drained"] == true).await;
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
        server.get(&format!("/api/v1/nodes/{leaving}")).await.body["drained"],
        true
    );
    let why = server.get(&format!("/api/v1/why/node/{leaving}")).await.body;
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
    let finished = server.get(&format!("/api/v1/why/task/{task}")).await;
    finished.assert_error(
        404,
        &format!("task {task} no longer exists: it was to replicate chunk c"),
    );
    assert!(
        text(&finished.body["details"]).contains("was ended at"),
        "{finished:?}"
    );
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn decommissioned_node_is_unregistered_when_empty() {
    let server = Server::start().await;
    server.register_node("n1").await;
    let started = server.post("/api/v1/nodes/n1/decommission", json!({})).await;
    assert_eq!(started.status, 200, "{started:?}");
    let drain = server.get("/api/v1/nodes/n1/drain").await.body;
    assert_eq!(
        (&drain["then"], &drain["progress_percent"]),
        (&json!("remove"), &json!(100.0))
    );
    let mut repair = Repair::default();
    let path = "/api/v1/nodes/n1/drain?chunks=9";
    let done = repair_until(&server, &mut repair, path, |_, body| body["status"] == "inactive").await;
    let expected = json!({
        "node_id": "n1", "status": "inactive", "progress_percent": 100.0, "copies_left": 0, "bytes_left": 0,
        "copies_at_start": 0, "bytes_at_start": 0, "since": done["since"], "eta_seconds": 0, "then": "remove",
        "drained": true, "drained_at": done["drained_at"], "chunks": [],
    });
    assert_eq!(done, expected);
    assert_eq!(text(&done["drained_at"]).len(), 24);
    let why = server.get("/api/v1/why/node/n1").await.body;
    assert_eq!(why["node"]["wanted"], "removed");
    assert!(
        text(&why["obstacles"][0]).contains("it was unregistered"),
        "{why}"
    );

    // After it registers again, the node stays drained and can still be switched off.
    server.register_node("n1").await;
    let again = server.get(path).await.body;
    assert_eq!(
        (&again["status"], &again["then"], &again["drained"]),
        (&json!("draining"), &json!("stay"), &json!(true))
    );
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_unregistered_during_drain_has_no_drain_status() {
    let (server, nodes) = with_nodes(4).await;
    let leaving = &nodes[0];
    for verb in ["decommission", "unregister"] {
        let path = format!("/api/v1/nodes/{leaving}/{verb}");
        assert_eq!(server.post_nothing(&path).await.status, 200, "{verb}");
    }
    server
        .get(&format!("/api/v1/nodes/{leaving}/drain"))
        .await
        .assert_error(404, &format!("node {leaving} was unregistered"));
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_without_enough_nodes_starts_and_reports_the_shortage() {
    let (server, _) = with_nodes(3).await;
    let started = server.post_nothing("/api/v1/nodes/n1/drain").await;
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
    let forced = server
        .post("/api/v1/nodes/n2/decommission", json!({"force": true}))
        .await;
    assert!(
        text(&forced.body["message"]).ends_with(&shortage(1)),
        "{forced:?}"
    );

    // The last node in service is rejected for a different reason.
    server
        .post("/api/v1/nodes/n2/drain", json!({"force": true}))
        .await;
    let refused = server.post_nothing("/api/v1/nodes/n3/drain").await;
    assert_eq!(refused.status, 409, "{refused:?}");
    assert_eq!(
        text(&refused.body["message"]),
        "node n3 is not drained: no other node is in service; add nodes or return some to service, or use force to drain it anyway"
    );

    // With enough other nodes, the message reports no shortage.
    let cancelled = server.post_nothing("/api/v1/nodes/n2/cancel-drain").await;
    assert_eq!(cancelled.body["status"], "active");
    server.register_node("n4").await;
    let started = server.post_nothing("/api/v1/nodes/n1/drain").await;
    assert_eq!(
        started.body["message"],
        "Drain started; the node's status is draining"
    );
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_drain_request_succeeds_after_another_node_fails() {
    let (server, nodes) = with_nodes(4).await;
    let decommission = async |node: &str| {
        let path = format!("/api/v1/nodes/{node}/decommission");
        server.post(&path, json!({})).await.status.as_u16()
    };
    assert_eq!(decommission(&nodes[0]).await, 200);
    server.expire(&nodes[1]).await;
    assert_eq!(decommission(&nodes[0]).await, 200);
    assert_eq!(
        decommission(&nodes[2]).await,
        409,
        "a drain of another node must be rejected"
    );
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_warns_if_the_other_nodes_speak_another_protocol() {
    let (server, _) = with_nodes(3).await;
    let node = json!({
        "node_id": "new", "addresses": ["new:9000"], "storage_capacity": 1_000_000_000,
        "capabilities": {"chunks-http": "1"},
    });
    assert!(
        server
            .post("/api/v1/nodes/register", node)
            .await
            .status
            .is_success()
    );
    let started = server.post_nothing("/api/v1/nodes/new/drain").await;
    let warning = "WARNING: only 0 other nodes in service have the capability chunks-http";
    assert!(text(&started.body["message"]).contains(warning), "{started:?}");
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_has_no_remaining_time_if_no_node_can_take_a_chunk() {
    let (server, _) = with_nodes(3).await;
    server.register_file("g", &["d"]).await;
    store(&server, "d").await;
    server
        .post("/api/v1/nodes/n1/drain", json!({"force": true}))
        .await;
    let removal = json!({"node_ids": ["n1"], "operation": "remove"});
    server.put("/api/v1/chunks/d/locations", removal).await;
    let status = server.get("/api/v1/nodes/n1/drain?chunks=5").await.body;
    assert_eq!(status["progress_percent"], 50.0, "{status}");
    assert_eq!(status["eta_seconds"], json!(null));
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_has_no_remaining_time_while_it_waits_for_another_node() {
    let (server, _) = with_nodes(4).await;
    server.register_file("g", &["d"]).await;
    for chunk in ["c", "d"] {
        crate::operations::add(&server, chunk, &["n1", "n2", "n3", "n4"].map(str::to_owned)).await;
    }
    server.post_nothing("/api/v1/nodes/n1/drain").await;
    let removal = json!({"node_ids": ["n1"], "operation": "remove"});
    server.put("/api/v1/chunks/d/locations", removal).await;
    let has_estimate = async || {
        let named = server.get("/api/v1/nodes/n1/drain?chunks=1").await.body;
        let plain = server.get("/api/v1/nodes/n1/drain").await.body;
        let why = server.get("/api/v1/why/node/n1").await.body["node"]["drain"].take();
        [named, plain, why].map(|status| status["eta_seconds"].is_number())
    };
    assert_eq!(has_estimate().await, [true; 3]);
    let set = server
        .post("/api/v1/nodes/n2/maintenance", json!({"for": "1h"}))
        .await;
    assert_eq!(set.status, 200, "{set:?}");
    assert_eq!(has_estimate().await, [false; 3], "running, in maintenance");
    server.expire("n2").await;
    assert_eq!(has_estimate().await, [false; 3], "stopped");
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_does_not_rely_on_a_draining_node_before_the_data_version_rises() {
    let server = Server::start_with(|settings| settings.version = Version(12)).await;
    for node in ["n1", "n2"] {
        let body = json!({"node_id": node, "addresses": [format!("{node}:1")], "storage_capacity": 1_000_000_000, "capabilities": {"chunks-http": "1"}});
        server.post("/api/v1/nodes/register", body).await;
    }
    let hash = "a".repeat(64);
    let upload = json!({"file_id": "f", "file_name": "f", "file_size": 5, "file_hash": hash, "chunks": [{"hash": hash, "size": 5}]});
    let begun = server.post("/api/v1/uploads", json!({"uploads": [upload]})).await;
    assert_eq!(store(&server, &hash).await.len(), 2, "{begun:?}");
    assert_eq!(server.post_nothing("/api/v1/nodes/n1/drain").await.status, 200);
    let commit = async |copies: u32| {
        let upload =
            json!({"file_id": "f", "upload_id": begun.body["results"][0]["upload_id"], "copies": copies});
        server
            .post("/api/v1/uploads/commit", json!({"uploads": [upload]}))
            .await
            .body["results"][0]
            .take()
    };
    assert_eq!(commit(2).await["refusal"]["error"], "too few copies");
    assert_eq!(commit(1).await["outcome"], "new");
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn decommission_needs_only_as_many_nodes_as_the_chunks() {
    let server = Server::start().await;
    for node in ["n1", "n2"] {
        server.register_node(node).await;
    }
    server
        .post("/api/v1/policies", json!({"prefix": "few", "copies": 2}))
        .await;
    let chunks: Vec<String> = (0..2_500).map(|number| format!("c{number}")).collect();
    let chunks: Vec<&str> = chunks.iter().map(String::as_str).collect();
    assert_eq!(server.register_file("few", &chunks).await.status, 201);
    store(&server, "c0").await;
    server.register_node("n3").await;
    // This chunk is not on the first page. It does not count until it is stored.
    assert_eq!(server.register_file("other", &["z"]).await.status, 201);
    let started = server.post_nothing("/api/v1/nodes/n1/decommission").await;
    assert_eq!(started.status, 200, "{started:?}");
    server.post_nothing("/api/v1/nodes/n1/cancel-drain").await;

    store(&server, "z").await;
    assert_eq!(
        server.post_nothing("/api/v1/nodes/n1/decommission").await.status,
        409
    );
    let started = server.post_nothing("/api/v1/nodes/n1/drain").await;
    assert!(
        text(&started.body["message"]).contains("need 3 copies"),
        "{started:?}"
    );
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_names_the_node_whose_maintenance_it_waits_for() {
    let (server, nodes) = with_nodes(4).await;
    add(&server, "c", &["n1", "n2", "n3", "n4"].map(str::to_owned)).await;
    let drain = format!("/api/v1/nodes/{}/drain", nodes[0]);
    assert_eq!(server.post_nothing(&drain).await.status, 200);
    let maintenance = format!("/api/v1/nodes/{}/maintenance", nodes[1]);
    assert_eq!(server.post(&maintenance, json!({"for": "1h"})).await.status, 200);
    let status = server.get(&format!("{drain}?chunks=1")).await.body;
    let expected = format!("until the maintenance of {} ends", nodes[1]);
    assert!(
        text(&status["chunks"][0]["reason"]).contains(&expected),
        "{status}"
    );
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_two_simultaneous_drains_reports_the_shortage() {
    let (server, nodes) = with_nodes(4).await;
    let both = async |verb: &str| {
        let [one, other] = [0, 1].map(|at| format!("/api/v1/nodes/{}/{verb}", nodes[at]));
        let (one, other) = tokio::join!(server.post_nothing(&one), server.post_nothing(&other));
        assert!(one.status == 200 && other.status == 200, "{one:?} {other:?}");
        format!("{} {}", one.body, other.body)
    };
    for _ in 0..10 {
        let answers = both("drain").await;
        assert!(answers.contains("cannot finish"), "{answers}");
        both("cancel-drain").await;
    }
    server.end().await;
}
