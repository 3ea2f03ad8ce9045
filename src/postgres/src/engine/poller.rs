//! Polls the database: refreshes the status of the service, and holds the lease while possible.
//!
//! The poller has its own connection, so the lease is not lost when all others are busy.

use std::time::{Duration, Instant};

use sqlx::query_scalar;
use tokio::sync::watch;

use super::clock::LeaderClock;
use super::lease::{Candidate, release};
use super::service_state::Outage;
use super::start::{PostgresEngine, RunState, StartError, new_service_id};
use crate::alterations;
use crate::error::StoreError;
use crate::schema::{self, SchemaError};
use crate::session::Session;
use crate::tables::clock::ClockReading;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum pause after a failed poll. The pause doubles with every failure.
pub(super) const MAX_PAUSE: Duration = Duration::from_secs(1);

/// Timeout of a poll. The connection is closed after a timeout.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout of the writes of a poll. It is shorter than the time after which reads fail because the status is too old. A
/// commit waits without limit while a synchronous standby is away.
const WRITE_TIMEOUT: Duration = Duration::from_millis(2_500);

/// Timeout of a schema migration.
const MIGRATION_TIMEOUT: Duration = Duration::from_secs(3_600);

/// State of the poller for the life of a connection.
pub(super) struct PollerState {
    pub(super) connection: Session,
    /// Last time that the lease was taken or renewed over this connection.
    lease_renewed: Option<Instant>,
    pub(super) list_updated: Option<Instant>,
    /// Value of `seen_at` that this instance wrote last.
    pub(super) last_seen_at: Option<String>,
    /// Last warning about another instance of the same name.
    pub(super) duplicate_warned: Option<Instant>,
    pub(super) events_deleted: Instant,
    /// Epoch of the current or last leadership of this instance.
    pub(super) epoch: Option<u64>,
    /// Last reading of the clock.
    pub(super) clock: Option<(ClockReading, Instant)>,
    pub(super) leader_clock: Option<LeaderClock>,
    /// Last time that a write of this instance failed because the disk was full.
    pub(super) disk_full: Option<Instant>,
}

impl PollerState {
    pub(super) fn record_full_disk(&mut self, error: &StoreError) {
        if self.disk_full.replace(Instant::now()).is_none() {
            tracing::warn!(%error, "The database has no space: writes fail and watchers get no events, but reads work");
        }
    }
}

impl PostgresEngine {
    /// Polls until the engine is closed. After a handover the poller no longer leads, but continues to refresh the
    /// status.
    pub(super) async fn run_poller(&self, mut run_state: watch::Receiver<RunState>) {
        let mut state: Option<PollerState> = None;
        let mut ticks = tokio::time::interval(POLL_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut pause = POLL_INTERVAL;
        loop {
            tokio::select! {
                _ = ticks.tick() => {}
                _ = run_state.wait_for(|run_state| *run_state == RunState::Closed) => break,
            }
            let may_lead = *run_state.borrow() == RunState::Running;
            if !may_lead {
                self.release_lease(state.as_mut()).await;
            }
            match self.poll(&mut state, may_lead).await {
                Ok(()) => pause = POLL_INTERVAL,
                // The connection still waits for the write, or its session stays read-only. A new one can read. Without a
                // connection, the server is a standby.
                Err(error) if error.concerns_only_writes() && state.is_some() => {
                    state = None;
                    self.writes.close(&error);
                }
                Err(error) => {
                    // A new connection has no unfinished transaction. Connections in the pool may be broken too.
                    state = None;
                    self.pool.close_idle();
                    self.record_outage(&error);
                    tokio::time::sleep(pause).await;
                    pause = (pause * 2).min(MAX_PAUSE);
                }
            }
            self.pool.close_expired();
            let (open, idle) = self.pool.counts();
            self.options.observer.connections(open, idle);
        }
        self.release_lease(state.as_mut()).await;
        if let Some(state) = &mut state
            && let Err(error) = with_timeout(self.unregister(&mut state.connection)).await
        {
            tracing::debug!(%error, "Could not unregister this instance");
        }
    }

    /// Stops leading and releases the lease, so that another instance can lead at once.
    async fn release_lease(&self, state: Option<&mut PollerState>) {
        self.shared.stop_leading();
        if let Some(state) = state
            && let Some(epoch) = state.epoch.take()
            && let Err(error) = with_timeout(release(&mut state.connection, epoch)).await
        {
            tracing::warn!(%error, "Could not release the lease; another instance takes over when it expires");
        }
        self.shared.hand_over_done.notify_one();
    }

    fn record_outage(&self, error: &StoreError) {
        let reason = error.to_string();
        self.last_poll.send_modify(|seen| {
            // The process exits and reports the reason.
            if seen.startup_error.is_some() {
                return;
            }
            let previous = seen.outage.as_ref();
            if previous.is_none_or(|previous| previous.reason != reason) {
                tracing::warn!(%error, "The database is unavailable; requests fail until it responds");
            }
            seen.outage = Some(Outage {
                since: previous.map_or_else(Instant::now, |previous| previous.since),
                is_confirmed: matches!(error, StoreError::Unavailable(_)),
                reason,
            });
        });
    }

    /// Connects if necessary and polls once.
    async fn poll(&self, state: &mut Option<PollerState>, may_lead: bool) -> Result<(), StoreError> {
        if let Some(service_id) = &self.last_poll.borrow().lost_service {
            return Err(schema::rows_gone(service_id));
        }
        let state = match state {
            Some(state) => state,
            None => {
                let connection = self.connect().await?;
                let now = Instant::now();
                state.insert(PollerState {
                    connection,
                    lease_renewed: None,
                    list_updated: None,
                    last_seen_at: None,
                    duplicate_warned: None,
                    events_deleted: now,
                    epoch: self.shared.leader_epoch(),
                    clock: None,
                    leader_clock: None,
                    disk_full: None,
                })
            }
        };
        let polling = async {
            self.refresh_status(state).await?;
            if !may_lead || self.writes.refusal().is_some() {
                return Ok(());
            }
            match with_write_timeout(self.hold_lease(state)).await {
                // Another instance is updating the row of the lease. The next poll shows the result.
                Err(StoreError::Conflict(_)) => Ok(()),
                // Requests find out by themselves whether they are affected: reads need no space.
                Err(error @ StoreError::DiskFull(_)) => {
                    state.record_full_disk(&error);
                    self.writes.note_full_disk(&error);
                    Ok(())
                }
                led => led,
            }
        };
        with_timeout(polling).await
    }

    /// Connects, and creates or migrates the tables if necessary.
    async fn connect(&self) -> Result<Session, StoreError> {
        // No statement timeout, because migrations may take long.
        let connected = self.connector.connect(Duration::ZERO).await;
        let mut connection = connected.map_err(|error| self.handle_schema_error(error.into()))?;
        let mut usable = with_timeout(async { Ok(schema::check(&mut connection).await) }).await?;
        let previous = self.last_poll.borrow().clone();
        if matches!(usable, Err(SchemaError::Older)) && !previous.service_id.is_empty() {
            let handling = async {
                let error = StoreError::Other(SchemaError::Older.to_string());
                self.handle_missing_table(&mut connection, &previous, error).await
            };
            return Err(with_timeout(handling).await?);
        }
        if matches!(usable, Err(SchemaError::Older)) {
            let service_id = new_service_id();
            let preparing = schema::prepare(&mut connection, &service_id);
            let prepared = tokio::time::timeout(MIGRATION_TIMEOUT, preparing).await;
            usable = prepared.unwrap_or_else(|_| Err(StoreError::no_response(MIGRATION_TIMEOUT).into()));
        }
        usable.map_err(|error| self.handle_schema_error(error))?;
        if !previous.service_id.is_empty() && !with_timeout(schema::is_complete(&mut connection)).await? {
            return Err(self.stop_serving(&previous.service_id));
        }
        with_timeout(self.prepare_session(&mut connection)).await?;
        if previous.service_id.is_empty() {
            with_timeout(warn_of_previous_data(&mut connection)).await?;
            // Earlier releases created tables there, and their files must stay readable.
            if let Some(problem) = with_timeout(schema::encoding_problem(&mut connection)).await? {
                tracing::error!(
                    problem,
                    "Move the data to another database with `coordinator export` and `import`"
                );
            }
        }
        if !with_timeout(schema::has_additions(&mut connection)).await? {
            let adding = schema::migrate(&mut connection, &previous.service_id);
            let added = tokio::time::timeout(MIGRATION_TIMEOUT, adding).await;
            added
                .unwrap_or_else(|_| Err(StoreError::no_response(MIGRATION_TIMEOUT).into()))
                .map_err(|error| self.handle_schema_error(error))?;
        }
        if previous.service_id.is_empty() && !with_timeout(alterations::are_made(&mut connection)).await? {
            let altering = alterations::alter_old_tables(&self.connector);
            let altered = tokio::time::timeout(MIGRATION_TIMEOUT, altering).await;
            altered
                .unwrap_or_else(|_| Err(StoreError::no_response(MIGRATION_TIMEOUT)))
                .map_err(|error| self.handle_schema_error(error.into()))?;
        }
        Ok(connection)
    }

    async fn prepare_session(&self, connection: &mut Session) -> Result<(), StoreError> {
        // If this instance disappears during a transaction, others must not wait long for its locks.
        let idle = (self.options.lease.as_millis() / 2).to_string();
        connection
            .set(&[("idle_in_transaction_session_timeout", idle)])
            .await?;
        // A server that is only configured as read-only still has the latest rows.
        let is_standby: bool = query_scalar("SELECT pg_is_in_recovery()")
            .fetch_one(connection)
            .await?;
        if is_standby {
            return Err(StoreError::ReadOnly("it is a standby".to_owned()));
        }
        Ok(())
    }

    /// Handles unusable tables. If the error is permanent and this instance has never been ready, it exits.
    pub(super) fn handle_schema_error(&self, error: SchemaError) -> StoreError {
        match StartError::classify(error) {
            Ok(transient) => transient,
            Err(permanent) => {
                let reason = permanent.reason();
                self.last_poll.send_if_modified(|seen| {
                    let is_starting = seen.last_success.is_none();
                    if is_starting {
                        seen.startup_error = Some(reason.clone());
                    }
                    is_starting
                });
                StoreError::Unavailable(reason)
            }
        }
    }

    /// Takes or renews the lease, and does the work of the leader.
    async fn hold_lease(&self, state: &mut PollerState) -> Result<(), StoreError> {
        let candidate = Candidate {
            name: &self.options.name,
            address: &self.options.client_address,
            lease: self.options.lease,
        };
        let leads = self.shared.leader_epoch();
        let lease = match leads {
            Some(epoch) if !self.is_renewal_due(state) => {
                return self.do_leader_work(state, epoch).await;
            }
            Some(epoch) => candidate.renew(&mut state.connection, epoch).await?,
            // An attempt to take the lease would delay its holder.
            None if self.last_poll.borrow().leader.is_some() => None,
            None => candidate.take(&mut state.connection).await?,
        };
        let Some(lease) = lease else {
            self.stop_leading(state);
            return Ok(());
        };
        state.lease_renewed = Some(Instant::now());
        state.epoch = Some(lease.epoch);
        if leads != Some(lease.epoch) {
            tracing::info!(epoch = lease.epoch, "This instance is now the leader");
            self.shared.set_last_full_search(None);
            self.last_poll.send_modify(|seen| {
                seen.leader = Some(self.options.name.clone());
                seen.leader_address = Some(self.options.client_address.as_str().into());
                seen.epoch = lease.epoch;
            });
        }
        self.shared.set_lease(lease.epoch, lease.until);
        self.do_leader_work(state, lease.epoch).await
    }

    pub(super) fn is_renewal_due(&self, state: &PollerState) -> bool {
        state
            .lease_renewed
            .is_none_or(|lease_renewed| lease_renewed.elapsed() >= self.options.lease / 4)
    }
}

/// Warns while the data of the previous server is in the database and this server has no files.
async fn warn_of_previous_data(connection: &mut Session) -> Result<(), StoreError> {
    if !schema::has_previous_data(connection).await? {
        return Ok(());
    }
    let has_files: bool = query_scalar("SELECT EXISTS (SELECT 1 FROM files)")
        .fetch_one(connection)
        .await?;
    if !has_files {
        tracing::warn!(
            "The database has data of the previous server (table coordinator_data), which this server does not use. To \
             migrate it, import it into an empty database: see docs/operations/install.md#replace-the-previous-server"
        );
    }
    Ok(())
}

/// Waits for writes with a timeout.
pub(super) async fn with_write_timeout<T>(
    work: impl Future<Output = Result<T, StoreError>>,
) -> Result<T, StoreError> {
    let result = tokio::time::timeout(WRITE_TIMEOUT, work).await;
    result.unwrap_or(Err(StoreError::Unconfirmed))
}

/// Waits for the server with a timeout.
async fn with_timeout<T>(work: impl Future<Output = Result<T, StoreError>>) -> Result<T, StoreError> {
    let result = tokio::time::timeout(POLL_TIMEOUT, work).await;
    result.unwrap_or_else(|_| Err(StoreError::no_response(POLL_TIMEOUT)))
}
