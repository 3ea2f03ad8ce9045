//! Responses that may be stale.
//!
//! A replica without a leader refuses most requests, which makes the client fail over. But it always reports the cluster's
//! status, because operators need that during an outage. Only the other replicas can show if the outage affects them too.

use serde_json::Value;

/// Evidence that another replica may give a better response.
#[derive(Debug)]
pub(crate) struct Staleness {
    pub(crate) reason: String,
    has_leader: bool,
    commit_index: Option<u64>,
}

impl Staleness {
    /// Judges a cluster status. Returns `None` if its replica is ready and has a leader.
    pub(crate) fn of_cluster_status(status: &Value) -> Option<Self> {
        let has_leader = status["leader"].is_string();
        let reason = match status["not_ready"].as_str() {
            Some(reason) => reason,
            None if has_leader => return None,
            None => "it knows no leader",
        };
        Some(Self {
            reason: reason.to_owned(),
            has_leader,
            commit_index: status["commit_index"].as_u64(),
        })
    }

    /// Prefers a replica that has a leader, and then the one that has seen more commits.
    pub(crate) fn is_fresher_than(&self, other: &Self) -> bool {
        (self.has_leader, self.commit_index) > (other.has_leader, other.commit_index)
    }
}
