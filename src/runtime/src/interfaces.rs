//! The IP addresses of this machine.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use if_addrs::IfAddr;

/// Starts of the names of bridges for containers and virtual machines. They come and go, and lead to no other machine.
const VIRTUAL: [&str; 6] = ["docker", "br-", "veth", "virbr", "podman", "cni"];

/// Linux's flags for an IPv6 address that is temporary, a duplicate, or deprecated.
const SHORT_LIVED: u32 = 0x01 | 0x08 | 0x20;

/// The addresses at which other machines may reach this one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Interfaces {
    /// IPv4 addresses with their netmasks.
    pub ipv4: Vec<(Ipv4Addr, Ipv4Addr)>,
    /// A global IPv6 address, preferably one that lasts.
    pub ipv6: Option<Ipv6Addr>,
}

impl Interfaces {
    /// Asks the system. The result is empty if a sandbox forbids that.
    pub fn current() -> Self {
        let mut all = if_addrs::get_if_addrs().unwrap_or_else(|error| {
            tracing::debug!(%error, "Cannot list the network interfaces");
            Vec::new()
        });
        all.retain(|one| !one.is_loopback() && !VIRTUAL.iter().any(|start| one.name.starts_with(start)));
        let (mut ipv4, mut global) = (Vec::new(), Vec::new());
        for interface in all {
            match interface.addr {
                IfAddr::V4(address) => ipv4.push((address.ip, address.netmask)),
                IfAddr::V6(address) if matches!(address.ip.octets(), [0x20..=0x3f, ..]) => {
                    global.push(address.ip)
                }
                IfAddr::V6(_) => {}
            }
        }
        if global.len() > 1 {
            // Other systems have no such file.
            let table = std::fs::read_to_string("/proc/net/if_inet6").unwrap_or_default();
            global.sort_by_key(|ip| is_short_lived(*ip, &table));
        }
        Self {
            ipv4,
            ipv6: global.first().copied(),
        }
    }

    /// Returns true if this machine is in the IPv4 subnet of an address.
    pub fn is_in_subnet_of(&self, other: IpAddr) -> bool {
        let IpAddr::V4(other) = other else { return false };
        self.ipv4.iter().any(|(own, mask)| own & mask == other & mask)
    }
}

fn is_short_lived(ip: Ipv6Addr, table: &str) -> bool {
    let digits = format!("{:032x}", ip.to_bits());
    let line = table.lines().find(|line| line.starts_with(&digits));
    let flags = line.and_then(|line| u32::from_str_radix(line.split_whitespace().nth(4)?, 16).ok());
    flags.is_some_and(|flags| flags & SHORT_LIVED != 0)
}

#[cfg(test)]
mod tests {
    use super::is_short_lived;

    #[test]
    fn privacy_addresses_and_old_prefixes_are_short_lived() {
        let table = "20010db8000000000000000000000001 02 40 00 01 eth0\n\
                     20010db8000000000000000000000002 02 40 00 00 eth0\n\
                     20010db8000000000000000000000003 02 40 00 20 eth0\n";
        let found = ["2001:db8::1", "2001:db8::2", "2001:db8::3"]
            .map(|ip| is_short_lived(ip.parse().unwrap(), table));
        assert_eq!(found, [true, false, true]);
    }
}
