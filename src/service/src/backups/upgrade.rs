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
    /// The failure can be stored only in the new version.
    has_unrecorded_failure: bool,
}

impl UpgradeBackup {
    /// Creates the job for the engine's gate.
    pub const fn new(backups: Arc<Backups>, gate: UpgradeGate) -> Self {
        Self {
            backups,
            gate,
            has_unrecorded_failure: false,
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
        if self.gate.is_awaited(backups.base.engine.status().term) {
            let written = backups.write_before_upgrade().await;
            if let Err(error) = &written {
                tracing::error!(%error, "Upgrading the data version without a backup; a rollback needs an older one");
            }
            self.has_unrecorded_failure = written.is_err();
            self.gate.open();
        }
        if self.has_unrecorded_failure
            && backups.base.has_version(Version::NEWEST)
            && backups.base.cluster_state.get().is_some()
        {
            backups
                .base
                .propose_internal(Command::UpdateCluster(UpdateCluster::UpgradedWithoutBackup))
                .await?;
            self.has_unrecorded_failure = false;
        }
        Ok(())
    }
}
