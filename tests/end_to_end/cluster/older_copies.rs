//! Files of a replica that are deleted, or replaced by older copies.

use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;
use zephyrfs_tests::{ClusterOptions, TestCluster, until};

const JOURNAL: &str = "coordinator.journal";

/// Starts replicas with short logs, and waits until their states are on disk.
async fn start(replicas: usize) -> TestCluster {
    let options = ClusterOptions::new(replicas).set("raft.snapshot_every", "20");
    let mut cluster = TestCluster::start(options.set("raft.keep_entries", "5")).await;
    cluster.until_healthy().await;
    let status = cluster.replicas()[0].rest().get("/api/v1/cluster").await.body;
    let id = status["cluster_id"].as_str().unwrap().as_bytes();
    until("the states on disk name their cluster", async || {
        let mut states = cluster
            .replicas()
            .iter()
            .map(|replica| fs::read(replica.data().join("coordinator.db")).unwrap());
        states
            .all(|state| state.windows(id.len()).any(|bytes| bytes == id))
            .then_some(())
    })
    .await;
    cluster
}

/// Copies the data directory of a replica while it is stopped.
async fn save(cluster: &mut TestCluster, name: &str) -> TempDir {
    let saved = TempDir::new().unwrap();
    cluster.replica_mut(name).stop().await;
    replace(saved.path(), cluster.replica(name).data());
    cluster.replica_mut(name).start();
    cluster.until_healthy().await;
    saved
}

fn replace(path: &Path, with: &Path) {
    fs::remove_dir_all(path)
        .or_else(|_| fs::remove_file(path))
        .unwrap();
    assert!(
        Command::new("cp")
            .arg("-R")
            .args([with, path])
            .status()
            .unwrap()
            .success()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_does_not_start_on_a_log_that_is_older_than_its_state() {
    let mut cluster = start(1).await;
    let saved = save(&mut cluster, "a").await;
    cluster.register_nodes(10).await;
    let replica = cluster.replica_mut("a");
    replica.stop().await;
    replace(&replica.data().join(JOURNAL), &saved.path().join(JOURNAL));
    replica.start();
    assert_eq!(replica.wait_for_exit().await, Some(1));
    cluster.end_expecting_error("it is an older copy").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn follower_replaces_a_state_that_was_copied_from_the_leader() {
    let mut cluster = start(3).await;
    let leader = cluster
        .until_leader_among(&["a", "b", "c"].map(str::to_owned))
        .await;
    // The leadership must not move, so the copy is taken while the leader runs.
    let follower = cluster.others(&leader).remove(0);
    cluster.replica_mut(&follower).stop().await;
    let [from, to] = [&leader, &follower].map(|name| cluster.replica(name).data().join("coordinator.db"));
    until("the state does not change during the copy", async || {
        fs::copy(&from, &to).unwrap();
        (fs::read(&from).unwrap() == fs::read(&to).unwrap()).then_some(())
    })
    .await;
    cluster.replica_mut(&follower).start();
    cluster.until_healthy().await;
    cluster.until_same_rows().await;
    cluster.end_expecting_error("This replica has lost data").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn state_that_is_older_than_its_log_is_replaced() {
    let mut cluster = start(3).await;
    let saved = save(&mut cluster, "b").await;
    cluster.register_nodes(200).await;
    cluster.until_same_rows().await;
    let replica = cluster.replica_mut("b");
    replica.stop().await;
    replace(
        &replica.data().join("coordinator.db"),
        &saved.path().join("coordinator.db"),
    );
    let refused = replica.command(&["recover", "--accept-data-loss"]).await;
    assert!(
        refused.code == Some(2) && refused.stderr.contains("ends before the Raft log"),
        "{refused:?}"
    );
    replica.start();
    cluster.until_healthy().await;
    cluster.until_same_rows().await;
    cluster.end_expecting_error("ends before the Raft log").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn replica_stops_when_a_segment_of_its_log_is_deleted_or_emptied() {
    for damage in [
        |path: &Path| fs::remove_file(path),
        |path: &Path| fs::write(path, ""),
    ] {
        let mut cluster = start(1).await;
        let replica = cluster.replica_mut("a");
        damage(&replica.data().join(JOURNAL).join("0000000001.segment")).unwrap();
        assert_eq!(replica.wait_for_exit().await, Some(1));
        cluster.end_allowing_errors(&["0000000001.segment"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn replica_stops_and_keeps_the_writes_that_a_majority_has_forgotten() {
    let mut cluster = start(3).await;
    let saved = save(&mut cluster, "b").await;
    cluster.replica_mut("c").stop().await;
    cluster.until_leader_among(&["a", "b"].map(str::to_owned)).await;
    cluster.register_nodes(100).await;
    cluster.replica_mut("a").stop().await;
    cluster.replica_mut("b").kill().await;
    replace(cluster.replica("b").data(), saved.path());
    let others = cluster.others("a");
    for name in &others {
        cluster.replica_mut(name).start();
    }
    cluster.until_leader_among(&others).await;
    // A new leader may have the term of the forgotten writes. Each further one has a later term.
    for name in ["b", "c", "b", "c"] {
        cluster.replica_mut(name).kill().await;
        cluster.replica_mut(name).start();
        cluster.until_leader_among(&others).await;
    }
    let replica = cluster.replica_mut("a");
    replica.start();
    assert_eq!(replica.wait_for_exit().await, Some(1));
    // It stays out without a leader to compare with, so no snapshot can replace its writes.
    for name in &others {
        cluster.replica_mut(name).kill().await;
    }
    let replica = cluster.replica_mut("a");
    replica.start();
    assert_eq!(replica.wait_for_exit().await, Some(1));
    let dump = saved.path().join("dump");
    let exported = replica.command(&["export", dump.to_str().unwrap()]).await;
    assert_eq!(exported.code, Some(0), "{exported:?}");
    cluster.end_expecting_error("the leader lacks writes").await;
}
