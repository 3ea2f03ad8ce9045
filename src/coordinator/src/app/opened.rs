//! The configured engine, with the operations for startup and shutdown that are not part of the `Engine` trait.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use zephyrfs_api::metrics::{DatabaseMetrics, Metrics, WriteStages};
use zephyrfs_core::Engine;
use zephyrfs_core::units::{Millis, Timestamp};
use zephyrfs_core::upgrade::UpgradeGate;
use zephyrfs_postgres::{Observer, PostgresEngine, StartError};
use zephyrfs_raft::{Clock, DurableEngine};
use zephyrfs_runtime::panics;

use super::error::AppError;
use super::listeners::BoundPorts;
use super::settings;
use super::tls::Tls;
use crate::config::{Config, DatabaseEngine};

/// Passes the measurements of an engine to metrics.
pub(super) struct Observed<M>(pub(super) M);

impl Observer for Observed<DatabaseMetrics> {
    fn ended(&self, operation: &'static str, took: Duration, is_ok: bool) {
        self.0.operation_ended(operation, took, is_ok);
    }

    fn retried(&self, operation: &'static str, cause: &'static str) {
        self.0.operation_retried(operation, cause);
    }

    fn connections(&self, open: u32, idle: u32) {
        self.0.connections(open, idle);
    }

    fn statement_ended(&self, kind: &'static str, took: Duration) {
        self.0.statement_ended(kind, took);
    }
}

impl zephyrfs_raft::Observer for Observed<WriteStages> {
    fn log_synced(&self, took: Duration) {
        self.0.log_synced(took);
    }

    fn replicated(&self, member: &str, took: Duration) {
        self.0.replicated(member, took);
    }

    fn committed(&self, took: Duration) {
        self.0.committed(took);
    }

    fn applied(&self, took: Duration) {
        self.0.applied(took);
    }

    fn state_committed(&self, took: Duration) {
        self.0.state_committed(took);
    }

    fn election_timeout(&self, timeout: Duration) {
        self.0.election_timeout(timeout);
    }
}

/// An open engine.
pub(super) enum OpenedEngine {
    /// Embedded engine, replicated with Raft.
    Raft(DurableEngine),
    /// PostgreSQL engine.
    Postgres(Arc<PostgresEngine>),
}

impl OpenedEngine {
    /// Opens the configured engine.
    pub(super) async fn open(
        config: &Config,
        ports: BoundPorts,
        metrics: &Metrics,
        tls: &Tls,
        upgrade_gate: UpgradeGate,
    ) -> Result<Self, AppError> {
        match config.database.engine {
            DatabaseEngine::Redb => open_raft(config, ports, metrics, tls, upgrade_gate)
                .await
                .map(Self::Raft),
            DatabaseEngine::Postgres => {
                let options = settings::postgres_options(config, ports, metrics, upgrade_gate)?;
                let data = zephyrfs_postgres::place(&options.url).map_err(StartError::from)?;
                tracing::info!(data, "Using PostgreSQL");
                Ok(Self::Postgres(PostgresEngine::start(options)?))
            }
        }
    }

    /// Returns the engine for the service.
    pub(super) fn engine(&self) -> Arc<dyn Engine> {
        match self {
            Self::Raft(engine) => engine.engine(),
            Self::Postgres(engine) => Arc::clone(engine) as Arc<dyn Engine>,
        }
    }

    /// Waits until the engine has recovered and can serve requests.
    pub(super) async fn wait_until_ready(&self) -> Result<(), AppError> {
        match self {
            Self::Raft(engine) => Ok(engine.recovered().await?),
            Self::Postgres(engine) => Ok(engine.recovered().await?),
        }
    }

    /// Transfers the leadership to another replica, if this one is the leader.
    pub(super) async fn transfer_leadership(&self) {
        match self {
            Self::Raft(engine) => engine.transfer_leadership().await,
            Self::Postgres(engine) => engine.transfer_leadership().await,
        }
    }

    /// Stops the engine and closes its data.
    pub(super) async fn stop(&self) -> Result<(), AppError> {
        match self {
            Self::Raft(engine) => Ok(engine.stop().await?),
            Self::Postgres(engine) => {
                engine.stop().await;
                Ok(())
            }
        }
    }
}

/// Opens the embedded engine. The database library returns an error for damage that its checksums detect, but panics
/// for other damage. Both are reported as errors here.
async fn open_raft(
    config: &Config,
    ports: BoundPorts,
    metrics: &Metrics,
    tls: &Tls,
    upgrade_gate: UpgradeGate,
) -> Result<DurableEngine, AppError> {
    tracing::info!(data = %config.database_path().display(), "Opening the database");
    let opening = DurableEngine::start(settings::raft_options(
        config,
        monotonic_clock(),
        ports,
        metrics,
        tls,
        upgrade_gate,
    )?);
    match panics::isolate(opening).await {
        Ok(opened) => Ok(opened?),
        Err(_) => Err(AppError::Damaged {
            path: config.database_path(),
        }),
    }
}

/// Creates a clock that starts at the system time and ignores later corrections of it. Otherwise a jump of the system
/// time could make nodes appear silent.
fn monotonic_clock() -> Clock {
    let began = Instant::now();
    let began_at = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(Timestamp::EPOCH, |since| {
            Timestamp::EPOCH.plus(Millis::from(since))
        });
    Clock::new(move || began_at.plus(began.elapsed().into()))
}
