//! Scheduled backups.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use zephyrfs_core::units::Timestamp;
use zephyrfs_runtime::clock;

use super::Backups;
use super::location::Location;
use super::metrics::BackupMetrics;
use super::retention::is_due;
use super::writing::in_thread;
use crate::base::{Job, JobError, ServiceError};
use crate::repair::BackupSchedule;

const DEFAULT_INTERVAL: Duration = Duration::from_hours(6);
/// Limits of the pause after a failure.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(100);
const MAX_RETRY_DELAY: Duration = Duration::from_mins(5);
/// Until its first check, a new leader knows no backup.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The settings of scheduled backups.
#[derive(Debug, Clone, Copy)]
pub struct ScheduleSettings {
    /// Interval that an operator has chosen. Without one, backups begin with the first file.
    pub interval: Option<Duration>,
    /// Number of backups to keep.
    pub keep: usize,
    /// A read-only location means that there are no backups, as in the containers for PostgreSQL. Otherwise it is a failure.
    pub may_be_read_only: bool,
}

/// Writes a backup at an interval, and deletes old ones.
pub struct ScheduledBackups {
    backups: Arc<Backups>,
    metrics: BackupMetrics,
    settings: ScheduleSettings,
    has_begun: bool,
    /// Time of the last backup, once it is known.
    last: Option<Timestamp>,
    paused_until: Instant,
}

impl ScheduledBackups {
    /// Creates the job.
    pub fn new(backups: Arc<Backups>, metrics: BackupMetrics, settings: ScheduleSettings) -> Self {
        let mut job = Self {
            backups,
            metrics,
            settings,
            has_begun: false,
            last: None,
            paused_until: clock::now(),
        };
        if settings.interval.is_some() {
            job.begin();
        } else if !settings.may_be_read_only {
            job.report(job.is_in_bucket());
        }
        job
    }

    fn backup_interval(&self) -> Duration {
        self.settings.interval.unwrap_or(DEFAULT_INTERVAL)
    }

    fn retry_delay(&self) -> Duration {
        (self.backup_interval() / 10).clamp(MIN_RETRY_DELAY, MAX_RETRY_DELAY)
    }

    fn begin(&mut self) {
        self.has_begun = true;
        self.metrics.show(self.backup_interval());
        self.report(self.is_in_bucket());
    }

    /// Only a backup shows whether a directory is on another machine.
    fn is_in_bucket(&self) -> bool {
        matches!(self.backups.settings.location, Location::Bucket { .. })
    }

    fn report(&self, is_external: bool) {
        self.backups.repair.report_backups(BackupSchedule {
            interval: self.backup_interval(),
            last: self.last,
            is_external,
        });
    }

    /// The backups of an empty cluster would hide those of the cluster whose disk it has replaced. But garbage may wait for one.
    async fn begin_if_useful(&mut self) -> Result<(), ServiceError> {
        let totals = self.backups.base.engine.totals().value;
        let location = self.backups.settings.location.clone();
        if totals.files == 0 && totals.chunks == 0 {
            let location = location.clone();
            let may_survive = async move || Ok(location.is_external().is_ok_and(|is_external| is_external));
            if totals.unreferenced_chunks == 0 || !in_thread(may_survive).await? {
                return Ok(());
            }
        }
        if self.settings.may_be_read_only && in_thread(async move || Ok(location.is_read_only())).await? {
            self.paused_until = clock::now() + self.retry_delay();
            return Ok(());
        }
        self.begin();
        Ok(())
    }

    fn is_due(&self) -> bool {
        self.has_begun && is_due(self.last, self.backup_interval(), self.backups.base.now())
    }

    async fn write_if_due(&mut self) -> Result<(), ServiceError> {
        if !self.has_begun {
            self.begin_if_useful().await?;
        }
        if self.is_due() {
            // Another replica may have written one as the leader. An operator who has set no interval does not expect a
            // scheduled backup to follow their own at once.
            let or_manual = self.settings.interval.is_none();
            if let Some(last) = self.backups.last_backup(or_manual).await? {
                self.completed(last).await?;
            }
        }
        if self.is_due() {
            let written = self.backups.scheduled_backup(self.settings.keep).await?;
            self.completed(written).await?;
        }
        Ok(())
    }

    async fn completed(&mut self, at: Timestamp) -> Result<(), ServiceError> {
        let location = self.backups.settings.location.clone();
        let is_external = in_thread(async move || Ok(location.is_external()?)).await?;
        self.last = Some(at);
        self.metrics.completed(at);
        self.report(is_external);
        Ok(())
    }
}

#[async_trait]
impl Job for ScheduledBackups {
    fn name(&self) -> &'static str {
        "backup"
    }

    fn interval(&self) -> Duration {
        self.retry_delay().min(MAX_CHECK_INTERVAL)
    }

    async fn run(&mut self, _: Duration) -> Result<(), JobError> {
        if clock::now() < self.paused_until {
            return Ok(());
        }
        let result = self.write_if_due().await;
        // A backup by hand only delays this one.
        if !matches!(result, Err(ServiceError::Overloaded { .. })) {
            self.backups.repair.report_backups_failing(result.is_err());
            if result.is_err() {
                self.paused_until = clock::now() + self.retry_delay();
            }
        }
        Ok(result?)
    }
}
