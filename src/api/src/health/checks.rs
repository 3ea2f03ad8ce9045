//! Health checks. Each one reads values in memory; a report combines several of them.

use std::sync::{Arc, OnceLock};

use tokio::sync::watch;
use zephyrfs_core::Engine;
use zephyrfs_core::engine::EngineStatus;

use super::keep_alive;
use super::lifecycle::{Lifecycle, Phase};
use super::watchdog::Watchdog;
use super::{Check, Report};

/// The health checks of this process. Clones share their state.
#[derive(Clone)]
pub struct HealthChecks {
    lifecycle: Lifecycle,
    watchdog: Watchdog,
    /// Set once the database is open. The health port responds before that.
    engine: Arc<OnceLock<Arc<dyn Engine>>>,
    keep_alive: watch::Sender<bool>,
}

impl HealthChecks {
    /// Creates the checks of a process whose engine is not open yet.
    pub fn new(lifecycle: Lifecycle, watchdog: Watchdog) -> Self {
        Self {
            lifecycle,
            watchdog,
            engine: Arc::new(OnceLock::new()),
            keep_alive: watch::Sender::new(true),
        }
    }

    /// Includes this engine in the checks. Only the first call has an effect.
    pub fn observe(&self, engine: Arc<dyn Engine>) {
        self.engine.get_or_init(|| engine);
    }

    /// Liveness: the process works. Independent of other replicas, the leader and load, because a restart would not fix
    /// those.
    pub fn live(&self) -> Report {
        Report::of([
            ("event_loop", self.event_loop_check()),
            ("engine", engine_check(self.engine_status().as_ref())),
        ])
    }

    /// Readiness: clients should send requests to this replica.
    pub fn ready(&self) -> Report {
        Report::of([
            ("lifecycle", self.lifecycle_check()),
            ("listeners", self.listeners_check()),
            ("consensus", consensus_check(self.engine_status().as_ref())),
        ])
    }

    /// Returns a value that is false while the APIs should close their connections, because this replica is not ready.
    pub fn keep_alive(&self) -> watch::Receiver<bool> {
        self.keep_alive.subscribe()
    }

    /// Updates [`Self::keep_alive`] until the future is dropped.
    pub async fn follow_readiness(self) {
        keep_alive::follow(|| self.ready().is_healthy(), &self.keep_alive).await;
    }

    /// All checks.
    pub fn all(&self) -> Report {
        let engine = self.engine_status();
        Report::of([
            ("event_loop", self.event_loop_check()),
            ("engine", engine_check(engine.as_ref())),
            ("lifecycle", self.lifecycle_check()),
            ("listeners", self.listeners_check()),
            ("consensus", consensus_check(engine.as_ref())),
        ])
    }

    fn engine_status(&self) -> Option<EngineStatus> {
        self.engine.get().map(|engine| engine.status())
    }

    fn event_loop_check(&self) -> Check {
        let age = self.watchdog.age();
        if Watchdog::is_stuck(age) {
            Check::unhealthy(format!("no task has run for {} s", age.as_secs()))
        } else {
            Check::healthy("tasks are running")
        }
    }

    fn lifecycle_check(&self) -> Check {
        let phase = self.lifecycle.phase();
        match phase {
            Phase::Serving => match self.lifecycle.obstacle() {
                Some(obstacle) => Check::unhealthy(obstacle),
                None => Check::healthy(phase.as_str()),
            },
            Phase::Starting | Phase::Stopping => Check::unhealthy(phase.as_str()),
        }
    }

    fn listeners_check(&self) -> Check {
        let down = self.lifecycle.listeners_down();
        if down.is_empty() {
            Check::healthy("all listeners accept connections")
        } else {
            Check::unhealthy(format!("not accepting connections: {}", down.join(", ")))
        }
    }
}

/// Unhealthy if the engine has failed. An engine that is still being opened is healthy.
fn engine_check(status: Option<&EngineStatus>) -> Check {
    match status {
        None => Check::healthy("the database is being opened"),
        Some(EngineStatus {
            failed: Some(reason), ..
        }) => Check::unhealthy(reason),
        Some(EngineStatus { engine, applied, .. }) => {
            Check::healthy(format!("{engine} has applied index {applied}"))
        }
    }
}

/// Healthy if the engine can order commands and answer reads.
fn consensus_check(status: Option<&EngineStatus>) -> Check {
    match status {
        None => Check::unhealthy("the database is being opened"),
        Some(EngineStatus {
            not_ready: Some(reason),
            ..
        }) => Check::unhealthy(reason),
        Some(EngineStatus { leader, term, .. }) => Check::healthy(match leader {
            Some(leader) => format!("{leader} leads in term {term}"),
            None => format!("no leader in term {term}"),
        }),
    }
}
