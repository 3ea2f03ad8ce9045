//! The addresses that a node reaches without its owner's line. In doubt, an address is outside.

use std::net::{IpAddr, Ipv4Addr};

use procfs_core::FromRead as _;
use procfs_core::net::{RouteEntries, RouteEntry};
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
        let routes = RouteEntries::from_file("/proc/net/route").map_or(Vec::new(), |table| table.0);
        Self::of(&routes, Interfaces::current().ipv4)
    }

    pub(super) fn of(routes: &[RouteEntry], mut subnets: Vec<(Ipv4Addr, Ipv4Addr)>) -> Self {
        let is_default =
            |route: &&RouteEntry| route.destination.is_unspecified() && route.mask.is_unspecified();
        let routers: Vec<_> = routes
            .iter()
            .filter(is_default)
            .map(|route| route.gateway)
            .collect();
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
