//! `fleet run`: simulates nodes, clients that register files, and failures, and verifies the result at the end.
//!
//! This module creates the parts, starts them in order and stops them in reverse order. Called by `main` and by tests.

use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::JoinError;
use tokio_util::sync::CancellationToken;

use crate::cli::run::RunArgs;
use crate::client::Coordinator;
use crate::client::connections::{Connections, ConnectionsError};
use crate::fleet::Fleet;
use crate::losses::Losses;
use crate::measure::counters::Counters;
use crate::measure::recorder::Recorder;
use crate::progress::{self, Line, Rate};
use crate::report::run::RunReport;
use crate::runner::failures::{FailureOptions, FailureOptionsError};
use crate::runner::files::{ConfirmedBy, FileLoad};
use crate::runner::nodes::{NodeBehavior, Nodes};
use crate::runner::pacer::Pacer;
use crate::seed;
use crate::shutdown::Shutdown;
use crate::verify::{ChunkSample, Verification, Verifier};

pub mod failures;
pub mod files;
mod filling;
pub mod heartbeat_schedule;
pub mod nodes;
pub mod pacer;
pub mod streams;

/// Reason why a run could not start or finish.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The failure options are invalid.
    #[error(transparent)]
    Failures(#[from] FailureOptionsError),
    /// The connections to the coordinator cannot be created.
    #[error(transparent)]
    Connections(#[from] ConnectionsError),
    /// An option requires files, but the run registers none.
    #[error("{0} requires new files; set --files-per-second above 0")]
    NeedsFiles(&'static str),
    /// A task panicked.
    #[error("internal error: {0}")]
    Crashed(#[from] JoinError),
}

impl RunError {
    /// Returns true if the command line is invalid.
    #[must_use]
    pub fn is_usage(&self) -> bool {
        match self {
            RunError::Failures(_) | RunError::Connections(_) | RunError::NeedsFiles(_) => true,
            RunError::Crashed(_) => false,
        }
    }
}

/// Names of the phases by which latencies are reported.
const FILLING: &str = "filling";
const STEADY: &str = "steady";
const WAITING: &str = "lost ones are waited for";
const REPAIRING: &str = "being repaired";
const REPAIRED: &str = "whole again";

/// Time after the first failure within which all nodes have failed. They are due at the same time but processed one
/// after the other.
const FAILURE_WINDOW: Duration = Duration::from_secs(1);

/// Files per second in the filling phase: more than any coordinator can register.
const UNLIMITED: f64 = 1e9;

/// State shared by the parts of a run.
struct Shared {
    fleet: Arc<Fleet>,
    coordinator: Arc<Coordinator>,
    recorder: Arc<Recorder>,
    counters: Arc<Counters>,
    losses: Arc<Losses>,
    sample: Arc<ChunkSample>,
    seed: u64,
}

/// Runs the fleet until its duration ends, all files are registered, or `shutdown` is triggered.
///
/// # Errors
/// Fails if options contradict each other or a task panics. Errors of the coordinator are part of the report.
pub async fn run(args: &RunArgs, shutdown: &Shutdown) -> Result<RunReport, RunError> {
    check_options(args)?;
    let seed = seed::given_or_random(args.seed);
    let profiles = args.layout(seed).profiles();
    let options = FailureOptions {
        nodes: args.fail.unwrap_or(0),
        zone: args.fail_zone.clone(),
        after: args.fail_after,
        duration: args.fail_for,
    };
    let node_failures = failures::node_failures(&options, &profiles, seed)?;
    let recorder = Arc::new(Recorder::new(if args.chunks.is_some() {
        FILLING
    } else {
        STEADY
    }));
    let connections = Connections::new(
        &args.coordinator.endpoints,
        args.coordinator.connections,
        &args.coordinator.credentials,
    )?;
    let coordinator = Coordinator::new(connections, args.coordinator.timeout, Arc::clone(&recorder));
    let shared = Shared {
        fleet: Arc::new(Fleet::new(profiles, Instant::now())),
        coordinator: Arc::new(coordinator),
        recorder,
        counters: Arc::new(Counters::default()),
        losses: Arc::new(Losses::default()),
        sample: Arc::new(ChunkSample::new(args.verify_sample, seed)),
        seed,
    };
    let behavior = NodeBehavior {
        heartbeat: args.heartbeat,
        copy_rate: Some(args.copy_rate),
        node_failures,
        begin: CancellationToken::new(),
        streams: args.coordinator.streams,
    };
    run_fleet(args, shutdown, &shared, behavior).await
}

fn check_options(args: &RunArgs) -> Result<(), RunError> {
    if args.files_per_second > 0.0 {
        return Ok(());
    }
    match (args.total_files, args.verify) {
        (Some(_), _) => Err(RunError::NeedsFiles("--total-files")),
        (None, true) if args.chunks.is_none() => Err(RunError::NeedsFiles("--verify")),
        (None, _) => Ok(()),
    }
}

async fn run_fleet(
    args: &RunArgs,
    shutdown: &Shutdown,
    shared: &Shared,
    behavior: NodeBehavior,
) -> Result<RunReport, RunError> {
    let started = Instant::now();
    let stop_nodes = CancellationToken::new();
    let stop_files = CancellationToken::new();
    let begin = behavior.begin.clone();
    let simulated = Nodes::new(
        Arc::clone(&shared.fleet),
        Arc::clone(&shared.coordinator),
        Arc::clone(&shared.counters),
        Arc::clone(&shared.losses),
        behavior,
    );
    let all_started = simulated.all_started();
    let nodes = tokio::spawn(simulated.run(stop_nodes.clone()));
    let display = tokio::spawn(progress::show(stop_nodes.clone(), progress_lines(shared)));
    let phases = tokio::spawn(track_phases(shared, stop_nodes.clone()));
    let clients = Clients {
        all_started: all_started.clone(),
        begin: begin.clone(),
        stop: stop_files.clone(),
    };
    let files = tokio::spawn(register_files(args, shared, clients));

    tokio::pin!(files);
    let files_done = tokio::select! {
        () = shutdown.finish.cancelled() => None,
        () = duration_over(args.duration, &begin) => None,
        () = all_rejected(&shared.fleet, &all_started) => None,
        () = shared.losses.restored().cancelled_owned(), if args.until_whole => None,
        done = &mut files, if args.total_files.is_some() => Some(done),
    };
    stop_files.cancel();
    match files_done {
        Some(done) => done?,
        None => tokio::select! {
            done = &mut files => done?,
            () = shutdown.abandon.cancelled() => files.abort(),
        },
    }
    let elapsed = started.elapsed();
    let verification = match args.verify {
        true => Some(verify(args, shutdown, shared).await),
        false => None,
    };
    stop_nodes.cancel();
    nodes.await??;
    phases.await?;
    display.await?;
    let mut report = RunReport::new(
        shared.seed,
        elapsed,
        shared.fleet.node_counts(),
        shared.counters.counts(),
        &shared.recorder,
        verification,
    );
    report.losses = shared.losses.summary();
    report.ok &= !args.until_whole || shared.losses.restored().is_cancelled();
    Ok(report)
}

/// Switches the phases of the recorder as copies are lost and restored.
fn track_phases(shared: &Shared, stop: CancellationToken) -> impl Future<Output = ()> + Send + use<> {
    let recorder = Arc::clone(&shared.recorder);
    let (fleet, losses) = (Arc::clone(&shared.fleet), Arc::clone(&shared.losses));
    let (first_failure, repair_started, restored) =
        (losses.first_failure(), losses.repair_started(), losses.restored());
    let phases = async move {
        first_failure.cancelled().await;
        recorder.start_phase(WAITING);
        // By then, all nodes that are due to fail have failed.
        tokio::time::sleep(FAILURE_WINDOW).await;
        let mut unrecoverable = losses.missing();
        fleet.remove_reachable(&mut unrecoverable);
        losses.mark_unrecoverable(&unrecoverable, Instant::now());
        if repair_started
            .run_until_cancelled(restored.cancelled())
            .await
            .is_none()
        {
            recorder.start_phase(REPAIRING);
        }
        restored.cancelled().await;
        recorder.start_phase(REPAIRED);
    };
    async move {
        stop.run_until_cancelled(phases).await;
    }
}

/// Signals that start and stop the clients.
struct Clients {
    all_started: CancellationToken,
    /// Cancelled by the clients when the chunks of `--chunks` are registered.
    begin: CancellationToken,
    stop: CancellationToken,
}

fn register_files(
    args: &RunArgs,
    shared: &Shared,
    Clients {
        all_started,
        begin,
        stop,
    }: Clients,
) -> impl Future<Output = ()> + Send + use<> {
    let (rate, total_files, clients) = (args.files_per_second, args.total_files, args.clients);
    let shape = args.shape.file_shape();
    if args.chunks.is_none() {
        begin.cancel();
    }
    let in_batches = args.batches;
    let files_first = args.chunks.map(|chunks| chunks.div_ceil(shape.chunks as u64));
    let recorder = Arc::clone(&shared.recorder);
    let load = {
        let fleet = Arc::clone(&shared.fleet);
        let coordinator = Arc::clone(&shared.coordinator);
        let counters = Arc::clone(&shared.counters);
        let sample = Arc::clone(&shared.sample);
        let (seed, retry_timeout) = (shared.seed, args.give_up_after);
        let stop = stop.clone();
        move |pacer, confirmation, first_client| FileLoad {
            fleet: Arc::clone(&fleet),
            coordinator: Arc::clone(&coordinator),
            counters: Arc::clone(&counters),
            sample: Arc::clone(&sample),
            pacer,
            shape,
            confirmation,
            seed,
            first_client,
            retry_timeout,
            stop: stop.clone(),
        }
    };
    async move {
        if stop.run_until_cancelled(all_started.cancelled()).await.is_none() {
            return;
        }
        if let Some(files) = files_first {
            let pacer = Pacer::new(UNLIMITED, Some(files), Instant::now());
            let load = load(pacer, ConfirmedBy::Client, clients as u64);
            if in_batches {
                load.fill_in_batches(files).await;
            } else {
                load.run(clients).await;
            }
            recorder.start_phase(STEADY);
        }
        begin.cancel();
        if rate > 0.0 {
            let pacer = Pacer::new(rate, total_files, Instant::now());
            load(pacer, ConfirmedBy::EachNode, 0).run(clients).await;
        }
    }
}

async fn duration_over(duration: Option<Duration>, begin: &CancellationToken) {
    match duration {
        Some(duration) => {
            begin.cancelled().await;
            tokio::time::sleep(duration).await;
        }
        None => std::future::pending().await,
    }
}

/// Completes when the coordinator has rejected all nodes, which leaves nothing to run.
async fn all_rejected(fleet: &Fleet, all_started: &CancellationToken) {
    all_started.cancelled().await;
    let node_counts = fleet.node_counts();
    if node_counts.rejected < node_counts.total {
        std::future::pending::<()>().await;
    }
}

async fn verify(args: &RunArgs, shutdown: &Shutdown, shared: &Shared) -> Verification {
    let verifier = Verifier {
        fleet: Arc::clone(&shared.fleet),
        coordinator: Arc::clone(&shared.coordinator),
        within: args.verify_within,
    };
    verifier.verify(shared.sample.chunks(), &shutdown.abandon).await
}

fn progress_lines(shared: &Shared) -> impl FnMut(Duration) -> Vec<Line> + Send + use<> {
    let (fleet, counters) = (Arc::clone(&shared.fleet), Arc::clone(&shared.counters));
    let losses = Arc::clone(&shared.losses);
    let recorder = Arc::clone(&shared.recorder);
    let (mut beats, mut files) = (Rate::default(), Rate::default());
    move |elapsed| {
        let (node_counts, counts) = (fleet.node_counts(), counters.counts());
        let tasks = counts.tasks_replicated + counts.tasks_deleted;
        let line = |label, text| Line { label, text };
        let lost = losses.summary().unwrap_or_default();
        let restored = lost.copies_made + lost.copies_returned;
        let unrecoverable = lost.copies_beyond_repair;
        vec![
            line(
                "nodes",
                format!("{} active, {} failed", node_counts.active, node_counts.failed),
            ),
            line(
                "heartbeats",
                format!("{:.1}/s", beats.per_second(counts.heartbeats, elapsed)),
            ),
            line(
                "files",
                format!(
                    "{} registered, {:.1}/s",
                    counts.files_registered,
                    files.per_second(counts.files_registered, elapsed)
                ),
            ),
            line("tasks", format!("{tasks} done")),
            line(
                "lost",
                format!(
                    "{} copies, {restored} restored, {unrecoverable} unrecoverable",
                    lost.copies_lost
                ),
            ),
            line("errors", recorder.error_count().to_string()),
        ]
    }
}

#[cfg(test)]
mod tests;
