//! Cluster membership: forming and joining a cluster, automatic maintenance, and changes by operators.
//!
//! A replica has a stable name, and a raft id that is created with its data. A replica that lost its disk returns under
//! its name with a new raft id, so it cannot vote twice in one term under the same id.

mod change;
mod comparison;
mod discovery;
mod foreign;
mod forming;
mod join_status;
mod joining;
mod leadership;
mod maintenance;
mod member_reports;
mod members;
mod start_check;
mod stored_entries;
mod upgrade;
mod versions;

pub(super) use comparison::Verdict;
pub(super) use discovery::describe;
pub(super) use foreign::ForeignReplicas;
pub(super) use join_status::JoinStatus;
pub(super) use member_reports::MemberReports;
pub(super) use members::Members;
pub(super) use start_check::FormerPeers;
pub(super) use stored_entries::StoredEntries;
pub(super) use versions::{Versions, newest_version};

use std::time::Duration;

/// Discovery of the other replicas, and the size of a new cluster.
#[derive(Debug, Clone, Default)]
pub struct Formation {
    /// Addresses of the replicas, or one DNS name that resolves to all of them. This replica may be included. Empty for
    /// a single replica.
    pub peers: Vec<String>,
    /// Number of replicas in a new cluster.
    pub expected: usize,
}

impl Formation {
    /// Returns true if this replica forms a cluster on its own.
    pub(super) fn is_alone(&self) -> bool {
        self.peers.is_empty() && self.expected <= 1
    }
}

/// Timeout for a request to a peer about its identity or state, on a LAN.
const GREET_TIMEOUT: Duration = Duration::from_secs(1);

/// Timeout for committing a membership change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
