//! Table of all settings. Keys, defaults, limits, environment variables, flags, the printed reference and the printed
//! configuration are generated from it. A new setting needs one row here and one field in `sections`.

use std::time::Duration;

use super::kind::Kind;
use super::setting::Setting;

/// All settings, grouped by section.
#[rustfmt::skip]
pub(crate) static SETTINGS: &[Setting] = &[
    Setting::new("data_path", "./data", Kind::Path).env("DATA_PATH").flag("data-path")
        .meaning("directory for all data of this replica"),

    Setting::new("database.type", "redb", DATABASES)
        .meaning("`redb` (embedded; `bbolt` is an alias) or `postgres`; defaults to `postgres` if DATABASE_URL is set"),
    Setting::new("database.path", "./coordinator.db", Kind::Path)
        .meaning("file of the embedded database; relative to `data_path` unless absolute"),
    Setting::optional("database.url", Kind::DatabaseUrl).env("DATABASE_URL")
        .meaning("PostgreSQL URL; masked in all output"),
    Setting::optional("database.password", Kind::Password).env("DATABASE_PASSWORD")
        .meaning("PostgreSQL password; overrides a password in the URL; masked in all output"),
    Setting::optional("database.password_file", Kind::Path).env("DATABASE_PASSWORD_FILE")
        .meaning("file that contains the PostgreSQL password, such as a mounted secret"),
    Setting::new("database.max_connections", "16", count(1, 10_000))
        .meaning("maximum PostgreSQL connections for requests; each instance opens one more for itself, so keep the sum below the server's limit"),
    Setting::new("database.acquire_timeout", "5s", duration(ms(10), HOUR))
        .meaning("maximum time a request waits for a free PostgreSQL connection"),
    Setting::new("database.statement_timeout", "10s", duration(ms(10), HOUR))
        .meaning("maximum duration of a PostgreSQL statement; longer ones are cancelled"),
    Setting::new("database.lease", "5s", duration(ms(500), MINUTE))
        .meaning("with PostgreSQL, another instance takes over if the leader has not renewed its lease for this long"),
    Setting::optional("database.cache_size", bytes(MIB, TIB)).derived("an eighth of the memory limit")
        .meaning("page cache of the embedded database, in bytes, at least 1 MiB; its id filter may grow to the same size"),

    Setting::new("grpc.port", "8080", Kind::Port).env("GRPC_PORT").flag("grpc-port")
        .meaning("port of the gRPC API; 0 picks a free port (for tests)"),
    Setting::optional("grpc.listen_address", Kind::IpAddress).derived("all addresses")
        .meaning("IP address on which the gRPC API listens"),
    Setting::new("grpc.max_connection_age", "30m", duration(ms(1000), MONTH))
        .meaning("age at which a gRPC connection is closed once its requests finish, so that clients spread over new replicas"),
    Setting::new("grpc.max_message_size", "4194304", bytes(KIB, GIB))
        .meaning("maximum uncompressed size of a gRPC message, in bytes; larger responses name fewer nodes, and files that no response could describe are rejected"),
    Setting::new("grpc.enable_reflection", "false", Kind::Boolean)
        .meaning("serve gRPC reflection, for tools such as grpcurl"),

    Setting::new("http.enabled", "true", Kind::Boolean)
        .meaning("serve the REST API"),
    Setting::new("http.port", "8090", Kind::Port).env("HTTP_PORT").flag("http-port")
        .meaning("port of the REST API; 0 picks a free port (for tests)"),
    Setting::optional("http.listen_address", Kind::IpAddress).derived("all addresses")
        .meaning("IP address on which the REST API listens"),
    Setting::new("http.cors_origins", "*", Kind::CorsOrigins)
        .meaning("origins whose web pages may call the REST API; `*` allows all, an empty list none"),
    Setting::optional("http.trusted_proxies", Kind::IpAddresses)
        .meaning("IP addresses of proxies whose `X-Forwarded-For` header identifies the client in the audit log"),

    Setting::new("coordinator.replication_factor", "3", count(1, 100))
        .meaning("desired number of copies of each chunk"),
    Setting::new("coordinator.max_nodes_per_chunk", "10", count(1, 100))
        .meaning("maximum number of copies of a chunk"),
    Setting::new("coordinator.heartbeat_interval", "10s", duration(ms(10), DAY))
        .meaning("expected interval between heartbeats of a node; `store` follows it, other nodes may need the same setting"),
    Setting::new("coordinator.heartbeat_flush", "1s", duration(ms(1), MINUTE))
        .meaning("interval at which received heartbeats are written, as one batch"),
    Setting::new("coordinator.node_inactive_after", "60s", duration(ms(10), MONTH))
        .meaning("time without a heartbeat after which a node is inactive"),
    Setting::new("coordinator.node_timeout", "30s", duration(ms(10), DAY))
        .meaning("time that a node has to finish or renew a task"),
    Setting::new("coordinator.cleanup_interval", "5m", duration(ms(10), DAY))
        .meaning("interval between removals of expired idempotency keys"),
    Setting::new("coordinator.geographic_spread", "true", Kind::Boolean)
        .meaning("spread the copies of a chunk over failure domains"),
    Setting::new("coordinator.repair_delay", "15m", duration(ms(0), MONTH))
        .meaning("delay before repairing a chunk that lost copies; allow enough time for a node to restart"),
    Setting::new("coordinator.repair_delay_few", "3m", duration(ms(0), MONTH))
        .meaning("repair delay if at most half of the copies are left"),
    Setting::new("coordinator.repair_delay_last", "1m", duration(ms(0), MONTH))
        .meaning("repair delay if one copy is left"),
    Setting::new("coordinator.gc_grace", "1h", duration(ms(0), MONTH))
        .meaning("time that an unreferenced chunk is kept before nodes delete it, and that a deleted file can be restored unless a policy overrides it"),
    Setting::new("coordinator.upload_timeout", "24h", duration(ms(1_000), MONTH))
        .meaning("time after which an upload expires if its client does not renew it"),
    Setting::new("coordinator.brake_ratio", "0.3", Kind::Ratio { min: 0.01, max: 1.0 })
        .meaning("repair stops if more than this fraction of the active nodes become inactive together"),
    Setting::new("coordinator.trim_after", "1h", duration(ms(0), MONTH))
        .meaning("time that surplus copies are kept, for example after a lost node returns"),
    Setting::new("coordinator.quarantine", "24h", duration(ms(0), MONTH))
        .meaning("time that an unknown chunk reported by a node is kept before it counts as unreferenced"),
    Setting::new("coordinator.repair_bandwidth", "0", bytes(0, u64::MAX >> 1))
        .meaning("maximum total copy rate of all nodes, in bytes per second; 0 means unlimited"),
    Setting::new("coordinator.repair_node_bandwidth", "67108864", bytes(0, u64::MAX >> 1))
        .meaning("maximum copy rate into each node, and out of each node, in bytes per second; 0 means unlimited"),
    Setting::new("coordinator.rebalance", "true", Kind::Boolean)
        .meaning("move copies from full to empty nodes while no repair is pending"),

    Setting::optional("cluster.name", Kind::Name).derived("host name").env("REPLICA_NAME")
        .meaning("unique, stable name of this replica"),
    Setting::new("cluster.replicas", "1", count(1, 15)).env("CLUSTER_REPLICAS")
        .meaning("number of replicas that form a new cluster"),
    Setting::optional("cluster.peers", Kind::Addresses).env("CLUSTER_PEERS")
        .meaning("comma-separated `host:port` of the peer ports, or one DNS name with port that resolves to all replicas; may include this replica"),
    Setting::new("cluster.peer_port", "8092", Kind::Port).env("PEER_PORT")
        .meaning("port for Raft and for requests forwarded between replicas; 0 picks a free port (for tests)"),
    Setting::optional("cluster.listen_address", Kind::IpAddress).derived("all addresses")
        .meaning("IP address on which this replica listens for the others"),
    Setting::optional("cluster.advertise", Kind::Address).derived("name:peer_port; 127.0.0.1:peer_port when alone").env("PEER_ADVERTISE")
        .meaning("address at which the other replicas reach this one"),
    Setting::new("cluster.upgrade_after", "1h", duration(ms(0), YEARS))
        .meaning("after an upgrade of all replicas, rollback to the previous release stays possible for this long; use a long time such as `365d` to keep that option"),

    Setting::new("raft.snapshot_every", "50000", count(1, BILLION))
        .meaning("number of log entries between snapshots"),
    Setting::new("raft.keep_entries", "100000", count(0, BILLION))
        .meaning("log entries kept after a snapshot, up to 2 GiB; a replica that lags by more needs a snapshot"),
    Setting::new("raft.heartbeat_interval", "60ms", duration(ms(1), MINUTE))
        .meaning("interval between the leader's heartbeats"),
    Setting::new("raft.election_timeout_min", "180ms", duration(ms(2), MINUTE))
        .meaning("minimum of the random time that a replica waits before an election, in addition to `raft.election_timeout_max`; raise on slow disks or networks"),
    Setting::new("raft.election_timeout_max", "280ms", duration(ms(3), MINUTE))
        .meaning("time without a message from the leader after which a replica prepares an election, and maximum of the random time that it then waits"),

    Setting::new("health.check_interval", "30s", duration(ms(10), DAY))
        .meaning("interval between memory usage checks"),
    Setting::new("health.metrics_enabled", "true", Kind::Boolean)
        .meaning("serve metrics on the health port; health checks are always served"),
    Setting::new("health.metrics_port", "8091", Kind::Port).env("METRICS_PORT").flag("metrics-port")
        .meaning("port of health checks and metrics; 0 picks a free port (for tests)"),
    Setting::optional("health.listen_address", Kind::IpAddress).derived("all addresses")
        .meaning("IP address on which health checks and metrics are served"),
    Setting::new("health.shutdown_delay", "3s", duration(ms(0), HOUR)).env("SHUTDOWN_DELAY")
        .meaning("after SIGTERM, requests and new connections are accepted for this long while `/ready` fails, so that load balancers notice"),
    Setting::new("health.memory_limit", "0", bytes(0, EIB))
        .meaning("memory limit in bytes, which determines the budgets for requests, caches and repair; a warning is logged above 80 %; 0 uses the container's limit, or budgets for 512 MiB"),

    Setting::new("health.tls", "false", Kind::Boolean)
        .meaning("require TLS for health checks and metrics too; probes then need `scheme: HTTPS`"),

    Setting::new("backup.location", "backups", Kind::BackupLocation).env("BACKUP_LOCATION")
        .meaning("directory for backups, relative to `data_path` unless absolute, or `s3://BUCKET/FOLDER`"),
    Setting::new("backup.interval", "0s", duration(ms(0), MONTH)).env("BACKUP_INTERVAL")
        .meaning("interval of scheduled backups by the leader, such as `6h`; 0 for none"),
    Setting::new("backup.keep", "7", count(1, 100_000)).env("BACKUP_KEEP")
        .meaning("number of scheduled backups to keep"),
    Setting::new("backup.group_readable", "false", Kind::Boolean).env("BACKUP_GROUP_READABLE")
        .meaning("let the group read the backup directory and its backups, for a backup agent"),

    Setting::new("tls.mode", "off", TLS_MODES).env("TLS_MODE")
        .meaning("TLS on all ports except the health port: `off`, `required`, or `optional` while a running cluster migrates between the two"),
    Setting::optional("tls.cert_file", Kind::Path).env("TLS_CERT_FILE")
        .meaning("certificate of this replica in PEM format, followed by any intermediate certificates; reloaded when it changes, like the other TLS files"),
    Setting::optional("tls.key_file", Kind::Path).env("TLS_KEY_FILE")
        .meaning("private key of the certificate"),
    Setting::optional("tls.peer_cert_file", Kind::Path).env("TLS_PEER_CERT_FILE")
        .meaning("certificate for other replicas, if `tls.cert_file` is only for clients, such as one from a public CA"),
    Setting::optional("tls.peer_key_file", Kind::Path).env("TLS_PEER_KEY_FILE")
        .meaning("private key of the certificate for other replicas"),
    Setting::optional("tls.ca_file", Kind::Path).env("TLS_CA_FILE")
        .meaning("trusted CA certificates for verifying other replicas, storage nodes and clients"),

    Setting::new("auth.mode", "off", AUTH_MODES).env("AUTH_MODE")
        .meaning("client authorization: `off`, `log` (all requests are allowed, missing permissions are logged) or `enforce`"),
    Setting::new("auth.legacy_node_access", "true", Kind::Boolean).env("AUTH_LEGACY_NODE_ACCESS")
        .meaning("storage nodes accept certificates and tickets for all chunks, which clients and nodes before 0.13 need"),
    Setting::optional("auth.oidc_issuer", Kind::Issuer)
        .meaning("URL of an OpenID Connect provider whose tokens are also accepted; must exactly match the issuer in its tokens"),
    Setting::optional("auth.oidc_audience", Kind::Word)
        .meaning("audience that its tokens must have: the coordinator's client id at the provider"),
    Setting::new("auth.oidc_role_claim", "zephyrfs_role", Kind::Word)
        .meaning("claim of its tokens that contains the role, or a list of roles; use dots for nested claims"),
    Setting::optional("auth.oidc_ca_file", Kind::Path)
        .meaning("trusted CA certificates for verifying the provider, instead of the system's CAs"),

    Setting::new("log.level", "info", LEVELS).env("LOG_LEVEL").flag("log-level")
        .meaning("minimum level of log messages: `debug`, `info`, `warn` or `error`"),
    Setting::new("log.format", "auto", FORMATS).env("LOG_FORMAT").flag("log-format")
        .meaning("`json`, `text`, or `auto` (text on a terminal, otherwise JSON)"),

    Setting::optional("spans.collector", Kind::ServerUrl).env("OTEL_EXPORTER_OTLP_ENDPOINT")
        .meaning("address of an OpenTelemetry collector that receives requests as spans, using OTLP over HTTP"),

    Setting::new("limits.max_id_length", "256", count(32, 4096))
        .meaning("maximum length of a node, file or chunk ID, in bytes"),
    Setting::new("limits.max_name_length", "4096", count(1, 65_536))
        .meaning("maximum length of a file name, in bytes"),
    Setting::new("limits.max_address_length", "256", count(16, 4096))
        .meaning("maximum length of a node address, in bytes"),
    Setting::new("limits.max_addresses_per_node", "16", count(1, 1024))
        .meaning("maximum number of addresses of a node"),
    Setting::new("limits.max_capabilities_per_node", "64", count(0, 1024))
        .meaning("maximum number of capabilities of a node"),
    Setting::new("limits.max_capability_length", "256", count(1, 65_536))
        .meaning("maximum length of the name and of the value of a capability, in bytes"),
    Setting::new("limits.max_chunks_per_file", "32768", count(1, 1_048_576))
        .meaning("maximum number of chunks of a file"),
    Setting::new("limits.max_chunk_size", "1099511627776", bytes(1, EIB))
        .meaning("maximum size of a chunk, in bytes"),
    Setting::new("limits.max_file_size", "1152921504606846976", bytes(1, EIB))
        .meaning("maximum size of a file, in bytes"),
    Setting::new("limits.max_node_ids_per_request", "1000", count(1, 100_000))
        .meaning("maximum number of node IDs in a request"),
    Setting::new("limits.max_body_size", "4194304", bytes(KIB, GIB))
        .meaning("maximum size of a REST request body, in bytes"),
    Setting::new("limits.max_connections", "4096", count(1, 1_048_576))
        .meaning("maximum number of open connections of each API; needs as many file descriptors"),
    Setting::new("limits.request_timeout", "30s", duration(ms(10), DAY))
        .meaning("timeout of REST requests, and of gRPC requests without a deadline"),
    Setting::new("limits.header_timeout", "10s", duration(ms(10), DAY))
        .meaning("maximum time to receive the headers of a request"),
    Setting::new("limits.idle_timeout", "620s", duration(ms(1000), DAY))
        .meaning("time after which an idle REST connection is closed; keep it above the idle timeout of load balancers, which is up to 600 s"),
    Setting::new("limits.idempotency_ttl", "24h", duration(ms(1000), MONTH))
        .meaning("time that an idempotency key and its response are kept"),
    Setting::new("limits.max_pending_writes", "4096", count(1, 1_048_576))
        .meaning("maximum number of concurrent writes; more are rejected as overloaded"),
    Setting::new("limits.max_watchers", "256", count(0, 65_536)).meaning("maximum number of concurrent watchers"),
];

const DATABASES: Kind = Kind::Choice(&[("redb", "redb"), ("bbolt", "redb"), ("postgres", "postgres")]);
const LEVELS: Kind = Kind::Choice(&[
    ("debug", "debug"),
    ("info", "info"),
    ("warn", "warn"),
    ("error", "error"),
]);
const FORMATS: Kind = Kind::Choice(&[("auto", "auto"), ("json", "json"), ("text", "text")]);

const TLS_MODES: Kind = Kind::Choice(&[("off", "off"), ("optional", "optional"), ("required", "required")]);

const AUTH_MODES: Kind = Kind::Choice(&[("off", "off"), ("log", "log"), ("enforce", "enforce")]);

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const TIB: u64 = 1 << 40;
/// Limit of sizes. They are transmitted as signed 64-bit integers, and sums of a few of them must not overflow.
const EIB: u64 = 1 << 60;
const BILLION: u64 = 1_000_000_000;
const MINUTE: Duration = Duration::from_mins(1);
const HOUR: Duration = Duration::from_hours(1);
const DAY: Duration = Duration::from_hours(24);
const MONTH: Duration = Duration::from_hours(30 * 24);
const YEARS: Duration = Duration::from_hours(10 * 365 * 24);

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

const fn duration(min: Duration, max: Duration) -> Kind {
    Kind::Duration { min, max }
}

const fn bytes(min: u64, max: u64) -> Kind {
    Kind::Bytes { min, max }
}

const fn count(min: u64, max: u64) -> Kind {
    Kind::Count { min, max }
}

/// Returns the setting with this dotted key.
pub(crate) fn find(key: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.key == key)
}

/// Returns the names of the sections in the order of the table.
pub(crate) fn sections() -> Vec<&'static str> {
    let mut names: Vec<&str> = SETTINGS
        .iter()
        .filter_map(|setting| setting.key.split_once('.'))
        .map(|(section, _)| section)
        .collect();
    names.dedup();
    names
}
