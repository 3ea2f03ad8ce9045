//! Checks of settings that depend on each other. Each one is already valid by itself.

use super::effective::EffectiveSettings;
use super::error::{ConfigError, Conflict};
use super::sections::{AuthMode, Config, DatabaseEngine, TlsMode};

/// Checks `config`. Errors take the origins of the values from `effective`.
///
/// # Errors
/// `ConfigError::Conflict` for the first pair of conflicting values.
pub(crate) fn check(config: &Config, effective: &EffectiveSettings) -> Result<(), ConfigError> {
    let Config {
        coordinator,
        cluster,
        database,
        raft,
        limits,
        tls,
        health,
        auth,
        ..
    } = config;
    let is_plain = tls.mode == TlsMode::Off;
    let alone = cluster.is_single_replica();
    let embedded = database.engine == DatabaseEngine::Redb;
    let rules = [
        (
            coordinator.replication_factor <= coordinator.max_nodes_per_chunk,
            "coordinator.replication_factor",
            "must not be above",
            "coordinator.max_nodes_per_chunk",
        ),
        (
            coordinator.heartbeat_interval < coordinator.node_inactive_after,
            "coordinator.heartbeat_interval",
            "must be below",
            "coordinator.node_inactive_after",
        ),
        (
            coordinator.heartbeat_flush < coordinator.node_inactive_after,
            "coordinator.heartbeat_flush",
            "must be below",
            "coordinator.node_inactive_after",
        ),
        (
            raft.election_timeout_min < raft.election_timeout_max,
            "raft.election_timeout_min",
            "must be below",
            "raft.election_timeout_max",
        ),
        (
            raft.heartbeat_interval < raft.election_timeout_min,
            "raft.heartbeat_interval",
            "must be below",
            "raft.election_timeout_min",
        ),
        (
            limits.max_chunk_size <= limits.max_file_size,
            "limits.max_chunk_size",
            "must not be above",
            "limits.max_file_size",
        ),
        (
            embedded || database.url.is_some(),
            "database.type",
            "needs",
            "database.url",
        ),
        (
            database.password.is_none() || database.password_file.is_none(),
            "database.password",
            "must not be set together with",
            "database.password_file",
        ),
        (
            !embedded || alone || !cluster.peers.is_empty(),
            "cluster.replicas",
            "above 1 needs",
            "cluster.peers",
        ),
        (
            !cluster.can_grow || !alone || cluster.advertise.is_some(),
            "cluster.can_grow",
            "needs",
            "cluster.advertise",
        ),
        (
            is_plain || tls.cert_file.is_some(),
            "tls.mode",
            "needs",
            "tls.cert_file",
        ),
        (
            is_plain || tls.key_file.is_some(),
            "tls.mode",
            "needs",
            "tls.key_file",
        ),
        (
            is_plain || tls.ca_file.is_some() || !config.has_peers(),
            "tls.mode",
            "with several replicas needs",
            "tls.ca_file",
        ),
        (
            tls.peer_cert_file.is_none() || tls.peer_key_file.is_some(),
            "tls.peer_cert_file",
            "needs",
            "tls.peer_key_file",
        ),
        (
            tls.peer_key_file.is_none() || tls.peer_cert_file.is_some(),
            "tls.peer_key_file",
            "needs",
            "tls.peer_cert_file",
        ),
        (
            tls.node_ca_file.is_none() || tls.node_ca_key_file.is_some(),
            "tls.node_ca_file",
            "needs",
            "tls.node_ca_key_file",
        ),
        (
            tls.node_ca_key_file.is_none() || tls.node_ca_file.is_some(),
            "tls.node_ca_key_file",
            "needs",
            "tls.node_ca_file",
        ),
        (!health.tls || !is_plain, "health.tls", "needs", "tls.mode"),
        (
            auth.mode != AuthMode::Enforce || tls.mode == TlsMode::Required,
            "auth.mode",
            "needs `required` as",
            "tls.mode",
        ),
        (
            auth.mode != AuthMode::Enforce || tls.ca_file.is_some(),
            "auth.mode",
            "needs",
            "tls.ca_file",
        ),
        (
            auth.oidc_issuer.is_none() || auth.oidc_audience.is_some(),
            "auth.oidc_issuer",
            "needs",
            "auth.oidc_audience",
        ),
    ];
    for (holds, first, rule, second) in rules {
        if !holds {
            return Err(conflict(effective, first, rule, second));
        }
    }
    check_ports(config, effective)
}

/// Rejects two listeners on the same port of the same address.
fn check_ports(config: &Config, effective: &EffectiveSettings) -> Result<(), ConfigError> {
    let Config {
        grpc,
        http,
        health,
        cluster,
        ..
    } = config;
    let ports = [
        ("grpc.port", grpc.port, grpc.listen_address, true),
        ("http.port", http.port, http.listen_address, http.enabled),
        // Health checks are always served.
        (
            "health.metrics_port",
            health.metrics_port,
            health.listen_address,
            true,
        ),
        (
            "cluster.peer_port",
            cluster.peer_port,
            cluster.listen_address,
            config.has_peers(),
        ),
    ];
    let used: Vec<_> = ports
        .into_iter()
        .filter(|(_, port, _, is_used)| *is_used && *port != 0)
        .collect();
    for (position, (key, port, address, _)) in used.iter().enumerate() {
        for (other_key, other_port, other_address, _) in &used[..position] {
            let overlaps = address == other_address || address.is_none() || other_address.is_none();
            if port == other_port && overlaps {
                return Err(conflict(effective, other_key, "must differ from", key));
            }
        }
    }
    Ok(())
}

fn conflict(
    effective: &EffectiveSettings,
    first: &'static str,
    rule: &'static str,
    second: &'static str,
) -> ConfigError {
    let (first, second) = (
        effective.conflicting_setting(first),
        effective.conflicting_setting(second),
    );
    ConfigError::Conflict(Box::new(Conflict { first, rule, second }))
}
