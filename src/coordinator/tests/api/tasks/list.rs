//! The task list for operators.

use std::time::Duration;

use super::Leader;
use crate::harness::requests::file;

#[tokio::test]
async fn task_list_is_paged_and_filters_by_node_and_state() {
    let mut leader = Leader::start().await;
    leader.replica.register_nodes(&["a"]).await;
    let chunks = ["u", "v", "w", "x", "y"];
    leader.replica.add_file(file("f", &chunks)).await;
    for chunk in chunks {
        leader.store(chunk, &["a"]).await;
    }
    leader.replica.register_nodes(&["b", "c"]).await;
    leader.repair().await;
    let all = leader.tasks("", 0).await;
    assert_eq!(all.len(), 10);
    assert_eq!(
        leader.tasks("", 3).await,
        all,
        "the pages must contain each task once"
    );
    assert_eq!(leader.tasks("pending", 3).await, all);
    assert!(leader.tasks("issued", 3).await.is_empty());
    leader.replica.advance_clock(Duration::from_secs(1));
    // The heartbeat of an inactive node is recorded immediately.
    leader.replica.expire("b").await;
    leader.beat("b").await;
    let issued = leader.tasks("issued", 3).await;
    assert_eq!(issued.len(), 5);
    assert!(
        issued
            .iter()
            .all(|task| task.node.as_str() == "b" && task.state == "issued")
    );
    let of_c: Vec<_> = all.into_iter().filter(|task| task.node.as_str() == "c").collect();
    assert_eq!(of_c.len(), 5);
    assert_eq!(leader.tasks_of("c", "", 2).await, of_c);
}
