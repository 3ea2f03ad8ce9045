//! Number of unregistered storage nodes. The engine counts them as inactive, like its clients, so they are counted here.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use zephyrfs_core::Engine;
use zephyrfs_core::engine::{Consistency, Freshness};

/// Interval between checks for changed nodes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Reads the state of this replica.
const LOCAL: Freshness = Freshness {
    consistency: Consistency::Local,
    at_least: None,
    max_staleness: None,
};

/// The latest count. Clones share it.
#[derive(Debug, Clone, Default)]
pub(super) struct RemovedNodes(Arc<AtomicU64>);

impl RemovedNodes {
    pub(super) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Counts the nodes again whenever one has changed its state.
    pub(super) async fn count_until(&self, engine: &dyn Engine, stop: CancellationToken) {
        let mut ticks = tokio::time::interval(CHECK_INTERVAL);
        let mut counted_version = None;
        loop {
            tokio::select! {
                _ = ticks.tick() => {}
                () = stop.cancelled() => return,
            }
            let version = Some(engine.registry_version());
            if version == counted_version {
                continue;
            }
            // While there is no state to read, the next tick tries again.
            if let Ok(nodes) = engine.nodes(LOCAL).await {
                let removed = nodes.value.iter().filter(|(_, (row, _))| row.is_removed());
                self.0.store(removed.count() as u64, Ordering::Relaxed);
                counted_version = version;
            }
        }
    }
}
