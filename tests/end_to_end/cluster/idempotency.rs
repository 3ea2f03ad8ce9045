//! An idempotency key has one effect and one response, whichever replica handles it and whichever fails.

use std::collections::BTreeSet;

use serde_json::json;
use zephyrfs_tests::{ClusterOptions, Response, Rest, TestCluster, until_ok};

use super::files::listed;

/// Number of concurrent registrations: enough that some are between commit and response when the leader dies.
const CONCURRENT_REQUESTS: usize = 64;

/// Registers a node without an id, so that every effect generates another id.
async fn register(rest: &Rest, number: usize) -> Result<Response, String> {
    let body = json!({"addresses": [format!("10.1.0.{number}:7000")], "storage_capacity": 1_000});
    let key = format!("key-{number}");
    let response = rest
        .send_with("POST", "/api/v1/nodes/register", Some(&body), Some(&key))
        .await;
    response.map_err(|error| error.to_string())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn idempotency_key_applies_once_when_leader_dies_before_response() {
    let mut cluster = TestCluster::start(ClusterOptions::new(3)).await;
    let leader = cluster.until_leader().await;
    let at_leader = cluster.replica(&leader).rest().clone();
    // Each client continues until the leader stops responding, so the number of concurrent requests is constant.
    let clients: Vec<_> = (0..CONCURRENT_REQUESTS)
        .map(|client| {
            let rest = at_leader.clone();
            tokio::spawn(async move {
                let mut responses = Vec::new();
                for number in (client..).step_by(CONCURRENT_REQUESTS) {
                    let response = register(&rest, number).await;
                    let is_over = response.is_err();
                    responses.push((number, response));
                    if is_over {
                        break;
                    }
                }
                responses
            })
        })
        .collect();
    // Wait until some registrations have taken effect.
    let survivors = cluster.others(&leader);
    let watcher = cluster.replica(&survivors[0]);
    until_ok("the first registrations are applied", async || {
        let nodes = watcher.rest().get("/api/v1/nodes?consistency=local").await;
        let count = nodes.body["items"].as_array().map_or(0, Vec::len);
        if count > 0 {
            Ok(())
        } else {
            Err(format!("{nodes:?}"))
        }
    })
    .await;
    cluster.replica_mut(&leader).kill().await;
    let mut first = Vec::new();
    for client in clients {
        first.extend(client.await.unwrap());
    }
    let lost = first.iter().filter(|(_, response)| response.is_err()).count();
    println!("{lost} of {} responses were lost with the leader", first.len());
    assert!(lost > 0, "no response was lost, so the test proves nothing");

    cluster.until_leader_among(&survivors).await;
    let mut ids = BTreeSet::new();
    for (number, first) in &first {
        let number = *number;
        let again = register(cluster.replica(&survivors[number % 2]).rest(), number)
            .await
            .unwrap();
        assert_eq!(again.status, 200, "{again:?}");
        if let Ok(first) = first {
            assert_eq!(
                (first.status, &first.body),
                (again.status, &again.body),
                "another response for key-{number}"
            );
        }
        let other = register(cluster.replica(&survivors[(number + 1) % 2]).rest(), number)
            .await
            .unwrap();
        assert_eq!(other.body, again.body, "another response for key-{number}");
        let id = again.body["assigned_node_id"].as_str().unwrap().to_owned();
        assert!(ids.insert(id), "two keys have the same effect: {again:?}");
    }
    cluster.replica_mut(&leader).start();
    cluster.until_healthy().await;
    cluster.until_same_rows().await;
    for replica in cluster.replicas() {
        let listed = listed(replica.rest(), "nodes", "node_id").await;
        assert_eq!(
            listed,
            ids,
            "the effects at {} do not match the responses",
            replica.name()
        );
    }
    cluster.end().await;
}
