//! Closed loop, the same for both systems: each client sends its next request after the response to the previous one.
//!
//! The calls that end within the measurement window count, whenever they began: otherwise slow calls would be undercounted. The
//! calls of a client rotate over a few shared connections.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use zephyrfs_fleet::measure::latency::Latencies;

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

/// Length of the warm-up and of the measurement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timing {
    pub(crate) warm_up: Duration,
    pub(crate) window: Duration,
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

#[derive(Clone, Copy)]
struct Window {
    from: Instant,
    to: Instant,
}

#[derive(Default)]
struct Tally {
    latencies: Latencies,
    errors: u64,
    last_error: Option<String>,
}

/// Runs a load on a cluster and measures it.
pub(crate) async fn run<A: Api>(
    cluster: &Cluster<A>,
    load: Load,
    timing: Timing,
    dataset: &A::Dataset,
) -> Result<LoadResult, CompareError> {
    let (leader, term) = cluster.leader().await?;
    let members = match load.target {
        Target::Leader => vec![leader],
        Target::Spread => cluster.all(),
    };
    let connections: Arc<[A]> = cluster.connections(&members, CONNECTIONS).into();
    let from = Instant::now() + timing.warm_up;
    let window = Window {
        from,
        to: from + timing.window,
    };
    let mut clients = JoinSet::new();
    for number in 0..load.clients {
        let connections = Arc::clone(&connections);
        clients.spawn(drive(
            connections,
            load.operation,
            number,
            dataset.clone(),
            window,
        ));
    }
    let mut background = JoinSet::new();
    background.spawn(keep_alive(connections[0].clone()));

    sleep_until(window.from).await;
    let cpu_before = cluster.cpu()?;
    sleep_until(window.to).await;
    let cpu = cluster.cpu()?.saturating_sub(cpu_before);
    let mut total = Tally::default();
    while let Some(tally) = clients.join_next().await {
        let tally = tally?;
        total.latencies.merge(&tally.latencies);
        total.errors += tally.errors;
        total.last_error = tally.last_error.or(total.last_error);
    }
    let (_, term_after) = cluster.leader().await?;
    let summary = total.latencies.summary();
    let count = summary.count
        * if load.operation == Operation::WriteBatch {
            BATCH as u64
        } else {
            1
        };
    Ok(LoadResult {
        per_second: count as f64 / timing.window.as_secs_f64(),
        p50_ms: summary.p50_ms,
        p99_ms: summary.p99_ms,
        cpu_micros: cpu.as_secs_f64() * 1e6 / count.max(1) as f64,
        errors: total.errors,
        last_error: total.last_error,
        elections: term_after.saturating_sub(term),
    })
}

async fn drive<A: Api>(
    connections: Arc<[A]>,
    operation: Operation,
    number: usize,
    dataset: A::Dataset,
    window: Window,
) -> Tally {
    let (mut tally, mut content, mut turn) = (Tally::default(), Content::new(), number);
    loop {
        let begin = Instant::now();
        if begin >= window.to {
            return tally;
        }
        let connection = &connections[turn % connections.len()];
        turn += 1;
        let result = connection.call(operation, &dataset, &mut content).await;
        let end = Instant::now();
        let counts = (window.from..=window.to).contains(&end);
        match result {
            Ok(()) if counts => tally.latencies.record(end - begin),
            Ok(()) => {}
            Err(status) => {
                if counts {
                    tally.errors += 1;
                    tally.last_error = Some(format!("{:?}: {}", status.code(), status.message()));
                }
                sleep(PAUSE_AFTER_ERROR).await;
            }
        }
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
