//! Intervals, timeouts and log retention of a replica.

use std::time::Duration;

use openraft::{Config, SnapshotPolicy};
use zephyrfs_core::upgrade::UpgradeGate;

use crate::peers::MAX_MEASURED;

/// Intervals, timeouts and log retention.
#[derive(Debug, Clone)]
pub struct Timing {
    /// Interval of the leader's heartbeats.
    pub heartbeat: Duration,
    /// Minimum and maximum election timeout. Only [`crate::DEFAULT_ELECTION`] grows with the measured delays.
    pub election: (Duration, Duration),
    /// Interval at which applied rows are written to disk.
    pub flush: Duration,
    /// Number of entries after which a snapshot is created, so that the log can be purged.
    pub snapshot_every: u64,
    /// Number of entries before the snapshot that are kept for slow replicas, unless they take too many bytes.
    pub keep_entries: u64,
    /// Delay before the cluster's version rises, after all replicas support a newer one.
    pub upgrade_after: Duration,
    /// Holds the version back after that delay.
    pub upgrade_gate: UpgradeGate,
}

impl Timing {
    /// openraft's timers cannot change while it runs. They are therefore only upper bounds, and the engine applies the
    /// timeouts in effect.
    pub(super) fn to_config(&self, name: &str) -> Config {
        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let bound = millis(self.election.1 + MAX_MEASURED);
        Config {
            cluster_name: name.to_owned(),
            // Also the timeout of a heartbeat. openraft requires that these three ascend.
            heartbeat_interval: bound,
            election_timeout_min: bound.saturating_add(1),
            election_timeout_max: bound.saturating_add(2),
            enable_elect: false,
            // A restarted leader could answer from a state that is older than its acknowledged writes.
            enable_leader_restore: Some(false),
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_every),
            max_in_snapshot_log_to_keep: self.keep_entries,
            // Large purge steps mean less work for the Raft task.
            purge_batch_size: self.snapshot_every.clamp(1, 10_000),
            max_payload_entries: 1_024,
            ..Config::default()
        }
    }
}
