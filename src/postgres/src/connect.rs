//! Opening connections.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use sqlx::postgres::{PgConnectOptions, PgConnection, PgSslMode};
use sqlx::{AssertSqlSafe, ConnectOptions as _, Executor as _, Row as _, raw_sql};
use zephyrfs_tls::dns;

use crate::error::StoreError;
use crate::options::PasswordFile;
use crate::session::Session;
use crate::url::{Servers, address};

/// Maximum time to connect to the only server, and to each of several.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const CONNECT_TIMEOUT_EACH: Duration = Duration::from_secs(2);

/// Maximum time to look up a server. It allows for a name server that does not answer, and a second one that does.
const DNS_TIMEOUT: Duration = Duration::from_secs(10);

/// Settings of each session. Those that the database does not know are skipped.
pub(crate) const SESSION_SETTINGS: [(&str, &str); 8] = [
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
    // An instance that is cut off keeps its locks for this long, and writes to these rows wait at all other instances.
    ("idle_in_transaction_session_timeout", "'8s'"),
];

/// Opens connections to the database. Clones share what they found out about the servers.
#[derive(Debug, Clone)]
pub(crate) struct Connector(Arc<State>);

#[derive(Debug)]
struct State {
    servers: Servers,
    /// Number of the last server that accepted writes.
    primary: Mutex<Option<usize>>,
    has_logged_pooler: AtomicBool,
}

impl Connector {
    pub(crate) fn new(servers: Servers) -> Self {
        if servers.servers.len() > 1 && servers.addresses.is_empty() {
            for server in servers.servers.iter().filter(|server| is_on_network(server)) {
                dns::keep_current(server.get_host());
            }
        }
        Self(Arc::new(State {
            servers,
            primary: Mutex::default(),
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

    /// Connects to the first server that accepts writes, beginning with the one that did so last. If none does, a read-only
    /// primary still serves reads, unless another server has replaced it.
    async fn open(&self) -> Result<Session, StoreError> {
        let servers = &self.0.servers.servers;
        let primary = *self.0.primary.lock();
        let (mut failures, mut read_only) = (Vec::new(), None);
        for (number, server) in servers
            .iter()
            .enumerate()
            .cycle()
            .skip(primary.unwrap_or(0))
            .take(servers.len())
        {
            let error = match self.open_any_address(number, server).await {
                Ok((session, Role::Writable)) => {
                    *self.0.primary.lock() = Some(number);
                    return Ok(session);
                }
                Ok((session, Role::ReadOnly)) if primary.is_none_or(|primary| primary == number) => {
                    read_only.get_or_insert(session);
                    continue;
                }
                Ok(_) => StoreError::ReadOnly("it is a standby, or configured as read-only".to_owned()),
                Err(error) => error,
            };
            failures.push((address(server), error));
        }
        read_only.ok_or_else(|| joined(failures))
    }

    /// Connects to the first address of a server that responds.
    async fn open_any_address(
        &self,
        number: usize,
        server: &PgConnectOptions,
    ) -> Result<(Session, Role), StoreError> {
        let addresses = match self.0.servers.addresses.get(number) {
            _ if !is_on_network(server) => return self.with_timeout(self.open_one(server)).await,
            Some(Some(address)) => vec![*address],
            _ => dns::resolve(server.get_host(), DNS_TIMEOUT)
                .await
                .map_err(|error| StoreError::ConnectionLost(error.to_string()))?,
        };
        let mut reasons = Vec::new();
        for address in addresses {
            match self
                .with_timeout(self.open_one(&server.clone().hostaddr(address)))
                .await
            {
                Err(StoreError::ConnectionLost(reason)) => reasons.push(reason),
                opened => return opened,
            }
        }
        reasons.dedup();
        reasons.extend(dns::last_failure(server.get_host()).map(|error| error.to_string()));
        Err(StoreError::ConnectionLost(reasons.join("; ")))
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
    async fn open_one(&self, server: &PgConnectOptions) -> Result<(Session, Role), StoreError> {
        let name = server.get_application_name().unwrap_or_default();
        let nonce = format!("zephyrfs-coordinator connecting {:016x}", rand::random::<u64>());
        let server = &self
            .with_current_password(server.clone())
            .await
            // This drops the certificates that sqlx has cached, so renewed files take effect.
            .ssl_mode(server.get_ssl_mode())
            .application_name(&nonce);
        let mut connected = server.connect().await;
        // sqlx does not encrypt with `allow`. As with `psql`, a server that insists on TLS gets it.
        if matches!(server.get_ssl_mode(), PgSslMode::Allow)
            && matches!(&connected, Err(sqlx::Error::Database(_)))
        {
            connected = server.clone().ssl_mode(PgSslMode::Require).connect().await;
        }
        let mut connection = connected.map_err(|error| classify(server, error))?;
        let role = if self.has_several() {
            role_of(&mut connection).await?
        } else {
            Role::Writable
        };
        let is_direct = is_started_as(&mut connection, &nonce).await?;
        let name = name.replace('\\', "\\\\").replace('\'', "''");
        connection
            .execute(AssertSqlSafe(format!("SET application_name = E'{name}'")))
            .await?;
        if is_direct && !self.0.servers.has_pooler {
            return Ok((Session::lasting(connection), role));
        }
        if !self.0.has_logged_pooler.swap(true, Ordering::Relaxed) {
            tracing::info!("There is a pooler in front of the database; a direct connection would be faster");
        }
        Ok((Session::pooled(connection), role))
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

/// Role of one of several servers.
enum Role {
    Writable,
    /// It has the latest rows, but is configured to refuse writes.
    ReadOnly,
    Standby,
}

async fn role_of(connection: &mut PgConnection) -> Result<Role, StoreError> {
    let question = raw_sql("SELECT pg_is_in_recovery(), current_setting('transaction_read_only')");
    let row = connection.fetch_one(question).await?;
    Ok(match (row.try_get(0)?, row.try_get(1)?) {
        (true, _) => Role::Standby,
        (_, "on") => Role::ReadOnly,
        _ => Role::Writable,
    })
}

fn is_on_network(server: &PgConnectOptions) -> bool {
    server.get_socket().is_none() && !server.get_host().starts_with('/')
}

/// Adds the remedy for certificates that `psql` accepts, but our TLS library does not.
fn with_remedy(problem: String) -> String {
    const REMEDIES: [(&str, &str); 4] = [
        (
            "UnsupportedCertVersion",
            "certificates must have X.509 version 3, so issue them again with a subjectAltName",
        ),
        (
            "CaUsedAsEndEntity",
            "the server's certificate is that of a CA, so issue it again with basicConstraints=CA:FALSE",
        ),
        (
            "not valid for",
            "the host must be in the certificate's subjectAltName; its common name does not count",
        ),
        (
            "HandshakeFailure",
            "the server needs TLS 1.2 or later, and a key of the type RSA, P-256, P-384 or Ed25519",
        ),
    ];
    match REMEDIES.iter().find(|(sign, _)| problem.contains(sign)) {
        Some((_, remedy)) => format!("{problem} ({remedy})"),
        None => problem,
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
    match &error {
        sqlx::Error::Io(cause) if cause.kind() == io::ErrorKind::InvalidData => {
            StoreError::Tls(with_remedy(cause.to_string()))
        }
        sqlx::Error::Tls(cause) => StoreError::Tls(with_remedy(cause.to_string())),
        // A server on the network never causes this error, so it is a certificate or key, the only files that are read.
        sqlx::Error::Io(cause) if is_on_network(connect) && cause.kind() == io::ErrorKind::NotFound => {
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
