//! Repair across leader changes and failed writes.

use std::time::Duration;

use serde_json::{Value, json};
use zephyrfs_coordinator::service::Repair;

use crate::harness::requests::plain;
use crate::harness::{Replica, TIMEOUT};

/// Time since the replica became leader, long enough that repair does not wait for heartbeats.
const LONG: Duration = Duration::from_secs(86_400);

/// Metric that appears after the first repair round.
const ROUND_METRIC: &str = "coordinator_repair_braked";

/// Metrics that appear after a full pass.
const PASS_METRICS: [&str; 3] = [
    "coordinator_chunks_by_copies",
    "coordinator_chunks_without_source",
    "coordinator_patrol_pass_seconds",
];

fn set_leader(replica: &Replica, leader: &'static str, term: u64) {
    replica.configure(|script| {
        script.leader = Some(leader);
        script.term = term;
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_reports_only_findings_of_its_own_term() {
    let replica = Replica::scripted().await;
    replica.fill().await;
    let mut repair = Repair::default();
    let empty_report = json!({"last_pass": null, "running_pass": null, "rebalancing": false});
    let shown_metrics = async || {
        let text = replica.metrics().await;
        let shows = |name: &str| text.contains(&format!("# TYPE {name} "));
        (shows(ROUND_METRIC), PASS_METRICS.map(shows))
    };
    for term in [4, 6] {
        set_leader(&replica, "a", term);
        assert_eq!(
            shown_metrics().await,
            (false, [false; 3]),
            "no repair round has run in term {term}"
        );
        assert_eq!(replica.get("/api/v1/repair").await.body["report"], empty_report);
        replica.service.repair.repair(&mut repair, LONG).await.unwrap();
        assert_eq!(shown_metrics().await, (true, [true; 3]));
        let found = replica.get("/api/v1/repair").await.body["report"]["last_pass"].clone();
        assert_eq!(found["chunks"], 1, "{found}");
        set_leader(&replica, "b", term + 1);
        assert_eq!(
            shown_metrics().await,
            (false, [false; 3]),
            "the replica is not the leader"
        );
        assert!(replica.get("/api/v1/repair").await.body["report"].is_null());
    }

    // Chunks are counted while the brake is on.
    replica.register("m", 1_000_000_000).await;
    replica.expire("n").await;
    replica.expire("m").await;
    set_leader(&replica, "a", 8);
    replica.service.repair.repair(&mut repair, LONG).await.unwrap();
    let text = replica.metrics().await;
    assert!(text.contains("\ncoordinator_chunks_without_source 1\n"), "{text}");
    assert!(text.contains("\ncoordinator_repair_braked 1\n"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_shows_the_statistics_of_the_leader() {
    let replica = Replica::scripted().await;
    replica.fill().await;
    set_leader(&replica, "a", 4);
    let mut repair = Repair::default();
    replica.service.repair.repair(&mut repair, LONG).await.unwrap();
    let found = replica.get("/api/v1/repair").await.body["report"].clone();
    assert_eq!(found["last_pass"]["chunks"], 1, "{found}");
    let (term, shared) = replica.scripted_engine().shared_report();
    assert_eq!(term, 4);

    set_leader(&replica, "b", 5);
    for (leader_report, shown) in [(shared, found), (b"unknown format".to_vec(), Value::Null)] {
        replica.configure(|script| script.leader_report = Some(leader_report));
        assert_eq!(replica.get("/api/v1/repair").await.body["report"], shown);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_repair_proposal_is_counted_once_and_reserves_no_space() {
    let replica = Replica::scripted().await;
    replica.fill().await;
    replica.store("c", &["n"]).await;
    // Node m has space for one chunk only.
    replica.register("m", 1_900).await;
    set_leader(&replica, "a", 4);
    let mut repair = Repair::default();
    replica.configure(|script| script.rejects_writes = true);
    for _ in 0..3 {
        replica
            .service
            .repair
            .repair(&mut repair, LONG)
            .await
            .expect_err("a copy on m cannot be proposed");
        let candidates = replica.get("/api/v1/chunks/c/explain").await.body["candidates"].clone();
        let candidates_on_m = candidates.as_array().unwrap().iter();
        let on_m: Vec<_> = candidates_on_m
            .filter(|candidate| candidate["node_id"] == "m")
            .collect();
        assert_eq!(on_m[0]["eligible"], true, "{candidates}");
    }
    replica.configure(|script| script.rejects_writes = false);
    replica.service.repair.repair(&mut repair, LONG).await.unwrap();
    let found = replica.get("/api/v1/repair").await.body["report"]["last_pass"].clone();
    assert_eq!(found["chunks"], 1, "{found}");
    assert_eq!(found["by_copies"], json!({"1": 1}));
    assert_eq!(found["waiting"]["last_copy"]["chunks"], 1, "{found}");
}

#[tokio::test(flavor = "multi_thread")]
async fn counts_follow_changes_and_only_missed_events_cause_a_pass() {
    for misses_events in [false, true] {
        // The chunk of a file that can be restored would still count.
        let replica = Replica::scripted_with(|settings| settings.policy.gc_grace = Duration::ZERO).await;
        set_leader(&replica, "a", 4);
        replica.register("n", 1_000_000_000).await;
        let mut repair = Repair::default();
        let mut by_copies = async || {
            let round = tokio::time::timeout(TIMEOUT, replica.service.repair.repair(&mut repair, LONG));
            round.await.expect("no pass is needed").unwrap();
            replica.get("/api/v1/repair").await.body["report"]["last_pass"]["by_copies"].clone()
        };
        replica.fill().await;
        assert_eq!(by_copies().await, json!({"0": 1}));
        replica.configure(|script| {
            script.scan_hangs = !misses_events;
            script.discarded_through = if misses_events { u64::MAX } else { 0 };
        });
        let deleted = replica.service.catalogue.delete_file("f".to_owned(), plain());
        deleted.await.unwrap();
        assert_eq!(by_copies().await, json!({}));
    }
}
