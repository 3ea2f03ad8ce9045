//! The last backup that the previous release can read.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use zephyrfs_core::upgrade::UpgradeGate;
use zephyrfs_runtime::clock;

use super::Backups;
use crate::base::{Job, JobError};

/// The pause after a failure doubles between these.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_mins(1);
/// The pause is also this many times as long as the attempt, which may have read the whole state.
const PAUSE_FACTOR: u32 = 3;

/// Writes a backup just before the data version rises. The upgrade waits until that has succeeded.
pub struct UpgradeBackup {
    backups: Arc<Backups>,
    gate: UpgradeGate,
    is_wanted: bool,
    retry_delay: Duration,
    paused_until: Instant,
}

impl UpgradeBackup {
    /// Creates the job for the engine's gate. Unless the backup `is_wanted`, it lets each upgrade pass.
    pub fn new(backups: Arc<Backups>, gate: UpgradeGate, is_wanted: bool) -> Self {
        Self {
            backups,
            gate,
            is_wanted,
            retry_delay: MIN_RETRY_DELAY,
            paused_until: clock::now(),
        }
    }
}

#[async_trait]
impl Job for UpgradeBackup {
    fn name(&self) -> &'static str {
        "backup before an upgrade"
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(250)
    }

    async fn run(&mut self, _: Duration) -> Result<(), JobError> {
        if !self.gate.is_awaited(self.backups.base.engine.status().term) {
            self.backups.repair.report_upgrade_backup_failing(false);
            return Ok(());
        }
        if !self.is_wanted {
            tracing::warn!("Upgrading the data version without a backup; a rollback needs an older one");
            self.gate.open();
            return Ok(());
        }
        let began = clock::now();
        if began < self.paused_until {
            return Ok(());
        }
        let written = self.backups.write_before_upgrade().await;
        self.backups
            .repair
            .report_upgrade_backup_failing(written.is_err());
        match &written {
            Ok(()) => self.gate.open(),
            Err(error) => {
                self.gate.fail(format!(
                    "{error}; to upgrade without a way back, set backup.before_upgrade to false"
                ));
                self.paused_until = clock::now() + self.retry_delay.max(clock::since(began) * PAUSE_FACTOR);
                self.retry_delay = (self.retry_delay * 2).min(MAX_RETRY_DELAY);
            }
        }
        Ok(written?)
    }
}
