//! `cluster status --watch`: repeated output, redrawing on a terminal, and behaviour while no replica responds.

use clap::Parser;
use serde_json::{Value, json};
use zephyrfs_fixtures::http::{FakeServer, Reaction};

use super::Cli;
use super::closing_pipe::ClosingPipe;
use crate::output::Streams;

/// Runs the command until its output was written `count` times. Returns these writes and the messages.
fn watch(endpoints: &[&str], format: &str, is_terminal: bool, count: usize) -> (Vec<String>, String) {
    let endpoints = endpoints.join(",");
    let arguments = [
        "coordinator",
        "cluster",
        "status",
        "--watch",
        "--interval",
        "100ms",
        "--timeout",
        "500ms",
        "-o",
        format,
        "--endpoint",
        &endpoints,
    ];
    let Cli { command } = Cli::try_parse_from(arguments).unwrap();
    let mut reader = ClosingPipe {
        remaining: count,
        writes: Vec::new(),
    };
    let mut messages = Vec::new();
    let streams = Streams {
        results: &mut reader,
        messages: &mut messages,
        is_terminal,
    };
    assert_eq!(command.run(streams), 0);
    (reader.writes, String::from_utf8(messages).unwrap())
}

fn led_by(leader: &str) -> Reaction {
    let status = json!({
        "cluster_id": "c", "engine": "raft", "leader": leader, "leader_address": format!("{leader}:8080"), "term": 3,
        "commit_index": 12, "applied_index": 11, "failure_tolerance": 1,
        "members": [{ "name": leader, "role": "voter", "address": "h:8092", "healthy": true, "lag": 0 }],
    });
    Reaction::reply(200, status.to_string())
}

#[test]
fn without_a_terminal_statuses_are_appended() {
    let server = FakeServer::start([led_by("r1"), led_by("r2")]);
    let url = server.url();
    let (writes, messages) = watch(&[&url], "table", false, 2);
    assert_eq!(messages, "");
    let [first, second] = &writes[..] else {
        panic!("not two: {writes:?}")
    };
    let (headline, table) = first.split_once("\n\n").unwrap();
    assert!(headline.ends_with(&format!("Z  reported by {url}")), "{headline}");
    assert_eq!(
        table,
        concat!(
            " Cluster            c (raft)\n",
            " Leader             r1, gRPC at r1:8080\n",
            " Term               3\n",
            " Applied            11 of 12\n",
            " Failure tolerance  1 replica\n",
            "\n",
            " REPLICA  ROLE    ADDRESS  HEALTHY  LAG  VERSION\n",
            " r1       leader  h:8092   yes        0  -\n",
        )
    );
    assert!(
        second.starts_with("\n ") && second.contains(" Leader             r2"),
        "{second}"
    );
}

#[test]
fn json_output_has_one_line_per_status() {
    let server = FakeServer::start([led_by("r1"), led_by("r2")]);
    let (writes, _) = watch(&[&server.url()], "json", true, 2);
    let leaders: Vec<Value> = writes
        .iter()
        .map(|text| {
            assert_eq!(text.lines().count(), 1, "{text}");
            serde_json::from_str::<Value>(text).unwrap()["leader"].clone()
        })
        .collect();
    assert_eq!(leaders, ["r1", "r2"]);
}

#[test]
fn on_a_terminal_each_status_replaces_the_previous_one() {
    let server = FakeServer::start([led_by("r1"), led_by("r2")]);
    let (writes, _) = watch(&[&server.url()], "table", true, 2);
    assert!(
        writes[0].starts_with("\x1b[2J\x1b[H ") && writes[0].contains(" r1 "),
        "{writes:?}"
    );
    assert!(
        writes[1].starts_with("\x1b[H ") && writes[1].contains(" r2 "),
        "{writes:?}"
    );
    for text in &writes {
        assert!(
            text.ends_with("\x1b[K\n\x1b[J"),
            "remains of the previous status are not cleared: {text:?}"
        );
        assert!(
            text.lines()
                .all(|line| line.ends_with("\x1b[K") || line == "\x1b[J"),
            "{text:?}"
        );
    }
}

#[test]
fn watch_fails_over_to_another_replica() {
    let first = FakeServer::start([led_by("r1"), Reaction::Close]);
    let second = FakeServer::start([led_by("r2")]);
    let (writes, messages) = watch(&[&first.url(), &second.url()], "table", false, 4);
    assert_eq!(messages, "");
    let from_second = format!("reported by {}", second.url());
    assert!(writes[0].contains("reported by ") && !writes[0].contains(&from_second));
    assert!(
        writes[1..].iter().all(|text| text.contains(&from_second)),
        "{writes:?}"
    );
    assert_eq!(first.lines().len(), 2, "the failed replica was tried again");
}

#[test]
fn watch_leaves_a_replica_without_a_leader() {
    let first = super::stale_replicas::replica(None, Some("removed"), 5);
    let second = FakeServer::start([led_by("r2")]);
    let (writes, _) = watch(&[&first.url(), &second.url()], "table", false, 2);
    assert!(writes[1].contains(" Leader             r2"), "{writes:?}");
}

#[test]
fn watch_reports_an_outage_and_continues() {
    let server = FakeServer::start([led_by("r1"), Reaction::Hang, led_by("r2")]);
    let (writes, messages) = watch(&[&server.url()], "table", false, 2);
    assert!(
        messages.starts_with("coordinator: no replica is available: http://"),
        "{messages}"
    );
    assert_eq!(messages.lines().count(), 1, "{messages}");
    assert!(writes[1].contains(" Leader             r2"), "{writes:?}");

    let server = FakeServer::start([led_by("r1"), Reaction::Hang]);
    let (writes, messages) = watch(&[&server.url()], "table", true, 2);
    assert_eq!(messages, "", "a message would disturb the screen");
    let (problem, last) = writes[1].split_once(" Last status:").unwrap();
    assert!(problem.contains("no replica is available: http://"), "{problem}");
    assert!(last.contains(" Leader             r1"), "{last}");
}

#[test]
fn watch_ends_if_the_endpoint_is_not_a_coordinator() {
    let server = FakeServer::start([Reaction::reply(404, "{}")]);
    let url = server.url();
    let output = super::run(["cluster", "status", "--watch", "--endpoint", &url]);
    assert_eq!((output.code, output.results.as_str()), (3, ""), "{output:?}");
}
