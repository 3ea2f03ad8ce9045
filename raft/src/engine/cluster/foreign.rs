//! Replicas of other clusters at the addresses of the peers. Clients that know all addresses would reach both clusters.

use parking_lot::Mutex;
use zephyrfs_core::engine::ForeignReplica;
use zephyrfs_proto::peer::Replica;

/// The replicas of other clusters that the last search found.
#[derive(Debug, Default)]
pub(in crate::engine) struct ForeignReplicas(Mutex<Vec<ForeignReplica>>);

impl ForeignReplicas {
    /// Stores the result of a search, and logs what is new.
    pub(super) fn update<'r>(&self, found: impl Iterator<Item = &'r Replica>) {
        let found: Vec<ForeignReplica> = found
            .map(|replica| ForeignReplica {
                name: replica.name.clone(),
                address: replica.address.clone(),
                cluster_id: replica.cluster_id.clone(),
            })
            .collect();
        let mut known = self.0.lock();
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
        self.0.lock().clone()
    }
}

/// Returns true if a replica has data of another cluster than `ours`.
pub(super) fn is_foreign(replica: &Replica, ours: &str) -> bool {
    replica.has_log && !replica.cluster_id.is_empty() && replica.cluster_id != ours
}
