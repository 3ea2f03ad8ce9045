//! Binds all ports before anything else is opened, because a port in use is the most common startup error.

use std::io;
use std::net::{IpAddr, Ipv4Addr};

use zephyrfs_server::{Listener, listen};

use super::error::AppError;
use crate::config::Config;

/// Listeners of the process.
pub(super) struct Listeners {
    pub(super) apis: ApiListeners,
    /// `None` on a hub, whose site has the health checks.
    pub(super) health: Option<Listener>,
    /// Listener for peers; `None` with a single replica or PostgreSQL.
    pub(super) peers: Option<Listener>,
}

/// Listeners for nodes and clients.
pub(super) struct ApiListeners {
    pub(super) grpc: Listener,
    pub(super) rest: Option<Listener>,
}

/// Actual ports of the listeners. The configured ones can be 0.
#[derive(Debug, Clone, Copy)]
pub(super) struct BoundPorts {
    pub(super) grpc: Option<u16>,
    pub(super) rest: Option<u16>,
    pub(super) health: Option<u16>,
    pub(super) peers: Option<u16>,
}

impl ApiListeners {
    /// `default` is the address of a port whose setting names none; `None` stands for all addresses.
    pub(super) fn bind(config: &Config, default: Option<IpAddr>) -> Result<Self, AppError> {
        let Config { grpc, http, .. } = config;
        let grpc = bind(
            "grpc.port",
            "GRPC_PORT",
            grpc.port,
            grpc.listen_address.or(default),
        )?;
        let rest = if http.enabled {
            Some(bind(
                "http.port",
                "HTTP_PORT",
                http.port,
                http.listen_address.or(default),
            )?)
        } else {
            None
        };
        Ok(Self { grpc, rest })
    }
}

impl Listeners {
    /// Binds all ports. Without a file or network settings, only this machine can reach them.
    pub(super) fn bind(config: &Config, is_for_this_machine: bool) -> Result<Self, AppError> {
        let Config { health, cluster, .. } = config;
        let default = is_for_this_machine.then_some(IpAddr::V4(Ipv4Addr::LOCALHOST));
        let health = bind(
            "health.metrics_port",
            "METRICS_PORT",
            health.metrics_port,
            health.listen_address.or(default),
        )?;
        let apis = ApiListeners::bind(config, default)?;
        let peers = if config.has_peers() {
            Some(bind(
                "cluster.peer_port",
                "PEER_PORT",
                cluster.peer_port,
                cluster.listen_address,
            )?)
        } else {
            None
        };
        Ok(Self {
            apis,
            health: Some(health),
            peers,
        })
    }

    pub(super) fn ports(&self) -> BoundPorts {
        BoundPorts {
            grpc: port_of(&self.apis.grpc),
            rest: self.apis.rest.as_ref().and_then(port_of),
            health: self.health.as_ref().and_then(port_of),
            peers: self.peers.as_ref().and_then(port_of),
        }
    }
}

fn bind(
    key: &'static str,
    variable: &'static str,
    port: u16,
    address: Option<IpAddr>,
) -> Result<Listener, AppError> {
    listen(address, port).map(Listener::from).map_err(|source| {
        if source.kind() == io::ErrorKind::AddrInUse {
            AppError::PortTaken { key, port, variable }
        } else {
            AppError::Listen { key, port, source }
        }
    })
}

fn port_of(listener: &Listener) -> Option<u16> {
    listener.local_addr().ok().map(|address| address.port())
}
