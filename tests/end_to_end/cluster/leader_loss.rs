//! Loss of the leader under load: killed, frozen or stopped.

use std::time::Duration;

use zephyrfs_tests::{ClusterOptions, Load, TestCluster, longest_gap};

use super::files::assert_all_registered;

/// Request timeout of the coordinators. It outlasts [`LONGEST_GAP`].
const DEADLINE: &str = "15s";

/// Request timeout of clients, a little longer than that of the coordinators.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(18);

/// Limit for the time without an acknowledged write. It catches only gross outliers on any machine; the measured time
/// is printed.
const LONGEST_GAP: Duration = Duration::from_secs(10);

enum Loss {
    Kill,
    Freeze,
    Stop,
}

async fn check_leader_loss(loss: Loss, words: &str) {
    let options = ClusterOptions::new(3).set("limits.request_timeout", DEADLINE);
    let mut cluster = TestCluster::start(options).await;
    cluster.register_nodes(4).await;
    let load = Load::start("f", &cluster.apis(CLIENT_TIMEOUT), 2);
    load.until_acknowledged(20, &cluster.names()).await;
    // Both come from one response, because a stall may cause an election at any time.
    let before = cluster.until_healthy().await;
    let (term, leader) = (before.term, before.leader.unwrap());
    let survivors = cluster.others(&leader);
    let lost_at = load.now();
    let lost = cluster.replica_mut(&leader);
    match loss {
        Loss::Kill => lost.kill().await,
        Loss::Freeze => lost.freeze().await,
        Loss::Stop => assert_eq!(lost.stop().await, Some(0)),
    }
    let next = cluster.until_leader_among(&survivors).await;
    assert!(
        cluster.replica(&next).status().await.unwrap().term > term,
        "the term of the new leader is not higher"
    );
    load.until_acknowledged(20, &survivors).await;
    let lost = cluster.replica_mut(&leader);
    match loss {
        Loss::Freeze => lost.thaw().await,
        Loss::Kill | Loss::Stop => lost.start(),
    }
    cluster.until_healthy().await;
    load.until_acknowledged(5, &cluster.names()).await;
    let attempts = load.stop().await;

    let gap = longest_gap(&attempts, lost_at);
    #[allow(
        clippy::print_stdout,
        reason = "prints the measured time; only a generous limit is asserted"
    )]
    {
        println!("the leader {words}: no write was acknowledged for {gap:.2?}");
    }
    assert!(gap < LONGEST_GAP, "no write was acknowledged for {gap:?}");
    let failed = attempts
        .iter()
        .find(|attempt| survivors.contains(&attempt.replica) && !attempt.is_acknowledged());
    assert!(failed.is_none(), "a request to a survivor failed: {failed:?}");
    let acknowledged: Vec<_> = attempts
        .iter()
        .filter(|attempt| attempt.is_acknowledged())
        .collect();
    let files: Vec<_> = acknowledged
        .into_iter()
        .map(|attempt| attempt.file.clone())
        .collect();
    assert_all_registered(&cluster, &files).await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn killed_leader_loses_no_acknowledged_write_and_fails_no_request_elsewhere() {
    check_leader_loss(Loss::Kill, "was killed").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn frozen_leader_loses_no_acknowledged_write_and_fails_no_request_elsewhere() {
    check_leader_loss(Loss::Freeze, "was frozen").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_leader_loses_no_acknowledged_write_and_fails_no_request_elsewhere() {
    check_leader_loss(Loss::Stop, "was stopped").await;
}
