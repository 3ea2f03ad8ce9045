//! Durations inside the engine: for metrics, and as stages of requests.

use std::sync::Arc;
use std::time::Duration;

use openraft::Instant;
use openraft::type_config::AsyncRuntime;
use zephyrfs_trace::{Stage, Trace};

/// Receives durations for metrics.
pub trait Observer: Send + Sync + 'static {
    /// A batch of changes was written to the log and synced.
    fn log_synced(&self, took: Duration);

    /// A follower acknowledged entries as durable. `took` begins when they were sent.
    fn replicated(&self, member: &str, took: Duration);

    /// A command was committed. `took` begins when this replica proposed it as the leader.
    fn committed(&self, took: Duration);

    /// A log entry was applied to the state.
    fn applied(&self, took: Duration);

    /// The state was committed to disk.
    fn state_committed(&self, took: Duration);

    /// Reports the maximum election timeout in effect.
    fn election_timeout(&self, timeout: Duration);
}

/// Ignores all durations.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoopObserver;

impl Observer for NoopObserver {
    fn log_synced(&self, _took: Duration) {}
    fn replicated(&self, _member: &str, _took: Duration) {}
    fn committed(&self, _took: Duration) {}
    fn applied(&self, _took: Duration) {}
    fn state_committed(&self, _took: Duration) {}
    fn election_timeout(&self, _timeout: Duration) {}
}

/// Clock and observer of an engine. Clones share them.
#[derive(Clone)]
pub(crate) struct Meter(Arc<Parts>);

struct Parts {
    /// Time since the start of the engine.
    clock: Box<dyn Fn() -> Duration + Send + Sync>,
    observer: Arc<dyn Observer>,
}

impl Meter {
    /// Uses the clock of the runtime, which can be simulated.
    pub(crate) fn new<R: AsyncRuntime>(observer: Arc<dyn Observer>) -> Self {
        let start = R::Instant::now();
        Self(Arc::new(Parts {
            clock: Box::new(move || start.elapsed()),
            observer,
        }))
    }

    /// Ignores metrics.
    #[cfg(test)]
    pub(crate) fn off<R: AsyncRuntime>() -> Self {
        Self::new::<R>(Arc::new(NoopObserver))
    }

    /// Returns the time since the start of the engine.
    pub(crate) fn now(&self) -> Duration {
        (self.0.clock)()
    }

    /// Returns the time since an earlier value of [`Meter::now`].
    pub(crate) fn since(&self, start: Duration) -> Duration {
        self.now().saturating_sub(start)
    }

    pub(crate) fn observer(&self) -> &dyn Observer {
        &*self.0.observer
    }

    /// Starts to measure a stage of the current request, if there is one.
    pub(crate) fn stage(&self, stage: Stage) -> StageGuard {
        StageGuard(Trace::current().map(|trace| RunningStage {
            trace,
            stage,
            start: self.now(),
            meter: self.clone(),
            excluded: Duration::ZERO,
        }))
    }
}

/// Measures a stage until it is dropped, for example because the request is cancelled.
#[must_use]
pub(crate) struct StageGuard(Option<RunningStage>);

struct RunningStage {
    trace: Trace,
    stage: Stage,
    start: Duration,
    meter: Meter,
    excluded: Duration,
}

impl StageGuard {
    /// Adds a part of the time to another stage instead.
    pub(crate) fn assign(&mut self, stage: Stage, time: Duration) {
        if let Some(running) = &mut self.0 {
            running.trace.stages().add(stage, time);
            running.excluded += time;
        }
    }
}

impl Drop for StageGuard {
    fn drop(&mut self) {
        if let Some(running) = self.0.take() {
            let time = running
                .meter
                .since(running.start)
                .saturating_sub(running.excluded);
            running.trace.stages().add(running.stage, time);
        }
    }
}
