//! Last known addresses of replicas.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

/// Addresses by raft id, as the replicas reported them. They take precedence over those in the membership, because a
/// replica with a new address must be reachable before the membership can be changed.
#[derive(Debug, Default)]
pub(crate) struct AddressBook {
    reported: Mutex<HashMap<u64, String>>,
    has_moved: AtomicBool,
}

/// Bounds memory. Far more than any cluster has members, including former ones.
const MAX_ADDRESSES: usize = 1_000;

impl AddressBook {
    /// Records the address of a replica.
    pub(crate) fn record(&self, raft_id: u64, address: &str) {
        let mut addresses = self.reported.lock();
        if addresses.len() < MAX_ADDRESSES || addresses.contains_key(&raft_id) {
            addresses.insert(raft_id, address.to_owned());
        }
    }

    /// Ignores the addresses in the membership from now on. This replica runs at another address than its data says, so the data
    /// may be a copy, and these addresses those of the original cluster.
    pub(crate) fn ignore_stored(&self) {
        self.has_moved.store(true, Ordering::Relaxed);
    }

    /// Returns the address of a member with this address in the membership; empty if it is unknown.
    pub(crate) fn find(&self, raft_id: u64, stored: &str) -> String {
        let reported = self.reported.lock().get(&raft_id).cloned();
        let stored = || Some(stored.to_owned()).filter(|_| !self.has_moved.load(Ordering::Relaxed));
        reported.or_else(stored).unwrap_or_default()
    }
}
