//! Jobs that read many rows. They pause in proportion to the time that they take.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use zephyrfs_runtime::clock;

use super::runner::{Job, JobError};
use crate::stages::ExpirySchedule;
use crate::{Service, ServiceError};
use zephyrfs_core::row::PolicySettings;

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

/// Discards uploads and deleted versions that have expired.
pub struct Retention {
    service: Arc<Service>,
    pause: Pause,
    schedule: ExpirySchedule,
}

impl Retention {
    /// Creates a job that checks every second whether a file can have expired.
    pub fn new(service: Arc<Service>) -> Self {
        Self {
            service,
            pause: Pause::new(10),
            schedule: ExpirySchedule::default(),
        }
    }
}

#[async_trait]
impl Job for Retention {
    fn name(&self) -> &'static str {
        "expiry of uploads and deleted files"
    }

    fn interval(&self) -> Duration {
        Duration::from_secs(1)
    }

    async fn run(&mut self, _led_for: Duration) -> Result<(), JobError> {
        self.pause
            .run(self.service.discard_expired(&mut self.schedule))
            .await
    }
}

/// Time from a change of a policy until all files are checked again, and between later checks. On PostgreSQL, a write that began
/// before the change can end after the first pass.
const FIRST_AUDIT: Duration = Duration::from_secs(30);
const AUDIT_INTERVAL: Duration = Duration::from_hours(1);

/// Applies changed policies to existing files.
pub struct PolicyChanges {
    service: Arc<Service>,
    /// Settings of all policies in the last run. A request may have applied their change itself.
    settings: Vec<PolicySettings>,
    next_audit: Instant,
}

impl PolicyChanges {
    /// Creates a job that looks for changes every second.
    pub fn new(service: Arc<Service>) -> Self {
        Self {
            service,
            settings: Vec::new(),
            next_audit: clock::now() + AUDIT_INTERVAL,
        }
    }
}

#[async_trait]
impl Job for PolicyChanges {
    fn name(&self) -> &'static str {
        "changes of policies"
    }

    fn interval(&self) -> Duration {
        Duration::from_secs(1)
    }

    async fn run(&mut self, _led_for: Duration) -> Result<(), JobError> {
        let is_audit = clock::now() >= self.next_audit;
        let settings = self.service.apply_policies(is_audit).await?;
        if settings != self.settings {
            (self.settings, self.next_audit) = (settings, clock::now() + FIRST_AUDIT);
        } else if is_audit {
            self.next_audit = clock::now() + AUDIT_INTERVAL;
        }
        Ok(())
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
