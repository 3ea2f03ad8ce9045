//! Converts the configuration to the options of each component.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use zephyrfs_api::BodyMemory;
use zephyrfs_api::auth::{AuthMode, Gate, PeerAdmission, Provider, ProviderOptions, TrustedProxies};
use zephyrfs_api::metrics::{AccessMetrics, DatabaseMetrics, Metrics, WriteStages};
use zephyrfs_api::{grpc, rest};
use zephyrfs_client::read_key;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::upgrade::UpgradeGate;
use zephyrfs_postgres::PasswordFile;
use zephyrfs_raft::{
    Clock, Files, Formation, Grpc, NoTransport, Options, Peer, StartError, Threads, Timing, Transport,
};
use zephyrfs_runtime::networks::Networks;
use zephyrfs_server::http::{AllowedHosts, ServerOptions};
use zephyrfs_service::backups::{BackupSettings, NodeBackupSettings};
use zephyrfs_service::{Limits, OwnAddresses, Settings};
use zephyrfs_tls::{Acceptor, Port};

use super::error::AppError;
use super::listeners::{ApiListeners, BoundPorts};
use super::opened::Observed;
use super::tls::Tls;
use super::{memory, origin};
use crate::config::{self, Config, DatabaseEngine, TlsMode};

/// Interval at which applied rows are written to disk. After a crash, later changes are replayed from the log.
const STATE_FLUSH_INTERVAL: Duration = Duration::from_secs(1);

/// Time for the servers to finish their requests after a signal. Containers are killed after 10 s by default, and
/// closing the databases takes time too.
pub(super) const DRAIN_TIMEOUT: Duration = Duration::from_secs(6);

/// Time for the health port to finish its requests, after the other servers have stopped.
const PROBES_DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the address of the gRPC API for clients. It has the same host as the address for peers.
fn client_address(peer_address: &str, grpc_port: Option<u16>) -> String {
    match (peer_address.rsplit_once(':'), grpc_port) {
        (Some((host, _)), Some(port)) => format!("{host}:{port}"),
        (None, _) | (_, None) => String::new(),
    }
}

/// Returns the options of the embedded engine.
pub(super) fn raft_options(
    config: &Config,
    clock: Clock,
    ports: BoundPorts,
    metrics: &Metrics,
    tls: &Tls,
    upgrade_gate: UpgradeGate,
) -> Result<Options, AppError> {
    let address = config
        .cluster
        .advertised(ports.peers.unwrap_or(config.cluster.peer_port));
    let client_address = client_address(&address, ports.grpc);
    let transport: Arc<dyn Transport> = if config.has_peers() {
        Arc::new(tls.connector().map_or_else(Grpc::default, Grpc::encrypted))
    } else {
        Arc::new(NoTransport)
    };
    let disk = Files::new(config.database_path()).map_err(StartError::from)?;
    Ok(Options {
        peer: Peer {
            name: config.cluster.name.clone(),
            address,
            client_address,
        },
        formation: Formation {
            peers: config.cluster.peers.iter().map(ToString::to_string).collect(),
            expected: usize::try_from(config.cluster.replicas).unwrap_or(usize::MAX),
        },
        transport,
        disk: Arc::new(disk),
        workers: Arc::new(Threads),
        clock,
        cache_size: config
            .database
            .cache_size
            .unwrap_or_else(|| memory::for_cache(config.health.memory_limit)),
        max_pending_bytes: memory::for_commands(config.health.memory_limit, largest_request(config)),
        newest_version: Version::NEWEST,
        settings: config.coordinator.settings_text(),
        observer: Arc::new(Observed(metrics.add::<WriteStages>()?)),
        timing: Timing {
            heartbeat: config.raft.heartbeat_interval,
            election: (config.raft.election_timeout_min, config.raft.election_timeout_max),
            flush: STATE_FLUSH_INTERVAL,
            snapshot_every: config.raft.snapshot_every,
            // Without other replicas, old log entries are not needed.
            keep_entries: if config.has_peers() {
                config.raft.keep_entries
            } else {
                0
            },
            upgrade_after: config.cluster.upgrade_after,
            upgrade_gate,
        },
    })
}

/// Time for which PostgreSQL keeps changes. A watcher can reconnect within this time without missing any.
const EVENT_RETENTION: Duration = Duration::from_secs(900);

/// Returns the options of the PostgreSQL engine.
pub(super) fn postgres_options(
    config: &Config,
    ports: BoundPorts,
    metrics: &Metrics,
    upgrade_gate: UpgradeGate,
) -> Result<zephyrfs_postgres::Options, AppError> {
    let database = &config.database;
    // Optional, because every instance can serve every request; clients do not need the address of the leader.
    let address = config.cluster.advertise.as_ref().map(ToString::to_string);
    Ok(zephyrfs_postgres::Options {
        url: database.url.as_ref().map_or("", |url| url.expose()).to_owned(),
        password: database.read_password()?,
        password_file: password_file(database),
        name: config.cluster.name.clone(),
        client_address: client_address(address.as_deref().unwrap_or_default(), ports.grpc),
        max_connections: database.max_connections,
        acquire_timeout: database.acquire_timeout,
        statement_timeout: database.statement_timeout,
        lease: database.lease,
        keep_events: EVENT_RETENTION,
        upgrade_after: config.cluster.upgrade_after,
        upgrade_gate,
        settings: config.coordinator.settings_text(),
        observer: Arc::new(Observed(metrics.add::<DatabaseMetrics>()?)),
    })
}

/// Returns the limits for requests.
pub(super) fn limits(config: &Config) -> Limits {
    Limits {
        max_health_bytes: memory::for_repair(config.health.memory_limit),
        max_node_bytes: memory::for_nodes(config.health.memory_limit),
        max_searched_changes: match config.database.engine {
            DatabaseEngine::Redb => Limits::default().max_searched_changes,
            // Most of these are in the engine's cache. Each older one has to be fetched and decoded.
            DatabaseEngine::Postgres => 25_000,
        },
        ..config.limits
    }
}

/// Returns the settings of the service.
pub(super) fn service(config: &Config) -> Settings {
    Settings {
        is_secure: config.is_secure(),
        is_enforced: config.auth.mode == config::AuthMode::Enforce,
        are_backups_copied: config.backup.copied_elsewhere,
        node_backup_interval: config
            .backup
            .recovery_key_file
            .is_some()
            .then_some(config.backup.node_interval),
        ..config.coordinator
    }
}

/// Returns the settings of backups, and reads the recovery key.
pub(super) fn backups(config: &Config) -> Result<BackupSettings, AppError> {
    let key = config
        .backup
        .recovery_key_file
        .as_deref()
        .map(read_key)
        .transpose()
        .map_err(AppError::RecoveryKey)?;
    Ok(BackupSettings {
        location: config.backup_location(),
        database_directory: config.database_directory(),
        replica: config.cluster.name.clone(),
        origins: origin::origins(config),
        is_group_readable: config.backup.group_readable,
        on_nodes: key.map(|key| NodeBackupSettings {
            key,
            scratch: config.scratch_path(),
        }),
    })
}

/// Returns the addresses that this replica announces to nodes and gateways.
pub(super) fn own_addresses(config: &Config, ports: BoundPorts) -> OwnAddresses {
    let cluster = &config.cluster;
    // The default for a single replica is a loopback address, which means another machine to each node.
    let for_peers = cluster
        .advertise
        .as_ref()
        .map_or_else(|| format!("{}:0", cluster.name), ToString::to_string);
    OwnAddresses {
        name: cluster.name.clone(),
        grpc: client_address(&for_peers, ports.grpc),
        public: config
            .grpc
            .public_addresses
            .iter()
            .map(ToString::to_string)
            .collect(),
        rest_port: ports.rest,
        relays: config.grpc.relays.iter().map(ToString::to_string).collect(),
    }
}

/// Returns what decides about requests.
pub(super) fn gate(config: &Config, metrics: AccessMetrics) -> Result<Gate, AppError> {
    let mode = match config.auth.mode {
        config::AuthMode::Off => AuthMode::Off,
        config::AuthMode::Log => AuthMode::Log,
        config::AuthMode::Enforce => AuthMode::Enforce,
    };
    metrics.set_open(mode != AuthMode::Enforce);
    let proxies = TrustedProxies::new(config.http.trusted_proxies.iter().copied());
    let auth = &config.auth;
    let provider = match (&auth.oidc_issuer, &auth.oidc_audience) {
        (Some(issuer), Some(audience)) => Some(Provider::new(ProviderOptions {
            issuer: issuer.clone(),
            audience: audience.clone(),
            role_claim: auth.oidc_role_claim.clone(),
            ca_file: auth.oidc_ca_file.clone(),
        })?),
        (None, _) | (_, None) => None,
    };
    let gate = Gate::new(mode, proxies, Some(metrics), provider);
    if !gate.is_enforced() {
        gate.refuse_outsiders(trusted_networks(config));
    }
    Ok(gate)
}

fn trusted_networks(config: &Config) -> Networks {
    // The list was validated with the configuration.
    Networks::parse(&config.auth.trusted_networks).unwrap_or_default()
}

/// Returns the check of addresses at the port for replicas; `None` if every caller there needs a certificate.
pub(super) fn peer_admission(config: &Config) -> Option<PeerAdmission> {
    let peers = config.cluster.peers.iter().map(ToString::to_string).collect();
    let accepts_plain = config.tls.mode != config::TlsMode::Required;
    accepts_plain.then(|| PeerAdmission::new(trusted_networks(config), peers))
}

/// Returns the addresses at which everybody may change data.
pub(super) fn open_addresses(
    config: &Config,
    listeners: &ApiListeners,
    peers: Option<SocketAddr>,
) -> Vec<String> {
    // Every program that reaches the port for replicas can join the cluster.
    let peers = peers.filter(|_| config.tls.mode != TlsMode::Required);
    let apis = std::iter::once(&listeners.grpc).chain(listeners.rest.as_ref());
    let apis = apis.filter(|_| config.auth.mode != config::AuthMode::Enforce);
    let addresses = apis
        .filter_map(|listener| listener.local_addr().ok())
        .chain(peers);
    addresses.map(|address| address.to_string()).collect()
}

fn largest_request(config: &Config) -> usize {
    config.grpc.max_message_size.max(config.limits.max_body_size)
}

/// Returns the memory for bodies, which both APIs share.
pub(super) fn body_memory(config: &Config) -> BodyMemory {
    BodyMemory::new(memory::for_bodies(
        config.health.memory_limit,
        largest_request(config),
    ))
}

/// Returns the options of the gRPC server.
pub(super) fn grpc_options(
    config: &Config,
    max_connections: usize,
    tls: &Tls,
    gate: Gate,
    body_memory: BodyMemory,
) -> grpc::Options {
    grpc::Options {
        gate,
        tls: tls.acceptor(Port::Grpc),
        max_message_size: config.grpc.max_message_size,
        body_memory,
        reflection: config.grpc.enable_reflection,
        default_deadline: config.limits.request_timeout,
        max_connection_age: config.grpc.max_connection_age,
        max_connections,
        drain: DRAIN_TIMEOUT,
        ..grpc::Options::default()
    }
}

/// Returns the options of the REST server.
pub(super) fn rest_options(
    config: &Config,
    max_connections: usize,
    tls: &Tls,
    gate: Gate,
    open_addresses: Vec<String>,
    body_memory: BodyMemory,
) -> rest::RestOptions {
    rest::RestOptions {
        allowed_hosts: allowed_hosts(config, &gate),
        gate,
        open_addresses,
        server: server_options(config, "rest", max_connections, tls.acceptor(Port::Http)),
        max_body_size: config.limits.max_body_size,
        body_memory,
        request_timeout: config.limits.request_timeout,
        cors_origins: config.http.cors_origins.clone(),
        file_manager_url: config.http.file_manager_url.clone().unwrap_or_default(),
    }
}

/// Returns the host names under which the HTTP ports answer.
///
/// Unlike a gateway, a coordinator on a loopback address lets programs use all names by default, because proxies pass on their own.
pub(super) fn allowed_hosts(config: &Config, gate: &Gate) -> AllowedHosts {
    let names = &config.http.allowed_hosts;
    // A foreign page has no credentials.
    if gate.is_enforced() {
        AllowedHosts::All
    } else if names.is_empty() {
        AllowedHosts::Unlisted
    } else {
        AllowedHosts::only(names)
    }
}

/// Returns the options of the health server.
pub(super) fn health_options(config: &Config, max_connections: usize, tls: &Tls) -> ServerOptions {
    ServerOptions {
        drain_timeout: PROBES_DRAIN_TIMEOUT,
        ..server_options(config, "health", max_connections, tls.health_acceptor())
    }
}

fn server_options(
    config: &Config,
    name: &'static str,
    max_connections: usize,
    tls: Acceptor,
) -> ServerOptions {
    ServerOptions {
        tls,
        max_connections,
        header_timeout: config.limits.header_timeout,
        idle_timeout: config.limits.idle_timeout,
        drain_timeout: DRAIN_TIMEOUT,
        ..ServerOptions::named(name)
    }
}

/// Returns what reads the current password of the database, if that is in a file. A pipe can be read only once.
fn password_file(database: &config::Database) -> Option<PasswordFile> {
    database.password_file.as_ref().filter(|path| path.is_file())?;
    let database = database.clone();
    Some(PasswordFile(Arc::new(move || {
        database.read_password().unwrap_or_else(|error| {
            tracing::warn!(%error, "Still using the password read at startup");
            None
        })
    })))
}
