//! `watch`: output of changes, and resuming at another replica.

use clap::Parser;
use serde_json::{Value, json};
use zephyrfs_fixtures::http::{FakeServer, Reaction};

use super::Cli;
use super::closing_pipe::ClosingPipe;
use super::run_against;
use crate::output::Streams;

/// Runs the command until its output was written `count` times. Returns these writes and the messages.
fn watch(endpoints: &[&str], format: &str, options: &str, count: usize) -> (Vec<String>, String) {
    let endpoints = endpoints.join(",");
    let arguments = [
        "coordinator",
        "watch",
        "-o",
        format,
        "--timeout",
        "5s",
        "--endpoint",
        &endpoints,
    ];
    let arguments = arguments.into_iter().chain(options.split_whitespace());
    let Cli { command } = Cli::try_parse_from(arguments).unwrap();
    let mut reader = ClosingPipe {
        remaining: count,
        writes: Vec::new(),
    };
    let mut messages = Vec::new();
    let streams = Streams {
        results: &mut reader,
        messages: &mut messages,
        is_terminal: false,
    };
    assert_eq!(command.run(streams), 0);
    (reader.writes, String::from_utf8(messages).unwrap())
}

fn event(resume_after: u64, index: u64, node: &str) -> String {
    let data = json!({
        "index": index, "at": "2026-01-31T12:05:01.250Z", "kind": "node", "change": "registered", "node_id": node,
        "status": "active",
    });
    format!("event: node\nid: {resume_after}\ndata: {data}\n\n")
}

fn stream(events: &[String]) -> Reaction {
    Reaction::reply(200, events.concat())
}

#[test]
fn watch_resumes_at_another_replica_without_gaps_or_repetitions() {
    let first = FakeServer::start([stream(&[
        ": so far\nid: 4\n\n".to_owned(),
        event(5, 5, "n1"),
        // The stream ends in the middle of an index.
        event(6, 7, "n2"),
        event(6, 7, "n3"),
    ])]);
    let second = FakeServer::start([stream(&[
        event(6, 7, "n2"),
        event(6, 7, "n3"),
        event(7, 7, "n4"),
        event(8, 8, "n5"),
    ])]);
    let (writes, messages) = watch(
        &[&first.url(), &second.url()],
        "json",
        "--kinds node,file --id n1 --id n/2",
        5,
    );
    let nodes: Vec<Value> = writes
        .iter()
        .map(|text| serde_json::from_str::<Value>(text).unwrap()["node_id"].clone())
        .collect();
    assert_eq!(nodes, ["n1", "n2", "n3", "n4", "n5"]);
    let last: Value = serde_json::from_str(&writes[4]).unwrap();
    assert_eq!((&last["index"], &last["resume_after"]), (&json!(8), &json!(8)));
    assert!(messages.contains("ended the stream; resuming"), "{messages}");
    assert_eq!(
        first.lines()[0],
        "GET /api/v1/watch?kinds=node%2Cfile&id=n1&id=n%2F2"
    );
    assert_eq!(
        second.lines()[0],
        "GET /api/v1/watch?after=6&kinds=node%2Cfile&id=n1&id=n%2F2"
    );
}

#[test]
fn table_format_prints_one_line_per_change() {
    let chunk = json!({
        "index": 9, "at": "2026-01-31T12:05:01.250Z", "kind": "chunk", "change": "created", "chunk_id": "c\u{1b}",
        "file_id": "f", "size": 1_000, "replicas": [{ "node_id": "n1", "state": "assigned" }],
    });
    let server = FakeServer::start([
        stream(&[format!("event: chunk\nid: 9\ndata: {chunk}\n\n")]),
        stream(&[event(10, 10, "n1")]),
    ]);
    let (writes, _) = watch(&[&server.url()], "table", "--after 8", 1);
    assert_eq!(
        writes,
        ["2026-01-31T12:05:01.250Z  9  chunk created c\\u{1b}  file_id=f  replicas=n1:assigned  size=1000\n"]
    );
    assert_eq!(server.lines()[0], "GET /api/v1/watch?after=8");
}

#[test]
fn watch_reports_an_outage_and_continues() {
    let unreachable = FakeServer::unreachable_url();
    let server = FakeServer::start([
        Reaction::reply(503, r#"{"error":"unavailable","details":"it stops"}"#),
        stream(&[event(5, 5, "n1")]),
        stream(&[event(6, 6, "n2")]),
    ]);
    let (writes, messages) = watch(&[&unreachable, &server.url()], "json", "", 1);
    assert_eq!(writes.len(), 1);
    assert!(
        messages.starts_with("coordinator: no replica is available: http://"),
        "{messages}"
    );
    assert!(messages.contains("(unavailable: it stops)"), "{messages}");
}

#[test]
fn watch_ends_if_its_position_is_too_old_but_not_if_interrupted() {
    let error = |error: &str| {
        format!(
            "event: error\ndata: {}\n\n",
            json!({ "error": error, "details": "why" })
        )
    };
    let server = FakeServer::start([
        stream(&[event(5, 5, "n1"), error("watch interrupted")]),
        stream(&[error("too old")]),
    ]);
    let output = run_against(&server, "json", "watch");
    assert_eq!(output.code, 2, "{output:?}");
    assert_eq!(output.results.lines().count(), 1);
    let messages: Vec<&str> = output.messages.lines().collect();
    assert_eq!(
        messages,
        [
            "coordinator: watch interrupted: why; resuming",
            "coordinator: too old: why; trying the other replicas",
            "coordinator: too old: why"
        ]
    );
    assert_eq!(server.lines()[1], "GET /api/v1/watch?after=5");

    let too_old = r#"{"error":"too old","details":"after index 3"}"#;
    let rejecting = FakeServer::start([Reaction::reply(410, too_old)]);
    let rejected = run_against(&rejecting, "json", "watch --after 3");
    assert_eq!(rejected.code, 2, "{rejected:?}");
    assert!(
        rejected.messages.contains("too old: after index 3 (HTTP 410"),
        "{rejected:?}"
    );
    assert_eq!(rejecting.lines().len(), 1, "the request was repeated");
    let other = FakeServer::start([Reaction::reply(200, "data: no JSON\n\n")]);
    assert_eq!(run_against(&other, "json", "watch").code, 2);
}

#[test]
fn watch_fails_over_to_a_replica_with_a_longer_history() {
    let too_old = r#"{"error":"too old","details":"after index 3"}"#;
    let first = FakeServer::start([Reaction::reply(410, too_old)]);
    let second = FakeServer::start([stream(&[
        event(4, 4, "n1"),
        format!("event: error\ndata: {too_old}\n\n"),
    ])]);
    let third = FakeServer::start([stream(&[event(5, 5, "n2"), event(6, 6, "n3")])]);
    let urls = [first.url(), second.url(), third.url()];
    let urls: Vec<&str> = urls.iter().map(String::as_str).collect();
    let (writes, messages) = watch(&urls, "json", "--after 3", 2);
    assert_eq!(writes.len(), 2);
    let messages: Vec<&str> = messages.lines().collect();
    assert_eq!(
        messages,
        ["coordinator: too old: after index 3; trying the other replicas"]
    );
    assert_eq!(third.lines()[0], "GET /api/v1/watch?after=4");
}

#[test]
fn persistent_problem_is_reported_once() {
    let rejection = Reaction::reply(503, r#"{"error":"unavailable","details":"it stops"}"#);
    let server = FakeServer::start([
        rejection.clone(),
        rejection.clone(),
        rejection,
        stream(&[event(5, 5, "n1"), event(6, 6, "n2")]),
    ]);
    let (writes, messages) = watch(&[&server.url()], "json", "", 1);
    assert_eq!(writes.len(), 1);
    assert_eq!(messages.lines().count(), 1, "{messages}");
}
