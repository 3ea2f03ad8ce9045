//! Runs each job at its interval while this replica is leader.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::FutureExt as _;
use tokio::sync::Mutex;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use zephyrfs_core::Engine;
use zephyrfs_core::engine::EngineError;
use zephyrfs_runtime::{Throttle, clock, panics};

use super::error::ServiceError;

/// Minimum interval between two log lines about the failures of one job. The log may be on the disk whose lack of space they report.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Interval at which a running job's leadership is checked.
const LEADERSHIP_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Error that ended a run of a job.
#[derive(Debug, thiserror::Error)]
pub enum JobError {
    /// Error of the engine.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// Error of the service.
    #[error(transparent)]
    Service(#[from] ServiceError),
}

/// A periodic job of the leader.
#[async_trait]
pub trait Job: Send + 'static {
    /// Returns the name of the job for logs.
    fn name(&self) -> &'static str;

    /// Returns the interval between runs.
    fn interval(&self) -> Duration;

    /// Runs the job once. `led_for` is the time for which this replica has been leader without interruption.
    ///
    /// # Errors
    /// [`JobError`]; the job is retried at the next interval.
    async fn run(&mut self, led_for: Duration) -> Result<(), JobError>;
}

/// Background jobs of a process.
pub struct Jobs {
    engine: Arc<dyn Engine>,
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl Jobs {
    /// Creates a runner without jobs. Cancelling `stop` ends its jobs.
    pub fn new(engine: Arc<dyn Engine>, stop: CancellationToken) -> Self {
        Self {
            engine,
            stop,
            tasks: TaskTracker::new(),
        }
    }

    /// Starts a job. It restarts with backoff if it panics.
    pub fn start(&self, job: impl Job) {
        let engine = Arc::clone(&self.engine);
        let stop = self.stop.clone();
        let task = async move {
            let (name, job) = (job.name(), Mutex::new(job));
            let run = || async { run_while_leading(&*engine, &mut *job.lock().await).await };
            stop.run_until_cancelled(panics::supervise(name, run)).await;
        };
        // With one type for all jobs, tokio's task code is compiled once.
        self.tasks.spawn(task.boxed());
    }

    /// Waits until all jobs have ended after `stop` was cancelled.
    pub async fn ended(&self) {
        self.tasks.close();
        self.tasks.wait().await;
    }
}

async fn run_while_leading(engine: &dyn Engine, job: &mut impl Job) {
    let mut ticks = tokio::time::interval(job.interval());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut leading: Option<(u64, Instant)> = None;
    let failures = Throttle::new(LOG_INTERVAL);
    loop {
        ticks.tick().await;
        let status = engine.status();
        if !status.leads {
            leading = None;
            continue;
        }
        let since = match leading {
            Some((term, since)) if term == status.term => since,
            _ => Instant::now(),
        };
        leading = Some((status.term, since));
        let result = tokio::select! {
            biased;
            result = job.run(since.elapsed()) => result,
            // Commands that are already proposed may still be applied, but the job proposes no others.
            () = until_leadership_lost(engine, status.term) => continue,
        };
        if let Err(error) = result
            && failures.allows(clock::now())
        {
            tracing::warn!(job = job.name(), %error, "A job failed; it will be retried");
        }
    }
}

/// Waits until this replica is no longer the leader of the term.
async fn until_leadership_lost(engine: &dyn Engine, term: u64) {
    let mut checks = tokio::time::interval(LEADERSHIP_CHECK_INTERVAL);
    loop {
        checks.tick().await;
        let status = engine.status();
        if !status.leads || status.term != term {
            return;
        }
    }
}

/// Limits the share of time for which a job runs.
pub(crate) struct Pause {
    /// After each run, the job pauses for this many times as long as the run took.
    factor: u32,
    until: std::time::Instant,
}

impl Pause {
    pub(crate) fn new(factor: u32) -> Self {
        Self {
            factor,
            until: clock::now(),
        }
    }

    pub(crate) async fn run(
        &mut self,
        work: impl Future<Output = Result<(), ServiceError>>,
    ) -> Result<(), JobError> {
        let began = clock::now();
        if began < self.until {
            return Ok(());
        }
        let result = work.await;
        self.until = clock::now() + clock::since(began) * self.factor;
        Ok(result?)
    }
}

pub(crate) const SCAN_INTERVAL: Duration = Duration::from_secs(1);
