//! Messages about the repair brake, drains and delayed repair.

use std::time::Duration;

use zephyrfs_coordinator::service::{BrakeRelease, DrainStatus, NodeStateRequest, Settings};

use crate::harness::Replica;
use crate::harness::requests::{beat, file, node, plain};

/// Starts a replica with nodes n0, n1, ...
async fn with_nodes(count: usize, change: impl FnOnce(&mut Settings)) -> Replica {
    let replica = Replica::start_with(|settings| {
        settings.policy.heartbeat_flush = Duration::from_millis(5);
        change(&mut settings.policy);
    })
    .await;
    let ids: Vec<String> = (0..count).map(|number| format!("n{number}")).collect();
    let ids: Vec<&str> = ids.iter().map(String::as_str).collect();
    replica.register_nodes(&ids).await;
    replica
}

async fn release(replica: &Replica) -> BrakeRelease {
    replica.service.repair.release_brake(plain()).await.unwrap().value
}

/// Sends a heartbeat for each node and records them all.
async fn record_heartbeats(replica: &mut Replica, nodes: &[&str]) {
    for node in nodes {
        replica
            .service
            .nodes
            .heartbeat(beat(node, 1), plain())
            .await
            .unwrap();
    }
    replica.stop_recording().await;
}

/// Registers file f with chunk x and reports the chunk as stored on these nodes.
async fn store(replica: &Replica, nodes: &[&str]) {
    replica.add_file(file("f", &["x"])).await;
    replica.store("x", nodes).await;
}

async fn set_state(replica: &Replica, node: &str, request: NodeStateRequest) {
    let set = replica
        .service
        .drains
        .set_node_state(node.to_owned(), request, plain());
    set.await.unwrap();
}

async fn obstacles(replica: &Replica, kind: &str, id: &str) -> Vec<String> {
    let why = replica.service.health.why(kind, id.to_owned(), plain()).await;
    why.unwrap().value.obstacles
}

#[tokio::test(flavor = "multi_thread")]
async fn brake_release_writes_off_all_silent_nodes() {
    let replica = with_nodes(10, |_| {}).await;
    // Two racks fail ten minutes apart. Each failure is large enough to stop repair.
    for node in ["n0", "n1", "n2", "n3"] {
        replica.expire(node).await;
    }
    replica.advance_clock(Duration::from_secs(600));
    for node in ["n4", "n5", "n6"] {
        replica.expire(node).await;
    }
    replica.advance_clock(Duration::from_secs(120));
    let status = replica.service.health.repair_status(plain()).await.unwrap().value;
    assert_eq!(status.brake.unwrap().silent.len(), 7, "both racks");
    let released = release(&replica).await;
    assert_eq!((released.nodes, &released.brake), (7, &None));
    assert_eq!(
        released.to_string(),
        "Repair resumes; 7 failed nodes were written off"
    );
    let status = replica.service.health.repair_status(plain()).await.unwrap().value;
    assert_eq!(status.brake, None);
    let again = release(&replica).await;
    assert_eq!(again.to_string(), "Repair is not stopped");
}

#[tokio::test(flavor = "multi_thread")]
async fn brake_release_warns_about_late_nodes() {
    let mut replica = with_nodes(10, |_| {}).await;
    replica.advance_clock(Duration::from_secs(55));
    record_heartbeats(&mut replica, &["n4", "n5", "n6", "n7", "n8", "n9"]).await;
    replica.expire("n0").await;
    let status = replica.service.health.repair_status(plain()).await.unwrap().value;
    assert_eq!(status.brake.unwrap().silent.len(), 4, "one silent, three late");
    let released = release(&replica).await;
    assert_eq!((released.nodes, released.late, &released.brake), (1, 3, &None));
    assert_eq!(
        released.to_string(),
        "Repair resumes; 1 failed nodes were written off. 3 more nodes are about to become inactive, which may stop \
         repair again; if so, release it again"
    );
    replica.advance_clock(Duration::from_secs(10));
    for node in ["n1", "n2", "n3"] {
        replica.expire(node).await;
    }
    let status = replica.service.health.repair_status(plain()).await.unwrap().value;
    assert_eq!(
        status.brake.unwrap().silent.len(),
        3,
        "the late nodes stop repair again"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn chunk_waits_for_silent_node_until_maintenance_ends() {
    let replica = with_nodes(3, |_| {}).await;
    store(&replica, &["n0", "n1", "n2"]).await;
    set_state(
        &replica,
        "n0",
        NodeStateRequest::Maintain {
            span: "2h".to_owned(),
        },
    )
    .await;
    replica.expire("n0").await;
    replica.advance_clock(Duration::from_secs(1_200));
    // The repair delay follows the remaining 6,000 s.
    let expected = "waiting 6900 s more for a node or disk with a copy to return: n0";
    assert_eq!(obstacles(&replica, "chunk", "x").await, [expected]);
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_reason_differs_for_silent_node() {
    let replica = with_nodes(4, |policy| policy.replication_factor = 2).await;
    store(&replica, &["n0", "n1", "n2"]).await;
    set_state(&replica, "n0", NodeStateRequest::Drain { force: true }).await;
    let reason = async || {
        let status = replica
            .service
            .drains
            .drain_status("n0".to_owned(), 5, plain())
            .await;
        let DrainStatus { left, .. } = status.unwrap().value;
        left[0].reason.clone()
    };
    let delete_copy = "enough copies are stored elsewhere; the node will be told to delete its copy";
    assert_eq!(reason().await, delete_copy);
    replica.expire("n0").await;
    let forget_copy =
        "enough copies are stored elsewhere; the node is inactive, so its copy will be forgotten";
    assert_eq!(reason().await, forget_copy);
}

#[tokio::test(flavor = "multi_thread")]
async fn summary_mentions_draining_copies_and_an_unknown_time_of_loss() {
    let replica = with_nodes(3, |_| {}).await;
    store(&replica, &["n0", "n1"]).await;
    replica.advance_clock(Duration::from_secs(5));
    set_state(&replica, "n0", NodeStateRequest::Drain { force: true }).await;
    let why = replica.service.health.why("chunk", "x".to_owned(), plain()).await;
    let summary = why.unwrap().value.summary;
    let expected = " (estimated): 1 of 3 copies are available, not counting 1 on draining nodes;";
    assert!(summary.contains(expected), "{summary}");
}

#[tokio::test(flavor = "multi_thread")]
async fn node_is_flapping_only_while_held_down() {
    let replica = with_nodes(1, |_| {}).await;
    for _ in 0..2 {
        replica.advance_clock(Duration::from_secs(1));
        replica.expire("n0").await;
        replica
            .service
            .nodes
            .heartbeat(beat("n0", 1), plain())
            .await
            .unwrap();
    }
    let flapping = async || {
        let node = replica
            .service
            .nodes
            .node("n0".to_owned(), plain())
            .await
            .unwrap();
        node.value.flapping.map(|(_, returns)| returns)
    };
    let is_flapping = "it is flapping: it returned 2 times in a row and did not stay; held down until ";
    assert_eq!(flapping().await, Some(2));
    assert!(obstacles(&replica, "node", "n0").await[0].starts_with(is_flapping));
    replica.advance_clock(Duration::from_secs(60));
    assert_eq!(flapping().await, None, "the hold has ended");
    let left = obstacles(&replica, "node", "n0").await;
    assert!(
        left.iter()
            .all(|obstacle| !obstacle.starts_with("it is flapping")),
        "{left:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn node_above_its_capacity_is_shown_as_completely_full() {
    let mut replica = with_nodes(0, |_| {}).await;
    let mut small = node("n0");
    small.storage_capacity = 100;
    replica.service.nodes.register_node(small, plain()).await.unwrap();
    // A heartbeat is dated back by the real time that it waited, and is ignored if that is before the registration.
    replica.advance_clock(Duration::from_secs(20));
    record_heartbeats(&mut replica, &["n0"]).await;
    let why = replica
        .service
        .health
        .why("node", "n0".to_owned(), plain())
        .await
        .unwrap()
        .value;
    assert!(format!("{why:?}").contains("too full: 100.0 % used"), "{why:?}");
    assert_eq!(why.node.unwrap().used_permille, 1_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn faulty_disk_of_unknown_size_is_not_shown_as_full() {
    let replica = with_nodes(0, |_| {}).await;
    let mut faulty = node("n0");
    faulty.storage_capacity = 0;
    faulty.capabilities = [("disk-fault".to_owned(), "missing".to_owned())]
        .into_iter()
        .collect();
    replica
        .service
        .nodes
        .register_node(faulty, plain())
        .await
        .unwrap();
    let why = replica.service.health.why("node", "n0".to_owned(), plain()).await;
    assert_eq!(why.unwrap().value.node.unwrap().used_permille, 0);
}
