//! The last backup that the previous release can read.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use zephyrfs_core::Command;
use zephyrfs_core::command::UpdateCluster;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::upgrade::UpgradeGate;

use super::Backups;
use crate::base::{Job, JobError};

/// Writes a backup just before the data version rises. The upgrade also goes on if that fails.
pub struct UpgradeBackup {
    backups: Arc<Backups>,
    gate: UpgradeGate,
    /// Data version whose backup has failed. The failure is recorded once the version has risen.
    failed_at: Option<Version>,
}

impl UpgradeBackup {
    /// Creates the job for the engine's gate.
    pub const fn new(backups: Arc<Backups>, gate: UpgradeGate) -> Self {
        Self {
            backups,
            gate,
            failed_at: None,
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
        let backups = &self.backups;
        let status = backups.base.engine.status();
        let version = status.version.current;
        if self.gate.is_awaited(status.term) {
            let written = backups.write_before_upgrade().await;
            if let Err(error) = &written {
                tracing::error!(%error, "Upgrading the data version without a backup; a rollback needs an older one");
            }
            self.failed_at = written.is_err().then_some(version);
            self.gate.open();
        }
        if self.failed_at.is_some_and(|failed_at| failed_at < version)
            && backups.base.cluster_state.get().is_some()
        {
            backups
                .base
                .propose_internal(Command::UpdateCluster(UpdateCluster::UpgradedWithoutBackup))
                .await?;
            self.failed_at = None;
        }
        Ok(())
    }
}
