//! Inventories of nodes: which differences are recorded and which are ignored.

mod streams;

use std::time::Duration;

use zephyrfs_coordinator::service::{InventoryResult, RequestContext, ServiceError};
use zephyrfs_core::Command;
use zephyrfs_core::command::{DeleteCopies, DeleteFile, TrimCopies, TrimPlan, UpdateCluster};
use zephyrfs_core::row::{DataSettings, TaskReason};
use zephyrfs_core::units::{Millis, Timestamp};
use zephyrfs_proto::coordinator::HeldChunk;

use crate::harness::requests::file;
use crate::harness::{Replica, TIMEOUT};

/// Returns an inventory entry with the expected content.
fn held(chunk: &str) -> HeldChunk {
    holding(chunk, chunk)
}

fn holding(chunk: &str, content: &str) -> HeldChunk {
    HeldChunk {
        chunk_id: chunk.to_owned(),
        hash: format!("hash of {content}"),
        size: 1_000,
        ..HeldChunk::default()
    }
}

/// Registers file `f` with chunks `x` and `y` on nodes `a` and `b`, which have stored `x` only. Node `c` has no chunks.
async fn add_file(replica: &Replica) {
    replica.register_nodes(&["a", "b"]).await;
    replica.add_file(file("f", &["x", "y"])).await;
    replica.store("x", &["a", "b"]).await;
    replica.register_nodes(&["c"]).await;
}

async fn report_inventory(replica: &Replica, node: &str, pages: Vec<Vec<HeldChunk>>) -> InventoryResult {
    let mut inventory = replica
        .service
        .copies
        .begin_inventory(node.to_owned())
        .await
        .unwrap();
    for page in pages {
        inventory.take(page).await.unwrap();
    }
    inventory.finish().await.unwrap().value
}

#[tokio::test(flavor = "multi_thread")]
async fn chunk_stored_during_inventory_is_not_missing() {
    let replica = Replica::start().await;
    add_file(&replica).await;
    let mut inventory = replica
        .service
        .copies
        .begin_inventory("a".to_owned())
        .await
        .unwrap();
    replica.store("y", &["a"]).await;
    inventory.take(vec![held("x")]).await.unwrap();
    let first = inventory.finish().await.unwrap().value;
    assert_eq!((first.chunks, first.missing), (1, 0));
    let next = report_inventory(&replica, "a", vec![vec![held("x")]]).await;
    assert_eq!(
        (next.chunks, next.missing),
        (1, 1),
        "a chunk stored before the inventory started counts as missing"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_counts_again_if_a_restored_state_wants_to_delete_it() {
    let replica = Replica::start().await;
    add_file(&replica).await;
    let supervise = |cluster_id: &str| {
        Command::UpdateCluster(UpdateCluster::Supervise {
            cluster_id: cluster_id.to_owned(),
            settings: DataSettings::default(),
        })
    };
    replica.execute(supervise("lost cluster")).await;
    let surplus = TrimPlan {
        chunk: "x".into(),
        node: "a".into(),
        reason: TaskReason::Surplus,
    };
    let trim = TrimCopies {
        copies: vec![surplus],
        wanted: 1,
        not_after: Timestamp::from_millis(u64::MAX),
        time: Millis::new(1_000),
    };
    replica.execute(Command::TrimCopies(trim)).await;
    let is_found = async || report_inventory(&replica, "a", vec![vec![held("x")]]).await.found == 1;
    assert!(!is_found().await, "the node is told to delete it");

    replica.advance_clock(Duration::from_secs(1));
    replica
        .execute(supervise(&replica.engine.status().cluster_id))
        .await;
    replica
        .execute(Command::UpdateCluster(UpdateCluster::FinishRestoration))
        .await;
    // The service reads the state of the cluster every few seconds.
    tokio::time::timeout(TIMEOUT, async {
        while !is_found().await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn inventory_without_changes_is_not_recorded() {
    let replica = Replica::start_with(|settings| settings.policy.max_nodes_per_chunk = 2).await;
    let context = RequestContext::default;
    replica.register_nodes(&["a", "b"]).await;
    for (id, chunks) in [("f", &["x", "y"][..]), ("g", &["z"])] {
        let registered = replica.service.uploads.register_file(file(id, chunks), context());
        registered.await.unwrap();
        for chunk in chunks {
            replica.store(chunk, &["a", "b"]).await;
        }
    }
    replica.register_nodes(&["c"]).await;
    replica
        .execute(Command::DeleteFile(DeleteFile {
            file: "g".into(),
            keep_for: Millis::new(0),
        }))
        .await;
    let copies = ["a", "b"].map(|node| ("z".into(), node.into()));
    replica
        .execute(Command::DeleteCopies(DeleteCopies {
            copies: copies.to_vec(),
            unreferenced_since: Timestamp::from_millis(u64::MAX),
            time: Millis::from_seconds(60),
        }))
        .await;
    let before = replica.engine.totals().index;
    for (node, pages) in [
        // The copy of `z` is being deleted, so it does not matter whether it still exists.
        ("a", vec![vec![], vec![held("x"), held("y")]]),
        ("b", vec![vec![held("x"), held("y"), held("z")]]),
        // Neither a surplus copy nor a chunk with the same id and different content is recorded.
        ("c", vec![vec![held("x"), holding("y", "other")]]),
    ] {
        let result = report_inventory(&replica, node, pages).await;
        assert_eq!(
            (result.found, result.missing, result.quarantined),
            (0, 0, 0),
            "{node}"
        );
        assert_eq!(replica.engine.totals().index, before, "{node}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_chunks_per_inventory_are_limited() {
    let replica = Replica::start_with(|settings| settings.limits.max_unknown_per_inventory = 2).await;
    add_file(&replica).await;
    let pages = || {
        vec![
            vec![held("u1"), held("x"), held("u2")],
            vec![held("u3"), held("u4")],
        ]
    };
    let first = report_inventory(&replica, "a", pages()).await;
    assert_eq!((first.chunks, first.quarantined, first.left_out), (5, 2, 2));
    let next = report_inventory(&replica, "a", pages()).await;
    assert_eq!((next.chunks, next.quarantined, next.left_out), (5, 2, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_inventories_are_limited_and_one_per_node() {
    let replica = Replica::start().await;
    add_file(&replica).await;
    let begin = |node: &str| replica.service.copies.begin_inventory(node.to_owned());
    let (older, other) = (begin("a").await.unwrap(), begin("b").await.unwrap());
    let refused = begin("c").await.err();
    assert!(
        matches!(refused, Some(ServiceError::Overloaded { .. })),
        "{refused:?}"
    );
    let newer = begin("a").await.unwrap();
    older.replaced().await;
    drop((older, other));
    let third = begin("c").await.unwrap();
    assert_eq!((newer.node().as_str(), third.node().as_str()), ("a", "c"));
    newer.finish().await.unwrap();
}
