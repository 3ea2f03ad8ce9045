//! Addresses of the replicas of a cluster. Either all replicas use the loopback address with different ports, or each
//! has its own network namespace, so that the links between them can be cut.

mod links;
mod namespaces;
mod slot;

use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::{Path, PathBuf};

pub use links::FaultyLinks;
use namespaces::Namespaces;
use slot::Slot;

use crate::endpoints::Endpoints;

/// Ports for another program. A port that the system has chosen and released again could go to any process before the program binds it.
pub struct ReservedPorts(Slot);

impl ReservedPorts {
    /// Reserves ports until the value is dropped.
    pub fn acquire() -> Self {
        Self(Slot::acquire(Namespaces::remove_leftovers))
    }

    /// Returns the first `N` ports.
    pub fn first<const N: usize>(&self) -> [u16; N] {
        let mut ports = self.0.ports();
        std::array::from_fn(|_| ports.next().unwrap_or_default())
    }
}

/// The default ports, used when every replica has its own address.
const PORTS: Ports = Ports {
    grpc: 8080,
    rest: 8090,
    health: 8091,
    peer: 8092,
};

/// Host number of the first replica in the network of a slot.
const FIRST_HOST: u8 = 10;

/// Each replica can switch between this many addresses.
const ADDRESSES_PER_REPLICA: usize = 2;

#[derive(Clone, Copy)]
struct Ports {
    grpc: u16,
    rest: u16,
    health: u16,
    peer: u16,
}

/// The network of one cluster and its slot of machine-wide resources. Dropping it cleans up everything.
pub(crate) struct Network {
    /// Replica names, each with the index of its current address.
    replicas: Vec<(String, usize)>,
    links: Option<FaultyLinks>,
    /// The last field, since fields drop in order: the slot must stay locked until its resources are gone.
    slot: Slot,
}

impl Network {
    /// Puts all replicas on the loopback address with different ports.
    pub(crate) fn on_loopback(names: &[String]) -> Self {
        let slot = Slot::acquire(Namespaces::remove_leftovers);
        Self::with(names, slot, None)
    }

    /// Gives each replica its own address and links that can be cut.
    ///
    /// # Panics
    /// If root or iproute2 is missing. The message says what to install.
    #[allow(clippy::panic, reason = "a test without its network fails")]
    pub(crate) fn with_links(names: &[String]) -> Self {
        let slot = Slot::acquire(Namespaces::remove_leftovers);
        let addresses: Vec<_> = (0..names.len())
            .map(|number| host_address(&slot, number, 0))
            .collect();
        let addresses: Vec<_> = names.iter().cloned().zip(addresses).collect();
        let namespaces =
            Namespaces::create(slot.number(), &addresses).unwrap_or_else(|error| panic!("{error}"));
        Self::with(names, slot, Some(FaultyLinks::new(namespaces, addresses)))
    }

    fn with(names: &[String], slot: Slot, links: Option<FaultyLinks>) -> Self {
        Self {
            replicas: names.iter().map(|name| (name.clone(), 0)).collect(),
            links,
            slot,
        }
    }

    /// Returns the endpoints that a replica's clients use.
    pub(crate) fn endpoints(&self, replica: &str) -> Endpoints {
        let (host, ports) = self.current_address(replica);
        let Ports {
            grpc, rest, health, ..
        } = ports;
        Endpoints {
            host,
            grpc,
            rest,
            health,
        }
    }

    /// Returns the address that a replica's peers use.
    pub(crate) fn peer_address(&self, replica: &str) -> SocketAddrV4 {
        let (host, ports) = self.current_address(replica);
        SocketAddrV4::new(host, ports.peer)
    }

    /// Returns the initial peer addresses of all replicas.
    pub(crate) fn first_peer_addresses(&self) -> Vec<SocketAddrV4> {
        let first = |number| {
            let (host, ports) = self.address_of(number, 0);
            SocketAddrV4::new(host, ports.peer)
        };
        (0..self.replicas.len()).map(first).collect()
    }

    /// Returns the command prefix that runs a program in a replica's namespace; empty on loopback.
    pub(crate) fn command_prefix(&self, replica: &str) -> Vec<String> {
        let links = self.links.as_ref();
        links.map_or_else(Vec::new, |links| links.namespaces().command_prefix(replica))
    }

    /// Changes the address of a stopped replica.
    pub(crate) fn change_address(&mut self, replica: &str) {
        let number = self.number(replica);
        let address_index = (self.replicas[number].1 + 1) % ADDRESSES_PER_REPLICA;
        self.replicas[number].1 = address_index;
        let (host, _) = self.address_of(number, address_index);
        if let Some(links) = &mut self.links {
            links.change_address(replica, host);
        }
    }

    /// Returns the links between replicas.
    ///
    /// # Panics
    /// If the cluster was started without links.
    #[allow(
        clippy::panic,
        reason = "using links without `with_links` is a bug in the test"
    )]
    pub(crate) fn links(&mut self) -> &mut FaultyLinks {
        let links = self.links.as_mut();
        links.unwrap_or_else(|| panic!("the cluster was started without `with_links`"))
    }

    /// Returns the environment variable that marks the processes of this cluster.
    pub(crate) fn environment_marker(&self) -> (String, String) {
        self.slot.environment_marker()
    }

    /// Creates the data directory of a replica.
    ///
    /// # Errors
    /// The I/O error.
    pub(crate) fn make_directory(&self, replica: &str) -> io::Result<PathBuf> {
        let directory = self.slot.directory().join(replica);
        fs::create_dir_all(&directory)?;
        Ok(directory)
    }

    /// Returns the directory of all files of the cluster.
    pub(crate) fn directory(&self) -> &Path {
        self.slot.directory()
    }

    /// Moves all files to a directory that is not cleaned up, and returns its path.
    ///
    /// # Errors
    /// The I/O error.
    pub(crate) fn keep_files(&self) -> io::Result<PathBuf> {
        self.slot.keep_files()
    }

    #[allow(clippy::panic, reason = "an unknown name is a bug in the test")]
    fn number(&self, replica: &str) -> usize {
        let position = self.replicas.iter().position(|(name, _)| name == replica);
        position.unwrap_or_else(|| panic!("no replica is named {replica}"))
    }

    fn current_address(&self, replica: &str) -> (Ipv4Addr, Ports) {
        let number = self.number(replica);
        self.address_of(number, self.replicas[number].1)
    }

    fn address_of(&self, number: usize, address_index: usize) -> (Ipv4Addr, Ports) {
        if self.links.is_some() {
            return (host_address(&self.slot, number, address_index), PORTS);
        }
        let mut ports = self
            .slot
            .ports()
            .skip((number * ADDRESSES_PER_REPLICA + address_index) * 4);
        let mut port = || ports.next().unwrap_or_default();
        let ports = Ports {
            grpc: port(),
            rest: port(),
            health: port(),
            peer: port(),
        };
        (Ipv4Addr::LOCALHOST, ports)
    }
}

fn host_address(slot: &Slot, number: usize, address_index: usize) -> Ipv4Addr {
    let host = usize::from(FIRST_HOST) + number * ADDRESSES_PER_REPLICA + address_index;
    namespaces::address(slot.number(), u8::try_from(host).unwrap_or(u8::MAX))
}
