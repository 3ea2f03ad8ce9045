//! Scheduled backups.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use zephyrfs_core::units::Timestamp;

use super::Backups;
use super::location::Location;
use super::metrics::BackupMetrics;
use super::retention::is_due;
use super::writing::in_thread;
use crate::base::{Job, JobError, ServiceError};
use crate::repair::BackupSchedule;

/// Limits of the interval between checks, and so between attempts after a failure.
const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(100);
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(5 * 60);

/// Writes a backup at an interval, and deletes old ones.
pub struct ScheduledBackups {
    backups: Arc<Backups>,
    metrics: BackupMetrics,
    interval: Duration,
    keep: usize,
    /// Time of the last backup, once it is known.
    last: Option<Timestamp>,
}

impl ScheduledBackups {
    /// Creates a job that writes a backup each `interval` and keeps the newest `keep`.
    pub fn new(backups: Arc<Backups>, metrics: BackupMetrics, interval: Duration, keep: usize) -> Self {
        metrics.interval(interval);
        backups.repair.report_backups(BackupSchedule {
            interval,
            last: None,
            is_external: matches!(backups.settings.location, Location::Bucket { .. }),
        });
        Self {
            backups,
            metrics,
            interval,
            keep,
            last: None,
        }
    }

    async fn write_if_due(&mut self) -> Result<(), ServiceError> {
        if is_due(self.last, self.interval, self.backups.base.now()) {
            // Another replica may have written one as the leader.
            if let Some(last) = self.backups.last_scheduled_backup().await? {
                self.completed(last).await?;
            }
        }
        if is_due(self.last, self.interval, self.backups.base.now()) {
            let written = self.backups.scheduled_backup(self.keep).await?;
            self.completed(written).await?;
        }
        Ok(())
    }

    async fn completed(&mut self, at: Timestamp) -> Result<(), ServiceError> {
        let location = self.backups.settings.location.clone();
        let is_external = in_thread(async move || Ok(location.is_external()?)).await?;
        self.last = Some(at);
        self.metrics.completed(at);
        self.backups.repair.report_backups(BackupSchedule {
            interval: self.interval,
            last: self.last,
            is_external,
        });
        Ok(())
    }
}

#[async_trait]
impl Job for ScheduledBackups {
    fn name(&self) -> &'static str {
        "backup"
    }

    fn interval(&self) -> Duration {
        (self.interval / 10).clamp(MIN_CHECK_INTERVAL, MAX_CHECK_INTERVAL)
    }

    async fn run(&mut self, _: Duration) -> Result<(), JobError> {
        let result = self.write_if_due().await;
        // A backup by hand only delays this one.
        if !matches!(result, Err(ServiceError::Overloaded { .. })) {
            self.backups.repair.report_backups_failing(result.is_err());
        }
        Ok(result?)
    }
}
