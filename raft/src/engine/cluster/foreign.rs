//! Replicas of other clusters that answer at the addresses of the peers, or call this one.
//! Clients that know all addresses would reach both clusters.

use parking_lot::Mutex;
use zephyrfs_core::engine::ForeignReplica;
use zephyrfs_proto::peer::Replica;

const MAX_CALLERS: usize = 16;

/// The replicas of other clusters that were noticed recently.
#[derive(Debug, Default)]
pub(in crate::engine) struct ForeignReplicas {
    known: Mutex<Vec<ForeignReplica>>,
    /// Those that have called since the last search, and before it. They search as often, so one period could miss them.
    callers: Mutex<[Vec<ForeignReplica>; 2]>,
}

fn describe(replica: &Replica) -> ForeignReplica {
    ForeignReplica {
        name: replica.name.clone(),
        address: replica.address.clone(),
        cluster_id: replica.cluster_id.clone(),
    }
}

impl ForeignReplicas {
    /// Notes a replica that takes this one for its peer. A replica that has started alone or was recovered does not search there.
    pub(super) fn record_caller(&self, caller: &Replica, ours: &str) {
        if ours.is_empty() || caller.address.is_empty() || !is_foreign(caller, ours) {
            return;
        }
        let caller = describe(caller);
        let [recent, _] = &mut *self.callers.lock();
        if recent.len() < MAX_CALLERS && !recent.contains(&caller) {
            recent.push(caller);
        }
    }

    /// Stores the result of a search, and logs what is new.
    pub(super) fn update<'r>(&self, found: impl Iterator<Item = &'r Replica>) {
        let mut found: Vec<_> = found.map(describe).collect();
        let [recent, earlier] = &mut *self.callers.lock();
        recent.retain(|caller| !found.contains(caller));
        earlier.retain(|caller| !found.contains(caller) && !recent.contains(caller));
        found.extend_from_slice(recent);
        found.append(earlier);
        std::mem::swap(recent, earlier);

        let mut known = self.known.lock();
        for replica in found.iter().filter(|replica| !known.contains(replica)) {
            tracing::warn!(
                replica = replica.name,
                address = replica.address,
                cluster_id = replica.cluster_id,
                "A replica of another cluster answers at a peer address; stop the one that is not needed and move its data away"
            );
        }
        *known = found;
    }

    pub(in crate::engine) fn get(&self) -> Vec<ForeignReplica> {
        self.known.lock().clone()
    }
}

/// Returns true if a replica has data of another cluster than `ours`.
pub(super) fn is_foreign(replica: &Replica, ours: &str) -> bool {
    replica.has_log && !replica.cluster_id.is_empty() && replica.cluster_id != ours
}
