//! The networks that callers come from.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use if_addrs::IfAddr;
use ipnet::IpNet;
use parking_lot::Mutex;

/// Time for which the machine's subnets are remembered. A laptop moves, and providers change IPv6 prefixes.
const MAX_AGE: Duration = Duration::from_secs(5);

/// Shorter prefixes, which some tunnels have, describe a route to the internet instead of a subnet.
const MIN_IPV4_PREFIX: u8 = 8;
const MIN_IPV6_PREFIX: u8 = 48;

/// The addresses of all interfaces with their prefixes, and the time at which they were read.
static INTERFACES: Mutex<Option<(Instant, Vec<IpNet>)>> = Mutex::new(None);

/// A list of networks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Networks(Vec<IpNet>);

impl Networks {
    /// Parses addresses, networks such as `192.0.2.0/24`, and `*` for all. Returns `None` if an item is invalid.
    pub fn parse(items: &[String]) -> Option<Self> {
        let mut networks = Vec::new();
        for item in items {
            if item == "*" {
                networks.push("0.0.0.0/0".parse().ok()?);
                networks.push("::/0".parse().ok()?);
            } else if let Ok(address) = item.parse::<IpAddr>() {
                networks.push(address.to_canonical().into());
            } else {
                networks.push(item.parse().ok()?);
            }
        }
        Some(Self(networks))
    }

    /// Returns true if one of the networks has this address.
    pub fn contains(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.0.iter().any(|network| network.contains(&address))
    }
}

/// Returns true unless a caller with this address comes from the internet: the address is not routed there, or it is in a
/// subnet of this machine.
pub fn is_nearby(address: IpAddr) -> bool {
    let address = address.to_canonical();
    is_unrouted(address) || any_interface(|own| is_subnet(own) && own.contains(&address))
}

/// Returns true for the addresses of this machine.
pub fn is_own(address: IpAddr) -> bool {
    let address = address.to_canonical();
    address.is_loopback() || any_interface(|own| own.addr() == address)
}

fn is_unrouted(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(ip) => {
            // VPNs use the shared range, and some Kubernetes clusters the reserved one.
            let is_shared_or_reserved = matches!(ip.octets(), [100, 64..=127, ..] | [240..=255, ..]);
            ip.is_private() || ip.is_loopback() || ip.is_link_local() || is_shared_or_reserved
        }
        IpAddr::V6(ip) => ip.is_unique_local() || ip.is_loopback() || ip.is_unicast_link_local(),
    }
}

fn is_subnet(network: &IpNet) -> bool {
    match network {
        IpNet::V4(network) => network.prefix_len() >= MIN_IPV4_PREFIX,
        IpNet::V6(network) => network.prefix_len() >= MIN_IPV6_PREFIX,
    }
}

fn any_interface(condition: impl Fn(&IpNet) -> bool) -> bool {
    let mut known = INTERFACES.lock();
    known.take_if(|(read_at, _)| read_at.elapsed() >= MAX_AGE);
    let (_, interfaces) = known.get_or_insert_with(|| (Instant::now(), read_interfaces()));
    interfaces.iter().any(condition)
}

/// The result is empty if a sandbox forbids the question.
fn read_interfaces() -> Vec<IpNet> {
    let all = if_addrs::get_if_addrs().unwrap_or_else(|error| {
        tracing::debug!(%error, "Cannot list the network interfaces");
        Vec::new()
    });
    let networks = all.into_iter().filter_map(|interface| match interface.addr {
        IfAddr::V4(address) => IpNet::new(address.ip.into(), address.prefixlen).ok(),
        IfAddr::V6(address) => IpNet::new(address.ip.into(), address.prefixlen).ok(),
    });
    networks.collect()
}

#[cfg(test)]
mod tests {
    use super::{Networks, is_unrouted};

    #[test]
    fn private_and_shared_addresses_are_not_public() {
        for address in [
            "10.1.2.3",
            "172.17.0.1",
            "100.64.0.1",
            "100.127.255.255",
            "fd00::1",
            "::1",
        ] {
            assert!(is_unrouted(address.parse().unwrap()), "{address}");
        }
        for address in [
            "100.63.0.1",
            "100.128.0.1",
            "172.32.0.1",
            "203.0.113.1",
            "2001:db8::1",
        ] {
            assert!(!is_unrouted(address.parse().unwrap()), "{address}");
        }
    }

    #[test]
    fn list_has_addresses_networks_or_everything() {
        let parse = |text: &str| Networks::parse(&text.split(',').map(str::to_owned).collect::<Vec<_>>());
        let listed = parse("192.0.2.7,203.0.113.9/24,2001:db8:1::/48").unwrap();
        for (address, is_listed) in [
            ("192.0.2.7", true),
            ("192.0.2.8", false),
            ("::ffff:203.0.113.200", true),
            ("2001:db8:1:2::3", true),
            ("2001:db8:2::3", false),
        ] {
            let address = address.parse().unwrap();
            assert_eq!(listed.contains(address), is_listed, "{address}");
            assert!(parse("*").unwrap().contains(address), "{address}");
        }
        for wrong in ["", "home.example", "192.0.2.0/33", "192.0.2.1:80"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
