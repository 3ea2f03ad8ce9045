//! Without a quorum no write is acknowledged, and no acknowledged write is lost.

use std::time::Duration;

use zephyrfs_tests::{ClusterOptions, TestCluster, until_ok};

use super::files::{assert_all_registered, assert_present, file, register};

#[tokio::test(flavor = "multi_thread")]
async fn lone_survivor_refuses_requests_until_second_replica_returns() {
    let mut cluster = TestCluster::start(ClusterOptions::new(3)).await;
    cluster.register_nodes(4).await;
    let mut files = vec!["before".to_owned()];
    register(cluster.replica("a").rest(), &files[0]).await;
    cluster.until_same_rows().await;
    let survivor = cluster.until_leader().await;
    for lost in cluster.others(&survivor) {
        cluster.replica_mut(&lost).kill().await;
    }

    let alone = cluster.replica(&survivor);
    until_ok("the survivor reports that it is not ready, and why", async || {
        let health = alone.endpoints().health().send("GET", "/ready", None).await;
        let health = health.map_err(|error| error.to_string())?;
        if health.status == 503 && health.body.to_string().contains("not every peer answers") {
            Ok(())
        } else {
            Err(format!("{health:?}"))
        }
    })
    .await;
    assert_eq!(
        alone.probe("/live").await,
        Some(200),
        "a restart would not help it"
    );
    let hurried = alone.rest().with_deadline(Duration::from_secs(2));
    // The first write may still be forwarded to the killed leader, so its outcome may be unknown. The second one must
    // be refused.
    let refused = hurried.post("/api/v1/files/register", &file("first")).await;
    assert!([503, 504].contains(&refused.status), "{refused:?}");
    let refused = hurried.post("/api/v1/files/register", &file("refused")).await;
    assert_eq!(refused.status, 503, "{refused:?}");
    let refused = hurried.get("/api/v1/files/before").await;
    assert!([503, 504].contains(&refused.status), "{refused:?}");
    assert_present(alone.rest(), &files, "?consistency=local").await;
    assert_eq!(alone.probe("/live").await, Some(200));

    let second = cluster.others(&survivor)[0].clone();
    cluster.replica_mut(&second).start();
    cluster
        .until_leader_among(&[survivor.clone(), second.clone()])
        .await;
    files.push("with two".to_owned());
    register(cluster.replica(&second).rest(), &files[1]).await;
    let missing = cluster.replica(&second).rest().get("/api/v1/files/refused").await;
    assert_eq!(missing.status, 404, "a refused write took effect: {missing:?}");
    let third = cluster.others(&survivor)[1].clone();
    cluster.replica_mut(&third).start();
    cluster.until_healthy().await;
    assert_all_registered(&cluster, &files).await;

    // A follower, a leader and a replica without a quorum each stop cleanly.
    let leader = cluster.until_leader().await;
    let followers = cluster.others(&leader);
    for name in [&followers[0], &leader, &followers[1]] {
        assert_eq!(cluster.replica_mut(name).stop().await, Some(0), "{name}");
    }
    cluster.end().await;
}
