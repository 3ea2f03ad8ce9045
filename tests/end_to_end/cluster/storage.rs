//! Repair after the loss of storage nodes: single nodes, part of a zone, and many at once, also while the leader fails.
//! The coordinator must never order the deletion of a needed copy.

use std::time::Duration;

use zephyrfs_tests::{ClusterOptions, Rest, StorageNodes, TestCluster, until_ok};

/// Request timeout of clients, a little longer than that of the coordinators.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(8);

fn options() -> ClusterOptions {
    ClusterOptions::new(3)
        .with_long_election_timeout()
        .set("coordinator.heartbeat_interval", "500ms")
        .set("coordinator.heartbeat_flush", "250ms")
        .set("coordinator.node_inactive_after", "5s")
        .set("coordinator.node_timeout", "2s")
        .set("coordinator.repair_delay", "1s")
        .set("coordinator.repair_delay_few", "1s")
        .set("coordinator.repair_delay_last", "1s")
        .set("coordinator.gc_grace", "1s")
        .set("coordinator.trim_after", "2s")
        .set("limits.request_timeout", "5s")
}

fn apis(cluster: &TestCluster) -> Vec<Rest> {
    cluster
        .apis(CLIENT_TIMEOUT)
        .into_iter()
        .map(|(_, api)| api)
        .collect()
}

/// Starts twelve nodes in four zones and registers twenty files of five chunks.
async fn store_files(cluster: &TestCluster) -> StorageNodes {
    let apis = apis(cluster);
    let nodes = StorageNodes::start(apis.clone(), 12, 4, 3).await;
    for number in 0..20 {
        nodes.put_file(&apis, &format!("f{number}"), 5).await;
    }
    nodes
}

async fn until_replicated(nodes: &StorageNodes, reason: &str) {
    until_ok(reason, async || nodes.check_replicated()).await;
}

async fn status(cluster: &TestCluster, node: &str) -> String {
    let response = apis(cluster)[0].get(&format!("/api/v1/nodes/{node}")).await;
    response.body["status"].as_str().unwrap_or_default().to_owned()
}

async fn until_inactive(cluster: &TestCluster, node: &str) {
    until_ok("the node is inactive", async || {
        let status = status(cluster, node).await;
        if status == "inactive" { Ok(()) } else { Err(status) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn lost_storage_nodes_are_repaired_across_leader_change() {
    let mut cluster = TestCluster::start(options()).await;
    let nodes = store_files(&cluster).await;
    until_replicated(&nodes, "clients stored all chunks").await;

    for node in ["s00", "s01"] {
        nodes.set_alive(&[node.to_owned()], false);
        until_inactive(&cluster, node).await;
        until_replicated(&nodes, "the chunks of the lost node are copied").await;
    }
    // Silence two of the three nodes of zone z2. They are two of the ten remaining nodes, which is below the limit at
    // which repair stops.
    let zone = nodes.in_zone("z2");
    nodes.set_alive(&zone[..2], false);
    until_inactive(&cluster, &zone[1]).await;
    let leader = cluster.until_leader().await;
    cluster.replica_mut(&leader).kill().await;
    cluster.until_leader_among(&cluster.others(&leader)).await;
    until_replicated(&nodes, "the next leader has the chunks of the zone copied").await;
    cluster.replica_mut(&leader).start();
    cluster.until_healthy().await;

    nodes.set_alive(&["s00".to_owned(), "s01".to_owned()], true);
    nodes.set_alive(&zone, true);
    let apis = apis(&cluster);
    until_ok("surplus copies are deleted", async || {
        let tasks = apis[0].get("/api/v1/tasks").await.body;
        let is_idle = tasks["items"].as_array().is_some_and(Vec::is_empty);
        let held: usize = nodes.alive().iter().map(|node| nodes.chunk_count(node)).sum();
        if is_idle && held == 300 {
            Ok(())
        } else {
            Err(format!("{held} copies; {tasks}"))
        }
    })
    .await;
    until_replicated(&nodes, "every chunk keeps enough copies").await;

    let drained = apis[1]
        .post("/api/v1/nodes/s05/drain", &serde_json::json!({}))
        .await;
    assert_eq!(drained.status, 200, "{drained:?}");
    until_ok("the drained node is empty", async || {
        let held = nodes.chunk_count("s05");
        if held == 0 {
            Ok(())
        } else {
            Err(format!("{held} copies are left"))
        }
    })
    .await;
    until_replicated(&nodes, "the chunks of the drained node are on other nodes").await;

    for number in 0..10 {
        nodes.delete_file(&apis, &format!("f{number}")).await;
    }
    until_ok("the chunks of deleted files are deleted", async || {
        nodes.check_no_leftover_chunks()
    })
    .await;
    until_replicated(&nodes, "the remaining files keep all copies").await;
    assert_eq!(nodes.violations(), Vec::<String>::new());
    drop(nodes);
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn repair_stops_while_too_many_nodes_are_silent() {
    let cluster = TestCluster::start(options()).await;
    let nodes = store_files(&cluster).await;
    until_replicated(&nodes, "clients stored all chunks").await;
    let before = nodes.copies_made();
    let silent: Vec<String> = nodes.alive().into_iter().take(7).collect();
    nodes.set_alive(&silent, false);
    for node in &silent {
        until_inactive(&cluster, node).await;
    }
    // The leader scans all chunks several times in this time. There is no condition to wait for.
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(nodes.copies_made(), before);
    let tasks = apis(&cluster)[0].get("/api/v1/tasks").await.body;
    assert_eq!(
        tasks["items"],
        serde_json::json!([]),
        "there are tasks although repair must be stopped"
    );

    nodes.set_alive(&silent, true);
    until_replicated(&nodes, "the silent nodes have returned").await;
    nodes.set_alive(&silent[..1], false);
    until_inactive(&cluster, &silent[0]).await;
    until_replicated(&nodes, "repair has resumed").await;
    assert!(nodes.copies_made() > before);
    assert_eq!(nodes.violations(), Vec::<String>::new());
    drop(nodes);
    cluster.end_expecting_error("Repair stopped").await;
}
