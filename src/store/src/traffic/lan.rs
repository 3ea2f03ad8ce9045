//! The addresses that a node reaches without its owner's line. In doubt, an address is outside.

use std::net::{IpAddr, Ipv4Addr};

use zephyrfs_runtime::interfaces::Interfaces;

/// The private IPv4 subnets that have a default router. Other private subnets may be tunnels over the line.
#[derive(Debug, Clone, Default)]
pub(crate) struct Lan {
    /// This machine's addresses with their netmasks.
    subnets: Vec<(Ipv4Addr, Ipv4Addr)>,
    routers: Vec<Ipv4Addr>,
}

impl Lan {
    /// Asks the system. Only Linux has the table of routes, so other systems have no LAN.
    pub(crate) fn current() -> Self {
        let routes = std::fs::read_to_string("/proc/net/route").unwrap_or_default();
        Self::of(&routes, Interfaces::current().ipv4)
    }

    pub(super) fn of(routes: &str, mut subnets: Vec<(Ipv4Addr, Ipv4Addr)>) -> Self {
        let routers: Vec<_> = routes.lines().filter_map(default_router).collect();
        subnets.retain(|(own, mask)| {
            own.is_private() && routers.iter().any(|router| router & mask == own & mask)
        });
        Self { subnets, routers }
    }

    /// A router or a proxy on this machine may put its own address on connections from outside.
    pub(super) fn contains(&self, ip: IpAddr) -> bool {
        let IpAddr::V4(ip) = ip.to_canonical() else {
            return false;
        };
        let may_forward = self.routers.contains(&ip) || self.subnets.iter().any(|(own, _)| *own == ip);
        !may_forward && self.subnets.iter().any(|(own, mask)| own & mask == ip & mask)
    }
}

/// Reads a line of `/proc/net/route`.
fn default_router(line: &str) -> Option<Ipv4Addr> {
    let fields: Vec<_> = line.split_whitespace().collect();
    let [_, "00000000", router, _, _, _, _, "00000000", ..] = fields[..] else {
        return None;
    };
    Some(u32::from_str_radix(router, 16).ok()?.to_ne_bytes().into())
}
