//! Figures that show if the data is safe.

use std::collections::BTreeMap;
use std::sync::Arc;

use zephyrfs_core::NodeMap;
use zephyrfs_core::copies::Condition;
use zephyrfs_core::engine::At;
use zephyrfs_core::health::{Answers, Diagnosis, Problem};
use zephyrfs_core::placement::usable_capacity;
use zephyrfs_core::repair::Brake;
use zephyrfs_core::row::RepairControl;
use zephyrfs_core::units::{ByteSize, Millis};
use zephyrfs_tls::Permission;

use super::Health;
use crate::base::{RequestContext, ServiceError};
use crate::repair::{BackupSchedule, RepairStatistics};

/// Figures that show if the data is safe.
#[derive(Debug, Clone)]
pub struct DataSummary {
    /// Number of files.
    pub files: u64,
    /// Lower bounds for the numbers of degraded, unavailable and lost files.
    pub files_by_health: BTreeMap<Condition, u64>,
    /// The same for versions.
    pub versions_by_health: BTreeMap<Condition, u64>,
    /// Size of all versions.
    pub history: ByteSize,
    /// Time until the first repair delay ends.
    pub repair_starts_in: Option<Millis>,
    /// Estimated time for the copies that repair is making.
    pub repair_ends_in: Option<Millis>,
    /// Size of the new files that fit.
    pub usable: ByteSize,
    /// The leader's scheduled backups.
    pub backups: BackupSchedule,
    /// The answers of `status`.
    pub answers: Answers,
}

/// Repair activity and the state of the brake.
#[derive(Debug, Clone)]
pub struct RepairStatus {
    /// Set while repair is stopped. Derived from the node rows, so all replicas agree.
    pub brake: Option<Arc<Brake>>,
    /// Statistics of the leader; `None` if this replica has received none recently.
    pub statistics: Option<RepairStatistics>,
    /// Pause and throttle.
    pub control: RepairControl,
    /// Conditions that need an operator, the most urgent first.
    pub problems: Vec<Problem>,
    /// Figures that show if the data is safe.
    pub summary: DataSummary,
}

impl Health {
    /// `is_repairing` is false while repair is paused or stopped.
    pub(super) fn data_summary(
        &self,
        node_map: &NodeMap,
        statistics: Option<&RepairStatistics>,
        is_repairing: bool,
        answers: Answers,
    ) -> DataSummary {
        let pass = statistics.and_then(|statistics| statistics.last_pass.as_ref());
        let repairing = if is_repairing { pass } else { None };
        let now = self.base.now();
        DataSummary {
            answers,
            files: self.base.engine.totals().value.files,
            files_by_health: pass.map(|pass| pass.tally.files.clone()).unwrap_or_default(),
            versions_by_health: pass.map(|pass| pass.tally.versions.clone()).unwrap_or_default(),
            history: statistics.map_or(ByteSize::ZERO, |statistics| statistics.history.bytes),
            repair_starts_in: repairing
                .and_then(|pass| pass.delay_ends_at)
                .map(|at| at.since(now)),
            repair_ends_in: repairing.and_then(|pass| pass.time_left),
            usable: usable_capacity(
                &node_map.candidates,
                self.base.settings().replication_factor as usize,
            ),
            backups: statistics
                .map(|statistics| statistics.backups)
                .unwrap_or_default(),
        }
    }

    /// Returns the state of repair and of its brake.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn repair_status(&self, context: RequestContext) -> Result<At<RepairStatus>, ServiceError> {
        let (node_map, cluster) = self.placement.nodes_and_cluster(&context).await?;
        let At {
            index,
            value: cluster,
        } = cluster;
        let statistics = self.repair.statistics();
        let control = cluster.as_ref().map(|cluster| cluster.repair).unwrap_or_default();
        let is_repairing = !node_map.is_repair_stopped(cluster.as_ref());
        let Diagnosis {
            mut problems,
            answers,
        } = self.diagnosis(&node_map, cluster.as_ref(), statistics.as_ref());
        if context.scope.prefixes_with(Permission::ReadAll).is_empty() {
            problems.iter_mut().for_each(Problem::hide_names);
        }
        let value = RepairStatus {
            summary: self.data_summary(&node_map, statistics.as_ref(), is_repairing, answers),
            brake: node_map.brake.clone().map(Arc::new),
            problems,
            control,
            statistics,
        };
        Ok(At { index, value })
    }
}
