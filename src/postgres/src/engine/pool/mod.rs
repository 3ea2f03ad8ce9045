//! Connection pool for requests. It reuses the most recently used connection first.
//!
//! sqlx's pool rotates through its connections, so that with few clients every request meets a server process with cold
//! plans and caches. And when the server accepts no more connections, it keeps trying to open one instead of using the
//! existing ones. This pool keeps working connections on a stack and closes those that may be broken.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout, timeout_at};

use crate::connect::Connector;
use crate::error::StoreError;
use crate::options::Options;
use crate::schema;
use crate::session::Session;
use crate::statement_timer::Statements;

#[cfg(test)]
mod tests;

/// A connection that was idle for this long is tested before it is used.
const TEST_AFTER_IDLE: Duration = Duration::from_secs(1);

/// Timeout of the test.
const TEST_TIMEOUT: Duration = Duration::from_secs(1);

/// Connections are closed after this idle time, or after this lifetime.
const MAX_IDLE: Duration = Duration::from_secs(60);
const MAX_LIFETIME: Duration = Duration::from_secs(1_800);

/// Interval between attempts to open a connection while the server accepts no more.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Delay before such an attempt after a connection was closed. The server takes a moment to notice that.
const RETRY_AFTER_CLOSE: Duration = Duration::from_millis(20);

pub(super) struct ConnectionPool {
    connector: Connector,
    statement_timeout: Duration,
    permits: Semaphore,
    /// Maximum number of connections.
    max_connections: u32,
    acquire_timeout: Duration,
    idle: Mutex<Vec<IdleConnection>>,
    /// Notified when a connection is returned or closed.
    returned: Notify,
    /// Held by the only task that waits for `returned`. Further tasks queue for this lock.
    waiters: tokio::sync::Mutex<()>,
    open: Arc<AtomicU32>,
    /// Set while the server accepts fewer connections than `max_connections`.
    server_limit: Mutex<Option<ServerLimit>>,
    /// A background task is trying to open another connection.
    is_connecting: AtomicBool,
    /// Id of the service whose rows the connections are for, once it is known.
    service_id: OnceLock<String>,
    statements: Statements,
}

/// The server accepts no more connections.
struct ServerLimit {
    error: StoreError,
    /// Time of the next attempt.
    retry_at: Instant,
}

/// Marks the background attempt as running until it is dropped.
struct BackgroundConnect(Arc<ConnectionPool>);

impl Drop for BackgroundConnect {
    fn drop(&mut self) {
        self.0.is_connecting.store(false, Ordering::Release);
    }
}

/// A connection that is counted as open until it is dropped.
struct OpenConnection {
    connection: Session,
    open: Arc<AtomicU32>,
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.open.fetch_sub(1, Ordering::Relaxed);
    }
}

struct IdleConnection {
    connection: OpenConnection,
    opened_at: Instant,
    idle_since: Instant,
}

/// A connection in use. It is closed unless it is returned with [`PooledConnection::keep`]: a cancelled request may
/// have left a transaction open, and sqlx does not notice that if it happens while the transaction begins.
pub(super) struct PooledConnection<'c> {
    /// Present until the connection is returned or closed.
    connection: Option<OpenConnection>,
    opened_at: Instant,
    from: &'c ConnectionPool,
    _permit: SemaphorePermit<'c>,
}

impl ConnectionPool {
    /// Creates a pool without connections.
    pub(super) fn new(connector: Connector, options: &Options) -> Self {
        let max_connections = usize::try_from(options.max_connections).unwrap_or(usize::MAX);
        Self {
            connector,
            statement_timeout: options.statement_timeout,
            permits: Semaphore::new(max_connections.min(Semaphore::MAX_PERMITS)),
            max_connections: options.max_connections,
            acquire_timeout: options.acquire_timeout,
            idle: Mutex::default(),
            returned: Notify::new(),
            waiters: tokio::sync::Mutex::default(),
            open: Arc::default(),
            server_limit: Mutex::default(),
            is_connecting: AtomicBool::new(false),
            service_id: OnceLock::new(),
            statements: Statements::observed_by(Arc::clone(&options.observer)),
        }
    }

    /// From now on, connections must lead to the rows of this service. The address may point to another database later.
    pub(super) fn set_service(&self, service_id: &str) {
        self.service_id.get_or_init(|| service_id.to_owned());
    }

    fn idle(&self) -> MutexGuard<'_, Vec<IdleConnection>> {
        self.idle.lock()
    }

    fn server_limit(&self) -> MutexGuard<'_, Option<ServerLimit>> {
        self.server_limit.lock()
    }

    /// Takes a connection from the pool.
    ///
    /// # Errors
    /// [`StoreError::PoolExhausted`] if none becomes free in time; [`StoreError::TooManyConnections`] if the reason is
    /// that the server accepts no more; [`StoreError::Unavailable`] if the database has the rows of another service.
    pub(super) async fn acquire(self: &Arc<Self>) -> Result<PooledConnection<'_>, StoreError> {
        let deadline = Instant::now() + self.acquire_timeout;
        let permit = match timeout_at(deadline, self.permits.acquire()).await {
            Ok(Ok(permit)) => permit,
            Ok(Err(_)) => return Err(shutting_down()),
            Err(_) => return Err(self.timeout_reason()),
        };
        let (connection, opened_at) = self.find_or_connect(deadline).await?;
        Ok(PooledConnection {
            connection: Some(connection),
            opened_at,
            from: self,
            _permit: permit,
        })
    }

    /// Returns a working idle connection, or opens a new one.
    async fn find_or_connect(
        self: &Arc<Self>,
        deadline: Instant,
    ) -> Result<(OpenConnection, Instant), StoreError> {
        if self.server_limit().is_none() {
            let found = async {
                if let Some(idle) = self.take_working().await {
                    return Ok((idle.connection, idle.opened_at));
                }
                self.connect().await
            };
            match timeout_at(deadline, found).await {
                Ok(Err(error @ StoreError::TooManyConnections(_))) => self.record_server_limit(error),
                Ok(found) => return found,
                Err(_) => return Err(StoreError::no_response(self.acquire_timeout)),
            }
        }
        let waiting = timeout_at(deadline, self.wait_for_connection());
        waiting.await.unwrap_or_else(|_| Err(self.timeout_reason()))
    }

    /// Waits for a connection while the server accepts no more. Tasks are served in the order of their arrival.
    async fn wait_for_connection(self: &Arc<Self>) -> Result<(OpenConnection, Instant), StoreError> {
        let _first = self.waiters.lock().await;
        loop {
            if self.permits.is_closed() {
                return Err(shutting_down());
            }
            if let Some(idle) = self.take_working().await {
                return Ok((idle.connection, idle.opened_at));
            }
            let retry_at = self.server_limit().as_ref().map(|limit| limit.retry_at);
            let retry_at = retry_at
                .filter(|retry_at| *retry_at > Instant::now())
                .unwrap_or_else(|| {
                    self.connect_in_background();
                    Instant::now() + RETRY_INTERVAL
                });
            // Only one task waits here. After a timeout it is time for the next attempt.
            let _notified = timeout_at(retry_at, self.returned.notified()).await;
        }
    }

    /// Tries to open another connection in the background, because a connection in use may be returned before the
    /// server responds.
    fn connect_in_background(self: &Arc<Self>) {
        if self.is_connecting.swap(true, Ordering::AcqRel) {
            return;
        }
        let attempt = BackgroundConnect(Arc::clone(self));
        tokio::spawn(async move {
            match attempt.0.connect().await {
                Ok((connection, opened_at)) => attempt.0.add_idle(connection, opened_at),
                Err(error) => attempt.0.record_server_limit(error),
            }
        });
    }

    async fn connect(&self) -> Result<(OpenConnection, Instant), StoreError> {
        let mut connection = self.connector.connect(self.statement_timeout).await?;
        connection.measure(self.statements.clone());
        if let Some(service_id) = self.service_id.get() {
            let checked = timeout(
                self.acquire_timeout,
                schema::check_service(&mut connection, service_id),
            )
            .await;
            checked.unwrap_or_else(|_| Err(StoreError::no_response(self.acquire_timeout)))?;
        }
        *self.server_limit() = None;
        self.open.fetch_add(1, Ordering::Relaxed);
        let open = Arc::clone(&self.open);
        Ok((OpenConnection { connection, open }, Instant::now()))
    }

    /// Makes a connection available to the next waiting task.
    fn add_idle(&self, connection: OpenConnection, opened_at: Instant) {
        let mut idle = self.idle();
        // This check needs the lock, so that `close` finds every connection that is added. There may be one connection
        // too many if a background attempt succeeded after its task had been served.
        if !self.permits.is_closed() && self.open.load(Ordering::Relaxed) <= self.max_connections {
            idle.push(IdleConnection {
                connection,
                opened_at,
                idle_since: Instant::now(),
            });
        }
        drop(idle);
        self.returned.notify_one();
    }

    /// Reason why no connection became free in time.
    fn timeout_reason(&self) -> StoreError {
        let server_limit = self.server_limit();
        server_limit
            .as_ref()
            .map_or(StoreError::PoolExhausted, |limit| limit.error.clone())
    }

    async fn take_working(&self) -> Option<IdleConnection> {
        loop {
            let mut idle = self.idle().pop()?;
            let works = idle.idle_since.elapsed() < TEST_AFTER_IDLE || {
                let ping = timeout(TEST_TIMEOUT, idle.connection.connection.ping());
                matches!(ping.await, Ok(Ok(())))
            };
            if works {
                return Some(idle);
            }
            drop(idle);
            self.record_closed();
        }
    }

    fn record_server_limit(&self, error: StoreError) {
        let mut server_limit = self.server_limit();
        if server_limit.is_none() {
            tracing::warn!(%error, "Cannot open more database connections; requests are queued");
        }
        let retry_at = Instant::now() + RETRY_INTERVAL;
        *server_limit = Some(ServerLimit { error, retry_at });
    }

    /// A closed connection makes room for another, so the next attempt may be earlier.
    fn record_closed(&self) {
        if let Some(server_limit) = &mut *self.server_limit() {
            server_limit.retry_at = server_limit.retry_at.min(Instant::now() + RETRY_AFTER_CLOSE);
        }
        self.returned.notify_one();
    }

    /// Closes idle connections, which may be broken.
    pub(super) fn close_idle(&self) {
        let idle = std::mem::take(&mut *self.idle());
        drop(idle);
    }

    /// Closes connections that have been idle for too long.
    pub(super) fn close_expired(&self) {
        let mut idle = self.idle();
        let (old, kept) = std::mem::take(&mut *idle)
            .into_iter()
            .partition::<Vec<_>, _>(|idle| idle.idle_since.elapsed() >= MAX_IDLE);
        *idle = kept;
        drop(idle);
        drop(old);
    }

    /// Number of open connections, and how many of them are idle.
    pub(super) fn counts(&self) -> (u32, u32) {
        let idle = u32::try_from(self.idle().len()).unwrap_or(u32::MAX);
        (self.open.load(Ordering::Relaxed), idle)
    }

    /// Closes idle connections and rejects further requests.
    pub(super) fn close(&self) {
        self.permits.close();
        self.close_idle();
        self.returned.notify_one();
    }
}

impl Drop for PooledConnection<'_> {
    fn drop(&mut self) {
        if self.connection.take().is_some() {
            self.from.record_closed();
        }
    }
}

impl PooledConnection<'_> {
    /// Returns the connection to the pool. It must work and have no unfinished transaction.
    pub(super) fn keep(mut self) {
        if self.opened_at.elapsed() < MAX_LIFETIME
            && let Some(connection) = self.connection.take()
        {
            self.from.add_idle(connection, self.opened_at);
        }
    }

    /// Returns the connection unless it was lost. sqlx rolls back a failed transaction before the next use. A session
    /// that began while the database was read-only may stay so, and is closed.
    pub(super) fn keep_unless_lost<T>(self, result: &Result<T, StoreError>) {
        match result {
            Err(error) if error.is_connection_lost() => {}
            Err(StoreError::ReadOnly(_)) => self.from.close_idle(),
            _ => self.keep(),
        }
    }

    pub(super) fn server(&mut self) -> Result<&mut Session, StoreError> {
        let open = self.connection.as_mut();
        open.map(|open| &mut open.connection)
            .ok_or_else(|| StoreError::ConnectionLost("the connection is closed".to_owned()))
    }
}

fn shutting_down() -> StoreError {
    StoreError::Unavailable("this instance is stopping".to_owned())
}
