//! Jobs that expire files and apply policies.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use zephyrfs_core::row::PolicySettings;
use zephyrfs_runtime::clock;

use super::PolicyKeeper;
use super::expiry::ExpirySchedule;
use crate::base::{Job, JobError, Pause};

/// Ends the uploads, files and deleted versions that have expired.
pub struct Retention {
    policies: Arc<PolicyKeeper>,
    pause: Pause,
    schedule: ExpirySchedule,
}

impl Retention {
    /// Creates a job that checks every second whether a file can have expired.
    pub fn new(policies: Arc<PolicyKeeper>) -> Self {
        Self {
            policies,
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
            .run(self.policies.discard_expired(&mut self.schedule))
            .await
    }
}

/// Time from a change of a policy until all files are checked again, and between later checks. On PostgreSQL, a write that began
/// before the change can end after the first pass.
const FIRST_AUDIT: Duration = Duration::from_secs(30);
const AUDIT_INTERVAL: Duration = Duration::from_hours(1);

/// Applies changed policies to existing files.
pub struct PolicyChanges {
    policies: Arc<PolicyKeeper>,
    /// Settings of all policies in the last run. A request may have applied their change itself.
    settings: Vec<PolicySettings>,
    next_audit: Instant,
}

impl PolicyChanges {
    /// Creates a job that looks for changes every second.
    pub fn new(policies: Arc<PolicyKeeper>) -> Self {
        Self {
            policies,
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
        let settings = self.policies.apply_policies(is_audit).await?;
        if settings != self.settings {
            (self.settings, self.next_audit) = (settings, clock::now() + FIRST_AUDIT);
        } else if is_audit {
            self.next_audit = clock::now() + AUDIT_INTERVAL;
        }
        Ok(())
    }
}
