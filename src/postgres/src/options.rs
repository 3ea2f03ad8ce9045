//! Configuration of the engine.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use zephyrfs_core::upgrade::UpgradeGate;

/// Configuration of one instance and of its access to the database.
#[derive(Clone)]
pub struct Options {
    /// URL of the database: `postgres://user:password@host:port/database?sslmode=...`. Secret; never logged.
    pub url: String,
    /// Takes precedence over the password in the URL.
    pub password: Option<String>,
    /// Reads the password again for each connection.
    pub password_file: Option<PasswordFile>,
    /// Name of this instance. Must be unique among the running instances.
    pub name: String,
    /// Address of this instance's gRPC API for clients; empty if it is not advertised.
    pub client_address: String,
    /// Maximum number of connections for requests. The instance itself uses one more.
    pub max_connections: u32,
    /// Maximum time that a request waits for a free connection.
    pub acquire_timeout: Duration,
    /// Timeout of a statement, enforced by the server.
    pub statement_timeout: Duration,
    /// Another instance takes over when the leader has not renewed its lease for this long.
    pub lease: Duration,
    /// Retention of change events for watchers.
    pub keep_events: Duration,
    /// Delay before the data version rises, after all instances support a newer one.
    pub upgrade_after: Duration,
    /// Holds the version back after that delay.
    pub upgrade_gate: UpgradeGate,
    /// Configured settings that decide about data. All instances should have the same.
    pub settings: String,
    /// Receives metrics of database operations.
    pub observer: Arc<dyn Observer>,
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// Reads a password that may change while the process runs; `None` if there is none now. It may block.
#[derive(Clone)]
pub struct PasswordFile(pub Arc<dyn Fn() -> Option<String> + Send + Sync>);

impl fmt::Debug for PasswordFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordFile")
    }
}

/// Receives metrics of database operations.
pub trait Observer: Send + Sync + 'static {
    /// An operation ended after `took`, including its retries. A command that the rules reject counts as a success.
    fn ended(&self, operation: &'static str, took: Duration, is_ok: bool);

    /// An operation is retried. `cause` is `conflict`, `connection`, or `company` if another command in the same
    /// transaction failed.
    fn retried(&self, operation: &'static str, cause: &'static str);

    /// Number of open connections, and how many of them are idle.
    fn connections(&self, open: u32, idle: u32);

    /// A statement of a request ended or was cancelled. `kind` is `begin`, `query` or `commit`.
    fn statement_ended(&self, kind: &'static str, took: Duration);
}

/// Ignores all metrics.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoopObserver;

impl Observer for NoopObserver {
    fn ended(&self, _operation: &'static str, _took: Duration, _is_ok: bool) {}
    fn retried(&self, _operation: &'static str, _cause: &'static str) {}
    fn connections(&self, _open: u32, _idle: u32) {}
    fn statement_ended(&self, _kind: &'static str, _took: Duration) {}
}
