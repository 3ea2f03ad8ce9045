//! Converts the flags to the settings of the node and of its HTTP server.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};

use axum::http::Uri;
use zephyrfs_proto::capability;
use zephyrfs_server::http::ServerOptions;
use zephyrfs_tls::{Acceptor, Certificates, Port};

use crate::args::Args;
use crate::{Limits, Settings};

/// Range of the limit on open connections.
const MAX_CONNECTIONS: usize = 1_024;
const MIN_CONNECTIONS: usize = 8;

/// File descriptors for disk threads, tasks and the connections to coordinators.
const RESERVED_DESCRIPTORS: usize = 128;

/// Size of the buffers of a connection in bytes. Larger ones save time with large chunks.
const BUFFER_SIZE: usize = 128 << 10;

/// Returns the settings of a node that others reach at `address`.
pub(super) fn node(args: &Args, address: String) -> Settings {
    Settings {
        id: args.id.clone(),
        data: args.data.clone(),
        max_size: args.max_size,
        scrub: args.scrub,
        disk_timeout: args.disk_timeout,
        addresses: vec![address],
        capabilities: capabilities(args),
        heartbeat: args.heartbeat,
        limits: Limits {
            away_for: args.away_for,
            upload_rate: args.upload_rate,
            download_rate: args.download_rate,
            monthly_traffic: args.monthly_traffic,
            ..Limits::default()
        },
    }
}

pub(super) fn server(certificates: Option<Certificates>) -> ServerOptions {
    let tls = match certificates {
        Some(certificates) => Acceptor::encrypted(Port::Http, certificates, false),
        None => Acceptor::plain(Port::Http),
    };
    ServerOptions {
        tls,
        max_connections: connection_limit(),
        buffer_size: BUFFER_SIZE,
        ..ServerOptions::named("chunks")
    }
}

/// Each connection needs a descriptor for itself, and one for its chunk.
fn connection_limit() -> usize {
    let descriptors = zephyrfs_runtime::files::descriptor_limit();
    (descriptors.saturating_sub(RESERVED_DESCRIPTORS) / 2).clamp(MIN_CONNECTIONS, MAX_CONNECTIONS)
}

/// Returns true if the coordinators are on loopback without TLS, and no option suggests that other machines use the node.
pub(super) fn is_for_this_machine(args: &Args) -> bool {
    let is_plain_loopback = |coordinator: &Uri| {
        let host = coordinator.host().unwrap_or_default();
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        let is_loopback = host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|ip| ip.is_loopback());
        is_loopback && coordinator.scheme_str() == Some("http")
    };
    let is_meant_for_others = args.join.is_some() || args.advertise.is_some() || args.access.is_some();
    !is_meant_for_others && args.coordinator.iter().all(is_plain_loopback)
}

/// Returns the URL at which others reach this node.
pub(super) fn own_url(args: &Args, listening: SocketAddr, is_encrypted: bool) -> String {
    let scheme = if is_encrypted { "https" } else { "http" };
    match &args.advertise {
        Some(address) if address.contains("://") => address.clone(),
        Some(address) => format!("{scheme}://{address}"),
        None if listening.ip().is_unspecified() => format!("{scheme}://{}:{}", host_name(), listening.port()),
        None => format!("{scheme}://{listening}"),
    }
}

fn capabilities(args: &Args) -> HashMap<String, String> {
    let host = args.host.clone().unwrap_or_else(host_name);
    let domains = [
        (capability::REGION, args.region.clone()),
        (capability::ZONE, args.zone.clone()),
        (capability::RACK, args.rack.clone()),
        (capability::HOST, Some(host)),
        (capability::RELEASE, Some(env!("CARGO_PKG_VERSION").to_owned())),
        (capability::CHUNKS_HTTP, Some("1".to_owned())),
        (capability::FOLLOWS, Some("1".to_owned())),
        (capability::FOLLOWS_CHANGES, Some("1".to_owned())),
        (capability::TICKETS, Some("1".to_owned())),
        (capability::TICKET_SIZES, Some("1".to_owned())),
        (capability::TICKET_TREES, Some("1".to_owned())),
    ];
    let named = domains
        .into_iter()
        .filter_map(|(key, value)| Some((key.to_owned(), value?)));
    named.collect()
}

fn host_name() -> String {
    gethostname::gethostname().to_string_lossy().into_owned()
}
