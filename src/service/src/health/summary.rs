//! Figures that show if the data is safe.

use std::collections::BTreeMap;

use zephyrfs_core::placement::usable_capacity;
use zephyrfs_core::repair::Condition;
use zephyrfs_core::units::{ByteSize, Millis};

use crate::node_map::NodeMap;
use crate::repair::{BackupSchedule, RepairStatistics};
use crate::state::Service;

/// Figures that show if the data is safe.
#[derive(Debug, Clone)]
pub struct DataSummary {
    /// Number of files.
    pub files: u64,
    /// Lower bounds for the numbers of degraded, unavailable and lost files.
    pub files_by_health: BTreeMap<Condition, u64>,
    /// Time until the first repair delay ends.
    pub repair_starts_in: Option<Millis>,
    /// Estimated time for the copies that repair is making.
    pub repair_ends_in: Option<Millis>,
    /// Size of the new files that fit.
    pub usable: ByteSize,
    /// The leader's scheduled backups.
    pub backups: BackupSchedule,
}

impl Service {
    /// `is_repairing` is false while repair is paused or stopped.
    pub(crate) fn data_summary(
        &self,
        node_map: &NodeMap,
        statistics: Option<&RepairStatistics>,
        is_repairing: bool,
    ) -> DataSummary {
        let pass = statistics.and_then(|statistics| statistics.last_pass.as_ref());
        let (repairing, now) = (pass.filter(|_| is_repairing), self.engine.now());
        DataSummary {
            files: self.engine.totals().value.files,
            files_by_health: pass.map(|pass| pass.tally.files.clone()).unwrap_or_default(),
            repair_starts_in: repairing
                .and_then(|pass| pass.delay_ends_at)
                .map(|at| at.since(now)),
            repair_ends_in: repairing.and_then(|pass| pass.time_left),
            usable: usable_capacity(&node_map.candidates, self.policy().replication_factor as usize),
            backups: statistics
                .map(|statistics| statistics.backups)
                .unwrap_or_default(),
        }
    }
}
