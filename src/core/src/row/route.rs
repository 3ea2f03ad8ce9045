//! The addresses of a node, with the evidence about each of them.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};

use serde::{Deserialize, Serialize};

use super::capability::JOINED;
use super::{NodeRow, Sighting};

/// The network that a machine is in. Machines at one site share a router.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Site {
    /// The private network of the replicas.
    Internal,
    /// The network with this public IPv4 address or IPv6 prefix.
    External(IpAddr),
}

impl Site {
    /// Returns the site of a machine that a replica sees at this address.
    pub fn of(ip: IpAddr) -> Self {
        match ip.to_canonical() {
            ip if is_private(ip) => Self::Internal,
            ip @ IpAddr::V4(_) => Self::External(ip),
            IpAddr::V6(ip) => Self::External(Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into()),
        }
    }
}

/// Returns true if an address means different machines in different networks.
pub fn is_private(ip: IpAddr) -> bool {
    match ip.to_canonical() {
        IpAddr::V4(ip) => {
            let is_carrier_nat = matches!(ip.octets(), [100, 64..=127, ..]);
            ip.is_private() || ip.is_loopback() || ip.is_link_local() || ip.is_unspecified() || is_carrier_nat
        }
        IpAddr::V6(ip) => {
            ip.is_unique_local() || ip.is_loopback() || ip.is_unicast_link_local() || ip.is_unspecified()
        }
    }
}

/// Returns true if clients begin a connection to this address with a TLS handshake.
pub fn is_encrypted(address: &str) -> bool {
    address
        .get(..8)
        .is_some_and(|scheme| scheme.eq_ignore_ascii_case("https://"))
}

/// The result of a handshake at an address, as the node reports it. The coordinator makes it, or at a relay the node itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Check {
    /// It succeeded, and the host has a public IPv4 address.
    Public,
    /// It succeeded at a private or an IPv6 address.
    Reached,
    /// It failed.
    Failed,
    /// There was none.
    Untested,
}

/// A node's own account of its addresses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Routing {
    /// The check of each address, in their order; `None` if the node has none made.
    pub checks: Option<Vec<Check>>,
    /// The IP address from which it connects, unless the replicas see a private one.
    pub public_ip: Option<IpAddr>,
    /// The `host:port` of each relay, by the position of the address that belongs to it.
    pub relays: BTreeMap<usize, String>,
}

/// One address of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Route<'n> {
    /// The address.
    pub address: &'n str,
    /// The relay that it belongs to.
    pub relay: Option<&'n str>,
    /// The result of the last handshake.
    pub check: Check,
    /// A witness that has read a copy there.
    pub sighting: Option<Sighting>,
}

impl Route<'_> {
    fn authority(&self) -> &str {
        let rest = self
            .address
            .split_once("://")
            .map_or(self.address, |(_, rest)| rest);
        rest.split_once('/').map_or(rest, |(authority, _)| authority)
    }

    /// Returns true if the address has this `host:port`.
    pub fn is_at(&self, dialed: &str) -> bool {
        matches!(dialed.strip_prefix(self.authority()), Some("" | ":443"))
    }

    /// Returns `None` if the address has a host name.
    fn ip(&self) -> Option<IpAddr> {
        let rest = self.authority();
        let host = match rest.strip_prefix('[') {
            Some(bracketed) => bracketed.split(']').next(),
            None => rest.split(':').next(),
        };
        host?.parse().ok()
    }

    /// Returns true if the address works only within a private network.
    pub fn is_private(&self) -> bool {
        self.ip().is_some_and(is_private)
    }

    /// Returns true if the address works only on the node's own machine.
    pub fn is_loopback(&self) -> bool {
        self.ip().is_some_and(|ip| ip.is_loopback()) || self.authority().starts_with("localhost:")
    }

    /// Returns true if clients need IPv6 for the address.
    pub fn is_ipv6(&self) -> bool {
        self.ip().is_some_and(|ip| ip.is_ipv6())
    }

    /// Returns true if a witness at another site has read a copy there.
    pub fn is_read_from_outside(&self) -> bool {
        self.sighting.is_some_and(|sighting| sighting.is_outside)
    }

    /// Returns true if the address is known to work from outside the node's site.
    fn is_proven(&self) -> bool {
        self.check == Check::Public || self.is_read_from_outside()
    }
}

/// The addresses of a node for one caller.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Directions<'n> {
    /// Those to try, the most promising first.
    pub addresses: Vec<&'n str>,
    /// Private ones. The caller tries one only if it is in that subnet, and then first.
    pub local: Vec<&'n str>,
}

impl NodeRow {
    /// Returns true if the node says where it is, and which of its addresses work.
    pub fn reports_routes(&self) -> bool {
        self.routing.checks.is_some() && self.kind().verifies()
    }

    /// Returns true if the node has joined with an invitation, so that TLS proves its id at any address.
    pub fn has_joined(&self) -> bool {
        self.capabilities.contains_key(JOINED)
    }

    /// Returns the addresses that clients may get. A volunteer must not send them to another machine without TLS.
    pub fn client_addresses(&self) -> &[String] {
        if self.has_joined() && !self.addresses.iter().all(|address| is_encrypted(address)) {
            return &[];
        }
        &self.addresses
    }

    /// Returns the address for clients that know only one; empty if there is none.
    pub fn client_address(&self) -> &str {
        self.client_addresses().first().map_or("", String::as_str)
    }

    /// Returns the addresses in the order in which they were registered.
    pub fn routes(&self) -> impl Iterator<Item = Route<'_>> {
        let checks = self.routing.checks.as_deref().unwrap_or_default();
        let addresses = self.client_addresses().iter().enumerate();
        addresses.map(move |(position, address)| Route {
            address,
            relay: self.routing.relays.get(&position).map(String::as_str),
            check: checks.get(position).copied().unwrap_or(Check::Untested),
            sighting: self.reach.sightings.get(position).copied().flatten(),
        })
    }

    /// Returns the node's site; `None` if it has only told its host name.
    pub fn site(&self) -> Option<Site> {
        if !self.reports_routes() {
            return self.routes().next()?.ip().map(Site::of);
        }
        Some(self.routing.public_ip.map_or(Site::Internal, Site::of))
    }

    /// Returns true if a read by this node shows that `other` can be reached from outside its site.
    pub fn is_outsider_to(&self, other: &Self) -> bool {
        if !self.reports_routes() && !other.reports_routes() {
            return false;
        }
        match (self.site(), other.site()) {
            (Some(own), Some(its)) => own != its,
            // The operator's own nodes advertise their host names.
            (Some(own), None) => own != Site::Internal,
            (None, _) => false,
        }
    }

    /// Returns true if a caller at a site probably reaches the node through a relay. It may lack IPv6.
    pub fn is_relayed_for(&self, caller: Option<Site>) -> bool {
        let is_neighbour = caller.is_some() && caller == self.site();
        let has_relay = self.routes().any(|route| route.relay.is_some());
        let is_direct = |route: Route<'_>| route.relay.is_none() && !route.is_ipv6() && route.is_proven();
        has_relay && !is_neighbour && !self.routes().any(is_direct)
    }

    /// Orders the addresses for a caller at a site.
    pub fn directions(&self, caller: Option<Site>) -> Directions<'_> {
        // A caller in a container has a subnet of its own, but reaches the LAN of its machine.
        let is_neighbour = caller.is_some() && caller == self.site();
        let mut routes: Vec<_> = self.routes().collect();
        let has_ipv4 = routes.iter().any(|route| !route.is_ipv6() && route.is_proven());
        routes.sort_by_key(|route| {
            // Otherwise witnesses would never find out whether IPv4 works too.
            let is_postponed = route.is_ipv6() && !has_ipv4;
            let has_failed = route.check == Check::Failed && !route.is_proven();
            (
                is_postponed,
                has_failed,
                route.relay.is_some(),
                route.is_private() != is_neighbour,
            )
        });
        let mut directions = Directions::default();
        for route in routes {
            let is_local = route.is_private() && route.relay.is_none();
            if is_local {
                directions.local.push(route.address);
            }
            // The first address may be that of a VPN.
            if !is_local || is_neighbour || route.address == self.first_address() {
                directions.addresses.push(route.address);
            }
        }
        directions
    }
}
