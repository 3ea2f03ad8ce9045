//! Restoring a cluster from a backup.

use serde_json::json;
use tempfile::TempDir;
use zephyrfs_tests::{ClusterOptions, TestCluster, run_to_end, until};

use super::files::{assert_all_registered, assert_present, register};

#[tokio::test(flavor = "multi_thread")]
async fn cluster_is_restored_from_backup_after_loss_of_all_disks() {
    let mut cluster = TestCluster::start(ClusterOptions::new(3)).await;
    cluster.register_nodes(4).await;
    let mut files: Vec<String> = (0..20).map(|number| format!("f{number}")).collect();
    for file in &files {
        register(cluster.replica("a").rest(), file).await;
    }
    let old = cluster.until_healthy().await;
    let backup = cluster
        .replica("b")
        .rest()
        .post("/api/v1/admin/database/backup", &json!({}))
        .await;
    assert_eq!(backup.status, 200, "{backup:?}");
    // Copy the backup out of the replica's data directory.
    let kept = TempDir::new().unwrap();
    let dump = kept.path().join("dump");
    std::fs::copy(backup.body["path"].as_str().unwrap(), &dump).unwrap();
    for name in cluster.names() {
        cluster.replica_mut(&name).kill().await;
        cluster.replica_mut(&name).wipe();
    }

    let dump = dump.display().to_string();
    let imported = cluster.replica("a").command(&["import", &dump]).await;
    assert_eq!(imported.code, Some(0), "{imported:?}");
    let digest = backup.body["digest"].as_str().unwrap();
    assert!(imported.stdout.contains(digest), "{imported:?}");
    cluster.replica_mut("a").start();
    assert_eq!(cluster.until_leader().await, "a");
    assert_present(cluster.replica("a").rest(), &files, "").await;
    for name in ["b", "c"] {
        cluster.replica_mut(name).start();
    }
    let restored = cluster.until_healthy().await;
    assert_ne!(restored.cluster_id, old.cluster_id);
    assert_eq!(restored.members.len(), 3, "{restored:?}");
    files.push("afterwards".to_owned());
    register(cluster.replica("c").rest(), "afterwards").await;
    assert_all_registered(&cluster, &files).await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn backup_that_is_restored_on_every_replica_starts_only_one_cluster() {
    let mut cluster = TestCluster::start(ClusterOptions::new(3)).await;
    cluster.until_healthy().await;
    let (path, nothing) = ("/api/v1/admin/database/backup", json!({}));
    let current = cluster.replica("b").rest().post(path, &nothing).await;
    assert_eq!(current.body["message"], "Backup written", "{current:?}");
    assert_eq!(current.body["replica"], "b", "{current:?}");
    for name in ["a", "c"] {
        cluster.replica_mut(name).kill().await;
    }
    let endpoint = cluster.replica("b").rest().base().to_owned();
    let stale = run_to_end("coordinator", &["backup", "create", "--endpoint", &endpoint], &[]).await;
    assert!(stale.stdout.contains("may be stale"), "{stale:?}");
    let kept = TempDir::new().unwrap();
    let dump = kept.path().join("dump");
    std::fs::copy(current.body["path"].as_str().unwrap(), &dump).unwrap();
    cluster.replica_mut("b").kill().await;
    for name in cluster.names() {
        cluster.replica_mut(&name).wipe();
        let imported = cluster
            .replica(&name)
            .command(&["import", dump.to_str().unwrap()])
            .await;
        assert_eq!(imported.code, Some(0), "{imported:?}");
    }
    for name in cluster.names() {
        cluster.replica_mut(&name).start();
    }
    let waiting = until("two replicas give way", async || {
        let mut names = cluster.names();
        names.retain(|name| {
            !cluster
                .replica(name)
                .events("This replica takes no requests")
                .is_empty()
        });
        (names.len() == 2).then_some(names)
    })
    .await;
    // The other cluster is not forgotten while it is down.
    let names = cluster.names();
    let serving = names.iter().find(|name| !waiting.contains(name)).unwrap();
    cluster.replica_mut(serving).kill().await;
    for name in &waiting {
        cluster.replica_mut(name).kill().await;
    }
    cluster.replica_mut(&waiting[0]).start();
    until("it still gives way", async || {
        let events = cluster
            .replica(&waiting[0])
            .events("This replica does not take part");
        events
            .iter()
            .any(|event| event.to_string().contains("has given way"))
            .then_some(())
    })
    .await;
    cluster.replica_mut(serving).start();
    cluster.replica_mut(&waiting[1]).start();
    for name in waiting {
        until("it answers", async || {
            cluster.replica(&name).probe("/ready").await
        })
        .await;
        assert_eq!(cluster.replica(&name).probe("/ready").await, Some(503));
        cluster.replica_mut(&name).kill().await;
        cluster.replica_mut(&name).wipe();
        cluster.replica_mut(&name).start();
    }
    assert_eq!(cluster.until_healthy().await.members.len(), 3);
    let verified = run_to_end(
        "coordinator",
        &["cluster", "verify", "--endpoint", &endpoint],
        &[],
    )
    .await;
    assert!(
        verified.stdout.contains("a, b, c have equal rows"),
        "{verified:?}"
    );
    cluster
        .end_expecting_error("This replica takes no requests")
        .await;
}
