//! Health of files, the check before nodes stop, problems, and an operator's decisions.

use std::time::Duration;

use serde_json::{Value, json};
use zephyrfs_coordinator::service::Repair;
use zephyrfs_proto::coordinator::HeldChunk;

use super::start;
use crate::harness::Replica;
use crate::harness::requests::plain;
use crate::harness::rest::{column, text};
use crate::repair::{add, repair_until, with_nodes};

async fn until_problems(replica: &Replica, repair: &mut Repair, kinds: &[&str]) {
    repair_until(replica, repair, "/api/v1/repair", |_, body| {
        column(&body["problems"], "kind") == kinds
    })
    .await;
}

async fn report(replica: &Replica, node: &str, chunk: &str) {
    let chunk = HeldChunk {
        chunk_id: chunk.to_owned(),
        hash: format!("hash of {chunk}"),
        size: 1_000,
        ..HeldChunk::default()
    };
    let reported = replica
        .service
        .copies
        .report_chunks(node.to_owned(), vec![chunk], plain());
    reported.await.unwrap();
}

async fn register(replica: &Replica, id: &str, address: &str, capabilities: Value) {
    let body = json!({"node_id": id, "addresses": [address], "storage_capacity": 1_000_000_000, "capabilities": capabilities});
    assert_eq!(replica.post("/api/v1/nodes/register", body).await.status, 200);
}

/// Asserts that nodes cannot be stopped, and returns the files at risk.
async fn refused(replica: &Replica, query: &str, reason: &str) -> Value {
    let check = replica.get(&format!("/api/v1/ok-to-stop?{query}")).await.body;
    assert!(
        check["ok"] == false && check["reasons"].to_string().contains(reason),
        "{check}"
    );
    check["files"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn fsck_and_why_name_each_condition() {
    let (replica, _) = with_nodes(3).await;
    assert_eq!(
        replica.get("/api/v1/fsck").await.body["items"][0]["health"],
        "healthy"
    );
    let conditions = ["degraded", "lost", "unavailable", "unconfirmed"];
    for name in conditions {
        replica.register_file(&format!("x-{name}"), &["c", name]).await;
    }
    add(&replica, "degraded", &["n2".to_owned()]).await;
    for (chunk, removed) in [
        ("lost", json!(["n1", "n2", "n3"])),
        ("unavailable", json!(["n2", "n3"])),
    ] {
        add(&replica, chunk, &["n1", "n2", "n3"].map(str::to_owned)).await;
        let body = json!({"node_ids": removed, "operation": "remove"});
        replica
            .put(&format!("/api/v1/chunks/{chunk}/locations"), body)
            .await;
    }
    replica.expire("n1").await;
    let page = replica.get("/api/v1/fsck?prefix=x-").await.body;
    assert_eq!(column(&page["items"], "health"), conditions);
    for name in conditions {
        let why = replica.get(&format!("/api/v1/why/file/x-{name}")).await.body;
        assert!(
            text(&why["summary"]).starts_with(&format!("File x-{name} is {name}")),
            "{why}"
        );
    }
    let response = replica.get("/api/v1/why/file/y").await;
    response.assert_error(404, "file y");
    let kinds = [
        "files_lost",
        "files_unavailable",
        "nodes_dead",
        "too_few_nodes",
        "files_degraded",
        "files_unconfirmed",
    ];
    until_problems(&replica, &mut Repair::default(), &kinds).await;
    let metrics = replica.metrics().await;
    for line in [
        r#"coordinator_problems{kind="files_lost",severity="critical"} 1"#,
        r#"coordinator_files_at_risk{health="lost"} 1"#,
        "coordinator_chunks_without_source 2",
    ] {
        assert!(metrics.contains(line), "{line}: {metrics}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn fsck_page_ends_after_a_large_file() {
    let (replica, _) = with_nodes(1).await;
    let chunks: Vec<_> = (0..5_000).map(|number| number.to_string()).collect();
    replica
        .register_file("big", &chunks.iter().map(String::as_str).collect::<Vec<_>>())
        .await;
    let first = replica.get("/api/v1/fsck").await.body;
    assert_eq!(column(&first["items"], "file_id"), ["big"]);
    let path = format!("/api/v1/fsck?page_token={}", text(&first["next_page_token"]));
    let last = replica.get(&path).await.body;
    assert_eq!(column(&last["items"], "file_id"), ["f"]);
    assert!(last["next_page_token"].is_null());
}

#[tokio::test(flavor = "multi_thread")]
async fn maintenance_of_the_last_copy_warns_and_all_its_files_are_listed() {
    let (replica, _) = with_nodes(3).await;
    replica.register_file("same", &["c"]).await;
    for (node, warns) in [("n1", false), ("n2", false), ("n3", true)] {
        let set = replica
            .post(&format!("/api/v1/nodes/{node}/maintenance"), json!({"for": "1h"}))
            .await;
        assert_eq!(
            text(&set.body["message"]).contains("unreadable"),
            warns,
            "{set:?}"
        );
    }
    assert_eq!(
        refused(&replica, "node_ids=n3", "in maintenance").await,
        json!(["f", "same"])
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn any_doubt_forbids_a_stop() {
    let replica = start().await;
    register(&replica, "a", "host:1", json!({"zone": "east"})).await;
    register(&replica, "twin", "http://HOST:1/", json!({})).await;
    register(&replica, "b", "host:2", json!({})).await;
    replica.register_file("f", &["c"]).await;
    assert_eq!(
        refused(&replica, "zone=east", "never confirmed").await,
        json!(["f"])
    );
    add(&replica, "c", &["a", "twin"].map(str::to_owned)).await;
    refused(&replica, "node_ids=a", "same address").await;
    add(&replica, "c", &["b".to_owned()]).await;
    assert_eq!(replica.get("/api/v1/ok-to-stop?zone=east").await.body["ok"], true);
    report(&replica, "a", "stray").await;
    assert_eq!(refused(&replica, "node_ids=a", "unknown chunks").await, json!([]));
    register(&replica, "b", "host:2", json!({})).await;
    refused(&replica, "zone=east&node_ids=twin", "unproven").await;
    replica.expire("b").await;
    refused(&replica, "zone=east&node_ids=twin", "inactive").await;
    for (query, status, details) in [
        ("", 400, "node_ids"),
        ("zone=eats", 400, "zone"),
        ("node_ids=a&zones=east", 400, "zones"),
        ("node_ids=x", 404, "node x"),
    ] {
        let response = replica.get(&format!("/api/v1/ok-to-stop?{query}")).await;
        response.assert_error(status, details);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pause_and_disk_fault_are_problems() {
    let (replica, _) = with_nodes(3).await;
    let mut repair = Repair::default();
    until_problems(&replica, &mut repair, &[]).await;
    replica.post_nothing("/api/v1/repair/pause").await;
    let released = replica.post_nothing("/api/v1/repair/release").await.body;
    assert!(
        text(&released["message"]).starts_with("Repair is paused"),
        "{released}"
    );
    register(&replica, "n4", "n4:1", json!({"disk-fault": "read-only"})).await;
    until_problems(&replica, &mut repair, &["repair_paused", "disk_fault"]).await;
    let why = replica.get("/api/v1/why/node/n4").await.body;
    assert!(text(&why["summary"]).contains("read-only"), "{why}");
    replica.post_nothing("/api/v1/repair/resume").await;
    until_problems(&replica, &mut repair, &["disk_fault"]).await;
    for (rate, status, shown) in [(9, 200, 9), (-1, 400, 9), (0, 200, 0)] {
        let set = replica
            .post("/api/v1/repair/throttle", json!({"bytes_per_second": rate}))
            .await;
        assert_eq!(set.status, status);
        assert_eq!(
            replica.get("/api/v1/repair").await.body["throttle_bytes_per_second"],
            shown
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn under_replication_is_a_warning_after_the_repair_delay() {
    let replica = Replica::start_with(|settings| {
        settings.clock_runs = true;
        settings.policy.repair_delay = Duration::from_millis(1);
    })
    .await;
    replica.register_node("n1").await;
    replica.register_file("f", &["c"]).await;
    add(&replica, "c", &["n1".to_owned()]).await;
    until_problems(
        &replica,
        &mut Repair::default(),
        &["under_replicated", "too_few_nodes"],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn approval_covers_only_the_chunks_shown() {
    let (replica, _) = with_nodes(3).await;
    until_problems(&replica, &mut Repair::default(), &[]).await;
    report(&replica, "n1", "shown").await;
    let shown = replica.get("/api/v1/deletions").await.body;
    replica.advance_clock(Duration::from_millis(1));
    report(&replica, "n1", "later").await;
    // A time in the future does not approve chunks in advance either.
    for (as_of, waiting) in [(&shown["as_of"], 1), (&json!(i64::MAX), 0)] {
        let approved = replica
            .post_nothing(&format!("/api/v1/deletions/approve?as_of={as_of}"))
            .await;
        assert!(
            text(&approved.body["message"]).starts_with("1 unknown"),
            "{approved:?}"
        );
        assert_eq!(
            replica.get("/api/v1/deletions").await.body["waiting"]["chunks"],
            waiting
        );
    }
    report(&replica, "n1", "last").await;
    assert_eq!(
        replica.get("/api/v1/deletions").await.body["waiting"]["chunks"],
        1
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn decision_about_unknown_chunks_ends_the_warning() {
    for decision in ["approve", "keep"] {
        let (replica, _) = with_nodes(3).await;
        until_problems(&replica, &mut Repair::default(), &[]).await;
        report(&replica, "n1", "unknown").await;
        let mut repair = Repair::default();
        // After the second pass, the next one is due later than a test waits.
        for _ in 0..3 {
            until_problems(&replica, &mut repair, &["unknown_chunks"]).await;
        }
        assert_eq!(
            replica
                .post_nothing(&format!("/api/v1/deletions/{decision}"))
                .await
                .status,
            200
        );
        until_problems(&replica, &mut repair, &[]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_of_an_empty_node_is_blocked_once_a_chunk_arrives() {
    let replica = start().await;
    let nodes = ["n1", "n2", "n3"].map(str::to_owned);
    for node in &nodes {
        register(&replica, node, &format!("{node}:1"), json!({"chunks-http": "1"})).await;
    }
    replica.register_file("f", &["c"]).await;
    let started = replica.post_nothing("/api/v1/nodes/n1/drain").await;
    assert_eq!(
        started.body["message"],
        "Drain started; the node's status is draining"
    );
    add(&replica, "c", &nodes).await;
    repair_until(&replica, &mut Repair::default(), "/api/v1/repair", |_, body| {
        body["problems"].to_string().contains("drains_blocked")
    })
    .await;
}
