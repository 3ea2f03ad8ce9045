//! Records the time of the newest surviving backup, for which garbage waits.

use zephyrfs_core::NodeMap;
use zephyrfs_core::command::UpdateCluster;
use zephyrfs_core::repair::{BackupPlaces, ScheduledPlace};
use zephyrfs_core::row::ClusterRow;

use super::{BackupSchedule, Repairer};
use crate::base::ServiceError;

impl BackupSchedule {
    const fn place(self) -> ScheduledPlace {
        match self.last {
            _ if self.interval.is_zero() => ScheduledPlace::Local,
            last if self.is_external => ScheduledPlace::External(last),
            Some(_) => ScheduledPlace::Local,
            None => ScheduledPlace::Unknown,
        }
    }
}

impl Repairer {
    /// Brings [`ClusterRow::backed_up_at`] up to date.
    pub(super) async fn follow_backups(&self, nodes: &NodeMap) -> Result<(), ServiceError> {
        let Some(cluster) = self.base.cluster_state.get() else {
            return Ok(());
        };
        self.hold_for_newer_backup(&cluster, nodes).await?;
        let places = BackupPlaces {
            on_nodes: self.base.configured.node_backup_interval.is_some(),
            scheduled: self.findings.backups().place(),
        };
        let mark = places.mark(nodes, cluster.backed_up_at, self.base.now());
        if mark != cluster.backed_up_at {
            self.base
                .update_cluster_state(UpdateCluster::BackedUp(mark))
                .await?;
        }
        Ok(())
    }

    /// Puts deletions on hold after a recovery that seemed complete, if a node turns up with a later change.
    async fn hold_for_newer_backup(&self, cluster: &ClusterRow, nodes: &NodeMap) -> Result<(), ServiceError> {
        if !cluster.is_on_hold
            && cluster.is_recovery_undecided()
            && nodes.nodes().any(|node| node.row.newer_backup_of().is_some())
        {
            self.base.update_cluster_state(UpdateCluster::Hold).await?;
        }
        Ok(())
    }
}
