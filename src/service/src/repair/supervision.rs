//! Supervision of the cluster by the leader, and the settings that all replicas share.

use zephyrfs_core::command::{PAGE, ReviewDisks, UpdateCluster};
use zephyrfs_core::engine::EngineStatus;
use zephyrfs_core::id::{NodeId, Stage};
use zephyrfs_core::row::{ClusterRow, DataSettings};
use zephyrfs_core::units::Millis;

use super::Repairer;
use crate::base::{ServiceError, Settings, local};

/// Interval at which the leader records that it supervises the nodes.
const SUPERVISION_INTERVAL: Millis = Millis::new(4_000);

impl Repairer {
    /// As the leader, records that the nodes are supervised. After the state was restored, puts their copies in doubt.
    pub(super) async fn supervise(&self) -> Result<(), ServiceError> {
        let status = self.base.engine.status();
        let mut row = self.base.read_cluster_state(local()).await?;
        let is_due = row.as_ref().is_none_or(|row| {
            row.cluster_id != status.cluster_id
                || row.history.is_none()
                || self.base.now().since(row.supervised_at) >= SUPERVISION_INTERVAL
        });
        if is_due {
            let update = UpdateCluster::Supervise {
                cluster_id: status.cluster_id.clone(),
                settings: self.base.configured.data_settings(),
            };
            row = self.base.update_cluster_state(update).await?;
        }
        let Some(row) = row else { return Ok(()) };
        if row.was_restored {
            // A dump has no row for the cluster, so a recovery leaves a mark among the named rows. That of a complete one is gone by now.
            if !row.is_on_hold && self.base.has_recovery_mark().await? {
                self.base.update_cluster_state(UpdateCluster::Hold).await?;
            }
            self.doubt_all_copies().await?;
        }
        self.compare_settings(&status, &row).await
    }

    /// After the state was restored, nodes may have other chunks than it says.
    async fn doubt_all_copies(&self) -> Result<(), ServiceError> {
        let nodes = self
            .base
            .read("the nodes", None, self.base.engine.nodes(local()))
            .await?
            .value;
        let nodes: Vec<NodeId> = nodes.into_iter().map(|(id, _)| id).collect();
        for restored in nodes.chunks(PAGE) {
            self.base
                .propose_internal(ReviewDisks {
                    restored: restored.to_vec(),
                    ..ReviewDisks::default()
                })
                .await?;
        }
        self.base
            .update_cluster_state(UpdateCluster::FinishRestoration)
            .await?;
        if !nodes.is_empty() {
            tracing::warn!(
                nodes = nodes.len(),
                "The state of the cluster was restored, so nodes may have chunks that differ from its records. No copy is deleted in \
                 favour of another one until its node has sent an inventory; see `coordinator deletions status`"
            );
        }
        Ok(())
    }

    /// Applies changed settings once all replicas have the same, unless they shorten the retention. Logs differences.
    async fn compare_settings(&self, status: &EngineStatus, row: &ClusterRow) -> Result<(), ServiceError> {
        let own = self.base.configured.data_settings();
        let configured = self.base.configured.settings_text();
        let is_common =
            !status.members.is_empty() && status.members.iter().all(|member| member.settings == configured);
        if row.settings != own && is_common && !self.may_end_versions(&row.settings, &own).await? {
            tracing::info!(
                settings = configured,
                "Applying the changed settings of all replicas"
            );
            self.base
                .update_cluster_state(UpdateCluster::ChangeSettings(own))
                .await?;
            return Ok(());
        }
        if self.base.cluster_state.is_new_difference(row.settings != own) {
            tracing::warn!(
                cluster = Settings::describe(&row.settings),
                configured,
                "This replica is configured with settings that differ from the cluster's. They take effect once all replicas \
                 have them, or after `coordinator cluster apply-settings`. A shorter retention always needs that command"
            );
        }
        Ok(())
    }

    /// Returns true if a change of the settings needs an operator's confirmation.
    async fn may_end_versions(&self, old: &DataSettings, new: &DataSettings) -> Result<bool, ServiceError> {
        if new.retention() >= old.retention() {
            return Ok(false);
        }
        let versions = self
            .base
            .files_below((Stage::Deleted, ""), None, 1, local(), None);
        Ok(!versions.await?.value.items.is_empty())
    }
}
