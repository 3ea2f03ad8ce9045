//! Runs the load of `fleet bench` on either system. The calls of a client rotate over a few shared connections.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use zephyrfs_fleet::bench::load::{LoadClient, closed_loop};
use zephyrfs_fleet::cli::bench::WindowArgs;
use zephyrfs_fleet::client::error::CallError;
use zephyrfs_fleet::operation::Operation as Rpc;

use crate::api::{Api, BATCH, Content, Operation};
use crate::cluster::Cluster;
use crate::error::CompareError;

/// Number of connections, shared by all clients.
pub(crate) const CONNECTIONS: usize = 6;
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(50);
/// Interval of `Api::keep_alive`, well below the lifetime of the data that it writes.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// Members that receive the requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Leader,
    /// All members in turn.
    Spread,
}

/// Operation, number of clients and target of a load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Load {
    pub(crate) operation: Operation,
    pub(crate) clients: usize,
    pub(crate) target: Target,
}

/// Measurements of a load.
#[derive(Clone, Debug, Default)]
pub(crate) struct LoadResult {
    pub(crate) per_second: f64,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
    /// CPU time of all members per operation, in microseconds.
    pub(crate) cpu_micros: f64,
    pub(crate) errors: u64,
    pub(crate) last_error: Option<String>,
    /// Number of new terms during the load.
    pub(crate) elections: u64,
}

/// Runs a load on a cluster and measures it.
pub(crate) async fn run<A: Api>(
    cluster: &Cluster<A>,
    load: Load,
    timing: WindowArgs,
    dataset: &A::Dataset,
) -> Result<LoadResult, CompareError> {
    let (leader, term) = cluster.leader().await?;
    let members = match load.target {
        Target::Leader => vec![leader],
        Target::Spread => cluster.all(),
    };
    let connections: Arc<[A]> = cluster.connections(&members, CONNECTIONS).into();
    let clients = (0..load.clients).map(|turn| Client {
        connections: Arc::clone(&connections),
        operation: load.operation,
        dataset: dataset.clone(),
        content: Content::new(),
        turn,
    });
    let mut background = JoinSet::new();
    background.spawn(keep_alive(connections[0].clone()));

    let cpu = async {
        sleep(timing.warm_up).await;
        let before = cluster.cpu()?;
        sleep(timing.duration).await;
        cluster.cpu().map(|after| after.saturating_sub(before))
    };
    let never = CancellationToken::new();
    let (total, cpu) = tokio::join!(closed_loop(clients.collect(), timing, &never), cpu);
    let (total, cpu) = (total?, cpu?);
    let (_, term_after) = cluster.leader().await?;
    let summary = total.latencies.summary();
    let count = summary.count
        * if load.operation == Operation::WriteBatch {
            BATCH as u64
        } else {
            1
        };
    Ok(LoadResult {
        per_second: count as f64 / timing.duration.as_secs_f64(),
        p50_ms: summary.p50_ms,
        p99_ms: summary.p99_ms,
        cpu_micros: cpu.as_secs_f64() * 1e6 / count.max(1) as f64,
        errors: total.errors.total(),
        last_error: total.errors.lines().pop().map(|line| line.last_message),
        elections: term_after.saturating_sub(term),
    })
}

struct Client<A: Api> {
    connections: Arc<[A]>,
    operation: Operation,
    dataset: A::Dataset,
    content: Content,
    turn: usize,
}

impl<A: Api> LoadClient for Client<A> {
    async fn call(&mut self) -> Result<(), CallError> {
        self.turn += 1;
        let connection = &self.connections[self.turn % self.connections.len()];
        let call = connection.call(self.operation, &self.dataset, &mut self.content);
        call.await.map_err(|status| CallError::Refused {
            operation: match self.operation {
                Operation::Write => Rpc::RegisterFile,
                Operation::WriteBatch => Rpc::RegisterFiles,
                Operation::Read | Operation::ReadLocal | Operation::ReadBatch => Rpc::FindChunkLocations,
                Operation::Heartbeat => Rpc::NodeHeartbeat,
            },
            message: format!("{:?}: {}", status.code(), status.message()),
        })
    }
}

/// Calls `Api::keep_alive` until it is dropped. Errors are ignored here, because the writes then fail as well.
pub(crate) async fn keep_alive<A: Api>(connection: A) {
    loop {
        let pause = match connection.keep_alive().await {
            Ok(()) => KEEP_ALIVE,
            Err(_) => PAUSE_AFTER_ERROR,
        };
        sleep(pause).await;
    }
}
