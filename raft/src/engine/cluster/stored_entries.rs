//! What other replicas had on their disks. A replica that returns with less has lost data.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// For each member, the highest index up to which it is known to have stored all committed entries.
///
/// Only committed entries count, because others can be truncated.
#[derive(Debug, Default)]
pub(in crate::engine) struct StoredEntries(Mutex<BTreeMap<u64, u64>>);

impl StoredEntries {
    /// Records the current index of each member, and forgets all other replicas.
    pub(super) fn record(&self, members: impl Iterator<Item = (u64, u64)>) {
        let mut known = self.0.lock();
        let current = members.map(|(id, index)| (id, index.max(known.get(&id).copied().unwrap_or_default())));
        *known = current.collect();
    }

    /// Returns the index for a member; zero if nothing is known.
    pub(super) fn find(&self, raft_id: u64) -> u64 {
        let known = self.0.lock();
        known.get(&raft_id).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::StoredEntries;

    #[test]
    fn highest_index_of_each_member_is_kept() {
        let stored = StoredEntries::default();
        stored.record([(1, 10), (2, 20)].into_iter());
        stored.record([(1, 5), (3, 30)].into_iter());
        assert_eq!([1, 2, 3].map(|id| stored.find(id)), [10, 0, 30]);
    }
}
