//! Repair of missing and surplus copies.

use std::time::Duration;

use zephyrfs_coordinator::service::NodeStateRequest;

use super::Leader;
use crate::harness::requests::{file, plain};

#[tokio::test]
async fn missing_copies_are_made_when_nodes_join() {
    let mut leader = Leader::start().await;
    leader.replica.register_nodes(&["a"]).await;
    leader.replica.add_file(file("f", &["x"])).await;
    leader.store("x", &["a"]).await;
    leader.repair().await;
    assert!(
        leader.tasks("", 0).await.is_empty(),
        "no other node can store a copy"
    );
    leader.replica.register_nodes(&["b", "c", "d"]).await;
    leader.repair().await;
    let assigned = leader.tasks("", 0).await;
    assert_eq!(assigned.len(), 2);
    for task in &assigned {
        let node = task.node.as_str();
        let tasks = leader.beat(node).await;
        let [task] = tasks.as_slice() else {
            panic!("{tasks:?}")
        };
        assert_eq!(task["type"], "replicate");
        assert_eq!(task["chunk_id"], "x");
        let source = serde_json::json!({"node_id": "a", "address": "a:9000"});
        assert!(task["sources"].as_array().unwrap().contains(&source), "{task}");
        assert_eq!(task["id"].as_str().unwrap().len(), 32);
        assert!(task["deadline"].as_i64().unwrap() > 1_700_000_000);
        assert_eq!(
            leader.beat(node).await,
            tasks,
            "an unfinished task is returned again"
        );
        leader.store("x", &[node]).await;
        assert!(leader.beat(node).await.is_empty());
    }
    assert_eq!(leader.locations("x").await.len(), 3);
    leader.repair().await;
    assert!(leader.tasks("", 0).await.is_empty());
}

#[tokio::test]
async fn chunks_of_unregistered_node_are_copied_to_another_node() {
    let mut leader = Leader::start().await;
    leader.replica.register_nodes(&["a", "b", "c"]).await;
    leader.replica.add_file(file("f", &["x"])).await;
    leader.store("x", &["a", "b", "c"]).await;
    leader.replica.register_nodes(&["d"]).await;
    leader.repair().await;
    assert!(leader.tasks("", 0).await.is_empty());
    leader.unregister("b").await;
    leader.repair().await;
    let [task] = leader.beat("d").await.try_into().unwrap();
    let mut sources: Vec<_> = task["sources"]
        .as_array()
        .unwrap()
        .iter()
        .map(|source| &source["node_id"])
        .collect();
    sources.sort_by_key(|source| source.to_string());
    assert_eq!(sources, ["a", "c"]);
    leader.store("x", &["d"]).await;
    assert_eq!(leader.locations("x").await, ["a", "c", "d"]);
    leader.replica.register_nodes(&["e"]).await;
    leader.repair().await;
    let chunk = leader
        .replica
        .service
        .copies
        .chunk("x".to_owned(), false, plain())
        .await
        .unwrap()
        .value;
    assert_eq!(
        chunk.chunk.replicas.len(),
        3,
        "the lost copy is forgotten: {chunk:?}"
    );
}

#[tokio::test]
async fn silent_node_is_replaced_after_repair_delay() {
    let mut leader = Leader::start_with(|policy| policy.repair_delay = Duration::from_secs(600)).await;
    leader.replica.register_nodes(&["a", "b", "c", "d"]).await;
    leader.replica.add_file(file("f", &["x"])).await;
    let placed = leader.locations("x").await;
    let placed: Vec<&str> = placed.iter().map(String::as_str).collect();
    leader.store("x", &placed).await;
    leader.replica.expire(placed[0]).await;
    leader.replica.advance_clock(Duration::from_secs(599));
    leader.repair().await;
    assert!(
        leader.tasks("", 0).await.is_empty(),
        "repair must wait for the silent node"
    );
    leader.replica.advance_clock(Duration::from_secs(1));
    // Repair pauses between passes; a new node ends the pause.
    let others = ["a", "b", "c", "d", "e"]
        .into_iter()
        .filter(|node| *node != placed[0]);
    let others: Vec<&str> = others.collect();
    leader.replica.register_nodes(&others).await;
    leader.repair().await;
    let [task] = leader.tasks("", 0).await.try_into().unwrap();
    assert!(!placed.contains(&task.node.as_str()));
}

#[tokio::test]
async fn unfinished_task_moves_to_another_node() {
    let mut leader = Leader::start().await;
    leader.replica.register_nodes(&["a", "b"]).await;
    leader.replica.add_file(file("f", &["x"])).await;
    leader.store("x", &["a", "b"]).await;
    leader.replica.register_nodes(&["c"]).await;
    leader.repair().await;
    let [first] = leader.tasks("", 0).await.try_into().unwrap();
    assert_eq!(
        (first.node.as_str(), first.attempt, first.state),
        ("c", 1, "pending")
    );
    leader.replica.advance_clock(Duration::from_secs(40));
    leader.repair().await;
    let [second] = leader.tasks("", 0).await.try_into().unwrap();
    assert_eq!((second.id, second.attempt), (first.id, 2));
    leader.replica.expire("c").await;
    leader.replica.advance_clock(Duration::from_secs(80));
    leader.replica.register_nodes(&["a", "b", "d"]).await;
    leader.repair().await;
    let [other] = leader.tasks("", 0).await.try_into().unwrap();
    assert_eq!(other.node.as_str(), "d");
    assert_eq!(leader.locations("x").await, ["a", "b", "d"]);
}

#[tokio::test]
async fn draining_node_serves_chunks_while_they_are_copied() {
    let mut leader = Leader::start().await;
    leader.replica.register_nodes(&["a", "b", "c", "d"]).await;
    leader.replica.add_file(file("f", &["x"])).await;
    let placed = leader.locations("x").await;
    for node in &placed {
        leader.store("x", &[node]).await;
    }
    let drain = NodeStateRequest::Drain { force: false };
    let drained = leader
        .replica
        .service
        .drains
        .set_node_state(placed[0].clone(), drain, plain());
    drained.await.unwrap();
    leader.repair().await;
    let [task] = leader.tasks("", 0).await.try_into().unwrap();
    assert_eq!(task.reason, "a node with a copy is draining");
    assert!(leader.locations("x").await.contains(&placed[0]));
}

#[tokio::test]
async fn new_leader_waits_for_heartbeats_before_repair() {
    let mut leader = Leader::start_with(|policy| {
        policy.repair_delay = Duration::from_secs(60);
        policy.heartbeat_interval = Duration::from_secs(10);
        policy.heartbeat_flush = Duration::from_secs(1);
    })
    .await;
    leader.replica.register_nodes(&["a", "b", "c", "d"]).await;
    leader.replica.add_file(file("f", &["x"])).await;
    let placed = leader.locations("x").await;
    let placed: Vec<&str> = placed.iter().map(String::as_str).collect();
    leader.store("x", &placed).await;
    leader.replica.expire(placed[0]).await;
    leader.replica.advance_clock(Duration::from_secs(3_600));
    leader.repair_after(Duration::ZERO).await;
    let others: Vec<&str> = ["a", "b", "c", "d"]
        .into_iter()
        .filter(|node| *node != placed[0])
        .collect();
    leader.replica.register_nodes(&others).await;
    leader.repair_after(Duration::from_secs(20)).await;
    assert!(
        leader.tasks("", 0).await.is_empty(),
        "the silent node may still return"
    );
    leader.repair_after(Duration::from_secs(21)).await;
    assert_eq!(leader.tasks("", 0).await.len(), 1);
}

#[tokio::test]
async fn surplus_copy_is_kept_while_other_copies_are_silent() {
    let mut leader = Leader::start_with(|policy| policy.trim_after = Duration::ZERO).await;
    let nodes = ["a", "b", "c", "d"];
    leader.replica.register_nodes(&nodes).await;
    leader.replica.add_file(file("f", &["x"])).await;
    leader.store("x", &nodes).await;
    leader.replica.register_nodes(&["e"]).await;
    leader.repair().await;
    let [task] = leader.tasks("", 0).await.try_into().unwrap();
    assert_eq!(
        (task.kind, task.reason.as_str()),
        ("delete", "more copies than wanted")
    );
    let node = task.node.as_str();
    assert_eq!(
        leader.beat(node).await.len(),
        1,
        "three other copies are available"
    );
    leader.replica.advance_clock(Duration::from_secs(3_600));
    // The replica reloads the nodes when a new one registers.
    leader.replica.register_nodes(&["g"]).await;
    assert!(
        leader.beat(node).await.is_empty(),
        "the nodes with the other copies are silent"
    );
    leader.replica.record_beats(&nodes).await;
    leader.replica.register_nodes(&["h"]).await;
    assert_eq!(leader.beat(node).await.len(), 1);
}
