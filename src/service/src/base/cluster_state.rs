//! State of the cluster that decides about deletions, as this replica last read it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::RwLock;
use zephyrfs_core::ReadSet;
use zephyrfs_core::command::{ChangeNamedRow, NamedChange, UpdateCluster};
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::node_backups::Schedule;
use zephyrfs_core::repair::{CodingRules, RepairPolicy};
use zephyrfs_core::row::{ClusterRow, DataSettings, RecoveryRow};
use zephyrfs_core::units::ByteSize;
use zephyrfs_runtime::clock;

use super::Base;
use super::deadline::DEFAULT_TIMEOUT;
use super::engine::{local, local_at};
use super::error::ServiceError;
use super::settings::Settings;

/// The state is read again after this time.
const MAX_AGE: Duration = Duration::from_secs(1);

/// The state, as this replica last read it.
#[derive(Debug, Default)]
pub(crate) struct ClusterState(RwLock<Known>);

#[derive(Debug, Clone, Default)]
struct Known {
    row: Option<ClusterRow>,
    /// Settings of this replica with those of the cluster.
    policy: Option<Arc<Settings>>,
    read_at: Option<Instant>,
    /// The replicas are configured differently, and that was logged.
    has_logged_difference: bool,
}

impl ClusterState {
    /// Returns the last known state; `None` if no leader has supervised the cluster yet.
    pub(crate) fn get(&self) -> Option<ClusterRow> {
        self.0.read().row.clone()
    }

    /// Returns the settings of the cluster; `None` until a leader has stored them. The row can exist before.
    pub(crate) fn data_settings(&self) -> Option<DataSettings> {
        let settings = self.0.read().row.as_ref()?.settings;
        (settings != DataSettings::default()).then_some(settings)
    }

    pub(crate) fn is_old(&self) -> bool {
        let known = self.0.read();
        known
            .read_at
            .is_none_or(|read_at| clock::since(read_at) >= MAX_AGE)
    }

    /// Returns the settings in effect, if the state was read.
    pub(crate) fn settings(&self) -> Option<Arc<Settings>> {
        self.0.read().policy.clone()
    }

    pub(crate) fn set(&self, row: Option<ClusterRow>, configured: &Settings) {
        let mut known = self.0.write();
        let settings = row.as_ref().map(|row| row.settings).unwrap_or_default();
        let mut in_effect = if settings == DataSettings::default() {
            configured.clone()
        } else {
            configured.with(&settings)
        };
        if row.as_ref().is_some_and(|row| row.is_on_hold) {
            in_effect = in_effect.on_hold();
        }
        known.policy = Some(Arc::new(in_effect));
        known.row = row;
        known.read_at = Some(clock::now());
    }

    /// Returns true if the difference is new.
    pub(crate) fn is_new_difference(&self, differs: bool) -> bool {
        let mut known = self.0.write();
        let is_new = differs && !known.has_logged_difference;
        known.has_logged_difference = differs;
        is_new
    }
}

impl Base {
    /// Returns the settings. Those that decide about data are the same on all replicas.
    pub(crate) fn settings(&self) -> Arc<Settings> {
        let known = self.cluster_state.settings();
        known.unwrap_or_else(|| Arc::clone(&self.configured))
    }

    /// Returns the delays of repair.
    pub(crate) fn repair_policy(&self) -> RepairPolicy {
        let ended_at = self
            .cluster_state
            .0
            .read()
            .row
            .as_ref()
            .map(|row| row.outage_ended_at);
        self.settings().repair(ended_at.unwrap_or_default())
    }

    /// Returns the settings that decide which chunks are coded.
    pub(crate) fn coding_rules(&self) -> CodingRules {
        let settings = self.settings();
        CodingRules {
            min_size: ByteSize::new(self.limits.min_coded_chunk_size),
            min_age: settings.gc_grace.into(),
            max_nodes: settings.max_nodes_per_chunk as usize,
        }
    }

    /// Reads the state if this replica last read it some time ago.
    pub(crate) async fn refresh_cluster_state(&self) -> Result<(), ServiceError> {
        if self.cluster_state.is_old() {
            self.read_cluster_state(local()).await?;
        }
        Ok(())
    }

    pub(crate) async fn read_cluster_state(
        &self,
        freshness: Freshness,
    ) -> Result<Option<ClusterRow>, ServiceError> {
        let reads = ReadSet {
            cluster: true,
            ..ReadSet::default()
        };
        let row = self
            .view("the state of the cluster", reads, freshness, None)
            .await?
            .value
            .cluster;
        self.cluster_state.set(row.clone(), &self.configured);
        Ok(row)
    }

    /// Executes an update and reads its result.
    pub(crate) async fn update_cluster_state(
        &self,
        update: UpdateCluster,
    ) -> Result<Option<ClusterRow>, ServiceError> {
        let At { index, .. } = self.propose_internal_within(update, DEFAULT_TIMEOUT).await?;
        self.read_cluster_state(local_at(index)).await
    }

    /// Returns the schedule of backups on nodes; `None` if they are off.
    pub(crate) fn node_backup_schedule(&self, key: u64) -> Option<Schedule> {
        let interval = self.configured.node_backup_interval?.into();
        let wanted_at = self
            .cluster_state
            .0
            .read()
            .row
            .as_ref()
            .map(|row| row.backup_wanted_at);
        Some(Schedule {
            interval,
            wanted_at: wanted_at.unwrap_or_default(),
            key,
        })
    }

    /// Returns true if the state was recovered from a node, and no operator has decided about deletions since.
    pub(crate) async fn has_recovery_mark(&self) -> Result<bool, ServiceError> {
        let mark = self.named_row::<RecoveryRow>(RecoveryRow::ID.to_owned(), local(), None);
        Ok(mark.await?.value.is_some())
    }

    /// Deletes a named row, unless it is gone already.
    pub(crate) async fn delete_named_row(&self, id: String) -> Result<(), ServiceError> {
        let command = ChangeNamedRow {
            id,
            change: NamedChange::Revoke,
        };
        match self.propose_internal(command).await {
            Ok(_) | Err(ServiceError::Rejected { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Returns true if the state was restored, and the rows of the nodes do not show that yet.
    pub(crate) fn is_restoring(&self, cluster: Option<&ClusterRow>) -> bool {
        cluster.is_some_and(|row| row.was_restored || row.cluster_id != self.engine.status().cluster_id)
    }
}

#[cfg(test)]
mod tests {

    use zephyrfs_core::row::ClusterRow;

    use super::ClusterState;
    use crate::base::settings::Settings;

    #[test]
    fn row_without_settings_has_none_to_show() {
        let (state, policy, mut row) = (
            ClusterState::default(),
            Settings::default(),
            ClusterRow::default(),
        );
        state.set(Some(row.clone()), &policy);
        assert_eq!(state.data_settings(), None);
        row.settings = policy.data_settings();
        state.set(Some(row), &policy);
        assert_eq!(state.data_settings(), Some(policy.data_settings()));
    }
}
