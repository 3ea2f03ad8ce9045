//! Periodic disk tasks: flushing rows, creating snapshots, and purging the log.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::type_config::AsyncRuntime;
use zephyrfs_core::encoding::Version;

use super::RaftEngine;
use crate::log::delete_replaced_data;

/// Size of the log entries after which a snapshot is created, unless `snapshot_every` entries come first. Commands
/// differ in size by a factor of a thousand. After a snapshot, the log can be purged except for the entries that are
/// kept for slow replicas.
const SNAPSHOT_BYTES: u64 = 256 << 20;

/// Maximum size of the log entries that are kept for slow replicas. `keep_entries` alone could allow tens of gigabytes
/// if all commands were large. A replica that is further behind gets a snapshot, so sending a snapshot must not take
/// longer than writing this much log.
const KEEP_BYTES: u64 = 2 << 30;

/// Starts the periodic disk tasks. They run until the engine is dropped.
pub(super) fn start_housekeeping<R: AsyncRuntime>(engine: &Arc<RaftEngine<R>>, every: Duration) {
    let engine = Arc::downgrade(engine);
    drop(R::spawn(async move {
        let mut grown = 0;
        let mut has_cluster_id = false;
        let mut is_complete = false;
        loop {
            R::sleep(every).await;
            let Some(engine) = engine.upgrade() else { return };
            let dirty = engine.store.read().is_dirty();
            if dirty {
                engine.store.flush_soon();
            }
            grown += engine.log.growth();
            if grown > SNAPSHOT_BYTES {
                grown = 0;
                engine.make_snapshot().await;
            }
            engine.limit_log(KEEP_BYTES).await;
            engine.purge_damaged_entries().await;
            has_cluster_id = has_cluster_id || engine.store_cluster_id().await;
            is_complete = is_complete || engine.delete_replaced_data();
        }
    }));
}

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Copies the cluster id into the state, for the case that the log is lost. Returns true once it is on disk.
    async fn store_cluster_id(&self) -> bool {
        // Until then, the release that wrote the state must be able to read it.
        if self.version() < Version::OLDEST_SERVED {
            return false;
        }
        self.store.write().header_mut().cluster_id = Some(self.log.identity().cluster_id.clone());
        self.store.flush().await.is_ok()
    }

    /// Deletes data that was replaced because a part of it was lost, as soon as this replica is a voter, because it has all
    /// data again then. Returns true if it is one.
    fn delete_replaced_data(&self) -> bool {
        if !self.is_recovered() || !self.is_voter() {
            return false;
        }
        let disk = self.disk.clone();
        let deletion = async move {
            if let Err(error) = delete_replaced_data(&*disk) {
                tracing::warn!(%error, "Cannot delete the replaced data of this replica; the next start tries again");
            }
        };
        self.store.workers().start("cleanup", Box::pin(deletion)).is_ok()
    }

    async fn make_snapshot(&self) {
        if let Err(fatal) = self.raft.trigger().snapshot().await {
            tracing::debug!(%fatal, "Cannot create a snapshot: the Raft task ended");
        }
    }

    /// Purges entries that a slow replica needs but that cannot be read. It gets a snapshot then.
    async fn purge_damaged_entries(&self) {
        let Some(damaged) = self.log.damaged_index() else {
            return;
        };
        let snapshot = self.raft.metrics().borrow_watched().snapshot;
        match snapshot.filter(|snapshot| snapshot.index >= damaged) {
            Some(snapshot) => self.purge(snapshot.index).await,
            None => self.make_snapshot().await,
        }
    }

    async fn purge(&self, index: u64) {
        if let Err(fatal) = self.raft.trigger().purge_log(index).await {
            tracing::debug!(%fatal, "Cannot purge the log: the Raft task ended");
        }
    }

    /// Purges the log down to `limit` bytes and the configured number of entries if the state on disk covers the purged entries. Otherwise, a later call
    /// purges them.
    pub(crate) async fn limit_log(&self, limit: u64) {
        // openraft counts entries only since the start, so frequent restarts would let the log grow forever.
        let unneeded = self.applied_index().saturating_sub(self.timing.keep_entries);
        let purged = self.log.purged_index().unwrap_or(0);
        let is_overdue = unneeded.saturating_sub(purged) / 2 > self.timing.snapshot_every;
        let Some(index) = self.log.excess(limit).max(is_overdue.then_some(unneeded)) else {
            return;
        };
        let snapshot = self.raft.metrics().borrow_watched().snapshot;
        if snapshot.is_none_or(|snapshot| snapshot.index < index) {
            self.make_snapshot().await;
        }
        // openraft does not purge entries after the last snapshot.
        self.purge(index).await;
    }
}
