//! Network partitions between replicas. Clients still reach all of them.

use std::time::Duration;

use serde_json::json;
use tonic::Code;
use zephyrfs_proto::coordinator::NodeHeartbeatRequest;
use zephyrfs_tests::{ClusterOptions, TestCluster, until, until_ok};

use super::files::{assert_all_registered, file, register};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn isolated_leader_never_returns_stale_reads() {
    let mut cluster = TestCluster::start(ClusterOptions::new(3).with_links()).await;
    cluster.register_nodes(4).await;
    let mut files = vec!["before".to_owned()];
    register(cluster.replica("a").rest(), &files[0]).await;
    cluster.until_same_rows().await;
    let cut_off = cluster.until_leader().await;
    let others = cluster.others(&cut_off);
    cluster.links().isolate(&cut_off);

    // A client reads from the isolated leader continuously until the links are healed. Every response must be a refusal
    // or current.
    let hurried = cluster
        .replica(&cut_off)
        .rest()
        .with_deadline(Duration::from_secs(2));
    let watched = hurried.clone();
    let (stop, mut stopped) = tokio::sync::oneshot::channel::<()>();
    let (written, mut is_written) = tokio::sync::watch::channel(false);
    let watcher = tokio::spawn(async move {
        let (mut refused, mut early) = (0, 0);
        while stopped.try_recv().is_err() {
            let is_written = *is_written.borrow_and_update();
            let response = watched.get("/api/v1/files/after").await;
            match response.status {
                200 => {}
                404 if is_written => panic!("a stale read: {response:?}"),
                404 => early += 1,
                503 | 504 => refused += 1,
                _ => panic!("{response:?}"),
            }
        }
        (refused, early)
    });
    cluster.until_leader_among(&others).await;
    files.push("after".to_owned());
    register(cluster.replica(&others[0]).rest(), "after").await;
    written.send_replace(true);
    // The isolated leader's local state is really stale, so a local read would have returned it.
    let local = cluster
        .replica(&cut_off)
        .rest()
        .get("/api/v1/files/after?consistency=local")
        .await;
    assert_eq!(local.status, 404, "{local:?}");
    assert!(cluster.links().dropped_packets() > 0, "no packet was dropped");
    for round in 0..5 {
        let refused = hurried.get("/api/v1/files/after").await;
        assert!([503, 504].contains(&refused.status), "{refused:?}");
        files.push(format!("round {round}"));
        register(cluster.replica(&others[round % 2]).rest(), files.last().unwrap()).await;
    }
    let write = hurried.post("/api/v1/files/register", &file("cut off")).await;
    assert!([503, 504].contains(&write.status), "{write:?}");
    until("the isolated replica is not ready", async || {
        (cluster.replica(&cut_off).probe("/ready").await == Some(503)).then_some(())
    })
    .await;
    assert_eq!(cluster.replica(&cut_off).probe("/live").await, Some(200));

    cluster.links().heal();
    cluster.until_healthy().await;
    stop.send(()).unwrap();
    let (refused, _) = watcher.await.unwrap();
    assert!(refused > 0, "the isolated leader refused no read");
    let response = cluster.replica(&cut_off).rest().get("/api/v1/files/after").await;
    assert_eq!(response.status, 200, "{response:?}");
    assert_all_registered(&cluster, &files).await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn isolated_follower_rejoins_without_election() {
    let options = ClusterOptions::new(3).with_links().with_long_election_timeout();
    let mut cluster = TestCluster::start(options).await;
    cluster.register_nodes(4).await;
    let before = cluster.until_healthy().await;
    let leader = before.leader.clone().unwrap();
    let cut_off = cluster.others(&leader)[0].clone();
    cluster.links().isolate(&cut_off);
    until("the isolated replica is not ready", async || {
        (cluster.replica(&cut_off).probe("/ready").await == Some(503)).then_some(())
    })
    .await;
    let beat = json!({"stats": {}});
    until("the isolated replica rejects heartbeats", async || {
        let rejected = cluster
            .replica(&cut_off)
            .rest()
            .post("/api/v1/nodes/n1/heartbeat", &beat)
            .await;
        (rejected.status == 503).then_some(())
    })
    .await;
    let beat = NodeHeartbeatRequest {
        node_id: "n1".to_owned(),
        ..NodeHeartbeatRequest::default()
    };
    let rejected = cluster.replica(&cut_off).grpc().await.node_heartbeat(beat).await;
    assert_eq!(rejected.unwrap_err().code(), Code::Unavailable);
    // Wait long enough for several election timeouts.
    let dropped_packets = cluster.links().dropped_packets();
    until("the isolated replica has tried to reach the others", async || {
        (cluster.links().dropped_packets() > dropped_packets + 20).then_some(())
    })
    .await;
    let files = ["meanwhile".to_owned()];
    register(cluster.replica(&leader).rest(), &files[0]).await;
    cluster.links().heal();
    let after = cluster.until_healthy().await;
    assert_eq!(
        (after.leader, after.term),
        (before.leader, before.term),
        "the rejoining replica caused an election"
    );
    assert_all_registered(&cluster, &files).await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn one_way_partition_replaces_leader_and_loses_no_write() {
    let mut cluster = TestCluster::start(ClusterOptions::new(3).with_links()).await;
    cluster.register_nodes(4).await;
    let mut files = Vec::new();
    for round in 0..2 {
        let leader = cluster.until_leader().await;
        let others = cluster.others(&leader);
        if round == 0 {
            cluster.links().cut_outgoing(&leader);
        } else {
            cluster.links().cut_incoming(&leader);
        }
        until_ok("the other replicas elect a leader", async || {
            let status = cluster.replica(&others[0]).status().await?;
            match &status.leader {
                Some(next) if *next != leader => Ok(()),
                _ => Err(format!("{status:?}")),
            }
        })
        .await;
        for replica in &others {
            files.push(format!("{round} at {replica}"));
            register(cluster.replica(replica).rest(), files.last().unwrap()).await;
        }
        assert!(cluster.links().dropped_packets() > 0, "no packet was dropped");
        cluster.links().heal();
        cluster.until_healthy().await;
    }
    // A broken link between two followers affects no request.
    let leader = cluster.until_leader().await;
    let others = cluster.others(&leader);
    cluster.links().reject(&others[0], &others[1]);
    cluster.links().reject(&others[1], &others[0]);
    for replica in cluster.names() {
        files.push(format!("refused at {replica}"));
        register(cluster.replica(&replica).rest(), files.last().unwrap()).await;
    }
    cluster.links().heal();
    cluster.until_healthy().await;
    assert_all_registered(&cluster, &files).await;
    cluster.end().await;
}
