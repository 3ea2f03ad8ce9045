//! Finding the current leader, and waiting for one.

use std::time::Duration;

use openraft::Instant;
use openraft::async_runtime::WatchReceiver;
use openraft::type_config::AsyncRuntime;

use super::leader::Leader;
use crate::engine::RaftEngine;

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Returns the current leader, as far as this replica knows.
    pub(in crate::engine) fn leader(&self) -> Option<Leader> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let id = metrics.current_leader?;
        let peer = metrics.membership_config.membership().get_node(&id)?;
        Some(Leader {
            id,
            term: metrics.vote.leader_id.term,
            address: self.addresses.find(id, &peer.address),
            client_address: peer.client_address.clone(),
        })
    }

    /// Returns true if a majority has acknowledged this leader within an election timeout. Otherwise it gets no
    /// commands, because a command that is not passed to the Raft task certainly has no effect.
    pub(in crate::engine) fn has_quorum(&self) -> bool {
        let metrics = self.raft.data_metrics();
        let acknowledged = metrics.borrow_watched().last_quorum_acked;
        acknowledged.is_some_and(|at| at.elapsed() < self.timeouts.election().1) || self.voters() == 1
    }

    /// Number of voters of the cluster.
    pub(super) fn voters(&self) -> usize {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.membership().voter_ids().count()
    }

    /// Waits for a leader, with a later term than `after_term` if it is given. Returns `None` after `within`.
    pub(in crate::engine) async fn wait_for_leader(
        &self,
        after_term: Option<u64>,
        within: Duration,
    ) -> Option<Leader> {
        R::timeout(within, self.next_leader(after_term))
            .await
            .ok()
            .flatten()
    }

    /// Waits for a leader, with a later term than `after_term` if it is given. Returns `None` if this replica stops.
    pub(in crate::engine) async fn next_leader(&self, after_term: Option<u64>) -> Option<Leader> {
        let mut changes = self.raft.server_metrics();
        loop {
            if let Some(leader) = self.leader().filter(|leader| Some(leader.term) > after_term) {
                return Some(leader);
            }
            // The Raft task has ended, so there will be no leader.
            changes.changed().await.ok()?;
        }
    }
}
