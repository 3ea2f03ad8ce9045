//! A panic in a request or a job affects nothing else.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tonic::Code;
use zephyrfs_coordinator::jobs::{Job, JobError, Jobs};

use crate::harness::Replica;
use crate::harness::calls::Call;
use crate::harness::client::{Transport, over_both};
use crate::harness::scripted_engine::ScriptedEngine;

over_both!(panic_fails_only_its_request);
async fn panic_fails_only_its_request(transport: Transport) {
    let replica = Replica::scripted().await;
    let client = replica.client(transport);
    replica.fill().await;
    replica.configure(|script| script.panics = true);
    let failed = client.call(Call::GetNode("n")).await;
    failed.assert_status(500, Code::Internal);
    assert!(failed.message().contains("see the log"), "{failed:?}");
    replica.configure(|script| script.panics = false);
    client.ok(Call::GetNode("n")).await;
}

struct Panicking(mpsc::UnboundedSender<()>);

#[async_trait]
impl Job for Panicking {
    fn name(&self) -> &'static str {
        "panicking"
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(1)
    }

    async fn run(&mut self, _led_for: Duration) -> Result<(), JobError> {
        self.0.send(()).unwrap();
        panic!("on purpose");
    }
}

#[tokio::test(start_paused = true)]
async fn job_runs_again_after_a_panic() {
    let engine = Arc::new(ScriptedEngine::follower());
    engine.configure(|script| script.leader = Some("a"));
    let stop = CancellationToken::new();
    let jobs = Jobs::new(engine, stop.clone());
    let (runs, mut started) = mpsc::unbounded_channel();
    jobs.start(Panicking(runs));
    for _ in 0..3 {
        started.recv().await.unwrap();
    }
    stop.cancel();
    jobs.ended().await;
}
