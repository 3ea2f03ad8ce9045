//! Digests of the state at checkpoints in the log, by which replicas compare themselves.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use zephyrfs_proto::peer::StateDigest;

use super::store::StateStore;
use crate::error::StoreError;
use crate::state::State;

/// The digests of one replica.
#[derive(Debug, Default)]
pub(crate) struct Digests {
    latest: Mutex<LatestDigests>,
    /// Index of the last full checkpoint. The scan for an earlier one ends.
    wanted: AtomicU64,
}

/// The last digests that are complete.
#[derive(Debug, Clone, Default)]
pub(crate) struct LatestDigests {
    pub(crate) writes: Option<StateDigest>,
    pub(crate) rows: Option<StateDigest>,
    /// End of the last scan of all rows by the replica's meter, and its duration.
    pub(crate) scanned: Option<(Duration, Duration)>,
    pub(crate) is_scanning: bool,
}

impl Digests {
    pub(crate) fn latest(&self) -> LatestDigests {
        self.latest.lock().clone()
    }

    pub(super) fn record_writes(&self, index: u64, digest: Vec<u8>) {
        self.latest.lock().writes = Some(StateDigest { index, digest });
    }
}

impl StateStore {
    /// Starts to compute the digest of all rows. No further entry may be applied until this returns.
    pub(super) async fn scan(self: &Arc<Self>, index: u64) -> Result<(), StoreError> {
        self.digests().wanted.store(index, Ordering::Relaxed);
        self.digests().latest.lock().is_scanning = true;
        self.flush().await?;
        let (store, base) = (Arc::clone(self), self.read().base());
        let work = async move {
            let began = store.meter().now();
            let is_wanted = || store.digests().wanted.load(Ordering::Relaxed) == index;
            // The rows may come from memory, but an operator's check is also about the disk.
            let digest = store
                .file()
                .scrub(0, u64::MAX)
                .map_err(|source| StoreError::File {
                    doing: "read",
                    path: store.path().to_owned(),
                    source,
                });
            let digest = digest
                .and_then(|_| State::open(base, store.path()))
                .and_then(|state| state.digest(is_wanted));
            let digest = digest.unwrap_or_else(|error| {
                tracing::warn!(%error, "Cannot read the state for a comparison with the other replicas");
                // Invalid rows must agree with no other replica.
                error
                    .is_loss()
                    .then(|| store.read().header().raft_id.to_le_bytes().to_vec())
            });
            let mut latest = store.digests().latest.lock();
            if is_wanted() {
                latest.is_scanning = false;
                latest.scanned = Some((store.meter().now(), store.meter().since(began)));
                latest.rows = digest.map(|digest| StateDigest { index, digest });
            }
        };
        if let Err(error) = self.workers().start_in_background("digest", Box::pin(work)) {
            tracing::warn!(%error, "Cannot start a thread; this replica misses a comparison with the others");
            self.digests().latest.lock().is_scanning = false;
        }
        Ok(())
    }
}
