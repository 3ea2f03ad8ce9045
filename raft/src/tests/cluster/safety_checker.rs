//! Checks the safety properties of Raft during a simulation: a replica votes for at most one candidate per term and
//! never returns to an earlier term, and a term has at most one leader.

use std::collections::{BTreeMap, BTreeSet};

use futures::FutureExt;
use openraft::RaftLogReader;
use openraft::storage::RaftLogStorage;
use parking_lot::{Mutex, MutexGuard};

use super::simulation::Replica;

/// State of all replicas so far, including earlier runs.
#[derive(Debug, Default)]
pub(super) struct SafetyChecker(Mutex<Seen>);

#[derive(Debug, Default)]
struct Seen {
    /// Last vote of each replica: term, candidate, and true if it was elected.
    votes: BTreeMap<u64, (u64, u64, bool)>,
    /// Leaders by cluster and term.
    leaders: BTreeMap<(String, u64), u64>,
}

impl SafetyChecker {
    /// Checks the current vote of a replica.
    pub(super) fn observe(&self, replica: &Replica) {
        let identity = replica.log.identity();
        let mut log = replica.log.clone();
        let vote = async { log.get_log_reader().await.read_vote().await };
        let Some(Ok(Some(vote))) = vote.now_or_never() else {
            return;
        };
        let vote = (vote.leader_id.term, vote.leader_id.voted_for, vote.committed);
        let (me, mut seen) = (identity.raft_id, self.seen());
        let before = seen.votes.insert(me, vote).unwrap_or_default();
        let (term, leader, is_elected) = vote;
        // After a vote, a replica may follow another elected leader in that term, but not vote again.
        let keeps = match before {
            (before, ..) if before != term => before < term,
            (_, voted_for, was_elected) if was_elected == is_elected => voted_for == leader,
            (_, _, was_elected) => !was_elected,
        };
        assert!(keeps, "{me:016x} changed its vote from {before:?} to {vote:?}");
        if is_elected {
            let cluster_term = (identity.cluster_id.clone(), term);
            let known = *seen.leaders.entry(cluster_term).or_insert(leader);
            assert_eq!(known, leader, "term {term} has two leaders");
        }
    }

    /// Ids of all clusters that ever had a leader.
    pub(super) fn clusters(&self) -> BTreeSet<String> {
        let seen = self.seen();
        seen.leaders.keys().map(|(cluster, _)| cluster.clone()).collect()
    }

    /// Number of terms that had a leader.
    pub(super) fn elections(&self) -> usize {
        self.seen().leaders.len()
    }

    /// Last vote of a replica: term, candidate, and true if it was elected.
    pub(super) fn vote_of(&self, raft_id: u64) -> Option<(u64, u64, bool)> {
        self.seen().votes.get(&raft_id).copied()
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.0.lock()
    }
}
