//! Faults on the network links between replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use super::namespaces::Namespaces;

/// A fault on one direction of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LinkFault {
    /// Packets are dropped silently.
    Drop,
    /// The sender gets an "unreachable" error immediately.
    Reject,
}

/// The links of a cluster. Faults affect only traffic between replicas, not traffic with clients, unless the method
/// says otherwise.
pub struct FaultyLinks {
    namespaces: Namespaces,
    addresses: BTreeMap<String, Ipv4Addr>,
    /// The faults by the name of the sender and the address of the receiver.
    faults: BTreeMap<(String, Ipv4Addr), LinkFault>,
    throttled: BTreeSet<String>,
}

impl FaultyLinks {
    pub(super) fn new(namespaces: Namespaces, addresses: Vec<(String, Ipv4Addr)>) -> Self {
        Self {
            namespaces,
            addresses: addresses.into_iter().collect(),
            faults: BTreeMap::new(),
            throttled: BTreeSet::new(),
        }
    }

    pub(super) const fn namespaces(&self) -> &Namespaces {
        &self.namespaces
    }

    /// Drops packets in one direction. The other direction keeps working.
    ///
    /// # Panics
    /// If the command fails.
    pub fn cut(&mut self, from: &str, to: &str) {
        expect_ok(self.namespaces.drop_packets(from, self.addresses[to]));
        self.add_fault(from, self.addresses[to], LinkFault::Drop);
    }

    /// Returns the address at which replicas reach this machine.
    pub(crate) const fn client_address(&self) -> Ipv4Addr {
        self.namespaces.client_address()
    }

    /// Returns the address for a database on this machine.
    pub(crate) const fn database_address(&self) -> Ipv4Addr {
        self.namespaces.database_address()
    }

    /// Drops a replica's packets to the address for a database.
    pub(crate) fn cut_database(&mut self, replica: &str) {
        let database = self.database_address();
        expect_ok(self.namespaces.drop_packets(replica, database));
        self.add_fault(replica, database, LinkFault::Drop);
    }

    /// Makes `to` unreachable for `from`, which gets an error immediately. The other direction keeps working.
    ///
    /// # Panics
    /// If the command fails.
    pub fn reject(&mut self, from: &str, to: &str) {
        expect_ok(self.namespaces.reject_packets(from, self.addresses[to]));
        self.add_fault(from, self.addresses[to], LinkFault::Reject);
    }

    /// Drops all packets between one replica and the others.
    pub fn isolate(&mut self, replica: &str) {
        self.cut_outgoing(replica);
        self.cut_incoming(replica);
    }

    /// Drops packets from this replica to the others. It still receives theirs.
    pub fn cut_outgoing(&mut self, replica: &str) {
        for other in self.others(replica) {
            self.cut(replica, &other);
        }
    }

    /// Drops packets from the others to this replica. They still receive its packets.
    pub fn cut_incoming(&mut self, replica: &str) {
        for other in self.others(replica) {
            self.cut(&other, replica);
        }
    }

    /// Drops all packets between all replicas.
    pub fn isolate_all(&mut self) {
        let all: Vec<_> = self.addresses.keys().cloned().collect();
        for replica in all {
            self.cut_outgoing(&replica);
        }
    }

    /// Limits the bandwidth of everything that a replica sends, including responses to clients.
    ///
    /// # Panics
    /// If the command fails.
    pub fn throttle(&mut self, replica: &str, kilobits_per_second: u32) {
        expect_ok(self.namespaces.throttle(replica, kilobits_per_second));
        self.throttled.insert(replica.to_owned());
    }

    /// Removes all faults.
    ///
    /// # Panics
    /// If the command fails.
    pub fn heal(&mut self) {
        for ((from, to), fault) in std::mem::take(&mut self.faults) {
            expect_ok(match fault {
                LinkFault::Drop => self.namespaces.stop_dropping(&from, to),
                LinkFault::Reject => self.namespaces.stop_rejecting(&from, to),
            });
        }
        for replica in std::mem::take(&mut self.throttled) {
            expect_ok(self.namespaces.unthrottle(&replica));
        }
    }

    /// Returns the number of dropped packets so far. It grows while replicas use a link that is cut.
    ///
    /// # Panics
    /// If the counter cannot be read.
    pub fn dropped_packets(&self) -> u64 {
        expect_ok(self.namespaces.dropped_packets())
    }

    /// Returns the number of packets of a replica that were rejected as unreachable so far. It grows while the replica
    /// uses a rejected link.
    ///
    /// # Panics
    /// If the counter cannot be read.
    pub fn rejected_packets(&self, replica: &str) -> u64 {
        expect_ok(self.namespaces.rejected_packets(replica))
    }

    /// Returns the number of packets of a throttled replica that were delayed so far.
    ///
    /// # Panics
    /// If the counter cannot be read.
    pub fn delayed_packets(&self, replica: &str) -> u64 {
        expect_ok(self.namespaces.delayed_packets(replica))
    }

    /// Changes the address of a stopped replica.
    #[allow(clippy::panic, reason = "an unknown name is a bug in the test")]
    pub(super) fn change_address(&mut self, replica: &str, to: Ipv4Addr) {
        assert!(
            self.faults.is_empty(),
            "heal the links before changing an address"
        );
        let Some(address) = self.addresses.get_mut(replica) else {
            panic!("no replica is named {replica}");
        };
        expect_ok(self.namespaces.change_address(replica, *address, to));
        *address = to;
    }

    fn add_fault(&mut self, from: &str, to: Ipv4Addr, fault: LinkFault) {
        let before = self.faults.insert((from.to_owned(), to), fault);
        assert!(
            before.is_none_or(|before| before == fault),
            "the link from {from} to {to} already has another fault"
        );
    }

    fn others(&self, replica: &str) -> Vec<String> {
        self.addresses
            .keys()
            .filter(|name| *name != replica)
            .cloned()
            .collect()
    }
}

#[allow(clippy::panic, reason = "a fault that cannot be injected fails the test")]
fn expect_ok<T>(result: Result<T, String>) -> T {
    result.unwrap_or_else(|error| panic!("{error}"))
}
