//! Commands whose first endpoint responds, but was removed or is cut off.

use serde_json::json;
use zephyrfs_fixtures::http::{FakeServer, Reaction};

use super::{CommandOutput, run};

pub(super) fn replica(leader: Option<&str>, not_ready: Option<&str>, commit_index: u64) -> FakeServer {
    let status =
        json!({"leader": leader, "not_ready": not_ready, "commit_index": commit_index, "members": []});
    FakeServer::start([Reaction::reply(200, status.to_string())])
}

fn run_at(urls: &[String], line: &str) -> CommandOutput {
    let endpoints = urls.join(",");
    run(line
        .split(' ')
        .chain(["--endpoint", &endpoints, "--timeout", "1h"]))
}

#[test]
fn cluster_status_comes_from_the_first_ready_replica() {
    // A removed replica still names the old leader for a few seconds.
    for leader in [None, Some("old")] {
        let removed = replica(leader, Some("removed"), 5);
        let ready = replica(Some("current"), None, 9);
        let unused = replica(Some("current"), None, 9);
        let output = run_at(&[removed.url(), ready.url(), unused.url()], "cluster status");
        assert_eq!(output.code, 0);
        assert!(output.results.contains("current"), "{output:?}");
        assert_eq!(
            output.messages,
            format!(
                "coordinator: ignored the response of {}: removed\n",
                removed.url()
            )
        );
        assert!(!unused.lines().iter().any(|line| line.contains("cluster")));
    }
}

#[test]
fn status_sends_no_further_request_to_a_replica_without_a_leader() {
    let removed = replica(None, None, 5);
    let ready = replica(Some("current"), None, 9);
    run_at(&[removed.url(), ready.url()], "status");
    assert_eq!(removed.lines(), ["GET /api/v1/cluster"]);
    assert!(ready.lines().len() > 1);
}

#[test]
fn without_a_quorum_the_most_current_status_is_shown() {
    let servers = [
        replica(None, Some("removed"), 5),
        replica(None, Some("there is no leader"), 9),
        replica(None, Some("there is no leader"), 7),
        FakeServer::start([Reaction::reply(404, "")]),
        FakeServer::start([Reaction::Close]),
        FakeServer::start([Reaction::Hang]),
    ];
    let output = run_at(&servers.each_ref().map(FakeServer::url), "cluster status");
    assert_eq!(output.json()["commit_index"], 9);
}
