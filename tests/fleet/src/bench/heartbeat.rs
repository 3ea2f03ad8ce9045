//! Measures the throughput of NodeHeartbeat.

use std::sync::Arc;
use std::time::Instant;

use zephyrfs_proto::coordinator::NodeHeartbeatRequest;

use crate::bench::error::BenchError;
use crate::bench::load::{LoadClient, closed_loop};
use crate::bench::setup::BenchSetup;
use crate::cli::bench::HeartbeatArgs;
use crate::client::Coordinator;
use crate::client::error::CallError;
use crate::fleet::Fleet;
use crate::layout::NodeIndex;
use crate::report::bench::{BenchParameters, BenchReport};
use crate::shutdown::Shutdown;

/// Sends the heartbeats of every `step`-th node, so that each client has its own share of the nodes.
struct Client {
    coordinator: Arc<Coordinator>,
    fleet: Arc<Fleet>,
    next: usize,
    step: usize,
}

impl LoadClient for Client {
    async fn call(&mut self) -> Result<(), CallError> {
        let node = NodeIndex(self.next % self.fleet.len());
        self.next += self.step;
        let stats = self.fleet.with(node, |node| node.stats(Instant::now()));
        let request = NodeHeartbeatRequest {
            node_id: self.fleet.profile(node).id.clone(),
            stats: Some(stats),
            connectivity: None,
        };
        self.coordinator
            .call(request, self.coordinator.first_attempt(), None)
            .await
            .map(|_| ())
    }
}

pub(super) async fn run(
    args: &HeartbeatArgs,
    parameters: BenchParameters,
    setup: &BenchSetup,
    shutdown: &Shutdown,
) -> Result<BenchReport, BenchError> {
    let client = |number| Client {
        coordinator: Arc::clone(&setup.coordinator),
        fleet: Arc::clone(&setup.fleet),
        next: number,
        step: parameters.clients,
    };
    let clients = (0..parameters.clients).map(client).collect();
    setup.set_phase("sending heartbeats");
    let tally = closed_loop(clients, args.window, &shutdown.finish).await?;
    Ok(BenchReport::new(
        parameters,
        tally.measured,
        &tally.latencies,
        &tally.errors,
        None,
    ))
}
