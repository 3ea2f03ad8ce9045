//! Forgets expired responses and nodes that are gone.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use zephyrfs_runtime::clock;

use super::runner::{Job, JobError};
use crate::Service;

/// Interval between searches for nodes that are gone, and time until the first one of a new leader. They may read all
/// chunks.
const SEARCH_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);
const FIRST_SEARCH: Duration = Duration::from_secs(60 * 60);

/// Forgets expired responses that were kept for idempotency keys, and nodes that were silent for a long time.
pub struct Housekeeping {
    service: Arc<Service>,
    interval: Duration,
    /// Last search for nodes that are gone.
    searched: Option<Instant>,
}

impl Housekeeping {
    /// Creates a job that runs at an interval.
    pub fn new(service: Arc<Service>, interval: Duration) -> Self {
        Self {
            service,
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
        let requests = self.service.forget_expired().await?;
        if requests > 0 {
            tracing::info!(requests, "Expired responses forgotten");
        }
        if led_for >= FIRST_SEARCH && self.searched.is_none_or(|at| clock::since(at) >= SEARCH_INTERVAL) {
            self.service.forget_silent_nodes().await?;
            self.searched = Some(clock::now());
        }
        Ok(())
    }
}
