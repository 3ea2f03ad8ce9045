//! Last known addresses of replicas.

use std::collections::HashMap;

use parking_lot::Mutex;

/// Addresses by raft id, as the replicas reported them. They take precedence over those in the membership, because a
/// replica with a new address must be reachable before the membership can be changed. A wrong address does no harm,
/// because every message names its receiver.
#[derive(Debug, Default)]
pub(crate) struct AddressBook(Mutex<HashMap<u64, String>>);

/// Bounds memory. Far more than any cluster has members, including former ones.
const MAX_ADDRESSES: usize = 1_000;

impl AddressBook {
    /// Records the address of a replica.
    pub(crate) fn record(&self, raft_id: u64, address: &str) {
        let mut addresses = self.0.lock();
        if addresses.len() < MAX_ADDRESSES || addresses.contains_key(&raft_id) {
            addresses.insert(raft_id, address.to_owned());
        }
    }

    /// Returns the last known address of a replica.
    pub(crate) fn find(&self, raft_id: u64) -> Option<String> {
        self.0.lock().get(&raft_id).cloned()
    }
}
