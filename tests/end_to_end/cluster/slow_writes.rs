//! The log names the stage that made a write slow, and the id of the request.

use std::time::Duration;

use serde_json::{Value, json};
use zephyrfs_tests::{ClusterOptions, TestCluster, TestReplica, until_ok};

/// Duration of a fault: longer than a fast response, shorter than the election timeout.
const FAULT: Duration = Duration::from_millis(1_800);

/// Registers a file while some replicas are stopped, and returns the log line about the slow response.
async fn write_during_fault(
    cluster: &mut TestCluster,
    at: &str,
    stopped: &[String],
    request_id: &str,
) -> Value {
    let rest = cluster.replica(at).rest().clone();
    let file = json!({
        "file_id": request_id, "file_name": request_id, "file_size": 1_000, "file_hash": "h",
        "chunks": [{"chunk_id": request_id, "hash": "h", "size": 1_000}],
    });
    for name in stopped {
        cluster.replica_mut(name).freeze().await;
    }
    let request = rest
        .http()
        .post(format!("{}/api/v1/files/register", rest.base()))
        .header("X-Request-Id", request_id)
        .json(&file);
    let writing = tokio::spawn(request.send());
    tokio::time::sleep(FAULT).await;
    for name in stopped {
        cluster.replica_mut(name).thaw().await;
    }
    let response = writing.await.unwrap().unwrap();
    assert_eq!(response.status().as_u16(), 201);
    assert_eq!(response.headers()["x-request-id"], request_id);
    slow_response(cluster.replica(at), request_id).await
}

async fn slow_response(replica: &TestReplica, request_id: &str) -> Value {
    until_ok("the slow response is logged", async || {
        let mut lines = replica.events("Slow API response").into_iter();
        let found = lines.find(|line| line["requestID"] == request_id);
        found.ok_or("no line")
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn slow_replicas_are_named_in_the_log() {
    let mut cluster = TestCluster::start(ClusterOptions::new(3).with_long_election_timeout()).await;
    cluster.register_nodes(3).await;
    let leader = cluster.until_leader().await;
    let followers = cluster.others(&leader);

    let line = write_during_fault(&mut cluster, &leader, &followers, "slow-followers").await;
    assert_eq!(line["slowestStage"], "replication", "{line}");
    assert!(line["replicationMs"].as_u64() >= Some(1_000), "{line}");

    let line = write_during_fault(
        &mut cluster,
        &followers[0],
        std::slice::from_ref(&leader),
        "slow-leader",
    )
    .await;
    assert_eq!(line["slowestStage"], "forwarding", "{line}");

    let metrics = cluster
        .replica(&leader)
        .endpoints()
        .health()
        .text("/metrics")
        .await;
    for member in &followers {
        let count = format!("coordinator_replication_duration_seconds_count{{member=\"{member}\"}} ");
        assert!(metrics.contains(&count), "no {count} in {metrics}");
    }
    cluster.end().await;
}
