//! Deletion of unreferenced copies.

use std::time::Duration;

use super::{Leader, count_tasks};
use crate::harness::requests::{file, plain};

#[tokio::test]
async fn copies_of_deleted_file_are_deleted_after_grace_period() {
    let grace = Duration::from_secs(30);
    let mut leader = Leader::start_with(|policy| policy.gc_grace = grace).await;
    leader.replica.register_nodes(&["a", "b", "c"]).await;
    leader.replica.add_file(file("f", &["x"])).await;
    leader.store("x", &["a", "b", "c"]).await;
    leader.replica.delete_file("f").await;
    leader.repair().await;
    assert!(
        leader.beat("a").await.is_empty(),
        "the copy must be kept for the grace period"
    );
    leader.pass_time(grace + Duration::from_millis(1)).await;
    leader.replica.register_nodes(&["d"]).await;
    leader.repair().await;
    let [task] = leader.beat("a").await.try_into().unwrap();
    assert_eq!(
        (&task["type"], &task["sources"]),
        (&"delete".into(), &serde_json::json!([]))
    );
    let refused = leader.report("add", "x", "a").await.unwrap_err();
    assert!(refused.contains("must delete its old copy"), "{refused}");
    for node in ["a", "b", "c"] {
        assert_eq!(leader.beat(node).await.len(), 1);
        leader.report("remove", "x", node).await.unwrap();
        assert!(leader.beat(node).await.is_empty());
    }
    let gone = leader.report("remove", "x", "a").await.unwrap_err();
    assert!(gone.contains("not known"), "{gone}");
}

#[tokio::test]
async fn nodes_with_pending_deletions_receive_no_new_copies() {
    let mut leader = Leader::start_with(|policy| policy.gc_grace = Duration::ZERO).await;
    leader.replica.register_nodes(&["a", "b", "c"]).await;
    let names: Vec<_> = (0..50).map(|number| format!("x{number}")).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    leader.replica.add_file(file("f", &names)).await;
    leader.replica.delete_file("f").await;
    leader.pass_time(Duration::from_millis(1)).await;
    leader.replica.register_nodes(&["d", "e", "f"]).await;
    leader.repair().await;
    assert_eq!(count_tasks(&leader).await, (0, 150));
    let again = leader
        .replica
        .service
        .uploads
        .register_file(file("g", &names), plain())
        .await
        .unwrap();
    for placement in again.value.placements {
        let mut nodes = placement.nodes;
        nodes.sort();
        assert_eq!(nodes, ["d".into(), "e".into(), "f".into()]);
    }
}
