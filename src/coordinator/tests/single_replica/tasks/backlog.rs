//! Repair between passes over all chunks.

use std::time::Duration;

use zephyrfs_core::Command;
use zephyrfs_core::command::UpdateCluster;
use zephyrfs_core::repair::{ChunkCounts, Condition};

use super::{Harness, count_tasks, large, plain};

impl Harness {
    /// Stores a file on all these nodes after the first pass, and adds a spare node.
    async fn with_file(chunks: usize, nodes: &[&str]) -> Self {
        let mut harness = Self::start_with(|policy| policy.replication_factor = nodes.len() as u32).await;
        harness.replica.register_nodes(nodes).await;
        harness.repair().await;
        harness
            .replica
            .service
            .register_file(large("f", chunks), plain())
            .await
            .unwrap();
        assert_eq!(harness.counts().await.unconfirmed, chunks as u64);
        for number in 0..chunks {
            harness.store(&format!("f-{number}"), nodes).await;
        }
        harness.replica.register_nodes(&["spare"]).await;
        assert_eq!(
            harness.counts().await.by_copies,
            [(nodes.len(), chunks as u64)].into()
        );
        harness
    }

    async fn counts(&mut self) -> ChunkCounts {
        self.repair().await;
        self.replica
            .service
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

#[tokio::test(flavor = "multi_thread")]
async fn finished_task_frees_its_slot_for_a_queued_chunk_at_once() {
    let mut harness = Harness::with_file(205, &["a", "b"]).await;
    harness.unregister("b").await;
    assert_eq!(harness.counts().await.by_copies, [(1, 205)].into());
    let tasks = harness.tasks("", 1_000).await;
    assert_eq!(tasks.len(), 200);
    harness.store(tasks[0].chunk.as_str(), &["spare"]).await;
    assert_eq!(harness.counts().await.by_copies, [(1, 204), (2, 1)].into());
    assert_eq!(count_tasks(&harness).await, (200, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_repair_only_counts_and_throttled_repair_obeys_the_rate() {
    let mut harness = Harness::with_file(5, &["a", "b", "c"]).await;
    harness.control(UpdateCluster::PauseRepair(true)).await;
    harness.unregister("c").await;
    assert_eq!(harness.counts().await.files, [(Condition::Degraded, 1)].into());
    for (update, copies) in [
        (UpdateCluster::ThrottleRepair(Some(1)), 0),
        (UpdateCluster::PauseRepair(false), 1),
        (UpdateCluster::ThrottleRepair(None), 5),
    ] {
        harness.replica.record_beats(&["a", "b", "spare"]).await;
        harness.control(update).await;
        assert_eq!(count_tasks(&harness).await, (copies, 0));
    }
}
