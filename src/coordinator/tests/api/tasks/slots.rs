//! Limits and priorities of assigned tasks.

use std::collections::BTreeMap;
use std::time::Duration;
use zephyrfs_core::row::Form;

use zephyrfs_coordinator::service::{NodeStateRequest, TaskDetails};
use zephyrfs_core::Command;
use zephyrfs_core::command::{HeldChunk, RecordInventory};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::units::{ByteSize, Millis};

use super::{Leader, count_tasks, large};
use crate::harness::requests::{file, plain};

#[tokio::test]
async fn unconfirmed_chunks_do_not_delay_last_copies() {
    let mut leader = Leader::start_with(|policy| policy.replication_factor = 2).await;
    leader.replica.register_nodes(&["a", "b"]).await;
    leader.replica.add_file(large("ghost", 1_500)).await;
    leader.replica.add_file(large("live", 50)).await;
    for number in 0..50 {
        leader.store(&format!("live-{number}"), &["a", "b"]).await;
    }
    leader.unregister("b").await;
    leader.replica.register_nodes(&["c"]).await;
    leader.repair().await;
    let tasks = leader.tasks("", 1_000).await;
    let live = tasks
        .iter()
        .filter(|task| task.chunk.as_str().starts_with("live"))
        .count();
    assert_eq!(live, 50, "{} tasks in all", tasks.len());
    assert!(tasks.len() > live, "unconfirmed chunks must get tasks too");
}

#[tokio::test]
async fn deletions_leave_slots_for_copies_and_are_limited_per_node() {
    let mut leader = Leader::start_with(|policy| {
        policy.gc_grace = Duration::ZERO;
        policy.replication_factor = 2;
    })
    .await;
    leader.replica.register_nodes(&["a", "b"]).await;
    leader.replica.add_file(large("old", 300)).await;
    leader.replica.add_file(large("live", 20)).await;
    for number in 0..20 {
        leader.store(&format!("live-{number}"), &["a", "b"]).await;
    }
    leader.replica.delete_file("old").await;
    leader.pass_time(Duration::from_millis(1)).await;
    leader.replica.register_nodes(&["c"]).await;
    leader.repair().await;
    assert_eq!(
        count_tasks(&leader).await,
        (0, 200),
        "the limit is 100 deletions per node"
    );
    leader.unregister("a").await;
    leader.repair().await;
    assert_eq!(count_tasks(&leader).await, (20, 200));
    // "b" finishes its tasks and gets new ones, although "a" does not finish any.
    let mut done = 0;
    while done < 300 {
        let tasks = leader.beat("b").await;
        for task in &tasks {
            leader
                .report("remove", task["chunk_id"].as_str().unwrap(), "b")
                .await
                .unwrap();
        }
        assert!(!tasks.is_empty(), "no tasks after {done} deletions");
        done += tasks.len();
        leader.replica.register_nodes(&["d"]).await;
        leader.repair().await;
    }
}

#[tokio::test]
#[ignore = "scripts/test slow"]
async fn repair_reserves_space_only_for_assigned_tasks() {
    let mut leader = Leader::start_with(|policy| policy.replication_factor = 2).await;
    leader.replica.register_nodes(&["a", "b"]).await;
    let mut many = large("f", 900);
    for chunk in &mut many.chunks {
        chunk.size = 300_000;
    }
    many.file_size = 900 * 300_000;
    leader.replica.add_file(many).await;
    for number in 0..900 {
        leader.store(&format!("f-{number}"), &["a", "b"]).await;
    }
    leader.unregister("b").await;
    leader.replica.register_nodes(&["c"]).await;
    for _ in 0..20 {
        leader.repair().await;
    }
    let small = leader
        .replica
        .service
        .uploads
        .register_file(file("small", &["s"]), plain())
        .await;
    let placed = small.unwrap().value.placements;
    assert_eq!(
        placed[0].nodes.len(),
        2,
        "the nodes must have free space: {placed:?}"
    );
}

#[tokio::test]
async fn copy_task_is_returned_before_deletions() {
    let mut leader = Leader::start_with(|policy| {
        policy.replication_factor = 1;
        policy.gc_grace = Duration::ZERO;
    })
    .await;
    leader.replica.register_nodes(&["a"]).await;
    let service = &leader.replica.service;
    service
        .uploads
        .register_file(large("big", 400), plain())
        .await
        .unwrap();
    service
        .catalogue
        .delete_file("big".to_owned(), plain())
        .await
        .unwrap();
    leader.replica.advance_clock(Duration::from_secs(1));
    service.cluster.cleanup(plain()).await.unwrap();
    let drain = NodeStateRequest::Drain { force: false };
    service
        .drains
        .set_node_state("a".to_owned(), drain, plain())
        .await
        .unwrap();
    leader.replica.register_nodes(&["b"]).await;
    assert_eq!(count_tasks(&leader).await, (0, 100));
    // This chunk id sorts after all others.
    service
        .uploads
        .register_file(file("z", &["zz"]), plain())
        .await
        .unwrap();
    leader.store("zz", &["b"]).await;
    let active = NodeStateRequest::Activate;
    service
        .drains
        .set_node_state("a".to_owned(), active, plain())
        .await
        .unwrap();
    let drain = NodeStateRequest::Drain { force: false };
    service
        .drains
        .set_node_state("b".to_owned(), drain, plain())
        .await
        .unwrap();
    leader.repair().await;
    let tasks = leader.beat("a").await;
    assert_eq!(tasks.len(), 101);
    assert_eq!(
        (&tasks[0]["type"], &tasks[0]["chunk_id"]),
        (&"replicate".into(), &"zz".into())
    );
}

/// Registers a file with `count` chunks, each stored on two of its three nodes.
async fn two_of_three(leader: &Leader, id: &str, count: usize) {
    let registered = leader
        .replica
        .service
        .uploads
        .register_file(large(id, count), plain());
    let mut held: BTreeMap<NodeId, Vec<HeldChunk>> = BTreeMap::new();
    for placement in registered.await.unwrap().value.placements {
        assert_eq!(placement.nodes.len(), 3);
        for node in &placement.nodes[1..] {
            held.entry(node.clone()).or_default().push(HeldChunk {
                chunk: placement.chunk.clone(),
                hash: format!("hash of {}", placement.chunk).as_str().into(),
                size: ByteSize::new(1_000),
                form: Form::Whole,
                is_new_shard: false,
                further: Default::default(),
            });
        }
    }
    for (node, held) in held {
        let inventory = RecordInventory {
            node,
            held,
            missing: Vec::new(),
            quarantine: Millis::from_seconds(60),
            max_copies: 10,
            is_verified: false,
            vouched: Default::default(),
            order: None,
            removed: Vec::new(),
        };
        leader.replica.execute(Command::RecordInventory(inventory)).await;
    }
}

#[tokio::test]
#[ignore = "scripts/test slow"]
async fn last_copies_bypass_the_repair_window() {
    let mut leader = Leader::start().await;
    let nodes: Vec<String> = (0..20).map(|number| format!("n{number}")).collect();
    let nodes: Vec<&str> = nodes.iter().map(String::as_str).collect();
    leader.replica.register_nodes(&nodes).await;
    for file in ["a", "b", "c", "d"] {
        two_of_three(&leader, file, 1_000).await;
    }
    let last = leader
        .replica
        .service
        .uploads
        .register_file(large("last", 100), plain());
    for placement in last.await.unwrap().value.placements {
        leader
            .store(placement.chunk.as_str(), &[placement.nodes[0].as_str()])
            .await;
    }
    leader.replica.advance_clock(Duration::from_secs(3_600));
    leader.replica.register_nodes(&nodes).await;
    let mut rounds = 0;
    loop {
        leader.repair().await;
        let status = leader
            .replica
            .service
            .health
            .repair_status(plain())
            .await
            .unwrap()
            .value;
        if status
            .statistics
            .is_some_and(|statistics| statistics.last_pass.is_some())
        {
            break;
        }
        rounds += 1;
        assert!(rounds < 1_000, "the pass over 4,100 chunks did not finish");
    }
    let tasks = leader.tasks("", 1_000).await;
    let is_last = |task: &&TaskDetails| task.chunk.as_str().starts_with("last");
    let last = tasks.iter().filter(is_last).count();
    assert_eq!(last, 200, "two copies of each");
    // 80 % of the window. It starts with 2,000 tasks and may have been adjusted once.
    let others = tasks.len() - last;
    assert!((1_100..=2_000).contains(&others), "{others} of 4,000");
}
