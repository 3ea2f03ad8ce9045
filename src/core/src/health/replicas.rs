//! Problems of the coordinator's replicas, as one of them sees them.
//!
//! They are not among the [`Problem`](super::Problem)s of the data: they differ between replicas, and matter most when there is no
//! leader. The status page, messages and `coordinator status --check` use them, but no metric does.

use std::time::Duration;

use super::Severity;
use crate::encoding::Version;
use crate::engine::{EngineStatus, Member};
use crate::units::Millis;

/// The leader is sometimes unable to commit for a moment, for example while its disk is busy.
const SHORT_STALL: Millis = Millis::from_seconds(3);

/// Input of [`replica_problems`].
#[derive(Debug, Clone, Copy)]
pub struct ReplicaFacts<'a> {
    /// Status of this replica's engine, with the settings of the cluster.
    pub status: &'a EngineStatus,
    /// Addresses of this replica where anyone can change data.
    pub open_addresses: &'a [String],
}

/// A condition of the replicas that needs an operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReplicaProblem {
    /// With PostgreSQL: there is no leader, and this replica is not ready, for this reason.
    ChangesImpossible(String),
    /// With PostgreSQL: there is no leader, which only jobs need.
    RepairWaits,
    /// With Raft: there is no leader.
    NoLeader,
    /// The leader has been unable to commit for this time.
    LeaderStalled(Duration),
    /// Replicas do not respond to the leader.
    Silent {
        /// Their names.
        names: Vec<String>,
        /// Number of further replicas that can fail without losing the quorum.
        tolerance: u32,
    },
    /// There is a leader, but this replica is not ready, for this reason.
    NotReady(String),
    /// Replicas of another cluster, with these names, answer at the addresses of this one.
    Foreign(Vec<String>),
    /// Anyone can change data at these addresses.
    OpenAccess(Vec<String>),
    /// The cluster has not upgraded to the newest data version.
    OldDataVersion {
        /// Its current version.
        version: Version,
        /// Reason why it has not upgraded.
        reason: String,
    },
    /// The replicas with these names are configured with other data settings than the cluster uses.
    SettingsDiffer(Vec<String>),
}

impl ReplicaProblem {
    /// Returns the name in the API.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::ChangesImpossible(_) => "changes_impossible",
            Self::RepairWaits => "repair_waits",
            Self::NoLeader => "no_leader",
            Self::LeaderStalled(_) => "leader_stalled",
            Self::Silent { .. } => "replicas_silent",
            Self::NotReady(_) => "not_ready",
            Self::Foreign(_) => "foreign_replicas",
            Self::OpenAccess(_) => "open_access",
            Self::OldDataVersion { .. } => "old_data_version",
            Self::SettingsDiffer(_) => "settings_differ",
        }
    }

    /// Returns the urgency.
    pub const fn severity(&self) -> Severity {
        match self {
            Self::ChangesImpossible(_)
            | Self::NoLeader
            | Self::LeaderStalled(_)
            | Self::Silent { tolerance: 0, .. }
            | Self::Foreign(_) => Severity::Critical,
            Self::RepairWaits | Self::Silent { .. } | Self::NotReady(_) => Severity::Warning,
            Self::OpenAccess(_) | Self::OldDataVersion { .. } | Self::SettingsDiffer(_) => Severity::Notice,
        }
    }

    /// Returns the number of affected replicas or addresses; 1 if there is nothing to count.
    pub const fn count(&self) -> u64 {
        match self {
            Self::Silent { names, .. }
            | Self::Foreign(names)
            | Self::OpenAccess(names)
            | Self::SettingsDiffer(names) => names.len() as u64,
            Self::ChangesImpossible(_)
            | Self::RepairWaits
            | Self::NoLeader
            | Self::LeaderStalled(_)
            | Self::NotReady(_)
            | Self::OldDataVersion { .. } => 1,
        }
    }
}

/// Returns the problems of the replicas, the most urgent first.
pub fn replica_problems(facts: &ReplicaFacts<'_>) -> Vec<ReplicaProblem> {
    let status = facts.status;
    let mut problems = if status.leader.is_some() {
        problems_with_leader(status)
    } else {
        vec![problem_without_leader(status)]
    };
    if !status.foreign.is_empty() {
        let names = status.foreign.iter().map(|replica| replica.name.clone());
        problems.push(ReplicaProblem::Foreign(names.collect()));
    }
    if !facts.open_addresses.is_empty() {
        problems.push(ReplicaProblem::OpenAccess(facts.open_addresses.to_vec()));
    }
    if let Some(reason) = &status.version.pending {
        problems.push(ReplicaProblem::OldDataVersion {
            version: status.version.current,
            reason: reason.clone(),
        });
    }
    let differing = member_names(status, |member| {
        !member.settings.is_empty() && member.settings != status.settings
    });
    if !status.settings.is_empty() && !differing.is_empty() {
        problems.push(ReplicaProblem::SettingsDiffer(differing));
    }
    problems.sort_by_key(ReplicaProblem::severity);
    problems
}

fn problem_without_leader(status: &EngineStatus) -> ReplicaProblem {
    // With PostgreSQL, each replica writes by itself.
    let writes_need_leader = status.engine != "postgres";
    match &status.not_ready {
        _ if writes_need_leader => ReplicaProblem::NoLeader,
        Some(reason) => ReplicaProblem::ChangesImpossible(reason.clone()),
        None => ReplicaProblem::RepairWaits,
    }
}

fn problems_with_leader(status: &EngineStatus) -> Vec<ReplicaProblem> {
    let mut problems = Vec::new();
    if let Some(stalled) = status.stalled
        && Millis::from(stalled) > SHORT_STALL
    {
        problems.push(ReplicaProblem::LeaderStalled(stalled));
    }
    // Only a leader knows which replicas respond.
    let silent = member_names(status, |member| !member.healthy);
    if !silent.is_empty() {
        problems.push(ReplicaProblem::Silent {
            names: silent,
            tolerance: status.failure_tolerance,
        });
    }
    if let Some(reason) = &status.not_ready {
        problems.push(ReplicaProblem::NotReady(reason.clone()));
    }
    problems
}

fn member_names(status: &EngineStatus, condition: impl Fn(&Member) -> bool) -> Vec<String> {
    let members = status.members.iter().filter(|member| condition(member));
    members.map(|member| member.name.clone()).collect()
}
