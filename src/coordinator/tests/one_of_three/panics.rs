//! A panic in a request or a job affects nothing else.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tonic::Code;
use zephyrfs_coordinator::jobs::{Job, JobError, Jobs};
use zephyrfs_proto::coordinator as wire;

use crate::replica::Replica;
use crate::scripted_engine::ScriptedEngine;

#[tokio::test(flavor = "multi_thread")]
async fn panic_fails_only_its_request() {
    let replica = Replica::start().await;
    replica.register("n", 1_000).await;
    let node = || wire::GetNodeRequest {
        node_id: "n".to_owned(),
    };
    replica.engine.configure(|script| script.panics = true);
    let failed = replica.grpc().get_node(node()).await.unwrap_err();
    assert_eq!(failed.code(), Code::Internal);
    assert!(failed.message().contains("see the log"), "{failed}");
    assert_eq!(replica.get("/nodes/n").await.status, 500);
    replica.engine.configure(|script| script.panics = false);
    assert!(replica.grpc().get_node(node()).await.unwrap().get_ref().success);
    assert_eq!(replica.get("/nodes/n").await.status, 200);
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
