//! Starts and stops the engine.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use rand::Rng as _;
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::JoinHandle;
use zephyrfs_core::event::{Bounds, EventBuffer};
use zephyrfs_trace::{Stage, StageTimer};

use super::own_writes::OwnWrites;
use super::pool::{ConnectionPool, PooledConnection};
use super::queued_command::QueuedCommand;
use super::service_state::{PollResult, SharedState};
use super::write_gate::WriteGate;
use crate::connect::Connector;
use crate::error::StoreError;
use crate::options::Options;
use crate::schema::SchemaError;
use crate::url::{self, UrlError};

const CACHED_EVENTS: Bounds = Bounds {
    changes: 16_384,
    bytes: 8 << 20,
};

/// Permanent error at the start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Invalid URL.
    #[error(transparent)]
    Url(#[from] UrlError),
    /// The tables or the permissions are unsuitable.
    #[error("the database cannot be used: {0}")]
    Unusable(String),
}

impl StartError {
    /// Reason without the prefix.
    pub(super) fn reason(&self) -> String {
        match self {
            Self::Url(error) => error.to_string(),
            Self::Unusable(reason) => reason.clone(),
        }
    }

    /// Separates errors that may go away by waiting from permanent ones.
    pub(super) fn classify(error: SchemaError) -> Result<StoreError, Self> {
        match error {
            SchemaError::Store(
                error @ (StoreError::ConnectionLost(_)
                | StoreError::PoolExhausted
                | StoreError::Conflict(_)
                | StoreError::StatementTimeout
                | StoreError::DiskFull(_)
                | StoreError::TooManyConnections(_)),
            ) => Ok(error),
            error => Err(Self::Unusable(error.to_string())),
        }
    }
}

/// Lifecycle of the engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RunState {
    Running,
    /// Does not lead any more, but still serves requests.
    HandedOver,
    /// Serves no requests.
    Closed,
}

/// Capacity of the queue. When it is full, further commands wait to be queued.
const QUEUE_CAPACITY: usize = 1_024;

/// An instance of the coordinator on a PostgreSQL database. It stores nothing itself.
pub struct PostgresEngine {
    pub(super) options: Options,
    pub(super) connector: Connector,
    pub(super) pool: Arc<ConnectionPool>,
    pub(super) shared: SharedState,
    pub(super) writes: WriteGate,
    /// Result of the last poll.
    pub(super) last_poll: watch::Sender<PollResult>,
    /// Increases with every change of a node that this instance made or saw.
    pub(super) registry_version: AtomicU64,
    /// Latest events, shared by all watchers.
    pub(super) event_cache: Mutex<EventBuffer>,
    /// Own writes that the totals do not include yet.
    pub(super) own_writes: OwnWrites,
    /// Commands that may be batched.
    pub(super) queue: mpsc::Sender<QueuedCommand>,
    poller: Mutex<Option<JoinHandle<()>>>,
    run_state: watch::Sender<RunState>,
}

impl PostgresEngine {
    /// Starts the engine. [`PostgresEngine::recovered`] waits until the database is ready.
    ///
    /// # Errors
    /// [`StartError::Url`].
    pub fn start(options: Options) -> Result<Arc<Self>, StartError> {
        let connector = Connector::new(url::servers(&options)?);
        let pool = Arc::new(ConnectionPool::new(connector.clone(), &options));
        let (queue, receiver) = mpsc::channel(QUEUE_CAPACITY);
        let engine = Arc::new(Self {
            queue,
            own_writes: OwnWrites::default(),
            shared: SharedState::default(),
            writes: WriteGate::default(),
            last_poll: watch::Sender::new(PollResult::default()),
            registry_version: AtomicU64::new(1),
            event_cache: Mutex::new(EventBuffer::new(CACHED_EVENTS, 0)),
            poller: Mutex::default(),
            run_state: watch::Sender::new(RunState::Running),
            options,
            connector,
            pool,
        });
        let workers = Arc::clone(&engine);
        let mut run_state = engine.run_state.subscribe();
        tokio::spawn(async move {
            tokio::select! {
                () = workers.run_batches(receiver) => {}
                _ = run_state.wait_for(|run_state| *run_state == RunState::Closed) => {}
            }
        });
        let poller = Arc::clone(&engine);
        let run_state = engine.run_state.subscribe();
        let task = tokio::spawn(async move { poller.run_poller(run_state).await });
        if let Ok(mut slot) = engine.poller.try_lock() {
            *slot = Some(task);
        }
        Ok(engine)
    }

    /// Waits until the database responds and the tables are ready.
    ///
    /// # Errors
    /// [`StartError::Unusable`] if waiting does not help.
    pub async fn recovered(&self) -> Result<(), StartError> {
        let mut last_poll = self.last_poll.subscribe();
        let found = last_poll
            .wait_for(|seen| seen.startup_error.is_some() || seen.has_responded())
            .await;
        match found.map(|seen| seen.startup_error.clone()) {
            Ok(Some(reason)) => Err(StartError::Unusable(reason)),
            Ok(None) => Ok(()),
            Err(_) => Err(StartError::Unusable("this instance is stopping".to_owned())),
        }
    }

    /// Stops leading, so that another instance can lead at once. Requests are still served.
    pub async fn transfer_leadership(&self) {
        let previous = self.run_state.send_replace(RunState::HandedOver);
        if previous != RunState::Running {
            self.run_state.send_replace(previous);
            return;
        }
        let done = self.shared.hand_over_done.notified();
        if tokio::time::timeout(Duration::from_secs(2), done).await.is_err() {
            tracing::warn!(
                "Could not release the lease in time; another instance takes over when it expires"
            );
        }
    }

    /// Closes the connections. No request may be running.
    pub async fn stop(&self) {
        self.transfer_leadership().await;
        self.run_state.send_replace(RunState::Closed);
        let poller = self.poller.lock().await.take();
        let closing = async {
            if let Some(poller) = poller {
                // A panic of the task was already logged.
                let _ended = poller.await;
            }
            self.pool.close();
        };
        if tokio::time::timeout(Duration::from_secs(2), closing)
            .await
            .is_err()
        {
            tracing::debug!("Could not close all database connections in time");
        }
    }

    /// Takes a connection from the pool until the result is dropped.
    #[cfg(test)]
    pub(crate) async fn hold_connection(&self) -> impl Sized + '_ {
        self.pool.acquire().await.unwrap()
    }

    #[cfg(test)]
    pub(crate) fn close_idle_connections(&self) {
        self.pool.close_idle();
    }

    #[cfg(test)]
    pub(crate) fn refuses_writes(&self) -> bool {
        self.writes.refusal().is_some()
    }

    /// Permanent error at the start. An instance that was ready once keeps running whatever happens to the database,
    /// because it has no state that could be lost.
    pub fn failure(&self) -> Option<String> {
        self.last_poll.borrow().startup_error.clone()
    }

    /// Takes a connection for a request. Fails at once while the database is known to be unavailable.
    pub(super) async fn acquire(&self) -> Result<PooledConnection<'_>, StoreError> {
        let _waiting = StageTimer::start(Stage::DatabaseQueue);
        let mut last_poll = self.last_poll.subscribe();
        let unavailable = async {
            let unavailable_reason = |seen: &PollResult| seen.unavailable_reason().is_some();
            let seen = last_poll.wait_for(unavailable_reason).await.ok()?;
            seen.unavailable_reason()
        };
        tokio::select! {
            biased;
            Some(reason) = unavailable => Err(StoreError::Unavailable(reason)),
            acquired = self.pool.acquire() => acquired,
        }
    }

    /// Reports an operation to the observer.
    pub(super) fn report<T, E>(&self, operation: &'static str, began: Instant, result: &Result<T, E>) {
        self.options
            .observer
            .ended(operation, began.elapsed(), result.is_ok());
    }
}

/// Generates a service id: 32 random hex digits.
pub(crate) fn new_service_id() -> String {
    let mut bytes = [0; 16];
    rand::rng().fill_bytes(&mut bytes);
    format!("{:032x}", u128::from_be_bytes(bytes))
}
