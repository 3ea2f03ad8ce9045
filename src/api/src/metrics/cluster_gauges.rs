//! Metrics of the replicas of the coordinator: leader, members and lag.

use prometheus::core::Collector;
use prometheus::{Gauge, IntCounter, IntGauge, IntGaugeVec, Opts};
use zephyrfs_core::engine::EngineStatus;

use super::registry::gauge_value;

/// Roles of members, with their right to vote.
const ROLES: [(&str, bool); 2] = [("voter", true), ("learner", false)];

/// Metrics of the cluster as seen by this replica.
pub(super) struct ClusterGauges {
    applied: IntGauge,
    committed: IntGauge,
    term: IntGauge,
    is_leader: IntGauge,
    has_leader: IntGauge,
    members: IntGaugeVec,
    healthy_members: IntGauge,
    failure_tolerance: IntGauge,
    lag: IntGaugeVec,
    stalled: Gauge,
    stalls: IntCounter,
    data_version: IntGauge,
}

impl ClusterGauges {
    /// Creates the metrics without values.
    pub(super) fn new() -> prometheus::Result<Self> {
        Ok(Self {
            applied: IntGauge::new(
                "coordinator_applied_index",
                "Index of the last command applied by this replica.",
            )?,
            committed: IntGauge::new(
                "coordinator_committed_index",
                "Index of the last committed command known to this replica.",
            )?,
            term: IntGauge::new("coordinator_term", "Current Raft term of this replica.")?,
            is_leader: IntGauge::new(
                "coordinator_is_leader",
                "1 if this replica is the leader, otherwise 0.",
            )?,
            has_leader: IntGauge::new(
                "coordinator_has_leader",
                "1 if this replica knows a leader, otherwise 0.",
            )?,
            members: IntGaugeVec::new(
                Opts::new(
                    "coordinator_members",
                    "Number of replicas of the coordinator by role: voter, or learner, which does not vote yet.",
                ),
                &["role"],
            )?,
            healthy_members: IntGauge::new(
                "coordinator_healthy_members",
                "Number of replicas of the coordinator that respond to the leader, as known to this replica.",
            )?,
            failure_tolerance: IntGauge::new(
                "coordinator_failure_tolerance",
                "Number of voters that can fail without loss of the quorum.",
            )?,
            lag: IntGaugeVec::new(
                Opts::new(
                    "coordinator_replication_lag_entries",
                    "Number of log entries by which a replica lags behind the leader. Leader only.",
                ),
                &["member"],
            )?,
            stalled: Gauge::new(
                "coordinator_leader_stalled_seconds",
                "Seconds for which the leader has been unable to commit; 0 while it commits.",
            )?,
            stalls: IntCounter::new(
                "coordinator_leader_stalls_total",
                "Number of times this replica was the leader and could not commit.",
            )?,
            data_version: IntGauge::new(
                "coordinator_data_version",
                "Version of the data that the replicas write. It rises after an upgrade of all replicas.",
            )?,
        })
    }

    /// Sets the metrics to `status`.
    pub(super) fn update(&self, status: &EngineStatus) {
        self.applied.set(gauge_value(status.applied.get()));
        self.committed.set(gauge_value(status.committed.get()));
        self.term.set(gauge_value(status.term));
        self.is_leader.set(i64::from(status.leads));
        self.has_leader.set(i64::from(status.leader.is_some()));
        let count = |matches: &dyn Fn(bool, bool) -> bool| {
            let members = status.members.iter();
            let matching = members.filter(|member| matches(member.voter, member.healthy));
            gauge_value(matching.count() as u64)
        };
        for (role, votes) in ROLES {
            let with_role = count(&|voter, _| voter == votes);
            self.members.with_label_values(&[role]).set(with_role);
        }
        self.healthy_members.set(count(&|_, healthy| healthy));
        self.failure_tolerance.set(i64::from(status.failure_tolerance));
        self.stalled
            .set(status.stalled.map_or(0.0, |stalled| stalled.as_secs_f64()));
        self.stalls
            .inc_by(status.stalls.saturating_sub(self.stalls.get()));
        self.data_version.set(status.version.current.0.into());
        // Remove values of former members, and all values if this replica is no longer the leader.
        self.lag.reset();
        for member in status.members.iter().filter(|_| status.leads) {
            self.lag
                .with_label_values(&[&member.name])
                .set(gauge_value(member.lag));
        }
    }

    /// Returns all metrics.
    pub(super) fn collectors(&self) -> [&dyn Collector; 12] {
        [
            &self.applied,
            &self.committed,
            &self.term,
            &self.is_leader,
            &self.has_leader,
            &self.members,
            &self.healthy_members,
            &self.failure_tolerance,
            &self.lag,
            &self.stalled,
            &self.stalls,
            &self.data_version,
        ]
    }
}
