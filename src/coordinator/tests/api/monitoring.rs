//! The limits of monitoring, and its records.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::json;
use tokio_util::sync::CancellationToken;
use zephyrfs_coordinator::jobs::Jobs;
use zephyrfs_core::Command;
use zephyrfs_core::command::{ChangeNamedRow, NamedChange};
use zephyrfs_core::row::{Mirror, MonitoringRecord, NewRow};
use zephyrfs_core::units::{ByteSize, Millis, Timestamp};

use crate::harness::requests::plain;
use crate::harness::{Replica, START, TIMEOUT};

fn creation(id: &str, record: MonitoringRecord) -> Command {
    Command::ChangeNamedRow(ChangeNamedRow {
        id: id.to_owned(),
        change: NamedChange::Create(NewRow::monitoring(record)),
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn mirrors_of_all_folders_have_a_common_limit() {
    let replica = Replica::start_with(|settings| settings.limits.max_mirrors = 2).await;
    let announce = |folder: &str| replica.post("/api/v1/mirrors", json!({"folder": folder, "period": "1d"}));
    assert_eq!(announce("a/").await.status, 200);
    assert_eq!(announce("b/").await.status, 200);
    announce("c/")
        .await
        .assert_error(409, "the cluster has 2 mirrors");
    // A known mirror can still report.
    assert_eq!(announce("a/").await.status, 200);
    assert_eq!(replica.delete("/api/v1/mirrors?folder=b").await.status, 200);
    assert_eq!(announce("c/").await.status, 200);
}

#[test]
fn mirrors_add_data_but_the_records_of_the_leader_do_not() {
    let mirror = Mirror {
        folder: "a/".to_owned(),
        period: Millis::new(1_000),
        announced_at: Timestamp::from_millis(START),
        succeeded_at: None,
    };
    assert!(creation("mirror-a", MonitoringRecord::Mirror(mirror)).adds_data());
    assert!(!creation("space-used", MonitoringRecord::UsedSpace(Vec::new())).adds_data());
}

#[tokio::test(flavor = "multi_thread")]
async fn third_search_for_mass_changes_waits_for_a_turn() {
    let replica = Replica::scripted().await;
    let search = |time: Duration| {
        let mut context = plain();
        context.deadline = Some(Instant::now() + time);
        Box::pin(replica.service.health.mass_changes("a/".to_owned(), context))
    };
    replica.configure(|script| script.file_lists_hang = true);
    let mut running = vec![search(TIMEOUT), search(TIMEOUT)];
    for blocking in &mut running {
        tokio::select! {
            _ = blocking => panic!("the search must block"),
            () = replica.scripted_engine().wait_until_blocked() => {}
        }
    }
    replica.configure(|script| script.file_lists_hang = false);
    assert!(search(Duration::from_millis(200)).await.is_err());
    running.truncate(1);
    assert!(search(TIMEOUT).await.unwrap().value.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn jobs_turn_the_samples_of_used_space_into_a_forecast() {
    const DAY: u64 = 86_400_000;
    let replica = Replica::start().await;
    replica.register_nodes(&["a", "b", "c"]).await;
    // Each day has filled as much as one node holds.
    let sample = |day: u64| {
        let at = Timestamp::from_millis(START - (2 - day) * DAY);
        (at, ByteSize::new(day * 1_000_000_000))
    };
    let samples = MonitoringRecord::UsedSpace((0..3).map(sample).collect());
    replica.execute(creation("space-used", samples)).await;

    let stop = CancellationToken::new();
    let jobs = Jobs::new(Arc::clone(&replica.engine), stop.clone());
    replica.service.start_jobs(&jobs);
    let started = Instant::now();
    loop {
        let status = replica.get("/api/v1/repair").await;
        if status.body["problems"].to_string().contains("space_runs_out") {
            break;
        }
        assert!(started.elapsed() < TIMEOUT, "{status:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    stop.cancel();
    jobs.ended().await;
}
