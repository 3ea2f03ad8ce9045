//! Times of heartbeats and tasks.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};
use zephyrfs_proto::task::Task;

use super::{Agent, Heartbeat, Node};

/// Receives the same tasks with each heartbeat: an id, and the milliseconds that it takes. Only `good` succeeds, and only once.
struct Scripted {
    tasks: Vec<(&'static str, u64)>,
    began: Instant,
    heartbeats: Mutex<Vec<u128>>,
    executed: Mutex<Vec<u128>>,
}

impl Node for Arc<Scripted> {
    type Session = ();

    async fn register(&self, (): &mut ()) -> bool {
        true
    }

    async fn heartbeat(&self, (): &()) -> Heartbeat {
        self.heartbeats.lock().push(self.began.elapsed().as_millis());
        let text =
            |&(id, size)| json!({"id": id, "type": "delete", "chunk_id": "c", "size": size}).to_string();
        Heartbeat::Accepted(self.tasks.iter().map(text).collect())
    }

    fn rest(&self, _: Instant) -> Duration {
        Duration::from_secs(10)
    }

    async fn execute(&self, task: &Task, received: Instant) -> bool {
        sleep(Duration::from_millis(task.size)).await;
        self.executed.lock().push(self.began.elapsed().as_millis());
        task.id == "good" && received == self.began
    }
}

/// Drops the agent after 45 s, and gives its tasks time to continue.
async fn run(tasks: &[(&'static str, u64)]) -> Arc<Scripted> {
    let node = Arc::new(Scripted {
        tasks: tasks.to_vec(),
        began: Instant::now(),
        heartbeats: Mutex::default(),
        executed: Mutex::default(),
    });
    timeout(Duration::from_secs(45), Agent::new(Arc::clone(&node)).run(()))
        .await
        .unwrap_err();
    sleep(Duration::from_secs(60)).await;
    node
}

#[tokio::test(start_paused = true)]
async fn tasks_that_all_fail_wait_for_the_regular_heartbeat() {
    let node = run(&[("bad", 100), ("worse", 500)]).await;
    assert_eq!(*node.heartbeats.lock(), [0, 10_000, 20_000, 30_000, 40_000]);
    assert_eq!(node.executed.lock().len(), 10, "failed tasks start again");
}

#[tokio::test(start_paused = true)]
async fn successful_task_brings_one_early_heartbeat_after_the_last_task() {
    let node = run(&[("good", 100), ("bad", 500)]).await;
    assert_eq!(*node.heartbeats.lock(), [0, 700, 10_700, 20_700, 30_700, 40_700]);
}

#[tokio::test(start_paused = true)]
async fn repeated_task_runs_once_at_a_time_and_stops_with_the_agent() {
    let node = run(&[("slow", 15_000)]).await;
    assert_eq!(*node.executed.lock(), [15_000, 35_000]);
}
