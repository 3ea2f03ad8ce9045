//! Common setup of all benchmarks: registered nodes that send heartbeats in the background, the connections, and the
//! progress display.
//!
//! The nodes ignore tasks, because the benchmarks do not measure copies.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::task::{JoinError, JoinHandle};
use tokio_util::sync::CancellationToken;

use crate::cli::bench::LoadArgs;
use crate::client::Coordinator;
use crate::client::connections::{Connections, ConnectionsError};
use crate::fleet::Fleet;
use crate::losses::Losses;
use crate::measure::counters::Counters;
use crate::measure::recorder::Recorder;
use crate::operation::Operation;
use crate::progress::{self, Line, Rate};
use crate::runner::nodes::{NodeBehavior, Nodes};
use crate::shutdown::Shutdown;

/// Heartbeat interval of the nodes in the background.
const HEARTBEAT: Duration = Duration::from_secs(10);
/// Timeout for registering the nodes.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(60);
/// Additional time per node.
const REGISTRATION_TIMEOUT_PER_NODE: Duration = Duration::from_millis(2);

/// Nodes and connections, ready for a benchmark.
#[derive(Debug)]
pub struct BenchSetup {
    /// Client for the coordinator.
    pub coordinator: Arc<Coordinator>,
    /// The registered nodes.
    pub fleet: Arc<Fleet>,
    phase: Arc<Mutex<&'static str>>,
    stop: CancellationToken,
    background: Mutex<Vec<JoinHandle<Result<(), JoinError>>>>,
}

/// Error during the setup.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    /// The connections to the coordinator cannot be created.
    #[error(transparent)]
    Connections(#[from] ConnectionsError),
    /// Some nodes could not be registered.
    #[error("{missing} of {nodes} nodes could not be registered{}", last_error(last))]
    NotRegistered {
        /// Number of nodes that are not registered.
        missing: usize,
        /// Total number of nodes.
        nodes: usize,
        /// Message of the latest error.
        last: Option<String>,
    },
}

fn last_error(message: &Option<String>) -> String {
    message
        .as_ref()
        .map(|message| format!(": {message}"))
        .unwrap_or_default()
}

impl SetupError {
    /// Returns true if the command line is invalid.
    #[must_use]
    pub fn is_usage(&self) -> bool {
        match self {
            SetupError::Connections(_) => true,
            SetupError::NotRegistered { .. } => false,
        }
    }
}

impl BenchSetup {
    /// Registers `nodes` nodes and starts their heartbeats.
    ///
    /// # Errors
    /// Fails if the nodes are not registered within one minute plus two milliseconds per node, or if `shutdown` is
    /// triggered first.
    pub async fn start(
        load: &LoadArgs,
        nodes: usize,
        seed: u64,
        shutdown: &Shutdown,
    ) -> Result<Self, SetupError> {
        let recorder = Arc::new(Recorder::new("bench"));
        let connections = Connections::new(
            &load.coordinator.endpoints,
            load.coordinator.connections,
            &load.coordinator.credentials,
        )?;
        let coordinator = Arc::new(Coordinator::new(
            connections,
            load.coordinator.timeout,
            Arc::clone(&recorder),
        ));
        let fleet = Arc::new(Fleet::new(load.layout(nodes, seed).profiles(), Instant::now()));
        let behavior = NodeBehavior {
            heartbeat: HEARTBEAT,
            copy_rate: None,
            node_failures: Vec::new(),
            begin: CancellationToken::new(),
            streams: load.coordinator.streams,
        };
        let counters = Arc::new(Counters::default());
        let losses = Arc::new(Losses::default());
        let simulated = Nodes::new(
            Arc::clone(&fleet),
            Arc::clone(&coordinator),
            counters,
            losses,
            behavior,
        );
        let all_started = simulated.all_started();
        let stop = CancellationToken::new();
        let phase = Arc::new(Mutex::new("registering nodes"));
        let display = progress::show(stop.clone(), progress_lines(&phase, &recorder));
        let background = vec![
            tokio::spawn(simulated.run(stop.clone())),
            tokio::spawn(async move {
                display.await;
                Ok(())
            }),
        ];
        let setup = BenchSetup {
            coordinator,
            fleet,
            phase,
            stop,
            background: Mutex::new(background),
        };
        tokio::select! {
            () = all_started.cancelled() => {}
            () = shutdown.finish.cancelled() => {}
            () = tokio::time::sleep(registration_timeout(nodes)) => {}
        }
        let node_counts = setup.fleet.node_counts();
        if node_counts.active == node_counts.total {
            return Ok(setup);
        }
        setup.stop.cancel();
        let last = recorder.errors().pop().map(|line| line.last_message);
        Err(SetupError::NotRegistered {
            missing: node_counts.total - node_counts.active,
            nodes: node_counts.total,
            last,
        })
    }

    /// Sets the phase that the progress display shows.
    pub fn set_phase(&self, phase: &'static str) {
        *self.phase.lock() = phase;
    }

    /// Stops the background tasks.
    ///
    /// # Errors
    /// Fails if one of them panicked.
    pub async fn stop(&self) -> Result<(), JoinError> {
        self.stop.cancel();
        let background = std::mem::take(&mut *self.background.lock());
        for task in background {
            task.await??;
        }
        Ok(())
    }
}

fn registration_timeout(nodes: usize) -> Duration {
    REGISTRATION_TIMEOUT
        + REGISTRATION_TIMEOUT_PER_NODE.saturating_mul(u32::try_from(nodes).unwrap_or(u32::MAX))
}

fn progress_lines(
    phase: &Arc<Mutex<&'static str>>,
    recorder: &Arc<Recorder>,
) -> impl FnMut(Duration) -> Vec<Line> + Send + use<> {
    let (phase, recorder) = (Arc::clone(phase), Arc::clone(recorder));
    let mut rates = [Rate::default(); Operation::ALL.len()];
    move |elapsed| {
        let phase = *phase.lock();
        let mut lines = vec![Line {
            label: "bench",
            text: phase.to_owned(),
        }];
        for (operation, rate) in Operation::ALL.into_iter().zip(&mut rates) {
            let count = recorder.latency(operation).count;
            let per_second = rate.per_second(count, elapsed);
            if count > 0 {
                let text = format!("{count}, {per_second:.1}/s");
                lines.push(Line {
                    label: operation.name(),
                    text,
                });
            }
        }
        lines.push(Line {
            label: "errors",
            text: recorder.error_count().to_string(),
        });
        lines
    }
}
