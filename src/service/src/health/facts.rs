//! Collects the facts from which the core judges the health of the data.

use std::collections::BTreeSet;

use zephyrfs_core::NodeMap;
use zephyrfs_core::health::{
    BackupFacts, Counts, Diagnosis, Facts, HistoryFacts, Month, WatchFacts, diagnose,
};
use zephyrfs_core::row::ClusterRow;
use zephyrfs_core::row::capability::HOST;
use zephyrfs_core::units::{ByteSize, Millis, Timestamp};
use zephyrfs_runtime::UtcTime;

use super::Health;
use crate::repair::RepairStatistics;

impl Health {
    /// Returns the problems and answers from memory, for metrics. Only the leader keeps that state current.
    pub fn known_diagnosis(&self) -> Option<Diagnosis> {
        let node_map = self.placement.latest_node_map()?;
        let statistics = self.repair.statistics();
        let cluster = self.base.cluster_state.get();
        Some(self.diagnosis(&node_map, cluster.as_ref(), statistics.as_ref()))
    }

    /// Returns the space that the registered nodes have last reported as used. Only the leader keeps that current.
    pub(crate) fn used_space(&self) -> Option<ByteSize> {
        let nodes = self.placement.latest_node_map()?;
        let registered = nodes.nodes().filter(|node| !node.row.is_removed());
        let beats = registered.filter_map(|node| nodes.last_beat(node.id));
        Some(beats.fold(ByteSize::ZERO, |sum, beat| sum.plus(beat.stats.storage_used)))
    }

    pub(super) fn diagnosis(
        &self,
        nodes: &NodeMap,
        cluster: Option<&ClusterRow>,
        statistics: Option<&RepairStatistics>,
    ) -> Diagnosis {
        let status = self.base.engine.status();
        let last_pass = statistics.and_then(|statistics| statistics.last_pass.as_ref());
        let no_policies = BTreeSet::new();
        let no_history = HistoryFacts::default();
        let nothing_watched = WatchFacts::default();
        let scheduled = statistics
            .map(|statistics| statistics.backups)
            .unwrap_or_default();
        let known = self.directory.known();
        let progress = self.directory.backups.progress();
        let is_only_replica = status.engine != "postgres" && status.members.len() <= 1;
        let now = self.base.now();
        diagnose(&Facts {
            now,
            month: month_of(now),
            is_ahead_of_clock: self.base.clock_lead().is_some(),
            settings: self.base.settings().health(),
            nodes,
            cluster,
            is_restoring: self.base.is_restoring(cluster),
            counts: last_pass.map(|pass| Counts {
                chunks: &pass.tally,
                complete_at: pass.ended,
            }),
            policy_copies: statistics.map_or(&no_policies, |statistics| &statistics.policy_copies),
            unknown_chunks: statistics.map_or(0, |statistics| statistics.waiting_deletions),
            history: statistics.map_or(&no_history, |statistics| &statistics.history),
            plain: statistics.map(|statistics| statistics.plain).unwrap_or_default(),
            watched: statistics.map_or(&nothing_watched, |statistics| &statistics.watched),
            full_disks: &status.full_disks,
            backups: BackupFacts {
                are_failing: statistics.is_some_and(|statistics| statistics.backups_are_failing),
                block_upgrade: statistics.is_some_and(|statistics| statistics.upgrade_backup_is_failing),
                are_copied_elsewhere: self.base.configured.are_backups_copied,
                are_nodes_beside_replica: is_only_replica && are_all_on_this_host(nodes),
                last_external: scheduled.last.filter(|_| scheduled.is_external),
                on_nodes: self.directory.backups.schedule(),
                has_external_database: status.engine == "postgres",
                held_chunks: statistics.map_or(0, |statistics| statistics.chunks_awaiting_backup),
                changed_at: progress.changed_at,
                unconfirmed: progress.unconfirmed,
                is_key_unconfirmed: known.is_kit_unconfirmed,
            },
            backups_complete_until: &progress.complete_until,
            directory: &known.directory.with_members(&status.members),
            keys: &self.keys.facts(),
            later_nodes: &known.later_nodes,
            database_problem: status.database_problem.as_deref(),
            wide_prefixes: statistics.map_or(&[], |statistics| &statistics.wide_prefixes),
            replicas_differ: status.is_disputed(),
            expiring_certificates: &self.access.expiring_certificates(),
        })
    }
}

fn month_of(now: Timestamp) -> Month {
    let time = UtcTime::from_seconds(now.as_unix_seconds());
    let elapsed = Millis::from(time.elapsed_in_month());
    Month {
        elapsed,
        left: Millis::from(time.month_length()).minus(elapsed),
    }
}

fn are_all_on_this_host(nodes: &NodeMap) -> bool {
    let own = gethostname::gethostname();
    let mut present = nodes.nodes().filter(|node| !node.row.is_removed());
    present.all(|node| {
        node.row
            .capabilities
            .get(HOST)
            .is_some_and(|host| own == host.as_str())
    })
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::units::{Millis, Timestamp};

    use super::month_of;

    #[test]
    fn month_is_that_of_the_calendar() {
        // 2024-02-10T06:00:00Z, in a month of 29 days.
        let month = month_of(Timestamp::from_millis(1_707_544_800_000));
        let hour = Millis::from_seconds(3_600);
        assert_eq!(month.elapsed, hour.times(9 * 24 + 6));
        assert_eq!(month.left, hour.times(19 * 24 + 18));
    }
}
