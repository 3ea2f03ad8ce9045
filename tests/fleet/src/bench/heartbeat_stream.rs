//! Measures the throughput of heartbeats over streams.

use std::sync::Arc;
use std::time::Instant;

use zephyrfs_proto::coordinator::NodeHeartbeatRequest;

use crate::bench::error::BenchError;
use crate::bench::load::{LoadClient, closed_loop};
use crate::bench::setup::BenchSetup;
use crate::cli::bench::HeartbeatStreamArgs;
use crate::client::Coordinator;
use crate::client::error::CallError;
use crate::client::heartbeat_stream::HeartbeatStream;
use crate::fleet::Fleet;
use crate::layout::NodeIndex;
use crate::report::bench::{BenchParameters, BenchReport};
use crate::shutdown::Shutdown;

/// Sends windows with the heartbeats of every `step`-th node over its own stream.
struct Client {
    coordinator: Arc<Coordinator>,
    fleet: Arc<Fleet>,
    stream: Option<HeartbeatStream>,
    next: usize,
    step: usize,
    window: usize,
}

impl Client {
    fn next_heartbeats(&mut self) -> Vec<NodeHeartbeatRequest> {
        let now = Instant::now();
        (0..self.window)
            .map(|_| {
                let node = NodeIndex(self.next % self.fleet.len());
                self.next = self.next.wrapping_add(self.step);
                NodeHeartbeatRequest {
                    node_id: self.fleet.profile(node).id.clone(),
                    stats: Some(self.fleet.with(node, |node| node.stats(now))),
                    connectivity: None,
                }
            })
            .collect()
    }

    async fn send_heartbeats(&mut self, stream: &mut HeartbeatStream) -> Result<(), CallError> {
        // Keep the maximum number of windows in flight.
        while !stream.is_full() {
            stream.send(self.next_heartbeats())?;
        }
        for (_, result) in stream.next_ack().await? {
            result?;
        }
        Ok(())
    }
}

impl LoadClient for Client {
    async fn call(&mut self) -> Result<(), CallError> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => {
                let attempt = self.coordinator.first_attempt();
                self.coordinator.open_heartbeat_stream(attempt).await?
            }
        };
        // After an error, the stream is dropped and the next call opens a new one.
        self.send_heartbeats(&mut stream).await?;
        self.stream = Some(stream);
        Ok(())
    }
}

pub(super) async fn run(
    args: &HeartbeatStreamArgs,
    parameters: BenchParameters,
    setup: &BenchSetup,
    shutdown: &Shutdown,
) -> Result<BenchReport, BenchError> {
    let client = |number| Client {
        coordinator: Arc::clone(&setup.coordinator),
        fleet: Arc::clone(&setup.fleet),
        stream: None,
        next: number,
        step: parameters.clients,
        window: args.window_beats,
    };
    let clients = (0..parameters.clients).map(client).collect();
    setup.set_phase("sending windows of heartbeats");
    let tally = closed_loop(clients, args.window, &shutdown.finish).await?;
    let report = BenchReport::new(parameters, tally.measured, &tally.latencies, &tally.errors, None);
    let beats = report.operations * args.window_beats as u64;
    Ok(report.with_beats(beats))
}
