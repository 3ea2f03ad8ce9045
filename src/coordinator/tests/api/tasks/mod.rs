//! Tasks of storage nodes, from planning to confirmation.

mod backlog;
mod copies;
mod deletions;
mod list;
mod protocols;
mod slots;

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use zephyrfs_coordinator::jobs::{Job as _, Retention};
use zephyrfs_coordinator::service::{
    ChunkLocation, FileRegistration, LocationsQuery, PageQuery, Repair, Settings, TaskDetails, TaskListQuery,
};
use zephyrfs_proto::coordinator as wire;

use crate::harness::Replica;
use crate::harness::clock::with_slow_clock;
use crate::harness::requests::{file, plain, update};

/// A replica whose clock and repair are driven by the test.
struct Leader {
    replica: Replica,
    repair: Repair,
}

impl Leader {
    async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    async fn start_with(change: impl FnOnce(&mut Settings)) -> Self {
        let replica = Replica::start_with(|settings| change(&mut settings.policy));
        Self {
            replica: replica.await,
            repair: Repair::default(),
        }
    }

    /// Runs repair as a leader that has led for a day. The second round sees the current state of the nodes.
    async fn repair(&mut self) {
        self.repair_after(Duration::from_secs(86_400)).await;
    }

    /// Lets time pass while the leader supervises the nodes, so that grace periods end.
    async fn pass_time(&mut self, time: Duration) {
        self.repair().await;
        let mut left = time;
        while !left.is_zero() {
            let step = left.min(Duration::from_secs(10));
            self.replica.advance_clock(step);
            left -= step;
            self.repair().await;
        }
        Retention::new(Arc::clone(&self.replica.service.policies))
            .run(time)
            .await
            .unwrap();
    }

    /// Runs two rounds of repair as a leader that has led for this time.
    async fn repair_after(&mut self, led_for: Duration) {
        for _ in 0..2 {
            // A round has a time budget, so a slow machine would do less in it.
            let round = Box::pin(self.replica.service.repair.repair(&mut self.repair, led_for));
            with_slow_clock(round).await.unwrap();
        }
    }

    /// Sends a heartbeat and returns the tasks in the response.
    async fn beat(&self, node: &str) -> Vec<Value> {
        let report = wire::NodeHeartbeatRequest {
            node_id: node.to_owned(),
            stats: None,
            connectivity: None,
        };
        let tasks = self
            .replica
            .service
            .nodes
            .heartbeat(report, plain())
            .await
            .unwrap()
            .value;
        tasks
            .iter()
            .map(|task| serde_json::from_str(task).unwrap())
            .collect()
    }

    async fn report(&self, operation: &str, chunk: &str, node: &str) -> Result<(), String> {
        let update = update(chunk, &[node], operation);
        let result = self
            .replica
            .service
            .copies
            .update_chunk_locations(update, plain())
            .await;
        result.map(drop).map_err(|error| error.to_string())
    }

    async fn store(&self, chunk: &str, nodes: &[&str]) {
        for node in nodes {
            self.report("add", chunk, node).await.unwrap();
        }
    }

    async fn locations(&self, chunk: &str) -> Vec<String> {
        let query = LocationsQuery {
            chunk_id: chunk.to_owned(),
            preferred_count: 0,
        };
        let found = self
            .replica
            .service
            .copies
            .find_chunk_locations(query, plain())
            .await
            .unwrap();
        let mut nodes: Vec<String> = found
            .value
            .into_iter()
            .map(|ChunkLocation { node, .. }| node.into())
            .collect();
        nodes.sort();
        nodes
    }

    async fn unregister(&self, node: &str) {
        let removal = wire::UnregisterNodeRequest {
            node_id: node.to_owned(),
            reason: "retired".to_owned(),
        };
        self.replica
            .service
            .nodes
            .unregister_node(removal, plain())
            .await
            .unwrap();
    }

    async fn tasks(&self, state: &str, limit: i64) -> Vec<TaskDetails> {
        self.tasks_of("", state, limit).await
    }

    /// Returns all tasks of a node, in pages of this size.
    async fn tasks_of(&self, node: &str, state: &str, limit: i64) -> Vec<TaskDetails> {
        let mut tasks = Vec::new();
        let mut token = String::new();
        loop {
            let query = TaskListQuery {
                node_id: node.to_owned(),
                state: state.to_owned(),
                page: PageQuery { limit, token },
            };
            let page = self
                .replica
                .service
                .copies
                .list_tasks(query, plain())
                .await
                .unwrap()
                .value;
            tasks.extend(page.items);
            match page.next_page_token {
                Some(next) => token = next,
                None => return tasks,
            }
        }
    }
}

/// Returns the registration of a file with this number of distinct chunks.
fn large(id: &str, count: usize) -> FileRegistration {
    let names: Vec<_> = (0..count).map(|number| format!("{id}-{number}")).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    file(id, &names)
}

/// Counts the assigned copies and deletions.
async fn count_tasks(leader: &Leader) -> (usize, usize) {
    let tasks = leader.tasks("", 1_000).await;
    let copies = tasks.iter().filter(|task| task.kind == "replicate").count();
    (copies, tasks.len() - copies)
}
