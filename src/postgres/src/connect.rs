//! Opening connections.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use sqlx::postgres::{PgConnectOptions, PgConnection, PgSslMode};
use sqlx::{AssertSqlSafe, ConnectOptions as _, Executor as _, Row as _, raw_sql};

use crate::error::StoreError;
use crate::options::PasswordFile;
use crate::session::Session;
use crate::url::{Servers, address};

/// Maximum time to connect to the only server, and to each of several.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const CONNECT_TIMEOUT_EACH: Duration = Duration::from_secs(2);

/// Settings of each session. Those that the database does not know are skipped.
const SESSION_SETTINGS: [(&str, &str); 8] = [
    // Without this, a plan made while a table was nearly empty would scan the whole table forever.
    ("enable_seqscan", "off"),
    // The same for joins: rows are looked up one by one by key, however few of them the planner expects.
    ("enable_hashjoin", "off"),
    ("enable_mergejoin", "off"),
    // There are few statements, and all find rows by key: one generic plan each is enough, instead of one for each list
    // of keys.
    ("plan_cache_mode", "force_generic_plan"),
    ("jit", "off"),
    // Statements are short: starting parallel workers takes longer than they save.
    ("max_parallel_workers_per_gather", "0"),
    // A longer wait for a row may be a deadlock. Giving up and retrying is faster than the server's deadlock detection.
    ("lock_timeout", "'250ms'"),
    ("idle_in_transaction_session_timeout", "'30s'"),
];

/// Opens connections to the database. Clones share what they found out about the servers.
#[derive(Debug, Clone)]
pub(crate) struct Connector(Arc<State>);

#[derive(Debug)]
struct State {
    servers: Servers,
    /// Number of the server that accepted the last connection.
    last: AtomicUsize,
    has_logged_pooler: AtomicBool,
}

impl Connector {
    pub(crate) fn new(servers: Servers) -> Self {
        Self(Arc::new(State {
            servers,
            last: AtomicUsize::new(0),
            has_logged_pooler: AtomicBool::new(false),
        }))
    }

    /// Opens a connection with the session settings. `statement_timeout` is the timeout of a statement; zero means none.
    pub(crate) async fn connect(&self, statement_timeout: Duration) -> Result<Session, StoreError> {
        let mut session = self.open().await?;
        let mut settings = SESSION_SETTINGS
            .map(|(name, value)| (name, value.to_owned()))
            .to_vec();
        settings.push(("statement_timeout", statement_timeout.as_millis().to_string()));
        self.with_timeout(async { Ok(session.set(&settings).await?) })
            .await?;
        Ok(session)
    }

    /// Connects to the first server that accepts a connection, beginning with the one that did so last.
    async fn open(&self) -> Result<Session, StoreError> {
        let servers = &self.0.servers.servers;
        let first = self.0.last.load(Ordering::Relaxed);
        let mut failures: Vec<(String, StoreError)> = Vec::new();
        for number in (first..servers.len()).chain(0..first) {
            let Some(server) = servers.get(number) else {
                continue;
            };
            match self.with_timeout(self.open_one(server)).await {
                Ok(connection) => {
                    self.0.last.store(number, Ordering::Relaxed);
                    return Ok(connection);
                }
                Err(error) => failures.push((address(server), error)),
            }
        }
        Err(joined(failures))
    }

    /// Uses the password that is in its file now, because secrets are replaced while the process runs.
    async fn with_current_password(&self, server: PgConnectOptions) -> PgConnectOptions {
        let Some(PasswordFile(read)) = self.0.servers.password_file.clone() else {
            return server;
        };
        match tokio::task::spawn_blocking(move || read()).await {
            Ok(Some(password)) => server.password(&password),
            // The reader has logged the reason.
            Ok(None) | Err(_) => server,
        }
    }

    /// Opens a session. It keeps state on the server only with proof that it has a server process of its own.
    async fn open_one(&self, server: &PgConnectOptions) -> Result<Session, StoreError> {
        let name = server.get_application_name().unwrap_or_default();
        let nonce = format!("zephyrfs-coordinator connecting {:016x}", rand::random::<u64>());
        let server = &self
            .with_current_password(server.clone())
            .await
            .application_name(&nonce);
        let mut connected = server.connect().await;
        // sqlx does not encrypt with `allow`. As with `psql`, a server that insists on TLS gets it.
        if matches!(server.get_ssl_mode(), PgSslMode::Allow)
            && matches!(&connected, Err(sqlx::Error::Database(_)))
        {
            connected = server.clone().ssl_mode(PgSslMode::Require).connect().await;
        }
        let mut connection = connected.map_err(|error| classify(server, error))?;
        if self.has_several() {
            reject_read_only(&mut connection).await?;
        }
        let is_direct = is_started_as(&mut connection, &nonce).await?;
        let name = name.replace('\\', "\\\\").replace('\'', "''");
        connection
            .execute(AssertSqlSafe(format!("SET application_name = E'{name}'")))
            .await?;
        if is_direct && !self.0.servers.has_pooler {
            return Ok(Session::lasting(connection));
        }
        if !self.0.has_logged_pooler.swap(true, Ordering::Relaxed) {
            tracing::info!("There is a pooler in front of the database; a direct connection would be faster");
        }
        Ok(Session::pooled(connection))
    }

    fn has_several(&self) -> bool {
        self.0.servers.servers.len() > 1
    }

    async fn with_timeout<T>(
        &self,
        work: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        let default = match self.has_several() {
            true => CONNECT_TIMEOUT_EACH,
            false => CONNECT_TIMEOUT,
        };
        let timeout = self.0.servers.connect_timeout.unwrap_or(default);
        let result = tokio::time::timeout(timeout, work).await;
        result.unwrap_or_else(|_| {
            let reason = format!("no connection within {} s", timeout.as_secs());
            Err(StoreError::ConnectionLost(reason))
        })
    }
}

/// One error for all servers. A permanent one is reported as such only if no server may accept a connection later.
fn joined(mut failures: Vec<(String, StoreError)>) -> StoreError {
    let is_lost = |(_, error): &(String, StoreError)| error.is_connection_lost();
    if (failures.len() == 1 || !failures.iter().any(is_lost))
        && let Some((_, error)) = failures.pop()
    {
        return error;
    }
    let reasons: Vec<String> = failures
        .into_iter()
        .map(|(address, error)| format!("{address}: {error}"))
        .collect();
    StoreError::ConnectionLost(reasons.join("; "))
}

async fn reject_read_only(connection: &mut PgConnection) -> Result<(), StoreError> {
    let row = connection
        .fetch_one(raw_sql("SHOW transaction_read_only"))
        .await?;
    match row.try_get::<&str, _>(0)? {
        "on" => Err(StoreError::ReadOnly(
            "it is a standby, or configured as read-only".to_owned(),
        )),
        _ => Ok(()),
    }
}

/// Returns true if the server process was started with this application name, and therefore for this connection. A pooler
/// starts its processes itself and passes names on with `SET`, which does not change `reset_val`.
async fn is_started_as(connection: &mut PgConnection, name: &str) -> Result<bool, sqlx::Error> {
    let question = raw_sql("SELECT reset_val FROM pg_catalog.pg_settings WHERE name = 'application_name'");
    match connection.fetch_optional(question).await {
        Ok(Some(row)) => Ok(row.try_get::<Option<&str>, _>(0)? == Some(name)),
        Ok(None) | Err(sqlx::Error::Database(_)) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Classifies a failed connection attempt. sqlx reports certificate errors as I/O errors, but waiting does not fix
/// them.
fn classify(connect: &PgConnectOptions, error: sqlx::Error) -> StoreError {
    let is_on_network = connect.get_socket().is_none() && !connect.get_host().starts_with('/');
    match &error {
        sqlx::Error::Io(cause) if cause.kind() == io::ErrorKind::InvalidData => {
            StoreError::Tls(cause.to_string())
        }
        // A server on the network never causes this error, so it is a certificate or key, the only files that are read.
        sqlx::Error::Io(cause) if is_on_network && cause.kind() == io::ErrorKind::NotFound => {
            StoreError::Tls(format!(
                "cannot read a certificate or key file of database.url: {cause}"
            ))
        }
        sqlx::Error::Database(cause) if is_configuration_error(cause.code().as_deref()) => {
            StoreError::Other(cause.message().to_owned())
        }
        _ => error.into(),
    }
}

/// Returns true if a connection attempt failed because of a setting of the client or the database: an unknown
/// parameter, an invalid value, a missing library. On an established connection the same codes may have other causes.
fn is_configuration_error(code: Option<&str>) -> bool {
    // 58P01 is a missing file.
    let prefixes = ["0A", "22", "42", "58P01"];
    code.is_some_and(|code| code != "42501" && prefixes.iter().any(|begin| code.starts_with(begin)))
}
