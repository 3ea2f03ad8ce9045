//! Typed configuration: one struct for each section, one field for each row of the table of settings. All values have
//! been validated, also against each other.

use std::net::IpAddr;
use std::path::{Component, PathBuf};
use std::time::Duration;

use serde::Deserialize;
use zephyrfs_server::logging::Log;
use zephyrfs_service::backups::Location;

use super::host_port::HostPort;
use super::secret::Secret;

/// Configuration of a replica.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    /// Directory for all data of this replica.
    pub(crate) data_path: PathBuf,
    /// Database that stores the state.
    pub(crate) database: Database,
    /// gRPC API.
    pub(crate) grpc: Grpc,
    /// REST API.
    pub(crate) http: Http,
    /// Placement, heartbeats and repair.
    pub(crate) coordinator: Coordinator,
    /// This replica and its peers.
    pub(crate) cluster: Cluster,
    /// Raft timing and log.
    pub(crate) raft: Raft,
    /// Health checks and metrics.
    pub(crate) health: Health,
    /// Backups.
    pub(crate) backup: Backup,
    /// Encryption.
    pub(crate) tls: Tls,
    /// Permissions.
    pub(crate) auth: Auth,
    /// Logging.
    pub(crate) log: Log,
    /// Export of requests.
    pub(crate) spans: Spans,
    /// Limits for clients.
    pub(crate) limits: Limits,
}

impl Config {
    /// Returns true if this replica listens for others. PostgreSQL instances communicate through the database instead.
    pub(crate) fn has_peers(&self) -> bool {
        self.database.engine == DatabaseEngine::Redb && !self.cluster.is_single_replica()
    }

    /// Returns the path of the embedded database. A relative path is below the data directory.
    pub(crate) fn database_path(&self) -> PathBuf {
        let below = self
            .database
            .path
            .components()
            .filter(|part| *part != Component::CurDir);
        self.data_path.join(below.collect::<PathBuf>())
    }

    /// Returns the place of backups. A relative directory is below the data directory.
    pub(crate) fn backup_location(&self) -> Location {
        self.backup.location.clone().below(&self.data_path)
    }
}

/// Database that stores the state.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Database {
    /// Storage engine.
    #[serde(rename = "type")]
    pub(crate) engine: DatabaseEngine,
    /// Configured path of the embedded database; see `Config::database_path`.
    pub(crate) path: PathBuf,
    /// PostgreSQL URL; always set if the engine is PostgreSQL.
    pub(crate) url: Option<Secret>,
    /// PostgreSQL password; overrides a password in the URL.
    pub(crate) password: Option<Secret>,
    /// File with the PostgreSQL password; never set together with `password`.
    pub(crate) password_file: Option<PathBuf>,
    /// Maximum number of PostgreSQL connections for requests.
    pub(crate) max_connections: u32,
    /// Maximum wait for a free PostgreSQL connection.
    pub(crate) acquire_timeout: Duration,
    /// Maximum duration of a PostgreSQL statement.
    pub(crate) statement_timeout: Duration,
    /// Another instance takes over if the leader has not renewed its lease for this long.
    pub(crate) lease: Duration,
    /// Cache of the embedded database, in bytes; `None` for a share of the memory limit.
    pub(crate) cache_size: Option<usize>,
}

/// Warning if [`Database::is_url_ignored`].
pub(crate) const IGNORED_URL: &str = "DATABASE_URL (database.url) is ignored, because database.type selects the embedded database; set it to postgres to use the URL";

impl Database {
    /// Returns true if there is a URL although the engine is the embedded one.
    pub(crate) fn is_url_ignored(&self) -> bool {
        self.url.is_some() && self.engine == DatabaseEngine::Redb
    }
}

/// Storage engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum DatabaseEngine {
    /// Embedded database, replicated with Raft.
    Redb,
    /// PostgreSQL server.
    Postgres,
}

/// gRPC API.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Grpc {
    /// Port; 0 picks a free one.
    pub(crate) port: u16,
    /// Address on which it listens; `None` for all.
    pub(crate) listen_address: Option<IpAddr>,
    /// Age at which a connection is closed after its requests.
    pub(crate) max_connection_age: Duration,
    /// Maximum size of a message, in bytes.
    pub(crate) max_message_size: usize,
    /// Serve gRPC reflection.
    pub(crate) enable_reflection: bool,
}

/// REST API.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Http {
    /// Serve the REST API.
    pub(crate) enabled: bool,
    /// Port; 0 picks a free one.
    pub(crate) port: u16,
    /// Address on which it listens; `None` for all.
    pub(crate) listen_address: Option<IpAddr>,
    /// Origins whose web pages may call the API: `["*"]` for all, otherwise a list without `*`, which can be empty.
    pub(crate) cors_origins: Vec<String>,
    /// Proxies that name the address of the client.
    pub(crate) trusted_proxies: Vec<IpAddr>,
}

/// Placement, heartbeats and repair.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Coordinator {
    /// Desired number of replicas of a chunk, from 1 to `max_nodes_per_chunk`.
    pub(crate) replication_factor: u32,
    /// Maximum number of replicas of a chunk.
    pub(crate) max_nodes_per_chunk: u32,
    /// Expected interval between heartbeats of a node.
    pub(crate) heartbeat_interval: Duration,
    /// Interval at which received heartbeats are proposed as one command.
    pub(crate) heartbeat_flush: Duration,
    /// Time without a heartbeat after which a node is inactive; longer than `heartbeat_interval` and `heartbeat_flush`.
    pub(crate) node_inactive_after: Duration,
    /// Time that a node has to finish or renew a task.
    pub(crate) node_timeout: Duration,
    /// Interval between removals of expired idempotency keys.
    pub(crate) cleanup_interval: Duration,
    /// Spread the replicas of a chunk over failure domains.
    pub(crate) geographic_spread: bool,
    /// Delay before repair.
    pub(crate) repair_delay: Duration,
    /// Delay before repair if at most half of the replicas are left.
    pub(crate) repair_delay_few: Duration,
    /// Delay before repair if one replica is left.
    pub(crate) repair_delay_last: Duration,
    /// Time that an unreferenced chunk is kept.
    pub(crate) gc_grace: Duration,
    /// Time after which an upload expires.
    pub(crate) upload_timeout: Duration,
    /// Fraction of the active nodes, from 0 to 1, that stops repair if more of them fall silent together.
    pub(crate) brake_ratio: f64,
    /// Time that surplus replicas are kept.
    pub(crate) trim_after: Duration,
    /// Time that an unknown chunk reported by a node is kept before it counts as unreferenced.
    pub(crate) quarantine: Duration,
    /// Maximum copy rate of all nodes together, in bytes per second; 0 means unlimited.
    pub(crate) repair_bandwidth: u64,
    /// Maximum copy rate into each node, and out of each node, in bytes per second; 0 means unlimited.
    pub(crate) repair_node_bandwidth: u64,
    /// Move replicas from full to empty nodes.
    pub(crate) rebalance: bool,
}

/// This replica and its peers.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Cluster {
    /// Unique, stable name of this replica; valid as a host.
    pub(crate) name: String,
    /// Number of replicas that form a new cluster.
    pub(crate) replicas: u32,
    /// Addresses of the replicas; may include this one. Can be empty if there is only one replica.
    pub(crate) peers: Vec<HostPort>,
    /// Port for Raft and forwarded requests; 0 picks a free one.
    pub(crate) peer_port: u16,
    /// Address on which it listens; `None` for all.
    pub(crate) listen_address: Option<IpAddr>,
    /// Configured address of this replica for its peers; see `Cluster::advertised`.
    pub(crate) advertise: Option<HostPort>,
    /// Time after an upgrade of all replicas during which the previous program can be started again.
    pub(crate) upgrade_after: Duration,
}

impl Cluster {
    /// Returns true if the cluster is configured to have only this replica.
    pub(crate) fn is_single_replica(&self) -> bool {
        self.replicas == 1 && self.peers.is_empty()
    }

    /// Returns the address at which peers reach this replica. `bound_port` is the actual port, because the configured
    /// one can be 0.
    pub(crate) fn advertised(&self, bound_port: u16) -> String {
        match &self.advertise {
            Some(address) => address.to_string(),
            None if self.is_single_replica() => format!("127.0.0.1:{bound_port}"),
            None => format!("{}:{bound_port}", self.name),
        }
    }
}

/// Raft timing and log.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Raft {
    /// Number of log entries between snapshots.
    pub(crate) snapshot_every: u64,
    /// Number of log entries kept after a snapshot.
    pub(crate) keep_entries: u64,
    /// Interval between heartbeats of the leader; shorter than `election_timeout_min`.
    pub(crate) heartbeat_interval: Duration,
    /// Minimum time without a leader before an election; shorter than `election_timeout_max`.
    pub(crate) election_timeout_min: Duration,
    /// Maximum time without a leader before an election.
    pub(crate) election_timeout_max: Duration,
}

/// Health checks and metrics.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Health {
    /// Interval between checks of the memory usage.
    pub(crate) check_interval: Duration,
    /// Serve metrics. Health checks are always served.
    pub(crate) metrics_enabled: bool,
    /// Port; 0 picks a free one.
    pub(crate) metrics_port: u16,
    /// Address on which it listens; `None` for all.
    pub(crate) listen_address: Option<IpAddr>,
    /// Time for which connections are accepted after SIGTERM.
    pub(crate) shutdown_delay: Duration,
    /// Memory limit in bytes. 0 uses the limit of the container.
    pub(crate) memory_limit: u64,
    /// Require TLS on this port too.
    pub(crate) tls: bool,
}

/// Backups.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Backup {
    /// As configured; see `Config::backup_location`.
    location: Location,
    /// Interval of scheduled backups; zero for none.
    pub(crate) interval: Duration,
    /// Number of scheduled backups to keep.
    pub(crate) keep: usize,
    /// The group may read the backups in a directory.
    pub(crate) group_readable: bool,
}

/// Encryption.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Tls {
    /// Connections that are accepted.
    pub(crate) mode: TlsMode,
    /// Certificate; always set if TLS is used.
    pub(crate) cert_file: Option<PathBuf>,
    /// Private key; always set if TLS is used.
    pub(crate) key_file: Option<PathBuf>,
    /// Certificate for other replicas, if it differs.
    pub(crate) peer_cert_file: Option<PathBuf>,
    /// Its private key; always set together with it.
    pub(crate) peer_key_file: Option<PathBuf>,
    /// Trusted authorities; always set if TLS is used between replicas.
    pub(crate) ca_file: Option<PathBuf>,
}

/// Connections that are accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum TlsMode {
    /// Only plain ones.
    Off,
    /// Both kinds.
    Optional,
    /// Only encrypted ones.
    Required,
}

/// Permissions.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Auth {
    /// Effect of missing permissions.
    pub(crate) mode: AuthMode,
    /// Provider whose tokens are accepted.
    pub(crate) oidc_issuer: Option<String>,
    /// Audience of its tokens; always set together with the provider.
    pub(crate) oidc_audience: Option<String>,
    /// Claim with the role.
    pub(crate) oidc_role_claim: String,
    /// Authorities of the provider.
    pub(crate) oidc_ca_file: Option<PathBuf>,
    /// Storage nodes accept certificates, and tickets for all chunks.
    pub(crate) legacy_node_access: bool,
}

/// Effect of missing permissions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum AuthMode {
    /// None.
    Off,
    /// They are logged.
    Log,
    /// Requests are denied.
    Enforce,
}

/// Export of requests to OpenTelemetry.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Spans {
    /// Address of the collector; `None` for no export.
    pub(crate) collector: Option<String>,
}

/// Limits for clients. Lengths and sizes are in bytes.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Limits {
    /// Maximum length of a node, file or chunk ID.
    pub(crate) max_id_length: usize,
    /// Maximum length of a file name.
    pub(crate) max_name_length: usize,
    /// Maximum length of a node address.
    pub(crate) max_address_length: usize,
    /// Maximum number of addresses of a node.
    pub(crate) max_addresses_per_node: usize,
    /// Maximum number of capabilities of a node.
    pub(crate) max_capabilities_per_node: usize,
    /// Maximum length of the name and of the value of a capability.
    pub(crate) max_capability_length: usize,
    /// Maximum number of chunks of a file.
    pub(crate) max_chunks_per_file: usize,
    /// Maximum size of a chunk.
    pub(crate) max_chunk_size: u64,
    /// Maximum size of a file.
    pub(crate) max_file_size: u64,
    /// Maximum number of node IDs in a request.
    pub(crate) max_node_ids_per_request: usize,
    /// Maximum size of a REST request body.
    pub(crate) max_body_size: usize,
    /// Maximum number of open connections of each API.
    pub(crate) max_connections: usize,
    /// Timeout of requests without a deadline.
    pub(crate) request_timeout: Duration,
    /// Maximum time to receive the headers of a request.
    pub(crate) header_timeout: Duration,
    /// Time after which an idle REST connection is closed.
    pub(crate) idle_timeout: Duration,
    /// Time that an idempotency key and its response are kept.
    pub(crate) idempotency_ttl: Duration,
    /// Maximum number of concurrent writes.
    pub(crate) max_pending_writes: usize,
    /// Maximum number of concurrent watchers.
    pub(crate) max_watchers: usize,
}
