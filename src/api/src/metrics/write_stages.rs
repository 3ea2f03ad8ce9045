//! Durations of the steps of a write in the embedded engine, and its election timeout.

use std::time::Duration;

use prometheus::{Gauge, Histogram, HistogramOpts, HistogramVec};

use super::declare::{Declarations, Group};

/// Histogram buckets in seconds, from a write to the cache of a disk to a disk or network that hangs.
pub(super) const STAGE_BUCKETS: [f64; 16] = [
    0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
];

/// Durations of the steps of a write. Clones share them.
#[derive(Debug, Clone)]
pub struct WriteStages {
    log_sync: Histogram,
    replication: HistogramVec,
    commit: Histogram,
    apply: Histogram,
    state_commit: Histogram,
    election_timeout: Gauge,
}

fn options(name: &str, help: &str) -> HistogramOpts {
    HistogramOpts::new(name, help).buckets(STAGE_BUCKETS.to_vec())
}

impl Group for WriteStages {
    fn declare(declare: &Declarations) -> prometheus::Result<Self> {
        let stage = |name, help| declare.add(Histogram::with_opts(options(name, help))?);
        Ok(Self {
            log_sync: stage(
                "coordinator_log_sync_duration_seconds",
                "Time in seconds to write a batch to the Raft log of this replica and sync it.",
            )?,
            replication: declare.histograms(
                "coordinator_replication_duration_seconds",
                "Time in seconds until a replica has acknowledged log entries as durable, by replica. Leader \
         only.",
                &STAGE_BUCKETS,
                &["member"],
            )?,
            commit: stage(
                "coordinator_commit_duration_seconds",
                "Time in seconds from the proposal of a command until a majority of the replicas has stored \
         it. Leader only.",
            )?,
            apply: stage(
                "coordinator_apply_duration_seconds",
                "Time in seconds to apply a committed log entry to the state.",
            )?,
            state_commit: stage(
                "coordinator_state_commit_duration_seconds",
                "Time in seconds to write the changes of the state to disk. This happens in the background.",
            )?,
            election_timeout: declare.add(Gauge::new(
                "coordinator_election_timeout_seconds",
                "Maximum election timeout in effect at this replica, configured or derived from measured round trips.",
            )?)?,
        })
    }
}

impl WriteStages {
    /// Records the sync of a batch in the log.
    pub fn log_synced(&self, took: Duration) {
        self.log_sync.observe(took.as_secs_f64());
    }

    /// Records that a replica has acknowledged log entries.
    pub fn replicated(&self, member: &str, took: Duration) {
        self.replication
            .with_label_values(&[member])
            .observe(took.as_secs_f64());
    }

    /// Records that a command was committed.
    pub fn committed(&self, took: Duration) {
        self.commit.observe(took.as_secs_f64());
    }

    /// Records that a log entry was applied.
    pub fn applied(&self, took: Duration) {
        self.apply.observe(took.as_secs_f64());
    }

    /// Sets the maximum election timeout in effect.
    pub fn election_timeout(&self, timeout: Duration) {
        self.election_timeout.set(timeout.as_secs_f64());
    }

    /// Records that the state was written to disk.
    pub fn state_committed(&self, took: Duration) {
        self.state_commit.observe(took.as_secs_f64());
    }
}
