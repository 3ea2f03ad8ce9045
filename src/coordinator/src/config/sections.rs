//! The settings by section, except those that the service declares. All values have been validated, also against each other.

use std::net::IpAddr;
use std::path::{Component, PathBuf};
use std::time::Duration;

use serde::Deserialize;
use zephyrfs_runtime::section;
use zephyrfs_runtime::settings::kind::{
    BILLION, DAY, EIB, GIB, HOUR, KIB, Kind, MIB, MINUTE, MONTH, TIB, YEARS, bytes, count, duration, ms,
};
use zephyrfs_runtime::settings::{default, optional};
use zephyrfs_server::logging::Log;
use zephyrfs_service::backups::{Location, ScheduleSettings};
use zephyrfs_service::{Limits, Settings};

use super::host_port::HostPort;
use super::secret::Secret;

const DATABASES: Kind = Kind::Choice(&[("redb", "redb"), ("bbolt", "redb"), ("postgres", "postgres")]);
const TLS_MODES: Kind = Kind::Choice(&[("off", "off"), ("optional", "optional"), ("required", "required")]);
const AUTH_MODES: Kind = Kind::Choice(&[("off", "off"), ("log", "log"), ("enforce", "enforce")]);

const DEFAULT_BACKUP_LOCATION: &str = "backups";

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
    pub(crate) coordinator: Settings,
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
    /// Returns true if the cluster uses TLS or credentials, so that storage nodes may ask for tickets.
    pub(crate) fn is_secure(&self) -> bool {
        self.tls.mode != TlsMode::Off || self.auth.mode != AuthMode::Off
    }

    /// Returns true if this replica listens for others. PostgreSQL instances communicate through the database instead.
    pub(crate) fn has_peers(&self) -> bool {
        self.database.engine == DatabaseEngine::Redb
            && (self.cluster.can_grow || !self.cluster.is_single_replica())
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

    /// Returns the directory for large temporary files. With PostgreSQL, an instance may have no data directory.
    pub(crate) fn scratch_path(&self) -> PathBuf {
        self.database_directory().unwrap_or_else(std::env::temp_dir)
    }

    /// Returns the directory of the embedded database; `None` with PostgreSQL.
    pub(crate) fn database_directory(&self) -> Option<PathBuf> {
        let directory = self.database_path().parent()?.to_owned();
        (self.database.engine == DatabaseEngine::Redb).then_some(directory)
    }

    /// Returns the schedule of backups; `None` if they are off.
    pub(crate) fn backup_schedule(&self) -> Option<ScheduleSettings> {
        let backup = &self.backup;
        let has_default_location = backup.location == Location::Directory(DEFAULT_BACKUP_LOCATION.into());
        backup.scheduled.then(|| ScheduleSettings {
            interval: Some(backup.interval).filter(|interval| !interval.is_zero()),
            keep: backup.keep,
            may_be_read_only: has_default_location && self.database.engine == DatabaseEngine::Postgres,
        })
    }

    /// Returns the place of backups. A relative directory is below the data directory.
    pub(crate) fn backup_location(&self) -> Location {
        self.backup.location.clone().below(&self.data_path)
    }
}

section! {
    /// Database that stores the state.
    pub(crate) struct Database("database") {
        /// `redb` (embedded; `bbolt` is an alias) or `postgres`; defaults to `postgres` if DATABASE_URL is set
        #[serde(rename = "type")]
        engine: DatabaseEngine = default("redb", DATABASES).key("database.type"),
        /// file of the embedded database; relative to `data_path` unless absolute
        // See `Config::database_path`.
        path: PathBuf = default("./coordinator.db", Kind::Path),
        /// PostgreSQL URL; masked in all output
        // Always set if the engine is PostgreSQL.
        url: Option<Secret> = optional(Kind::DatabaseUrl).env("DATABASE_URL"),
        /// PostgreSQL password; overrides a password in the URL; masked in all output
        password: Option<Secret> = optional(Kind::Password).env("DATABASE_PASSWORD"),
        /// file that contains the PostgreSQL password, such as a mounted secret
        // Never set together with `password`.
        password_file: Option<PathBuf> = optional(Kind::Path).env("DATABASE_PASSWORD_FILE"),
        /// maximum PostgreSQL connections for requests; each instance opens one more for itself, so keep the sum below the server's limit
        max_connections: u32 = default("16", count(1, 10_000)),
        /// maximum time a request waits for a free PostgreSQL connection
        acquire_timeout: Duration = default("5s", duration(ms(10), HOUR)),
        /// maximum duration of a PostgreSQL statement; longer ones are cancelled
        statement_timeout: Duration = default("10s", duration(ms(10), HOUR)),
        /// with PostgreSQL, another instance takes over if the leader has not renewed its lease for this long
        lease: Duration = default("5s", duration(ms(500), MINUTE)),
        /// page cache of the embedded database, in bytes, at least 1 MiB; its id filter may grow to the same size
        cache_size: Option<usize> = optional(bytes(MIB, TIB)).derived("an eighth of the memory limit"),
    }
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

section! {
    /// gRPC API.
    pub(crate) struct Grpc("grpc") {
        /// port of the gRPC API; 0 picks a free port (for tests)
        port: u16 = default("8080", Kind::Port).env("GRPC_PORT").flag("grpc-port"),
        /// comma-separated `host:port` at which storage nodes reach the replicas; each replica announces those that its certificate names
        public_addresses: Vec<HostPort> = optional(Kind::Addresses).env("GRPC_PUBLIC_ADDRESSES"),
        /// comma-separated `host:port` of the relays for nodes that accept no connections; without any, nodes try port 9400 on the hosts of the replicas
        relays: Vec<HostPort> = optional(Kind::Addresses).env("GRPC_RELAYS"),
        /// IP address on which the gRPC API listens
        listen_address: Option<IpAddr> = optional(Kind::IpAddress).derived("all addresses; 127.0.0.1 without a file or network settings"),
        /// age at which a gRPC connection is closed once its requests finish, so that clients spread over new replicas
        max_connection_age: Duration = default("30m", duration(ms(1000), MONTH)),
        /// maximum uncompressed size of a gRPC message, in bytes; larger responses name fewer nodes, and files that no response could describe are rejected
        max_message_size: usize = default("4194304", bytes(KIB, GIB)),
        /// serve gRPC reflection, for tools such as grpcurl
        enable_reflection: bool = default("false", Kind::Boolean),
    }
}

section! {
    /// REST API.
    pub(crate) struct Http("http") {
        /// serve the REST API
        enabled: bool = default("true", Kind::Boolean),
        /// port of the REST API; 0 picks a free port (for tests)
        port: u16 = default("8090", Kind::Port).env("HTTP_PORT").flag("http-port"),
        /// IP address on which the REST API listens
        listen_address: Option<IpAddr> = optional(Kind::IpAddress).derived("all addresses; 127.0.0.1 without a file or network settings"),
        /// origins whose web pages may call the REST API; `*` allows all
        cors_origins: Vec<String> = optional(Kind::CorsOrigins).env("HTTP_CORS_ORIGINS"),
        /// host names under which the REST API and the health port answer unless `auth.mode` is `enforce`, besides `localhost` and IP addresses; `*` allows all; without a list, browsers may also use the machine's name, and other programs any name
        allowed_hosts: Vec<String> = optional(Kind::HostNames).env("HTTP_ALLOWED_HOSTS"),
        /// IP addresses of proxies whose `X-Forwarded-For` header identifies the client in the audit log
        trusted_proxies: Vec<IpAddr> = optional(Kind::IpAddresses),
        /// URL of a gateway's file manager, as people reach it; the status page links to it, and uses it in the links for new users
        file_manager_url: Option<String> = optional(Kind::ServerUrl).env("FILE_MANAGER_URL"),
    }
}

section! {
    /// This replica and its peers.
    pub(crate) struct Cluster("cluster") {
        /// unique, stable name of this replica
        name: String = optional(Kind::Name).derived("host name").env("REPLICA_NAME"),
        /// number of replicas that form a new cluster
        replicas: u32 = default("1", count(1, 15)).env("CLUSTER_REPLICAS"),
        /// comma-separated `host:port` of the peer ports, or one DNS name with port that resolves to all replicas; may include this replica
        peers: Vec<HostPort> = optional(Kind::Addresses).env("CLUSTER_PEERS"),
        /// port for Raft and for requests forwarded between replicas; 0 picks a free port (for tests)
        peer_port: u16 = default("8092", Kind::Port).env("PEER_PORT"),
        /// listen for other replicas even without `cluster.peers`, so that further ones can join a single replica
        can_grow: bool = default("false", Kind::Boolean).env("CLUSTER_CAN_GROW"),
        /// IP address on which this replica listens for the others
        listen_address: Option<IpAddr> = optional(Kind::IpAddress).derived("all addresses"),
        /// address at which the other replicas reach this one
        // See `Cluster::advertised`.
        advertise: Option<HostPort> = optional(Kind::Address).derived("name:peer_port; 127.0.0.1:peer_port when alone").env("PEER_ADVERTISE"),
        /// after an upgrade of all replicas, rollback to the previous release stays possible for this long; use a long time such as `365d` to keep that option
        upgrade_after: Duration = default("1h", duration(ms(0), YEARS)),
    }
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

section! {
    /// Raft timing and log.
    pub(crate) struct Raft("raft") {
        /// number of log entries between snapshots
        snapshot_every: u64 = default("50000", count(1, BILLION)),
        /// log entries kept after a snapshot, up to 2 GiB; a replica that lags by more needs a snapshot
        keep_entries: u64 = default("100000", count(0, BILLION)),
        /// interval between the leader's heartbeats
        heartbeat_interval: Duration = default("60ms", duration(ms(1), MINUTE)),
        /// minimum of the random time without a leader before an election; an elected leader gets up to 280 ms more
        election_timeout_min: Duration = default("180ms", duration(ms(2), MINUTE)),
        /// maximum of that time; both grow with the measured round trips, unless one differs from its default
        election_timeout_max: Duration = default("280ms", duration(ms(3), MINUTE)),
    }
}

section! {
    /// Health checks and metrics.
    pub(crate) struct Health("health") {
        /// interval between memory usage checks
        check_interval: Duration = default("30s", duration(ms(10), DAY)),
        /// serve metrics on the health port; health checks are always served
        metrics_enabled: bool = default("true", Kind::Boolean),
        /// port of health checks and metrics; 0 picks a free port (for tests)
        metrics_port: u16 = default("8091", Kind::Port).env("METRICS_PORT").flag("metrics-port"),
        /// IP address on which health checks and metrics are served
        listen_address: Option<IpAddr> = optional(Kind::IpAddress).derived("all addresses; 127.0.0.1 without a file or network settings"),
        /// after SIGTERM, requests and new connections are accepted for this long while `/ready` fails, so that load balancers notice
        shutdown_delay: Duration = default("3s", duration(ms(0), HOUR)).env("SHUTDOWN_DELAY"),
        /// memory limit in bytes, which determines the budgets for requests, caches and repair; a warning is logged above 80 %; 0 uses the container's limit, or budgets for 512 MiB
        memory_limit: u64 = default("0", bytes(0, EIB)),
        /// require TLS for health checks and metrics too; probes then need `scheme: HTTPS`
        tls: bool = default("false", Kind::Boolean),
    }
}

section! {
    /// Backups.
    pub(crate) struct Backup("backup") {
        /// directory for backups, relative to `data_path` unless absolute, or `s3://BUCKET/FOLDER`
        // See `Config::backup_location`.
        location: Location = default(DEFAULT_BACKUP_LOCATION, Kind::BackupLocation).env("BACKUP_LOCATION"),
        /// let the leader write backups to that location
        scheduled: bool = default("true", Kind::Boolean).env("BACKUP_SCHEDULED"),
        /// interval of scheduled backups; with 0 here, they come every 6 hours once there are files. 0 in a variable, flag or profile turns them off
        interval: Duration = default("0s", duration(ms(0), MONTH)).env("BACKUP_INTERVAL"),
        /// number of scheduled backups to keep; fewer are kept if the embedded database needs the room
        keep: usize = default("7", count(1, 100_000)).env("BACKUP_KEEP"),
        /// let the group read the backup directory and its backups, for a backup agent
        group_readable: bool = default("false", Kind::Boolean).env("BACKUP_GROUP_READABLE"),
        /// file from `coordinator key create`, the same on all replicas; with it, three storage nodes keep encrypted backups
        recovery_key_file: Option<PathBuf> = optional(Kind::Path).env("BACKUP_RECOVERY_KEY_FILE"),
        /// interval of whole backups for nodes of 0.20, which do not follow each change; above 512 KiB, it grows with the size, up to a day
        node_interval: Duration = default("5m", duration(ms(1_000), MONTH)),
        /// another tool copies the backups or the PostgreSQL database to another machine; this ends the warning `no_surviving_backup`
        copied_elsewhere: bool = default("false", Kind::Boolean).env("BACKUP_COPIED_ELSEWHERE"),
        /// raise the data version only after a backup, with which you can return to the previous release
        before_upgrade: bool = default("true", Kind::Boolean).env("BACKUP_BEFORE_UPGRADE"),
    }
}

section! {
    /// Encryption.
    pub(crate) struct Tls("tls") {
        /// TLS on all ports except the health port: `off`, `required`, or `optional` while a running cluster migrates between the two
        mode: TlsMode = default("off", TLS_MODES).env("TLS_MODE"),
        /// certificate of this replica in PEM format, followed by any intermediate certificates; reloaded when it changes, like the other TLS files
        // Always set if TLS is used.
        cert_file: Option<PathBuf> = optional(Kind::Path).env("TLS_CERT_FILE"),
        /// private key of the certificate
        // Always set if TLS is used.
        key_file: Option<PathBuf> = optional(Kind::Path).env("TLS_KEY_FILE"),
        /// certificate for other replicas, if `tls.cert_file` is only for clients, such as one from a public CA
        peer_cert_file: Option<PathBuf> = optional(Kind::Path).env("TLS_PEER_CERT_FILE"),
        /// private key of the certificate for other replicas
        // Always set together with it.
        peer_key_file: Option<PathBuf> = optional(Kind::Path).env("TLS_PEER_KEY_FILE"),
        /// trusted CA certificates for verifying other replicas, storage nodes and clients
        // Always set if TLS is used between replicas.
        ca_file: Option<PathBuf> = optional(Kind::Path).env("TLS_CA_FILE"),
        /// CA certificate for storage nodes that join with an invitation, followed by earlier ones; the same on all replicas
        node_ca_file: Option<PathBuf> = optional(Kind::Path).env("TLS_NODE_CA_FILE"),
        /// private key of that CA
        node_ca_key_file: Option<PathBuf> = optional(Kind::Path).env("TLS_NODE_CA_KEY_FILE"),
        /// lifetime of the certificates of joined nodes; they renew them daily, or after a third of it
        node_cert_validity: Duration = default("90d", duration(ms(10_000), YEARS)),
    }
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

section! {
    /// Permissions.
    pub(crate) struct Auth("auth") {
        /// client authorization: `off`, `log` (all requests are allowed, missing permissions are logged) or `enforce`
        mode: AuthMode = default("off", AUTH_MODES).env("AUTH_MODE"),
        /// public IP addresses and networks that may call without credentials unless `auth.mode` is `enforce`, besides private ones and those of registered nodes, and that may use the port for replicas without TLS; `*` allows all
        trusted_networks: Vec<String> = optional(Kind::Networks).env("AUTH_TRUSTED_NETWORKS"),
        /// has no effect; storage nodes always need tickets
        legacy_node_access: bool = default("false", Kind::Boolean).env("AUTH_LEGACY_NODE_ACCESS"),
        /// URL of an OpenID Connect provider whose tokens are also accepted; must exactly match the issuer in its tokens
        oidc_issuer: Option<String> = optional(Kind::Issuer),
        /// audience that its tokens must have: the coordinator's client id at the provider
        // Always set together with the provider.
        oidc_audience: Option<String> = optional(Kind::Word),
        /// claim of its tokens that contains the role, or a list of roles; use dots for nested claims
        oidc_role_claim: String = default("zephyrfs_role", Kind::Word),
        /// trusted CA certificates for verifying the provider, instead of the system's CAs
        oidc_ca_file: Option<PathBuf> = optional(Kind::Path),
    }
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

section! {
    /// Export of requests to OpenTelemetry.
    pub(crate) struct Spans("spans") {
        /// address of an OpenTelemetry collector that receives requests as spans, using OTLP over HTTP
        collector: Option<String> = optional(Kind::ServerUrl).env("OTEL_EXPORTER_OTLP_ENDPOINT"),
    }
}
