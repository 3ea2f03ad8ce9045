//! Settings of the service that change its decisions, not its safety.

use std::time::Duration;

use zephyrfs_core::repair::{BrakePolicy, CopyRates};
use zephyrfs_core::row::DataSettings;
use zephyrfs_core::units::Millis;
use zephyrfs_core::{placement, repair};

/// Settings of the service, filled from the configuration by `app`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// Desired number of replicas of each chunk.
    pub replication_factor: u32,
    /// Maximum number of replicas of a chunk.
    pub max_nodes_per_chunk: u32,
    /// Spreads the replicas of a chunk over failure domains.
    pub geographic_spread: bool,
    /// Interval at which nodes should send heartbeats.
    pub heartbeat_interval: Duration,
    /// Interval at which received heartbeats are recorded in one command.
    pub heartbeat_flush: Duration,
    /// Time for which the response to an idempotency key is kept.
    pub keep_requests: Duration,
    /// Time for which an unreferenced chunk is kept.
    pub gc_grace: Duration,
    /// Time after which an upload expires unless it is renewed.
    pub upload_timeout: Duration,
    /// Storage nodes accept certificates, and tickets for all chunks.
    pub legacy_node_access: bool,
    /// Time that a node has to finish or renew a task.
    pub node_timeout: Duration,
    /// Time to wait for a silent node before its copies are replaced.
    pub repair_delay: Duration,
    /// The same if at most half of the desired copies are stored elsewhere.
    pub repair_delay_few: Duration,
    /// The same if only one copy is stored elsewhere.
    pub repair_delay_last: Duration,
    /// Silence after which a node becomes inactive.
    pub node_inactive_after: Duration,
    /// Share of active nodes, in permille, whose simultaneous silence stops repair.
    pub brake_permille: u64,
    /// Time for which an over-replicated chunk keeps its extra copies.
    pub trim_after: Duration,
    /// Time for which an unknown chunk that a node reported is kept before it counts as unreferenced.
    pub quarantine: Duration,
    /// Bandwidth limits for copying between nodes.
    pub repair_rates: CopyRates,
    /// Moves copies from full nodes to emptier ones.
    pub rebalance: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            replication_factor: 3,
            max_nodes_per_chunk: 10,
            geographic_spread: true,
            heartbeat_interval: Duration::from_secs(10),
            heartbeat_flush: Duration::from_secs(1),
            keep_requests: Duration::from_secs(24 * 60 * 60),
            gc_grace: Duration::from_secs(60 * 60),
            upload_timeout: Duration::from_secs(24 * 60 * 60),
            legacy_node_access: true,
            node_timeout: Duration::from_secs(30),
            repair_delay: Duration::from_secs(15 * 60),
            repair_delay_few: Duration::from_secs(3 * 60),
            repair_delay_last: Duration::from_secs(60),
            node_inactive_after: Duration::from_secs(60),
            brake_permille: 300,
            trim_after: Duration::from_secs(60 * 60),
            quarantine: Duration::from_secs(24 * 60 * 60),
            repair_rates: CopyRates {
                overall: None,
                per_node: Some(64 << 20),
            },
            rebalance: true,
        }
    }
}

impl Settings {
    /// Returns the settings that decide about data. All replicas use the same.
    pub(crate) fn data_settings(&self) -> DataSettings {
        DataSettings {
            replication_factor: self.replication_factor,
            gc_grace: self.gc_grace.into(),
            quarantine: self.quarantine.into(),
            trim_after: self.trim_after.into(),
        }
    }

    /// Returns these settings with the ones of the cluster.
    pub(crate) fn with(&self, settings: &DataSettings) -> Self {
        let time = |millis: Millis| Duration::from_millis(millis.get());
        Self {
            replication_factor: settings.replication_factor,
            gc_grace: time(settings.gc_grace),
            quarantine: time(settings.quarantine),
            trim_after: time(settings.trim_after),
            ..self.clone()
        }
    }

    /// Returns the settings that decide about data, as replicas compare them and operators see them.
    pub fn settings_text(&self) -> String {
        Self::describe(&self.data_settings())
    }

    pub(crate) fn describe(settings: &DataSettings) -> String {
        let time = |millis: Millis| humantime::format_duration(Duration::from_millis(millis.get()));
        format!(
            "replication_factor {}, gc_grace {}, quarantine {}, trim_after {}",
            settings.replication_factor,
            time(settings.gc_grace),
            time(settings.quarantine),
            time(settings.trim_after)
        )
    }

    /// Returns the conditions that stop repair. Nodes count as silent together if they fell silent within a minute, or
    /// within `node_inactive_after` if that is shorter.
    pub(crate) fn brake(&self) -> BrakePolicy {
        BrakePolicy {
            ratio_permille: self.brake_permille,
            window: self.node_inactive_after.min(Duration::from_secs(60)).into(),
            late_after: self.late_after().into(),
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
    pub(crate) fn repair(&self) -> repair::RepairPolicy {
        repair::RepairPolicy {
            wanted: self.replication_factor as usize,
            delay: self.repair_delay.into(),
            delay_few: self.repair_delay_few.into(),
            delay_last: self.repair_delay_last.into(),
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
