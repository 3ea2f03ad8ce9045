//! Intervals, timeouts and log retention of a replica.

use std::time::Duration;

use openraft::{Config, SnapshotPolicy};
use zephyrfs_core::upgrade::UpgradeGate;

/// Intervals, timeouts and log retention.
#[derive(Debug, Clone)]
pub struct Timing {
    /// Interval of the leader's heartbeats.
    pub heartbeat: Duration,
    /// Minimum and maximum election timeout.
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
    /// Timeout of connections for requests. It is longer than an election: a leader that stalls for less than an
    /// election timeout remains the leader, and closing its connection would leave the outcome of pending commands
    /// unknown. A lost leader is noticed anyway, because another one replaces it.
    pub(super) fn request_timeout(&self) -> Duration {
        self.election.1 * 4
    }

    /// Timeout of a heartbeat. openraft uses one setting for this and for the heartbeat interval, so the engine
    /// triggers heartbeats itself. Otherwise a cluster stops when round trips take longer than the interval.
    fn heartbeat_timeout(&self) -> Duration {
        self.heartbeat.max(self.election.0 * 2 / 3)
    }

    pub(super) fn to_config(&self, name: &str) -> Config {
        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        Config {
            cluster_name: name.to_owned(),
            heartbeat_interval: millis(self.heartbeat_timeout()),
            election_timeout_min: millis(self.election.0),
            election_timeout_max: millis(self.election.1),
            // A returning replica must not cause an election.
            enable_pre_vote: Some(true),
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
