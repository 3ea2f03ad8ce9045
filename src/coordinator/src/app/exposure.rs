//! Decides if a coordinator without a file or network settings serves other machines, and logs who can change data.

use zephyrfs_runtime::networks::is_own;
use zephyrfs_server::http::is_this_machine;
use zephyrfs_service::{NodeHosts, Service};

use super::error::AppError;
use super::listeners::ApiListeners;
use crate::config::{AuthMode, Config};

/// Moves the APIs from loopback to all addresses if nodes on other machines are registered, as they may be after an upgrade.
pub(super) async fn keep_serving_nodes(
    listeners: ApiListeners,
    config: &Config,
    service: &Service,
) -> Result<ApiListeners, AppError> {
    let nodes = service.nodes.hosts(None).await.unwrap_or_else(|error| {
        tracing::warn!(%error, "Cannot tell if storage nodes on other machines are registered");
        Vec::new()
    });
    if let Some(node) = nodes.iter().find(|node| is_elsewhere(node)) {
        tracing::info!(
            node_id = node.id,
            "Listening on all addresses, because storage nodes on other machines are registered"
        );
        drop(listeners);
        return ApiListeners::bind(config, None);
    }
    tracing::warn!(
        "Only this machine can connect, because there is no configuration file; to serve other machines, create the file config.yaml, which may be empty"
    );
    Ok(listeners)
}

fn is_elsewhere(node: &NodeHosts) -> bool {
    let is_here = |host: &String| is_this_machine(host) || host.parse().is_ok_and(is_own);
    !node.is_removed && !node.hosts.iter().all(is_here)
}

pub(super) fn warn_if_open(config: &Config, open_addresses: &[String]) {
    if open_addresses.is_empty() {
        return;
    }
    tracing::warn!(
        addresses = open_addresses.join(", "),
        allowed_web_pages = config.http.cors_origins.join(", "),
        "Callers at these addresses can change and delete data without credentials; docs/guides/secure-cluster.md explains how to enable TLS and authentication"
    );
    let trusted = &config.auth.trusted_networks;
    if config.auth.mode != AuthMode::Enforce && !trusted.iter().any(|network| network == "*") {
        tracing::warn!(
            trusted_networks = trusted.join(", "),
            "Clients, gateways and new nodes with public addresses are refused, unless they are on the machine of a registered node; to admit them, set auth.trusted_networks"
        );
    }
}
