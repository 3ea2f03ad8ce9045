//! Prometheus metrics.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use zephyrfs_coordinator::jobs::{Expiry, Job as _};
use zephyrfs_coordinator::service::Repair;

use crate::harness::{Replica, TIMEOUT};
use crate::repair::{repair_until, with_nodes};

#[tokio::test(flavor = "multi_thread")]
async fn requests_and_commands_are_counted_with_bounded_labels() {
    let replica = Replica::start().await;
    replica.register_node("n1").await;
    replica.register_node("n2").await;
    replica.post_nothing("/api/v1/nodes/n2/drain").await;
    replica.register_file("f1", &["c1", "c2"]).await;
    replica.post("/api/v1/nodes/n1/heartbeat", json!({})).await;
    for path in ["/api/v1/nodes/one", "/api/v1/nodes/two", "/nowhere", "/elsewhere"] {
        replica.get(path).await;
    }
    let text = replica.metrics().await;
    for line in [
        "coordinator_nodes_total{status=\"active\"} 1",
        "coordinator_nodes_total{status=\"draining\"} 1",
        "coordinator_nodes_total{status=\"inactive\"} 0",
        "coordinator_files_total 1",
        "coordinator_chunks_total 2",
        "coordinator_unreferenced_chunks 0",
        "coordinator_is_leader 1",
        "coordinator_heartbeats_received_total 1",
        "coordinator_api_requests_total{api=\"rest\",code=\"200\",method=\"POST /api/v1/nodes/register\"} 2",
        "coordinator_api_requests_total{api=\"rest\",code=\"404\",method=\"GET /api/v1/nodes/{id}\"} 2",
        "coordinator_api_requests_total{api=\"rest\",code=\"404\",method=\"unmatched\"} 2",
        "coordinator_api_request_duration_seconds_count{api=\"rest\",method=\"POST /api/v1/files/register\"} 1",
        "coordinator_commands_total{command=\"register_node\",outcome=\"applied\"} 2",
        "coordinator_commands_total{command=\"register_file\",outcome=\"applied\"} 1",
        concat!(
            "coordinator_build_info{version=\"",
            env!("CARGO_PKG_VERSION"),
            "\"} 1"
        ),
    ] {
        assert_lines(&text, &[line]);
    }
    let applied = replica.get("/api/v1/cluster").await.body["applied_index"]
        .as_u64()
        .unwrap();
    let shown: u64 = value(&text, "coordinator_applied_index");
    assert!(shown > 0 && shown <= applied);
    #[cfg(target_os = "linux")]
    assert!(value::<f64>(&text, "process_resident_memory_bytes") > 1e6);
    #[cfg(target_os = "linux")]
    assert!(value::<u64>(&text, "process_open_fds") > 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn unregistered_nodes_are_counted_apart_from_inactive_ones() {
    let replica = Replica::start().await;
    let nodes = ["n1", "n2"];
    for node in nodes {
        replica.register_node(node).await;
        replica.expire(node).await;
    }
    for (removed, node) in (1..).zip(nodes) {
        let unregister = format!("/api/v1/nodes/{node}/unregister");
        assert_eq!(replica.post_nothing(&unregister).await.status, 200);
        let expected = [
            format!("coordinator_nodes_total{{status=\"removed\"}} {removed}"),
            format!("coordinator_nodes_total{{status=\"inactive\"}} {}", 2 - removed),
        ];
        let counted = async {
            loop {
                let text = replica.metrics().await;
                if expected
                    .iter()
                    .all(|line| text.lines().any(|found| found == line))
                {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, counted)
            .await
            .expect("the nodes are counted");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_of_requests_and_jobs_are_counted() {
    let replica = Replica::start().await;
    replica.register_node("n1").await;
    let inactive_after = Duration::from_millis(1);
    let mut expiry = Expiry::new(Arc::clone(&replica.service.nodes), inactive_after);
    for led_for in 0..3 {
        replica.advance_clock(10 * inactive_after);
        expiry.run(led_for * 10 * inactive_after).await.unwrap();
    }
    let text = replica.metrics().await;
    for command in ["register_node", "expire_nodes"] {
        let line = format!("coordinator_commands_total{{command=\"{command}\",outcome=\"applied\"}} 1");
        assert_lines(&text, &[&line]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_metric_has_one_help_text() {
    let replica = Replica::start().await;
    replica.register_node("n1").await;
    let text = replica.metrics().await;
    let mut types = std::collections::BTreeMap::new();
    let mut helped = std::collections::BTreeSet::new();
    for line in text.lines() {
        if let Some(rest) = line.strip_prefix("# HELP ") {
            let (name, help) = rest.split_once(' ').unwrap();
            assert!(help.ends_with('.') && help.len() > 5, "{line}");
            assert!(helped.insert(name), "duplicate help: {name}");
        } else if let Some(rest) = line.strip_prefix("# TYPE ") {
            let (name, kind) = rest.split_once(' ').unwrap();
            types.insert(name, kind);
        } else {
            let name = line.split(['{', ' ']).next().unwrap();
            let known = [
                name,
                name.trim_end_matches("_bucket"),
                name.trim_end_matches("_sum"),
                name.trim_end_matches("_count"),
            ];
            assert!(
                known.iter().any(|name| types.contains_key(name)),
                "no type: {line}"
            );
        }
    }
    const LEGACY: [&str; 3] = [
        "coordinator_nodes_total",
        "coordinator_files_total",
        "coordinator_chunks_total",
    ];
    for (name, kind) in types {
        assert!(helped.contains(name), "no help: {name}");
        let ends = name.ends_with("_total");
        assert!(
            ends == (kind == "counter") || LEGACY.contains(&name),
            "{name} is a {kind}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn documentation_lists_every_metric() {
    // A metric with labels appears once it has a value, so the test needs an event of each kind.
    let (replica, nodes) = with_nodes(4).await;
    let mut repair = Repair::default();
    let path = format!("/api/v1/nodes/{}/drain", nodes[0]);
    assert_eq!(replica.post_nothing(&path).await.status, 200);
    let is_assigned = |_, body: &Value| {
        let reason = body["chunks"][0]["reason"].as_str();
        reason.is_some_and(|reason| reason.contains("is assigned"))
    };
    repair_until(&replica, &mut repair, &format!("{path}?chunks=1"), is_assigned).await;
    let is_over = |_, body: &Value| body["report"]["last_pass"]["chunks"] == 1;
    repair_until(&replica, &mut repair, "/api/v1/repair", is_over).await;

    let text = replica.metrics().await;
    let types = text.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    let names: Vec<&str> = types.filter_map(|line| line.split(' ').next()).collect();
    for shown in [
        "coordinator_repair_braked",
        "coordinator_repair_bytes_total",
        "coordinator_chunks_by_copies",
        "coordinator_repair_waiting_chunks",
        "coordinator_drain_remaining_copies",
    ] {
        assert!(names.contains(&shown), "{shown}: {text}");
    }
    let page = include_str!("../../../../docs/reference/metrics.md");
    for name in names.iter().filter(|name| name.starts_with("coordinator_")) {
        assert!(page.contains(&format!("`{name}`")), "{name}");
    }
}

fn value<T: std::str::FromStr>(text: &str, name: &str) -> T {
    let line = text
        .lines()
        .find(|line| line.split(' ').next() == Some(name))
        .unwrap();
    line.split(' ')
        .nth(1)
        .and_then(|value| value.parse().ok())
        .unwrap()
}

#[track_caller]
fn assert_lines(text: &str, lines: &[&str]) {
    for line in lines {
        assert!(
            text.lines().any(|found| found == *line),
            "no line {line:?} in:\n{text}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_reports_members_without_lag() {
    let replica = Replica::scripted().await;
    let text = replica.metrics().await;
    assert_lines(
        &text,
        &[
            "coordinator_is_leader 0",
            "coordinator_has_leader 1",
            "coordinator_term 3",
            "coordinator_members{role=\"voter\"} 3",
            "coordinator_members{role=\"learner\"} 1",
            "coordinator_healthy_members 3",
            "coordinator_failure_tolerance 1",
            "coordinator_leader_changes_total 0",
            "coordinator_leader_stalled_seconds 0",
            "coordinator_leader_stalls_total 0",
        ],
    );
    assert!(!text.contains("coordinator_replication_lag_entries{"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_reports_replication_lag() {
    let replica = Replica::scripted().await;
    replica.metrics().await;
    replica.configure(|script| {
        script.leader = Some("a");
        script.term = 4;
        script.stalled = Some(Duration::from_millis(1_500));
    });
    let text = replica.metrics().await;
    assert_lines(
        &text,
        &[
            "coordinator_is_leader 1",
            "coordinator_leader_changes_total 1",
            "coordinator_leader_stalled_seconds 1.5",
            "coordinator_leader_stalls_total 2",
            "coordinator_member_healthy{member=\"a\"} 1",
            "coordinator_member_healthy{member=\"c\"} 0",
            "coordinator_replication_lag_entries{member=\"a\"} 0",
            "coordinator_replication_lag_entries{member=\"b\"} 2",
            "coordinator_replication_lag_entries{member=\"c\"} 40",
            "coordinator_replication_lag_entries{member=\"d\"} 900",
        ],
    );
    replica.configure(|script| script.leader = None);
    let text = replica.metrics().await;
    assert_lines(
        &text,
        &[
            "coordinator_is_leader 0",
            "coordinator_has_leader 0",
            "coordinator_leader_changes_total 1",
        ],
    );
    // The lag is removed when the replica stops leading.
    assert!(!text.contains("coordinator_replication_lag_entries{"), "{text}");
}
