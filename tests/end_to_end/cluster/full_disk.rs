//! A replica whose disk fills up while the others have space.

use serde_json::json;
use zephyrfs_tests::{ClusterOptions, TestCluster, until};

/// Starts a cluster with storage nodes whose replica `c` has a small disk.
async fn cluster_led_by(leader: &str) -> TestCluster {
    let options = ClusterOptions::new(3).with_long_election_timeout();
    let mut cluster = TestCluster::prepare(options).await;
    cluster.small_disk();
    for name in cluster.names() {
        cluster.replica_mut(&name).start();
    }
    cluster.until_healthy().await;
    cluster.register_nodes(3).await;
    let path = "/api/v1/cluster/transfer-leader";
    let moved = cluster
        .replica("a")
        .rest()
        .post(path, &json!({"to": leader}))
        .await;
    assert_eq!(moved.status, 200, "{moved:?}");
    cluster
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn follower_with_a_full_disk_waits_for_space() {
    let mut cluster = cluster_led_by("a").await;
    let rest = cluster.replica("a").rest().clone();
    cluster.until_same_rows().await;
    let other = cluster.small_disk().fill(2);

    for number in 0..20 {
        let file = json!({"file_id": format!("f{number}"), "file_name": "f", "file_size": 1, "file_hash": "h",
            "chunks": [{"chunk_id": format!("c{number}"), "hash": "h", "size": 1, "index": 0}]});
        let registered = rest.post("/api/v1/files/register", &file).await;
        assert_eq!(registered.status, 201, "{registered:?}");
    }
    until("the problem is reported", async || {
        let log = cluster
            .replica("c")
            .events("The disk is nearly full, so no files can be registered; free or add space");
        (!log.is_empty()).then_some(())
    })
    .await;
    // It still serves what it knows.
    let stale = async |path: &str| {
        cluster
            .replica("c")
            .rest()
            .get(&format!("{path}?consistency=local"))
            .await
            .status
    };
    assert_eq!(
        (stale("/api/v1/nodes/n1").await, stale("/api/v1/files/f19").await),
        (200, 404)
    );

    std::fs::remove_file(other).unwrap();
    cluster.until_same_rows().await;
    assert_eq!(
        cluster.replica("c").rest().get("/api/v1/files/f19").await.status,
        200
    );
    cluster.end_expecting_error("The disk is nearly full").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn leader_with_a_full_disk_hands_over() {
    let mut cluster = cluster_led_by("c").await;
    let rest = cluster.replica("a").rest().clone();
    cluster.small_disk().fill(2);
    until("files can be registered with another leader", async || {
        let file = json!({"file_id": "f", "file_name": "f", "file_size": 0, "file_hash": "h", "chunks": []});
        let registered = rest.post("/api/v1/files/register", &file).await;
        (registered.status == 201).then_some(())
    })
    .await;
    assert_ne!(cluster.until_leader().await, "c");
    cluster.end_expecting_error("The disk is nearly full").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn follower_without_inodes_is_not_healthy() {
    let mut cluster = cluster_led_by("a").await;
    cluster.small_disk().use_all_inodes();
    until("it no longer counts", async || {
        let status = cluster.replica("a").status().await.ok()?;
        (!status.member("c")?.healthy).then_some(())
    })
    .await;
    until("it reports the problem", async || {
        cluster
            .replica("c")
            .events("The disk is nearly full, so no files can be registered; free or add space")
            .pop()
    })
    .await;
    cluster.end_expecting_error("The disk is nearly full").await;
}
