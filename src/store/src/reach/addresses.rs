//! The addresses that a joined node may have, and the order in which it registers them.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use zephyrfs_proto::capability::RELAY_PREFIX;
use zephyrfs_proto::coordinator::connectivity;
use zephyrfs_runtime::interfaces::Interfaces;

use crate::node::Profile;

/// Clients try no more than this.
const MAX_ADDRESSES: usize = 8;
const MAX_INTERFACES: usize = 3;

/// What the flags say about the node's address.
#[derive(Debug, Clone)]
pub(crate) struct OwnAddress {
    /// From `--advertise` or `--listen`, or else with the host name.
    pub(crate) url: String,
    pub(crate) is_advertised: bool,
    pub(crate) listening: SocketAddr,
}

/// What the node knows about its place in the network.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Place {
    /// The address that the nearest replica sees.
    pub(super) seen_ip: Option<IpAddr>,
    /// The address that a replica outside the node's network sees.
    pub(super) public_ip: Option<IpAddr>,
    pub(super) interfaces: Interfaces,
    /// Ordered by name.
    pub(super) replica_hosts: Vec<String>,
}

/// Origin of an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Origin {
    /// `--advertise`.
    Chosen,
    /// The coordinator may reach it.
    Found,
    /// It belongs to an interface, and is meant for the neighbours.
    Lan,
    /// It is registered only if the coordinator reaches it.
    HostName,
    /// The relay with this `host:port`.
    Relay(String),
}

/// The result of a handshake at an address. The coordinator makes it, except at a relay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Check {
    /// It succeeded at a public IPv4 address, which all clients can use.
    Public,
    Reached,
    Failed,
    Untested,
}

impl Check {
    pub(super) const fn works(self) -> bool {
        matches!(self, Self::Public | Self::Reached)
    }
}

impl From<Check> for connectivity::Check {
    fn from(check: Check) -> Self {
        match check {
            Check::Public => Self::Public,
            Check::Reached => Self::Reached,
            Check::Failed => Self::Failed,
            Check::Untested => Self::Untested,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Candidate {
    pub(super) url: String,
    pub(super) origin: Origin,
}

impl Candidate {
    pub(super) fn at_relay(relay: &str, port: u16) -> Self {
        let host = relay.rsplit_once(':').map_or(relay, |(host, _)| host);
        Self {
            url: format!("https://{host}:{port}"),
            origin: Origin::Relay(relay.to_owned()),
        }
    }
}

impl OwnAddress {
    pub(super) fn url_at(&self, ip: IpAddr) -> String {
        format!("https://{}", SocketAddr::new(ip, self.listening.port()))
    }

    /// Returns true if no flag names an address.
    pub(super) fn is_open(&self) -> bool {
        !self.is_advertised && self.listening.ip().is_unspecified()
    }

    /// Returns the address to register before any was checked. `seen_ip` is that of the last renewal, if the node has joined.
    pub(crate) fn first_guess(&self, seen_ip: Option<&str>) -> String {
        match seen_ip.and_then(|ip| ip.parse().ok()) {
            Some(ip) if self.is_open() => self.url_at(ip),
            _ => self.url.clone(),
        }
    }

    /// Returns the addresses without a relay, the most promising first.
    pub(super) fn candidates(&self, place: &Place) -> Vec<Candidate> {
        let mut all: Vec<Candidate> = Vec::new();
        let mut add = |url: String, origin| {
            if all.iter().all(|other| other.url != url) {
                all.push(Candidate { url, origin });
            }
        };
        let bound = self.listening.ip();
        if self.is_advertised || bound.is_loopback() {
            add(self.url.clone(), Origin::Chosen);
        } else {
            let global = place
                .interfaces
                .ipv6
                .map(IpAddr::from)
                .filter(|_| bound.is_ipv6());
            // An IPv6 address that a replica sees is usually a temporary one.
            let is_useful = |ip: &IpAddr| ip.is_ipv4() || global.is_none();
            let found = if bound.is_unspecified() {
                [
                    place.public_ip.filter(is_useful),
                    place.seen_ip.filter(is_useful),
                    global,
                ]
            } else {
                [Some(bound), place.public_ip.filter(IpAddr::is_ipv4), None]
            };
            found
                .into_iter()
                .flatten()
                .for_each(|ip| add(self.url_at(ip), Origin::Found));
            // The node is behind the replicas' router, so their name may lead to it too.
            if let Some(host) = place.router_name() {
                add(format!("https://{host}:{}", self.listening.port()), Origin::Found);
            }
        }
        // Otherwise the replicas have named the address that matters. A cluster in a VPN must not leave it.
        let is_on_replica = place.public_ip.is_none() && place.seen_ip.is_some_and(|ip| ip.is_loopback());
        let origin = if is_on_replica { Origin::Found } else { Origin::Lan };
        let ipv4 = place.interfaces.ipv4.iter().map(|(ip, _)| IpAddr::from(*ip));
        for ip in ipv4
            .filter(|ip| bound.is_unspecified() || *ip == bound)
            .take(MAX_INTERFACES)
        {
            add(self.url_at(ip), origin.clone());
        }
        all
    }
}

impl Place {
    fn router_name(&self) -> Option<&String> {
        let is_near = |ip: IpAddr| ip.is_loopback() || self.interfaces.is_in_subnet_of(ip);
        let mut hosts = self.replica_hosts.iter().filter(|_| self.public_ip.is_none());
        hosts.find(|host| *host != "localhost" && !host.starts_with('[') && !host.parse().is_ok_and(is_near))
    }
}

/// Returns the addresses to register, each with its check. Older clients use only the first one.
pub(super) fn rank(candidates: Vec<Candidate>, checks: &BTreeMap<String, Check>) -> Vec<(Candidate, Check)> {
    let with_check = |candidate: Candidate| {
        let check = match candidate.origin {
            Origin::Lan => Check::Untested,
            Origin::HostName => checks
                .get(&candidate.url)
                .copied()
                .filter(|check| check.works())?,
            Origin::Chosen | Origin::Found | Origin::Relay(_) => *checks.get(&candidate.url)?,
        };
        Some((candidate, check))
    };
    let mut ranked: Vec<_> = candidates.into_iter().filter_map(with_check).collect();
    ranked.sort_by_key(|(candidate, check)| match (&candidate.origin, check) {
        (Origin::Relay(_), Check::Public) => 1,
        (Origin::Relay(_), _) => 3,
        (Origin::Chosen, Check::Reached) | (_, Check::Public) => 0,
        (Origin::Chosen, _) | (_, Check::Reached) => 2,
        (_, Check::Failed | Check::Untested) => 4,
    });
    ranked.truncate(MAX_ADDRESSES);
    ranked
}

/// Replaces the addresses of a profile, and all that describes them.
pub(super) fn describe(profile: &mut Profile, ranked: &[(Candidate, Check)], public_ip: Option<IpAddr>) {
    profile.addresses = ranked
        .iter()
        .map(|(candidate, _)| candidate.url.clone())
        .collect();
    profile.checks = ranked.iter().map(|(_, check)| (*check).into()).collect();
    profile.public_ip = public_ip;
    let capabilities = &mut profile.capabilities;
    capabilities.retain(|key, _| !key.starts_with(RELAY_PREFIX));
    for (position, (candidate, _)) in ranked.iter().enumerate() {
        if let Origin::Relay(relay) = &candidate.origin {
            capabilities.insert(format!("{RELAY_PREFIX}{position}"), relay.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the hosts that a node registers, if only the listed ones answer.
    fn registered(advertised: Option<&str>, public_ip: &str, answers: &[(&str, Check)]) -> String {
        let own = OwnAddress {
            url: format!("https://{}:1", advertised.unwrap_or("name")),
            is_advertised: advertised.is_some(),
            listening: "[::]:1".parse().unwrap(),
        };
        let place = Place {
            seen_ip: Some(public_ip.parse().unwrap_or([10, 0, 0, 2].into())),
            public_ip: public_ip.parse().ok(),
            interfaces: Interfaces {
                ipv4: vec![([10, 0, 0, 2].into(), [255, 0, 0, 0].into())],
                ipv6: "2001:db8::2".parse().ok(),
            },
            replica_hosts: vec!["home.example".to_owned()],
        };
        let mut candidates = own.candidates(&place);
        candidates.push(Candidate::at_relay("relay:9400", 1));
        let mut checks: BTreeMap<_, _> = candidates
            .iter()
            .map(|one| (one.url.clone(), Check::Failed))
            .collect();
        checks.extend(
            answers
                .iter()
                .map(|(host, check)| (format!("https://{host}:1"), *check)),
        );
        let urls: String = rank(candidates, &checks)
            .into_iter()
            .map(|(one, _)| one.url)
            .collect();
        urls.replace("https://", "").replace(":1", " ").trim().to_owned()
    }

    #[test]
    fn relay_goes_before_an_address_that_needs_ipv6() {
        let answers = [("relay", Check::Public), ("[2001:db8::2]", Check::Reached)];
        assert_eq!(
            registered(None, "203.0.113.1", &answers),
            "relay [2001:db8::2] 203.0.113.1 10.0.0.2"
        );
    }

    #[test]
    fn node_beside_the_replicas_offers_the_name_of_their_router() {
        let answers = [("10.0.0.2", Check::Reached), ("home.example", Check::Public)];
        assert_eq!(
            registered(None, "", &answers),
            "home.example 10.0.0.2 relay [2001:db8::2]"
        );
    }

    #[test]
    fn advertised_address_stays_first_without_hairpin_nat() {
        assert_eq!(
            registered(Some("mine"), "", &[("10.0.0.2", Check::Reached)]),
            "mine relay 10.0.0.2"
        );
    }
}
