//! Settings of the service that change its decisions, not its safety.

use std::time::Duration;

use zephyrfs_core::health::HealthSettings;
use zephyrfs_core::repair::{BacklogSettings, BrakePolicy, CopyRates};
use zephyrfs_core::row::DataSettings;
use zephyrfs_core::units::{Millis, Timestamp};
use zephyrfs_core::{placement, repair};
use zephyrfs_runtime::section;
use zephyrfs_runtime::settings::kind::{DAY, Kind, MINUTE, MONTH, YEARS, bytes, count, duration, ms};
use zephyrfs_runtime::settings::{default, optional};

section! {
    /// Settings of the service, filled from the configuration by `app`.
    pub struct Settings("coordinator") {
        /// desired number of copies of each chunk
        replication_factor: u32 = default("3", count(1, 100)),
        /// maximum number of copies of a chunk
        max_nodes_per_chunk: u32 = default("10", count(1, 100)),
        /// expected interval between heartbeats of a node; `store` follows it, other nodes may need the same setting
        heartbeat_interval: Duration = default("10s", duration(ms(10), DAY)),
        /// interval at which received heartbeats are written, as one batch
        heartbeat_flush: Duration = default("1s", duration(ms(1), MINUTE)),
        /// time without a heartbeat after which a node is inactive
        node_inactive_after: Duration = default("60s", duration(ms(10), MONTH)),
        /// time that a node has to finish or renew a task
        node_timeout: Duration = default("30s", duration(ms(10), DAY)),
        /// interval between removals of expired idempotency keys
        cleanup_interval: Duration = default("5m", duration(ms(10), DAY)),
        /// spread the copies of a chunk over failure domains
        geographic_spread: bool = default("true", Kind::Boolean),
        /// delay before repairing a chunk that lost copies; allow enough time for a node to restart
        repair_delay: Duration = default("15m", duration(ms(0), MONTH)),
        /// repair delay if at most half of the copies are left
        repair_delay_few: Duration = default("3m", duration(ms(0), MONTH)),
        /// repair delay if one copy is left
        repair_delay_last: Duration = default("1m", duration(ms(0), MONTH)),
        /// longest time for which repair waits for a node that sleeps, has announced a pause, or has used up its monthly traffic
        max_away: Duration = default("7d", duration(ms(0), MONTH)),
        /// time that an unreferenced chunk is kept before nodes delete it, and that a version of a file which a node has only registered lasts without a policy
        gc_grace: Duration = default("1h", duration(ms(0), MONTH)),
        /// time for which a deleted or replaced file can be restored, unless a policy sets another one
        keep_deleted: Option<Duration> = optional(duration(ms(0), YEARS)).derived("30d, or gc_grace if that is not 1h"),
        /// time after which an upload expires if its client does not renew it
        upload_timeout: Duration = default("24h", duration(ms(1_000), MONTH)),
        /// repair stops if more than this fraction of the active nodes become inactive together
        brake_ratio: f64 = default("0.3", Kind::Ratio { min: 0.01, max: 1.0 }),
        /// time that surplus copies are kept, for example after a lost node returns
        trim_after: Duration = default("1h", duration(ms(0), MONTH)),
        /// time that an unknown chunk reported by a node is kept before it counts as unreferenced
        quarantine: Duration = default("24h", duration(ms(0), MONTH)),
        /// maximum total copy rate of all nodes, in bytes per second; 0 means unlimited
        repair_bandwidth: u64 = default("0", bytes(0, u64::MAX >> 1)),
        /// maximum copy rate into each node, and out of each node, in bytes per second; 0 means unlimited
        repair_node_bandwidth: u64 = default("67108864", bytes(0, u64::MAX >> 1)),
        /// move copies from full to empty nodes while no repair is pending
        rebalance: bool = default("true", Kind::Boolean),
    } derived {
        /// The cluster uses TLS or credentials.
        is_secure: bool = false,
        /// Requests without a permission are denied.
        is_enforced: bool = false,
        /// The cluster was recovered, and no operator has ended the hold on deletions.
        is_on_hold: bool = false,
        /// Interval of backups on storage nodes; `None` if they are off.
        node_backup_interval: Option<Duration> = None,
        /// Another tool copies the backups or the database to another machine.
        are_backups_copied: bool = false,
    }
}

impl Settings {
    pub(crate) fn repair_rates(&self) -> CopyRates {
        let limit = |rate| Some(rate).filter(|rate| *rate > 0);
        CopyRates {
            overall: limit(self.repair_bandwidth),
            per_node: limit(self.repair_node_bandwidth),
        }
    }

    /// Returns the settings that decide about data. All replicas use the same.
    pub(crate) fn data_settings(&self) -> DataSettings {
        DataSettings {
            replication_factor: self.replication_factor,
            gc_grace: self.gc_grace.into(),
            quarantine: self.quarantine.into(),
            trim_after: self.trim_after.into(),
            keep_deleted: self.keep_deleted.map(Millis::from),
        }
    }

    /// Returns the time for which versions are kept unless a policy sets one.
    pub(crate) fn retention(&self) -> Millis {
        self.data_settings().retention()
    }

    /// Returns these settings with the ones of the cluster.
    pub(crate) fn with(&self, settings: &DataSettings) -> Self {
        let time = |millis: Millis| Duration::from_millis(millis.get());
        Self {
            replication_factor: settings.replication_factor,
            gc_grace: time(settings.gc_grace),
            quarantine: time(settings.quarantine),
            trim_after: time(settings.trim_after),
            keep_deleted: settings.keep_deleted.map(time),
            ..self.clone()
        }
    }

    /// Returns these settings for a cluster whose deletions are on hold. Rebalancing waits too, because its moves end with a trim.
    pub(crate) const fn on_hold(mut self) -> Self {
        self.is_on_hold = true;
        self.rebalance = false;
        self
    }

    /// Returns the settings that decide about data, as replicas compare them and operators see them.
    pub fn settings_text(&self) -> String {
        Self::describe(&self.data_settings())
    }

    pub(crate) fn describe(settings: &DataSettings) -> String {
        let time =
            |millis: Millis| zephyrfs_runtime::duration::with_spaces(Duration::from_millis(millis.get()));
        let chosen = settings
            .keep_deleted
            .map(|span| format!(", keep_deleted {}", Self::describe_retention(span)));
        format!(
            "replication_factor {}, gc_grace {}, quarantine {}, trim_after {}{}",
            settings.replication_factor,
            time(settings.gc_grace),
            time(settings.quarantine),
            time(settings.trim_after),
            chosen.unwrap_or_default()
        )
    }

    /// Writes whole days as such, instead of as months with a remainder.
    pub(crate) fn describe_retention(span: Millis) -> String {
        let span = Duration::from_millis(span.get());
        if span >= DAY && span.as_millis().is_multiple_of(DAY.as_millis()) {
            return format!("{}d", span.as_secs() / DAY.as_secs());
        }
        zephyrfs_runtime::duration::with_spaces(span)
    }

    /// Returns the conditions that stop repair. Nodes count as silent together if they fell silent within a minute, or
    /// within `node_inactive_after` if that is shorter.
    pub(crate) fn brake(&self) -> BrakePolicy {
        BrakePolicy {
            ratio_permille: (self.brake_ratio * 1_000.0).round() as u64,
            window: self.node_inactive_after.min(Duration::from_secs(60)).into(),
            late_after: self.late_after().into(),
            max_away: self.max_away.into(),
        }
    }

    /// Returns the silence after which a node is late, that is, about to become inactive: only one more heartbeat fits
    /// into the remaining time. At least three quarters of `node_inactive_after`, so that a node is not late between
    /// two heartbeats if only a few fit into that time.
    fn late_after(&self) -> Duration {
        let all_but_one = self
            .node_inactive_after
            .saturating_sub(self.heartbeat_interval + self.heartbeat_flush);
        all_but_one.max(self.node_inactive_after * 3 / 4)
    }

    /// Returns the settings of the repair planner.
    pub(super) fn repair(&self, outage_ended_at: Timestamp) -> repair::RepairPolicy {
        repair::RepairPolicy {
            wanted: self.replication_factor as usize,
            delay: self.repair_delay.into(),
            delay_few: self.repair_delay_few.into(),
            delay_last: self.repair_delay_last.into(),
            max_away: self.max_away.into(),
            outage_ended_at,
        }
    }

    /// Returns the settings of the backlog of repair.
    pub(crate) fn backlog(&self, max_health_bytes: usize) -> BacklogSettings {
        BacklogSettings {
            wanted: self.replication_factor as usize,
            geographic_spread: self.geographic_spread,
            rebalance: self.rebalance,
            heartbeat_time: Millis::from(self.heartbeat_interval + self.heartbeat_flush),
            delay_few: self.repair_delay_few.into(),
            delay_last: self.repair_delay_last.into(),
            max_health_bytes,
        }
    }

    /// Returns the settings that health depends on.
    pub(crate) fn health(&self) -> HealthSettings {
        HealthSettings {
            replication_factor: self.replication_factor,
            placement: self.placement(),
            two_heartbeats: Millis::from((self.heartbeat_interval + self.heartbeat_flush) * 2),
            node_inactive_after: self.node_inactive_after.into(),
            repair_delay: self.repair_delay.into(),
            is_secure: self.is_secure,
        }
    }

    /// Returns the settings of the placement planner.
    pub(crate) const fn placement(&self) -> placement::PlacementPolicy {
        placement::PlacementPolicy {
            geographic_spread: self.geographic_spread,
        }
    }

    /// Returns the time limit of a task: one heartbeat interval until the node receives it, plus the time to do it.
    pub(crate) fn task_time(&self) -> Millis {
        Millis::from(self.heartbeat_interval + self.node_timeout)
    }
}
