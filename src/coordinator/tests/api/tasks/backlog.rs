//! Repair between passes over all chunks.

use std::time::Duration;

use zephyrfs_core::Command;
use zephyrfs_core::command::UpdateCluster;
use zephyrfs_core::copies::Condition;
use zephyrfs_core::repair::ChunkCounts;

use super::{Leader, count_tasks, large};

impl Leader {
    /// Stores a file on all these nodes after the first pass, and adds a spare node.
    async fn with_file(chunks: usize, nodes: &[&str]) -> Self {
        let mut leader = Self::start_with(|policy| policy.replication_factor = nodes.len() as u32).await;
        leader.replica.register_nodes(nodes).await;
        leader.repair().await;
        leader.replica.add_file(large("f", chunks)).await;
        assert_eq!(leader.counts().await.unconfirmed, chunks as u64);
        for number in 0..chunks {
            leader.store(&format!("f-{number}"), nodes).await;
        }
        leader.replica.register_nodes(&["spare"]).await;
        assert_eq!(
            leader.counts().await.by_copies,
            [(nodes.len(), chunks as u64)].into()
        );
        leader
    }

    async fn counts(&mut self) -> ChunkCounts {
        self.repair().await;
        self.replica
            .service
            .repair
            .repair_report()
            .unwrap()
            .last_pass
            .unwrap()
            .tally
            .clone()
    }

    async fn control(&mut self, update: UpdateCluster) {
        self.replica.execute(Command::UpdateCluster(update)).await;
        self.pass_time(Duration::from_secs(3)).await;
    }
}

#[tokio::test]
async fn finished_task_frees_its_slot_for_a_queued_chunk_at_once() {
    let mut leader = Leader::with_file(205, &["a", "b"]).await;
    leader.unregister("b").await;
    assert_eq!(leader.counts().await.by_copies, [(1, 205)].into());
    let tasks = leader.tasks("", 1_000).await;
    assert_eq!(tasks.len(), 200);
    leader.store(tasks[0].chunk.as_str(), &["spare"]).await;
    assert_eq!(leader.counts().await.by_copies, [(1, 204), (2, 1)].into());
    assert_eq!(count_tasks(&leader).await, (200, 0));
}

#[tokio::test]
async fn paused_repair_only_counts_and_throttled_repair_obeys_the_rate() {
    let mut leader = Leader::with_file(5, &["a", "b", "c"]).await;
    leader.control(UpdateCluster::PauseRepair(true)).await;
    leader.unregister("c").await;
    assert_eq!(leader.counts().await.files, [(Condition::Degraded, 1)].into());
    for (update, copies) in [
        (UpdateCluster::ThrottleRepair(Some(1)), 0),
        (UpdateCluster::PauseRepair(false), 1),
        (UpdateCluster::ThrottleRepair(None), 5),
    ] {
        leader.replica.record_beats(&["a", "b", "spare"]).await;
        leader.control(update).await;
        assert_eq!(count_tasks(&leader).await, (copies, 0));
    }
}
