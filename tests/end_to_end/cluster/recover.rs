//! Recovery from the permanent loss of a quorum.

use zephyrfs_tests::{ClusterOptions, TestCluster, until, until_ok};

use super::files::{assert_all_registered, assert_present, register};

/// Exit code of a refused command.
const EXIT_REFUSED: Option<i32> = Some(2);

#[tokio::test(flavor = "multi_thread")]
async fn recovered_replica_forms_new_cluster_isolated_from_old_one() {
    let mut cluster = TestCluster::start(ClusterOptions::new(3)).await;
    cluster.register_nodes(4).await;
    let mut files = vec!["before".to_owned()];
    register(cluster.replica("a").rest(), &files[0]).await;
    let old = cluster.until_healthy().await;
    cluster.until_same_rows().await;

    let running = cluster
        .replica("a")
        .command(&["recover", "--accept-data-loss"])
        .await;
    assert_eq!(running.code, EXIT_REFUSED, "the replica is running: {running:?}");
    let term = cluster.replica("a").status().await.unwrap().term;
    for name in cluster.names() {
        cluster.replica_mut(&name).kill().await;
    }
    // Replica b has lost its disk. Replica c is only believed to be lost.
    cluster.replica_mut("b").wipe();
    let empty = cluster
        .replica("b")
        .command(&["recover", "--accept-data-loss"])
        .await;
    assert_eq!(empty.code, EXIT_REFUSED, "the replica has no data: {empty:?}");

    let asked = cluster.replica("a").command(&["recover"]).await;
    assert_eq!(asked.code, EXIT_REFUSED, "{asked:?}");
    assert!(asked.stdout.contains("removed     b, c"), "{asked:?}");
    assert!(
        asked.stdout.contains(&format!("up to term {term}, index ")),
        "{asked:?}"
    );
    assert!(asked.stdout.contains("Choose the highest term"), "{asked:?}");
    assert!(asked.stderr.contains("--accept-data-loss"), "{asked:?}");
    let done = cluster
        .replica("a")
        .command(&["recover", "--accept-data-loss"])
        .await;
    assert_eq!(done.code, Some(0), "{done:?}");

    cluster.replica_mut("a").start();
    assert_eq!(cluster.until_leader().await, "a");
    let status = until_ok("the recovered replica is the only member", async || {
        let status = cluster.replica("a").status().await?;
        if status.members.len() == 1 {
            Ok(status)
        } else {
            Err(format!("{status:?}"))
        }
    })
    .await;
    assert_ne!(status.cluster_id, old.cluster_id, "{status:?}");
    assert!(done.stdout.contains(&status.cluster_id), "{done:?}");
    assert_present(cluster.replica("a").rest(), &files, "").await;
    files.push("alone".to_owned());
    register(cluster.replica("a").rest(), &files[1]).await;

    // Replica c returns with its old data. It must stay out and report why.
    cluster.replica_mut("c").start();
    let health = cluster.replica("c").endpoints().health();
    let reason = until_ok(
        "the replica of the old cluster reports why it is not ready",
        async || {
            let response = health.send("GET", "/ready", None).await;
            let response = response.map_err(|error| error.to_string())?;
            let reason = response.body.to_string();
            if response.status == 503 && reason.contains("another cluster") {
                Ok(reason)
            } else {
                Err(format!("{response:?}"))
            }
        },
    )
    .await;
    assert!(
        reason.contains("move its data away"),
        "the message does not say what to do: {reason}"
    );
    until("the new cluster logs the replica of the old one", async || {
        let warnings = cluster.replica("a").events(
            "A replica of another cluster answers at a peer address; stop the one that is not needed and move its data away",
        );
        (!warnings.is_empty()).then_some(())
    })
    .await;
    let shown = cluster.replica("a").rest().get("/api/v1/cluster").await;
    let foreign = &shown.body["foreign_replicas"];
    assert_eq!(
        (foreign[0]["name"].as_str(), foreign[1].is_null()),
        (Some("c"), true),
        "{shown:?}"
    );
    files.push("beside the old one".to_owned());
    register(cluster.replica("a").rest(), &files[2]).await;
    let status = cluster.replica("a").status().await.unwrap();
    assert_eq!(status.members.len(), 1, "{status:?}");
    assert_eq!(cluster.replica_mut("c").stop().await, Some(0));

    // After deleting their data, both can join the new cluster.
    cluster.replica_mut("c").wipe();
    for name in ["b", "c"] {
        cluster.replica_mut(name).start();
    }
    let complete = cluster.until_healthy().await;
    assert_eq!(complete.cluster_id, status.cluster_id);
    for name in ["b", "c"] {
        let id = |status: &zephyrfs_tests::ClusterStatus| status.member(name).map(|member| member.raft_id);
        assert_ne!(id(&complete), id(&old), "{name} joined with its old Raft id");
    }
    files.push("together".to_owned());
    register(cluster.replica("c").rest(), &files[3]).await;
    assert_all_registered(&cluster, &files).await;
    cluster.end().await;
}
