//! Which nodes can clients outside their sites reach?
//!
//! Two nodes behind one closed router read from each other, so audits alone would find nothing wrong with them.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use crate::NodeMap;
use crate::copies::{NodeLiveness, NodeLookup as _};
use crate::id::NodeId;
use crate::row::route::{Check, Route, Site};
use crate::row::{Cause, NodeRow};

/// Whether clients outside a node's site reach it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Exposure {
    /// They do, or the network has no such clients.
    Direct,
    /// They do while one of these relays runs.
    Relayed(BTreeSet<String>),
    /// Only those with IPv6 are known to.
    OnlyIpv6,
    /// Nothing shows that they do.
    Unproven,
    /// Witnesses at other sites keep failing, and the coordinator has not reached it at a public address either.
    Closed,
}

impl Exposure {
    /// Returns true if the node's copies must not be promised to all clients.
    pub const fn is_local(&self) -> bool {
        matches!(self, Self::OnlyIpv6 | Self::Unproven | Self::Closed)
    }
}

/// The exposure of all running nodes.
#[derive(Debug, Default)]
pub struct Sites {
    /// Without the direct ones.
    exposures: BTreeMap<NodeId, Exposure>,
}

impl Sites {
    pub(crate) fn of(nodes: &NodeMap) -> Self {
        let mut sites = Self::default();
        let registered = || nodes.nodes().filter(|node| !node.row.is_removed());
        if !registered().any(|node| node.row.reports_routes()) {
            return sites;
        }
        let external = |node: NodeLiveness<'_>| match node.row.site() {
            Some(Site::External(ip)) => Some(ip),
            Some(Site::Internal) | None => None,
        };
        let public_ips: Vec<IpAddr> = registered().filter_map(external).collect();
        let has_public_node = registered().any(|node| is_confirmed(node.row));
        // The nodes are in the private network of the replicas, or they all advertise their addresses in one LAN.
        let is_one_lan = public_ips.is_empty()
            || public_ips.iter().all(|ip| *ip == public_ips[0])
                && registered().all(|node| advertises_lan(node.row));
        if is_one_lan && !has_public_node {
            return sites;
        }
        let needs_ipv4 = has_public_node || public_ips.iter().any(IpAddr::is_ipv4);
        for node in registered().filter(|node| node.row.serves_reads() && node.row.kind().can_be_verified()) {
            let exposure = exposure_of(node.row, needs_ipv4, nodes);
            if exposure != Exposure::Direct {
                sites.exposures.insert(node.id.clone(), exposure);
            }
        }
        sites
    }

    /// Returns the exposure of a running node.
    pub fn exposure(&self, id: &NodeId) -> &Exposure {
        self.exposures.get(id).unwrap_or(&Exposure::Direct)
    }

    /// Returns the nodes that have no direct address, each with its relays.
    pub fn relayed(&self) -> impl Iterator<Item = (&NodeId, &BTreeSet<String>)> {
        self.exposures.iter().filter_map(|(id, exposure)| match exposure {
            Exposure::Relayed(relays) => Some((id, relays)),
            _ => None,
        })
    }

    /// Returns the closed nodes that must get no chunks, and whose copies must be replaced.
    ///
    /// If too few other nodes could take their place, the nodes of a site that works by itself stay in use for its own clients.
    pub fn to_confine(&self, nodes: &NodeMap, replication_factor: usize) -> BTreeSet<&NodeId> {
        let mut by_site = BTreeMap::<_, Vec<&NodeId>>::new();
        for (id, exposure) in &self.exposures {
            if exposure.is_local() {
                by_site
                    .entry(nodes.node(id).and_then(NodeRow::site))
                    .or_default()
                    .push(id);
            }
        }
        let others = nodes
            .nodes()
            .filter(|node| node.row.keeps_copies() && !nodes.is_local(node.id));
        if others.take(replication_factor).count() < replication_factor {
            by_site.retain(|site, ids| ids.len() == 1 && *site != Some(Site::Internal));
        }
        let local = by_site.into_values().flatten();
        local
            .filter(|id| *self.exposure(id) == Exposure::Closed)
            .collect()
    }
}

fn advertises_lan(node: &NodeRow) -> bool {
    let is_beside_replicas = node.reports_routes() && node.site() == Some(Site::Internal);
    !is_beside_replicas && node.routes().next().is_some_and(|first| first.is_private())
}

fn is_confirmed(node: &NodeRow) -> bool {
    node.routes().any(|route| route.check == Check::Public)
}

/// Returns true if a witness must fail whatever the node's router does, because it has only IPv6 and the node has none.
fn lacks_ipv4_for(witness: &NodeRow, node: &NodeRow) -> bool {
    let has_only_ipv6 = matches!(witness.site(), Some(Site::External(IpAddr::V6(_))));
    has_only_ipv6 && is_confirmed(node) && !node.routes().any(|route| route.is_ipv6())
}

/// Returns true if a witness at another site keeps failing to reach the node.
fn do_outsiders_fail(node: &NodeRow, nodes: &NodeMap) -> bool {
    nodes.witnesses().complaints(node).any(|(witness, complaint)| {
        let is_outsider = nodes
            .node(witness)
            .is_some_and(|witness| witness.is_outsider_to(node) && !lacks_ipv4_for(witness, node));
        is_outsider && complaint.is_lasting() && complaint.cause != Cause::Content
    })
}

/// Returns true if the coordinator checks no address of an external node. They all count until witnesses fail.
fn is_presumed_open(node: &NodeRow) -> bool {
    !node.reports_routes() && node.site() != Some(Site::Internal)
}

/// Returns true if a witness or the coordinator has reached an address from outside.
fn was_reached(route: &Route<'_>) -> bool {
    let is_public_ipv6 = route.check == Check::Reached && route.is_ipv6() && !route.is_private();
    route.is_read_from_outside() || route.check == Check::Public || is_public_ipv6
}

/// Returns true if a running witness at another site reads at a public address. One that has stopped cannot take its sighting back.
fn is_still_read(route: &Route<'_>, nodes: &NodeMap) -> bool {
    let has_running_witness = route
        .sighting
        .is_some_and(|seen| nodes.witnesses().is_running(seen.witness));
    has_running_witness && route.is_read_from_outside() && !route.is_private()
}

fn exposure_of(node: &NodeRow, needs_ipv4: bool, nodes: &NodeMap) -> Exposure {
    if !do_outsiders_fail(node, nodes) {
        let is_presumed = is_presumed_open(node);
        let working = node.routes().filter(|route| is_presumed || was_reached(route));
        return exposure_through(working.collect(), needs_ipv4).unwrap_or(Exposure::Unproven);
    }

    // The coordinator may be behind the same firewall, so only witnesses count against witnesses.
    let working = node.routes().filter(|route| is_still_read(route, nodes));
    if let Some(exposure) = exposure_through(working.collect(), needs_ipv4) {
        return exposure;
    }
    let was_read = node.routes().any(|route| route.is_read_from_outside());
    if was_read || is_confirmed(node) || is_presumed_open(node) {
        Exposure::Unproven
    } else {
        Exposure::Closed
    }
}

/// Returns the exposure of a node at which these addresses work; `None` if there are none.
fn exposure_through(mut working: Vec<Route<'_>>, needs_ipv4: bool) -> Option<Exposure> {
    if working.is_empty() {
        return None;
    }
    if needs_ipv4 {
        working.retain(|route| !route.is_ipv6());
    }
    if working.is_empty() {
        return Some(Exposure::OnlyIpv6);
    }
    if working.iter().any(|route| route.relay.is_none()) {
        return Some(Exposure::Direct);
    }
    let relays = working.iter().filter_map(|route| route.relay);
    Some(Exposure::Relayed(relays.map(str::to_owned).collect()))
}

/// Says what to change so that all clients reach a node directly; `None` if they do.
pub fn advice(node: &NodeRow, exposure: &Exposure) -> Option<&'static str> {
    let has_relay = node.routes().any(|route| route.relay.is_some());
    Some(match exposure {
        Exposure::Direct if node.is_unreachable() => {
            "other nodes cannot read from it; check its --advertise, its firewall and the forwarding in its router"
        }
        Exposure::Direct => return None,
        Exposure::Relayed(_) => {
            "its traffic passes through a relay; to make it direct, forward its port in its router"
        }
        _ if has_relay => {
            "no machine outside has reached it through its relay; check that grpc.relays names a public host, \
             and that the relay's firewall admits clients"
        }
        Exposure::OnlyIpv6 => {
            "clients without IPv6 cannot reach it; forward its port for IPv4 in its router, or start `gateway relay`"
        }
        _ if !node.reports_routes() => {
            "its one address may work only in its network; forward its port in its router and set --advertise, or let a current \
             `store` join with an invitation"
        }
        Exposure::Unproven | Exposure::Closed => {
            "no machine outside its network has reached it; forward its port in its router and open it in its \
             firewall (a second node in a home needs another port in --listen), or start `gateway relay`. If a \
             relay should serve it, see the log of that relay"
        }
    })
}
