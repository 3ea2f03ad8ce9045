//! The findings of repair, and an operator's controls: pause, throttle, and the release of the brake.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Instant;

use zephyrfs_core::command::{PAGE, UpdateCluster, WriteOffNodes};
use zephyrfs_core::copies::NodeLookup as _;
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::health::{HistoryFacts, PlainFacts, WatchFacts};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::repair::{Brake, TaskClass};
use zephyrfs_core::units::ByteSize;

use super::Repairer;
use super::report::{BackupSchedule, RepairReport, RepairStatistics};
use crate::base::{InvalidField, RequestContext, ServiceError};

/// An operator's change to repair.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RepairChange {
    /// Give nodes no tasks.
    Pause,
    /// End the pause.
    Resume,
    /// Limit all copies together, in bytes per second. 0 returns to the configured limit.
    Throttle(i64),
}

/// Result of releasing the brake.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BrakeRelease {
    /// Nodes that were written off; 0 if repair was not stopped.
    pub nodes: u64,
    /// Nodes of the brake that are late but not inactive yet. They were not written off and may stop repair again.
    pub late: usize,
    /// Set if repair is still stopped.
    pub brake: Option<Brake>,
    /// An operator has paused repair, which a release does not end.
    pub is_paused: bool,
}

impl fmt::Display for BrakeRelease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            nodes,
            late,
            brake,
            is_paused,
        } = self;
        match brake {
            Some(Brake { silent, of, .. }) => write!(
                f,
                "Repair is still stopped: {} of {of} nodes failed together; {nodes} other nodes were written off",
                silent.len()
            )?,
            None if *is_paused => write!(
                f,
                "Repair is paused until `coordinator repair resume`; {nodes} failed nodes were written off"
            )?,
            None if *nodes == 0 => f.write_str("Repair is not stopped")?,
            None => write!(f, "Repair resumes; {nodes} failed nodes were written off")?,
        }
        if *late > 0 {
            write!(
                f,
                ". {late} more nodes are about to become inactive, which may stop repair again; if so, release it again"
            )?;
        }
        Ok(())
    }
}

impl Repairer {
    /// Returns what the leader has found, if this replica knows it.
    pub(crate) fn statistics(&self) -> Option<RepairStatistics> {
        self.findings.statistics(&*self.base.engine)
    }

    /// Adds the scheduled backups to the leader's report.
    pub fn report_backups(&self, backups: BackupSchedule) {
        self.findings.set_backups(backups);
    }

    /// Adds the result of the last attempt.
    pub fn report_backups_failing(&self, are_failing: bool) {
        self.findings.set_backups_failing(are_failing);
    }

    /// Adds the tokens and policies that cover a neighbour to the leader's report.
    pub(crate) fn report_wide_prefixes(&self, prefixes: Vec<String>) {
        self.findings.set_wide_prefixes(prefixes);
    }

    pub(crate) fn report_upgrade_backup_failing(&self, is_failing: bool) {
        self.findings.set_upgrade_backup_failing(is_failing);
    }

    pub(crate) fn report_history(&self, history: HistoryFacts) {
        self.findings.set_history(history);
    }

    pub(crate) fn report_plain(&self, plain: PlainFacts) {
        self.findings.set_plain(plain);
    }

    /// Lets a watch change its part of the findings.
    pub(crate) fn report_watched(&self, update: impl FnOnce(&mut WatchFacts)) {
        self.findings.update_watched(update);
    }

    /// Returns the size of all versions, as this replica has last reported it.
    pub(crate) fn history_size(&self) -> ByteSize {
        self.findings.history_size()
    }

    /// Pauses, resumes or throttles repair. Returns a description of the result.
    ///
    /// # Errors
    /// [`ServiceError`]; the same request can be sent again.
    pub async fn control_repair(
        &self,
        change: RepairChange,
        context: RequestContext,
    ) -> Result<At<String>, ServiceError> {
        let (update, value) = match change {
            RepairChange::Pause => (
                UpdateCluster::PauseRepair(true),
                "Repair is paused; lost copies are not replaced until it is resumed".to_owned(),
            ),
            RepairChange::Resume => (
                UpdateCluster::PauseRepair(false),
                "Repair is no longer paused".to_owned(),
            ),
            RepairChange::Throttle(0) => (
                UpdateCluster::ThrottleRepair(None),
                "Repair uses the configured bandwidth".to_owned(),
            ),
            RepairChange::Throttle(rate) => {
                let rate = u64::try_from(rate)
                    .map_err(|_| InvalidField::new("bytes_per_second", "must not be negative"))?;
                (
                    UpdateCluster::ThrottleRepair(Some(rate)),
                    format!("Repair is limited to {}/s", ByteSize::new(rate)),
                )
            }
        };
        // The update would create the row without a cluster id, which looks like a restored state.
        if self
            .placement
            .nodes_and_cluster(&context)
            .await?
            .1
            .value
            .is_none()
        {
            let reason = "repair has not started yet; retry in a moment".to_owned();
            return Err(ServiceError::Unavailable { reason });
        }
        let At { index, .. } = self.base.propose(update, None, context.deadline).await?;
        tracing::warn!(change = value, "An operator changed the repair settings");
        Ok(At { index, value })
    }

    /// Returns the findings of this replica since it became leader; `None` on other replicas and before its first
    /// round.
    pub fn repair_report(&self) -> Option<RepairReport> {
        let status = self.base.engine.status();
        let of_this_term = || self.findings.report_of(status.term);
        status.leads.then(of_this_term).flatten()
    }

    /// Returns the bytes that this replica assigned to nodes to copy while it was leader, by class.
    pub fn repair_bytes_assigned(&self) -> Vec<(TaskClass, u64)> {
        self.findings.bytes_assigned()
    }

    /// Returns the number of chunks that belong to files, from this replica's state.
    pub fn chunks(&self) -> u64 {
        self.base.engine.totals().value.chunks
    }

    /// Releases the brake: repair no longer waits for the nodes of the outage.
    ///
    /// # Errors
    /// [`ServiceError`]; nodes that were already written off stay so.
    pub async fn release_brake(&self, context: RequestContext) -> Result<At<BrakeRelease>, ServiceError> {
        let mut released = BrakeRelease::default();
        let mut brake_nodes = BTreeSet::new();
        let mut is_progress = true;
        loop {
            let node_map = self
                .placement
                .fresh_node_map(Freshness::default(), context.deadline)
                .await?;
            // Nodes that returned in the meantime are not written off, so the brake is checked once more before
            // reporting it.
            let brake = node_map.brake.as_ref();
            let Some(brake) = brake.filter(|_| is_progress) else {
                released.late = brake_nodes.iter().filter(|node| node_map.is_late(node)).count();
                released.brake = brake.cloned();
                break;
            };
            let written_off = self.write_off(brake, context.deadline).await?;
            brake_nodes.extend(brake.silent.iter().cloned());
            released.nodes += written_off;
            is_progress = written_off > 0;
        }
        let (_, cluster) = self.placement.nodes_and_cluster(&context).await?;
        released.is_paused = cluster.value.is_some_and(|cluster| cluster.repair.is_paused);
        Ok(At {
            index: self.base.engine.totals().index,
            value: released,
        })
    }

    /// Writes off the nodes of a brake. Returns how many were not written off before.
    async fn write_off(&self, brake: &Brake, deadline: Option<Instant>) -> Result<u64, ServiceError> {
        let silent: Vec<NodeId> = brake.silent.iter().cloned().collect();
        let mut written_off = 0;
        for nodes in silent.chunks(PAGE) {
            let command = WriteOffNodes {
                nodes: nodes.to_vec(),
            };
            written_off += self.base.propose(command, None, deadline).await?.value;
        }
        if written_off > 0 {
            tracing::warn!(
                nodes = written_off,
                "An operator released the repair brake: failed nodes are written off, their chunks are copied elsewhere"
            );
        }
        Ok(written_off)
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::id::NodeId;
    use zephyrfs_core::repair::Brake;
    use zephyrfs_core::units::Timestamp;

    use super::BrakeRelease;

    #[test]
    fn release_that_leaves_repair_stopped_says_so() {
        let brake = Brake {
            since: Timestamp::EPOCH,
            silent: ["a", "b"].map(NodeId::from).into(),
            of: 3,
            domains: Vec::new(),
        };
        let released = BrakeRelease {
            nodes: 4,
            late: 0,
            brake: Some(brake),
            is_paused: false,
        };
        assert_eq!(
            released.to_string(),
            "Repair is still stopped: 2 of 3 nodes failed together; 4 other nodes were written off"
        );
    }
}
