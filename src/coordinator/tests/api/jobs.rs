//! Background jobs run only on the leader.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::mpsc;
use tokio_util::sync::{CancellationToken, DropGuard};
use zephyrfs_coordinator::jobs::{Job, JobError, Jobs};

use crate::harness::scripted_engine::ScriptedEngine;

/// Job that never finishes. Each run sends a token that is cancelled when the run is dropped.
struct Endless(mpsc::UnboundedSender<CancellationToken>);

#[async_trait]
impl Job for Endless {
    fn name(&self) -> &'static str {
        "endless"
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(1)
    }

    async fn run(&mut self, _led_for: Duration) -> Result<(), JobError> {
        let dropped = CancellationToken::new();
        let _guard: DropGuard = dropped.clone().drop_guard();
        self.0.send(dropped).unwrap();
        std::future::pending().await
    }
}

#[tokio::test(start_paused = true)]
async fn job_restarts_with_each_term_of_leadership() {
    let engine = Arc::new(ScriptedEngine::follower());
    let stop = CancellationToken::new();
    let jobs = Jobs::new(Arc::<ScriptedEngine>::clone(&engine), stop.clone());
    let (runs, mut started) = mpsc::unbounded_channel();
    jobs.start(Endless(runs));
    engine.configure(|script| script.leader = Some("a"));
    let first = started.recv().await.unwrap();
    engine.configure(|script| script.leader = Some("b"));
    first.cancelled().await;
    engine.configure(|script| {
        script.leader = Some("a");
        script.term += 1;
    });
    let second = started.recv().await.unwrap();
    engine.configure(|script| script.term += 1);
    second.cancelled().await;
    let third = started.recv().await.unwrap();
    stop.cancel();
    jobs.ended().await;
    assert!(third.is_cancelled());
}
