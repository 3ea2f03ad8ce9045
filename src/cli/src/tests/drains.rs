//! Commands for drains, repair and `why`.

use std::time::Duration;

use serde_json::{Value, json};
use zephyrfs_fixtures::http::{FakeServer, Reaction};

use super::{run, run_against, session_with};
use crate::drain::wait_until_interrupted;

const DRAINING: &str = r#"{"success":true,"message":"Drain started","status":"draining"}"#;

fn progress(left: i64, drained: bool, chunks: &Value) -> Reaction {
    let body = json!({
        "node_id": "n1", "status": "draining", "progress_percent": (4 - left) as f64 * 25.0, "copies_left": left,
        "bytes_left": left * 1_024, "copies_at_start": 4, "bytes_at_start": 4_096, "since": "2026-01-31T12:05:01.250Z",
        "eta_seconds": 90, "then": "stay", "drained": drained, "drained_at": null, "chunks": chunks,
    });
    Reaction::reply(200, body.to_string())
}

fn drained(status: &str, then: &str) -> Reaction {
    let body = json!({
        "node_id": "n1", "status": status, "progress_percent": 100.0, "since": "2026-01-31T12:05:01.250Z", "then": then,
        "drained": true, "drained_at": "2026-01-31T12:05:01.250Z", "chunks": [],
    });
    Reaction::reply(200, body.to_string())
}

#[test]
fn drain_with_wait_reports_progress_until_it_is_complete() {
    let server = FakeServer::start([
        Reaction::reply(200, DRAINING),
        progress(4, false, &json!([])),
        progress(1, false, &json!([])),
        progress(0, false, &json!([])),
        progress(0, true, &json!([])),
    ]);
    let output = run_against(&server, "table", "node drain n1 --force --wait --interval 100ms");
    assert_eq!(output.code, 0, "{output:?}");
    assert_eq!(output.results, "Drain started\nn1 can be switched off\n");
    let messages: Vec<&str> = output.messages.lines().collect();
    assert_eq!(
        messages[..2],
        [
            "coordinator: 0.0 % done, 4 of 4 copies left (4.0 KiB), remaining time: 1m 30s",
            "coordinator: 75.0 % done, 1 of 4 copies left (1.0 KiB), remaining time: 1m 30s",
        ]
    );
    let received = server.received();
    assert_eq!(received[0].line, "POST /api/v1/nodes/n1/drain");
    assert_eq!(received[0].body, r#"{"force":true}"#);
    assert_eq!(received.len(), 5);
}

#[test]
fn repeated_decommission_succeeds_only_if_the_drain_was_complete() {
    let unregistered = || Reaction::reply(404, r#"{"success":false,"message":"node n1 was unregistered"}"#);
    for (drain, code) in [(drained("inactive", "remove"), 0), (unregistered(), 3)] {
        let server = FakeServer::start([unregistered(), drain]);
        let output = run_against(&server, "table", "node decommission n1 --wait");
        assert_eq!(output.code, code, "{output:?}");
        assert_eq!(output.results.contains("can be switched off"), code == 0);
    }
}

#[test]
fn wait_for_a_mistyped_node_raises_no_alarm() {
    let unknown = Reaction::reply(
        404,
        r#"{"error":"node not found","details":"node typo is not registered"}"#,
    );
    let server = FakeServer::start([unknown.clone(), unknown]);
    let output = run_against(&server, "table", "node decommission typo --wait");
    assert_eq!(output.code, 3, "{output:?}");
    assert!(output.messages.contains("typo is not registered"), "{output:?}");
    assert!(!output.messages.contains("switch it off"), "{output:?}");
}

#[test]
fn drain_without_progress_reports_each_reason_once() {
    let stuck = json!([{"chunk_id": "c1", "reason": "no node can take a copy: 2 x it is inactive"}]);
    let mut reactions = vec![Reaction::reply(200, DRAINING)];
    reactions.extend((0..11).map(|_| progress(2, false, &json!([]))));
    reactions.push(progress(2, false, &stuck));
    reactions.extend((0..9).map(|_| progress(2, false, &json!([]))));
    // A known reason is not repeated, a new one is reported.
    let more = json!([stuck[0], {"chunk_id": "c2", "reason": "queued"}]);
    reactions.extend([progress(2, false, &more), progress(0, true, &json!([]))]);
    let server = FakeServer::start(reactions);
    let output = run_against(&server, "table", "node drain n1 --wait --interval 100ms");
    assert_eq!(output.code, 0, "{output:?}");
    let first = "coordinator: chunk c1 remains: no node can take a copy: 2 x it is inactive\n";
    assert_eq!(output.messages.matches(first).count(), 1, "{output:?}");
    let second = "coordinator: chunk c2 remains: queued\n";
    assert_eq!(output.messages.matches(second).count(), 1, "{output:?}");
    let requests = server.lines();
    assert_eq!(requests[11], "GET /api/v1/nodes/n1/drain");
    assert_eq!(requests[12], "GET /api/v1/nodes/n1/drain?chunks=3");
    assert_eq!(requests[22], "GET /api/v1/nodes/n1/drain?chunks=3");
}

#[test]
fn decommission_is_complete_when_the_node_is_unregistered() {
    let started = Reaction::reply(200, DRAINING);
    // The node was drained before it was decommissioned, and stays registered for a moment.
    let server = FakeServer::start([
        started.clone(),
        progress(1, false, &json!([])),
        drained("draining", "remove"),
        drained("inactive", "remove"),
    ]);
    let output = run_against(&server, "table", "node decommission n1 --wait --interval 100ms");
    assert_eq!(output.code, 0, "{output:?}");
    assert!(output.results.ends_with("n1 can be switched off\n"), "{output:?}");
    assert_eq!(server.lines()[0], "POST /api/v1/nodes/n1/decommission");
    assert_eq!(server.received()[0].body, "{}");
    assert_eq!(server.lines().len(), 4);

    // The node was unregistered and has registered again.
    let server = FakeServer::start([started, drained("draining", "stay")]);
    let output = run_against(&server, "table", "node decommission n1 --wait");
    assert_eq!((output.code, server.lines().len()), (0, 2), "{output:?}");
}

#[test]
fn wait_fails_if_the_node_is_unregistered_before_its_drain_is_complete() {
    let started = Reaction::reply(200, DRAINING);
    let unregistered = Reaction::reply(
        404,
        r#"{"error":"node unregistered","details":"node n1 was unregistered"}"#,
    );
    for verb in ["drain", "decommission"] {
        let incomplete = progress(2, false, &json!([]));
        let server = FakeServer::start([started.clone(), incomplete, unregistered.clone()]);
        let output = run_against(
            &server,
            "table",
            &format!("node {verb} n1 --wait --interval 100ms"),
        );
        assert_eq!(output.code, 3, "{output:?}");
        assert!(!output.results.contains("can be switched off"), "{output:?}");
        for expected in [
            "n1 was unregistered before its drain was complete: do not switch it off",
            "`coordinator why node n1`",
            "node unregistered: node n1 was unregistered",
        ] {
            assert!(output.messages.contains(expected), "{expected}: {output:?}");
        }
    }
    let cancelled = Reaction::reply(409, r#"{"error":"not draining","details":"node n1"}"#);
    let server = FakeServer::start([started, cancelled]);
    assert_eq!(
        run_against(&server, "table", "node decommission n1 --wait").code,
        2
    );
}

#[test]
fn reasons_are_not_requested_again_immediately_after_a_timeout() {
    let mut reactions = vec![Reaction::reply(200, DRAINING)];
    reactions.extend((0..11).map(|_| progress(2, false, &json!([]))));
    reactions.extend([
        Reaction::Hang,
        progress(1, false, &json!([])),
        progress(0, true, &json!([])),
    ]);
    let server = FakeServer::start(reactions);
    let url = server.url();
    let line = "node drain n1 --wait --interval 100ms -o table --timeout 4s --endpoint";
    let output = run(line.split(' ').chain([url.as_str()]));
    assert_eq!(output.code, 0, "{output:?}");
    assert!(output.messages.contains("75.0 % done"), "{output:?}");
    let requests = server.lines();
    assert_eq!(requests[12], "GET /api/v1/nodes/n1/drain?chunks=3");
    assert_eq!(requests[13], "GET /api/v1/nodes/n1/drain");
}

#[test]
fn wait_ends_with_the_timeout() {
    let mut reactions = vec![Reaction::reply(200, DRAINING)];
    reactions.extend((0..50).map(|_| progress(2, false, &json!([]))));
    let server = FakeServer::start(reactions);
    let url = server.url();
    let line = "node drain n1 --wait --interval 100ms -o table --timeout 500ms --endpoint";
    let output = run(line.split(' ').chain([url.as_str()]));
    assert_eq!(output.code, 1, "{output:?}");
    assert!(
        output
            .messages
            .contains("--timeout has expired; its drain continues"),
        "{output:?}"
    );
}

#[test]
fn rejected_drain_is_not_waited_for() {
    let rejection = r#"{"success":false,"message":"node n1 is not drained: 2 copies","status":""}"#;
    let server = FakeServer::start([Reaction::reply(409, rejection)]);
    let rejected = run_against(&server, "table", "node drain n1 --wait");
    assert_eq!(rejected.code, 2);
    assert!(
        rejected.messages.contains("node n1 is not drained: 2 copies"),
        "{rejected:?}"
    );
    assert_eq!(server.lines().len(), 1);
}

#[test]
fn drain_can_be_shown_and_cancelled() {
    let left = json!([{"chunk_id": "c1", "reason": "queued for repair"}]);
    let server = FakeServer::start([progress(1, false, &left)]);
    let shown = run_against(&server, "table", "node drain-status n1 --chunks 5");
    for expected in ["75.0 %", "1 copies, 1.0 KiB", "1m 30s", "queued for repair"] {
        assert!(shown.table().contains(expected), "{expected}: {shown:?}");
    }
    assert_eq!(server.lines(), ["GET /api/v1/nodes/n1/drain?chunks=5"]);
    // The coordinator enforces the limit, not the client.
    let rejection = r#"{"error":"invalid request","details":"chunks: must be at most 100"}"#;
    let server = FakeServer::start([Reaction::reply(400, rejection)]);
    let rejected = run_against(&server, "table", "node drain-status n1 --chunks 1001");
    assert_eq!(rejected.code, 2, "{rejected:?}");
    assert_eq!(server.lines(), ["GET /api/v1/nodes/n1/drain?chunks=1001"]);
    let server = FakeServer::start([Reaction::reply(200, DRAINING)]);
    assert_eq!(run_against(&server, "table", "node cancel-drain n1").code, 0);
    assert_eq!(server.lines(), ["POST /api/v1/nodes/n1/cancel-drain"]);
}

#[test]
fn stopped_repair_is_shown_and_released() {
    let status = json!({
        "brake": {"since": "2026-01-31T12:05:01.250Z", "silent": ["a", "b"], "of": 3, "domains": ["zone z"]},
        "report": {
            "last_pass": {
                "took_seconds": 1.25, "ended": "2026-01-31T12:05:01.250Z", "chunks": 7, "by_copies": {"2": 7},
                "waiting": {"last_copy": {"chunks": 3, "bytes": 2_048, "oldest_seconds": 60}},
                "awaiting_nodes": 4, "without_source": 1, "unconfirmed": 37,
            },
            "running_pass": null, "rebalancing": false,
        },
        "summary": {
            "files": 9, "files_by_health": {"degraded": 5, "lost": 1}, "repair_starts_in_seconds": 60,
            "repair_ends_in_seconds": null, "usable_bytes": 0, "backup_interval_seconds": 0, "last_backup_at": null,
        },
    });
    let server = FakeServer::start([Reaction::reply(200, status.to_string())]);
    let shown = run_against(&server, "table", "repair status");
    for expected in [
        "2 of the 3 that were active: a, b",
        "zone z",
        "at least 1 lost, 5 degraded",
        "Repair starts",
        "2: 7",
        "last_copy",
        "2.0 KiB",
        "Unconfirmed",
        "37",
        "repair release",
    ] {
        assert!(shown.table().contains(expected), "{expected}: {shown:?}");
    }
    assert_eq!(server.lines(), ["GET /api/v1/repair"]);
    let resumed = json!({"success": true, "message": "Repair resumed without 2 silent nodes", "nodes": 2});
    let server = FakeServer::start([Reaction::reply(200, resumed.to_string())]);
    let released = run_against(&server, "table", "repair release");
    assert_eq!(released.table(), "Repair resumed without 2 silent nodes\n");
    assert_eq!(server.lines(), ["POST /api/v1/repair/release"]);
}

#[test]
fn repair_status_lists_the_problems_with_their_advice() {
    let problem = json!({
        "kind": "under_replicated", "severity": "warning", "count": 1, "summary": "Too few copies", "advice": "Add a node.",
    });
    let status = json!({"brake": null, "report": null, "problems": [problem]});
    let server = FakeServer::start([Reaction::reply(200, status.to_string())]);
    let shown = run_against(&server, "table", "repair status");
    for expected in ["WARNING", "Too few copies", "Add a node."] {
        assert!(shown.table().contains(expected), "{expected}: {shown:?}");
    }
}

#[test]
fn release_is_retried_and_refers_to_the_repair_status() {
    let not_stopped = json!({"success": true, "message": "Repair is not stopped", "nodes": 0});
    let server = FakeServer::start([Reaction::Close, Reaction::reply(200, not_stopped.to_string())]);
    let released = run_against(&server, "table", "repair release");
    assert_eq!((released.code, server.lines().len()), (0, 2), "{released:?}");
    assert_eq!(server.received()[1].key, None);

    let server = FakeServer::start([Reaction::Close]);
    let url = server.url();
    let options = ["repair", "release", "--endpoint", &url, "--timeout", "500ms"];
    let unknown = run(options);
    assert_eq!(unknown.code, 5, "{unknown:?}");
    let advice = "check it with `coordinator repair status`; repeating the command is safe";
    assert!(unknown.messages.contains(advice), "{unknown:?}");
    assert!(!unknown.messages.contains("cluster status"), "{unknown:?}");
}

#[test]
fn explanation_starts_with_the_summary() {
    let explanation = json!({
        "summary": "Chunk c lacks copies.", "kind": "chunk", "id": "c", "obstacles": ["one", "two"],
        "chunk": {
            "copies_wanted": 3, "copies_sure": 1, "copies_missing": 2, "class": "last_copy",
            "replicas": [{"node_id": "n1", "state": "stored", "node_status": null, "counts": "a copy"}],
        },
        "tasks": [{"id": "t", "type": "replicate", "chunk_id": "c", "node_id": "n2", "state": "issued"}],
        "events": [{"index": 9, "at": "2026-01-31T12:05:01.250Z", "kind": "chunk", "change": "created", "chunk_id": "c"}],
        "events_after": 4,
    });
    let server = FakeServer::start([Reaction::reply(200, explanation.to_string())]);
    let output = run_against(&server, "table", "why chunk c");
    let text = output.table();
    assert!(
        text.starts_with("Chunk c lacks copies.\n\n- one\n- two\n"),
        "{text}"
    );
    for expected in [
        "1 of 3",
        "last_copy",
        "a copy",
        "issued",
        "after index 4",
        "chunk created c",
    ] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
    assert_eq!(server.lines(), ["GET /api/v1/why/chunk/c"]);
    assert_eq!(run_against(&server, "json", "why node c").json(), explanation);
    let unknown = FakeServer::start([Reaction::reply(
        404,
        r#"{"error":"task not found","details":"no task"}"#,
    )]);
    assert_eq!(run_against(&unknown, "table", "why task 00").code, 3);
}

#[tokio::test]
async fn interrupted_wait_reports_that_the_drain_continues() {
    let server = FakeServer::start([progress(2, false, &json!([]))]);
    let mut results = Vec::new();
    let mut messages = Vec::new();
    let mut session = session_with(&server, &mut results, &mut messages);
    let interrupted = async { Ok(()) };
    let interval = Duration::from_secs(3_600);
    let error = wait_until_interrupted(&mut session, "n1", interval, interrupted).await;
    let error = error.unwrap_err();
    assert_eq!(error.code(), 1);
    let text = error.to_string();
    assert!(text.contains("the drain of n1 continues"), "{text}");
    assert!(text.contains("coordinator node cancel-drain n1"), "{text}");
    assert!(results.is_empty());
}
