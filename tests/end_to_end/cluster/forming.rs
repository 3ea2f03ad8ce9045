//! Replicas with the same command line form a cluster, and re-form it after a restart.

use std::time::Duration;

use serde_json::json;
use zephyrfs_tests::{ClusterOptions, TestCluster, until_ok};

use super::files::{assert_present, file, register};

#[tokio::test(flavor = "multi_thread")]
async fn single_replica_keeps_rows_after_kill_and_none_after_disk_loss() {
    let mut cluster = TestCluster::start(ClusterOptions::new(1)).await;
    cluster.register_nodes(3).await;
    let rows = cluster.until_same_rows().await;
    cluster.replica_mut("a").kill().await;
    cluster.replica_mut("a").start();
    cluster.until_healthy().await;
    assert!(cluster.until_same_rows().await.count >= rows.count);
    assert_eq!(cluster.replica_mut("a").stop().await, Some(0));
    cluster.replica_mut("a").wipe();
    cluster.replica_mut("a").start();
    cluster.until_healthy().await;
    let nodes = cluster.replica("a").rest().get("/api/v1/nodes").await.body;
    assert_eq!(
        nodes["items"],
        json!([]),
        "a single replica without its disk still has rows"
    );
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn any_replica_serves_requests_before_and_after_full_restart() {
    let mut cluster = TestCluster::start(ClusterOptions::new(3)).await;
    let formed = cluster.until_healthy().await;
    assert_eq!(formed.failure_tolerance, 1);
    cluster.register_nodes(4).await;
    let mut files = Vec::new();
    for round in 0..5 {
        for replica in cluster.replicas() {
            let id = format!("f-{}-{round}", replica.name());
            register(replica.rest(), &id).await;
            files.push(id);
        }
        // A write at one replica is visible at all replicas immediately.
        for replica in cluster.replicas() {
            assert_present(replica.rest(), &files, "").await;
        }
    }
    let rows = cluster.until_same_rows().await;
    for replica in cluster.replicas() {
        assert_present(replica.rest(), &files, "?consistency=local").await;
    }

    // Stop all replicas, one of them with SIGKILL, and start them again.
    for name in cluster.names() {
        let replica = cluster.replica_mut(&name);
        if name == "b" {
            replica.kill().await;
        } else {
            assert_eq!(replica.stop().await, Some(0));
        }
    }
    for name in cluster.names() {
        cluster.replica_mut(&name).start();
    }
    let again = cluster.until_healthy().await;
    assert_eq!(again.cluster_id, formed.cluster_id);
    let ids = |status: &zephyrfs_tests::ClusterStatus| -> Vec<u64> {
        status.members.iter().map(|member| member.raft_id).collect()
    };
    assert_eq!(
        ids(&again),
        ids(&formed),
        "a replica has another Raft id after the restart"
    );
    for replica in cluster.replicas() {
        assert_present(replica.rest(), &files, "").await;
    }
    assert!(cluster.until_same_rows().await.count >= rows.count);
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_without_peers_refuses_requests_and_reports_reason() {
    let mut cluster = TestCluster::prepare(ClusterOptions::new(3)).await;
    cluster.replica_mut("a").start();
    let alone = cluster.replica("a");
    let waiting = until_ok("the replica reports that its peers do not respond", async || {
        let health = alone.endpoints().health().send("GET", "/ready", None).await;
        let health = health.map_err(|error| error.to_string())?;
        let reason = health.body.to_string();
        if health.status == 503 && reason.contains("not every peer answers") {
            Ok(reason)
        } else {
            Err(format!("{health:?}"))
        }
    });
    let waiting = waiting.await;
    assert!(waiting.contains("all listeners accept connections"), "{waiting}");
    assert_eq!(alone.probe("/live").await, Some(200));
    let hurried = alone.rest().with_deadline(Duration::from_secs(1));
    let written = hurried.post("/api/v1/files/register", &file("early")).await;
    let read = hurried.get("/api/v1/nodes").await;
    let local = hurried.get("/api/v1/nodes?consistency=local").await;
    for refused in [written, read, local] {
        assert_eq!(refused.status, 503, "{refused:?}");
    }
    for name in ["b", "c"] {
        cluster.replica_mut(name).start();
    }
    cluster.until_healthy().await;
    let files = cluster.replica("a").rest().get("/api/v1/files").await;
    assert_eq!(files.body["items"], json!([]), "a refused write took effect");
    cluster.end().await;
}
