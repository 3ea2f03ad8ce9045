//! Jobs that read many rows. They pause in proportion to the time that they take.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use zephyrfs_runtime::clock;

use super::runner::{Job, JobError};
use crate::{Service, ServiceError};

const INTERVAL: Duration = Duration::from_secs(1);

/// Limits the share of time for which a job runs.
struct Pause {
    /// After each run, the job pauses for this many times as long as the run took.
    factor: u32,
    until: Instant,
}

impl Pause {
    fn new(factor: u32) -> Self {
        Self {
            factor,
            until: clock::now(),
        }
    }

    async fn run(&mut self, work: impl Future<Output = Result<(), ServiceError>>) -> Result<(), JobError> {
        let began = clock::now();
        if began < self.until {
            return Ok(());
        }
        let result = work.await;
        self.until = clock::now() + clock::since(began) * self.factor;
        Ok(result?)
    }
}

/// Completes the release of chunks of large files that were deleted or replaced. Repair deletes the unreferenced chunks at
/// its own pace.
pub struct Releases {
    service: Arc<Service>,
    pause: Pause,
}

impl Releases {
    /// Creates a job that checks for unfinished releases every second.
    pub fn new(service: Arc<Service>) -> Self {
        // Most releases wait for clients.
        let pause = Pause::new(10);
        Self { service, pause }
    }
}

#[async_trait]
impl Job for Releases {
    fn name(&self) -> &'static str {
        "release of chunks"
    }

    fn interval(&self) -> Duration {
        INTERVAL
    }

    async fn run(&mut self, _led_for: Duration) -> Result<(), JobError> {
        self.pause.run(self.service.finish_releases()).await
    }
}

/// Confirms that restarted nodes still have their chunks.
pub struct RestartedNodes {
    service: Arc<Service>,
    pause: Pause,
}

impl RestartedNodes {
    /// Creates a job that checks for restarted nodes every second.
    pub fn new(service: Arc<Service>) -> Self {
        // It reads the chunks of a node again and again while it is in doubt, which can take long.
        let pause = Pause::new(100);
        Self { service, pause }
    }
}

#[async_trait]
impl Job for RestartedNodes {
    fn name(&self) -> &'static str {
        "check of restarted nodes"
    }

    fn interval(&self) -> Duration {
        INTERVAL
    }

    async fn run(&mut self, _led_for: Duration) -> Result<(), JobError> {
        self.pause.run(self.service.confirm_restarted_nodes()).await
    }
}
