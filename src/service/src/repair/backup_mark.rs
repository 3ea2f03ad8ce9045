//! Records the time of the newest surviving backup, for which garbage waits.

use zephyrfs_core::NodeMap;
use zephyrfs_core::command::UpdateCluster;
use zephyrfs_core::repair::{BackupPlaces, ScheduledPlace};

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
    /// Brings [`ClusterRow::backed_up_at`](zephyrfs_core::row::ClusterRow::backed_up_at) up to date.
    pub(super) async fn follow_backups(&self, nodes: &NodeMap) -> Result<(), ServiceError> {
        let Some(cluster) = self.base.cluster_state.get() else {
            return Ok(());
        };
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

    /// Asks for early backups on the nodes if their interval would defeat a short `gc_grace`. Otherwise, volunteers are spared the traffic.
    pub(super) async fn hasten_backups(&self) {
        let grace = self.base.settings().gc_grace;
        let interval = self.base.configured.node_backup_interval;
        let cluster = self.base.cluster_state.get();
        let is_served = cluster.is_some_and(|row| Some(row.backup_wanted_at) <= row.backed_up_at);
        if is_served && interval.is_some_and(|interval| grace < interval) {
            self.base.want_node_backups(None).await;
        }
    }
}
