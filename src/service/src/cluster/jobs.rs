//! Jobs that finish releases of chunks, and forget expired responses and nodes that are gone.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use zephyrfs_runtime::clock;

use super::Cluster;
use crate::base::{Job, JobError, Pause, SCAN_INTERVAL};

/// Interval between searches for nodes that are gone, and time until the first one of a new leader. They may read all
/// chunks.
const SEARCH_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);
const FIRST_SEARCH: Duration = Duration::from_secs(60 * 60);

/// Forgets expired responses that were kept for idempotency keys, and nodes that were silent for a long time.
pub struct Housekeeping {
    cluster: Arc<Cluster>,
    interval: Duration,
    /// Last search for nodes that are gone.
    searched: Option<Instant>,
}

impl Housekeeping {
    /// Creates a job that runs at an interval.
    pub fn new(cluster: Arc<Cluster>, interval: Duration) -> Self {
        Self {
            cluster,
            interval,
            searched: None,
        }
    }
}

#[async_trait]
impl Job for Housekeeping {
    fn name(&self) -> &'static str {
        "housekeeping"
    }

    fn interval(&self) -> Duration {
        self.interval
    }

    async fn run(&mut self, led_for: Duration) -> Result<(), JobError> {
        let requests = self.cluster.forget_expired().await?;
        if requests > 0 {
            tracing::info!(requests, "Expired responses forgotten");
        }
        if led_for >= FIRST_SEARCH && self.searched.is_none_or(|at| clock::since(at) >= SEARCH_INTERVAL) {
            self.cluster.nodes.forget_silent_nodes().await?;
            self.searched = Some(clock::now());
        }
        Ok(())
    }
}

/// Completes the release of chunks of large files that were deleted or replaced. Repair deletes the unreferenced chunks at
/// its own pace.
pub struct Releases {
    cluster: Arc<Cluster>,
    pause: Pause,
}

impl Releases {
    /// Creates a job that checks for unfinished releases every second.
    pub fn new(cluster: Arc<Cluster>) -> Self {
        // Most releases wait for clients.
        let pause = Pause::new(10);
        Self { cluster, pause }
    }
}

#[async_trait]
impl Job for Releases {
    fn name(&self) -> &'static str {
        "release of chunks"
    }

    fn interval(&self) -> Duration {
        SCAN_INTERVAL
    }

    async fn run(&mut self, _led_for: Duration) -> Result<(), JobError> {
        self.pause.run(self.cluster.finish_releases()).await
    }
}
