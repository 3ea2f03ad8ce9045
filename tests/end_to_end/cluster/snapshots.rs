//! A replica that needs a snapshot and is killed repeatedly while it installs it.

use std::time::Duration;

use zephyrfs_tests::{ClusterOptions, Load, TestCluster, until};

use super::files::{assert_all_registered, register};

const CLIENT_TIMEOUT: Duration = Duration::from_secs(15);

/// Milliseconds from each start to the next kill: before, during and after the installation of a snapshot.
const KILL_AFTER_MILLIS: [u64; 10] = [40, 60, 80, 100, 120, 140, 170, 200, 250, 400];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn replica_killed_during_snapshot_install_ends_with_same_rows() {
    let options = ClusterOptions::new(3)
        .set("raft.snapshot_every", "20")
        .set("raft.keep_entries", "0");
    let mut cluster = TestCluster::start(options).await;
    cluster.register_nodes(4).await;
    let leader = cluster.until_leader().await;
    let behind = cluster.others(&leader)[0].clone();
    cluster.replica_mut(&behind).kill().await;
    let load = Load::start("before", &cluster.apis(CLIENT_TIMEOUT), 4);
    load.until_acknowledged(400, std::slice::from_ref(&leader)).await;
    let attempts = load.stop().await;
    let acknowledged = attempts.into_iter().filter(|attempt| attempt.is_acknowledged());
    let mut files: Vec<String> = acknowledged.map(|attempt| attempt.file).collect();

    for (round, millis) in KILL_AFTER_MILLIS.into_iter().enumerate() {
        cluster.replica_mut(&behind).start();
        // The test does not depend on what the replica is doing at this moment.
        tokio::time::sleep(Duration::from_millis(millis)).await;
        cluster.replica_mut(&behind).kill().await;
        // Write enough that the leader's log starts after the replica's last entry, even if it has just installed the
        // latest snapshot.
        for number in 0..25 {
            files.push(format!("round-{round}-{number}"));
            register(cluster.replica(&leader).rest(), files.last().unwrap()).await;
        }
    }
    cluster.replica_mut(&behind).start();
    cluster.until_healthy().await;
    until("the replica has installed a snapshot", async || {
        let sent = cluster
            .replicas()
            .iter()
            .flat_map(|replica| replica.events("A replica has installed a snapshot"));
        sent.into_iter()
            .any(|event| event["replica"] == *behind)
            .then_some(())
    })
    .await;
    assert_all_registered(&cluster, &files).await;
    cluster.end().await;
}
