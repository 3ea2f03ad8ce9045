//! The last backup that the previous release can read.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use zephyrfs_core::Command;
use zephyrfs_core::command::UpdateCluster;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::upgrade::UpgradeGate;

use super::runner::{Job, JobError};
use crate::Service;

/// Writes a backup just before the data version rises. The upgrade also goes on if that fails.
pub struct UpgradeBackup {
    service: Arc<Service>,
    gate: UpgradeGate,
    /// The failure can be stored only in the new version.
    has_unrecorded_failure: bool,
}

impl UpgradeBackup {
    /// Creates the job for the engine's gate.
    pub const fn new(service: Arc<Service>, gate: UpgradeGate) -> Self {
        Self {
            service,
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
        let service = &self.service;
        if self.gate.is_awaited(service.engine.status().term) {
            let written = service.backups.write_before_upgrade().await;
            if let Err(error) = &written {
                tracing::error!(%error, "Upgrading the data version without a backup; a rollback needs an older one");
            }
            self.has_unrecorded_failure = written.is_err();
            self.gate.open();
        }
        if self.has_unrecorded_failure
            && service.has_version(Version::NEWEST)
            && service.cluster_state.get().is_some()
        {
            service
                .propose_internal(Command::UpdateCluster(UpdateCluster::UpgradedWithoutBackup))
                .await?;
            self.has_unrecorded_failure = false;
        }
        Ok(())
    }
}
