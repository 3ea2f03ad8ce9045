//! Leadership transfer, and logging of leader changes.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::type_config::AsyncRuntime;
use zephyrfs_core::engine::ClusterError;

use super::members::{MemberView, Members};
use crate::engine::RaftEngine;

/// Timeout of a leadership transfer. A successful one takes milliseconds; a failed one ends in an election.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Starts a task that logs every change of leader until the engine is dropped.
    pub(in crate::engine) fn log_leader_changes(self: &Arc<Self>) {
        let engine = Arc::downgrade(self);
        let mut changes = self.raft.server_metrics();
        drop(R::spawn(async move {
            let mut known = None;
            while changes.changed().await.is_ok() {
                let Some(engine) = engine.upgrade() else { return };
                let leader = engine.leader().map(|leader| (leader.id, leader.term));
                if leader == known {
                    continue;
                }
                match leader {
                    Some((id, term)) if id == engine.raft_id => {
                        tracing::info!(term, "This replica is the leader")
                    }
                    Some((id, term)) => {
                        let members = engine.members();
                        let leader = members.find(id).map(|member| member.peer.name.clone());
                        tracing::info!(leader, term, "Following a leader");
                    }
                    None => tracing::info!("No leader"),
                }
                known = leader;
            }
        }));
    }

    /// Transfers the leadership before this replica stops. Does nothing if it is not the leader or no other replica can
    /// take over.
    pub async fn transfer_leadership(&self) {
        let members = self.members();
        if !members.leads {
            return;
        }
        let Some(next) = self.most_up_to_date(&members) else {
            return;
        };
        match self.transfer_to(&next, TRANSFER_TIMEOUT).await {
            Ok(leader) => tracing::info!(leader, "Transferred the leadership"),
            Err(error) => {
                tracing::warn!(%error, "Cannot transfer the leadership before stopping; an election will follow")
            }
        }
    }

    /// Returns the reachable voter with the least lag, except this one.
    pub(super) fn most_up_to_date(&self, members: &Members) -> Option<MemberView> {
        let others = members
            .voters()
            .filter(|voter| voter.id != self.raft_id && voter.can_commit());
        others.min_by_key(|voter| voter.lag).cloned()
    }

    /// As the leader, transfers the leadership to a voter and waits for a new leader, which may be another one. Returns
    /// its name.
    pub(super) async fn transfer_to(
        &self,
        next: &MemberView,
        within: Duration,
    ) -> Result<String, ClusterError> {
        let name = &next.peer.name;
        let mut changes = self.raft.server_metrics();
        let asked = self.raft.trigger().transfer_leader(next.id).await;
        asked.map_err(|fatal| ClusterError::Unavailable {
            reason: format!("this replica stopped: {fatal}"),
        })?;
        let new_leader = async {
            loop {
                let leader = changes.borrow_watched().current_leader;
                if let Some(leader) = leader.filter(|leader| *leader != self.raft_id) {
                    return leader;
                }
                if changes.changed().await.is_err() {
                    // The Raft task ended, so the new leader is unknown.
                    return 0;
                }
            }
        };
        match R::timeout(within.min(self.timeouts.extend(TRANSFER_TIMEOUT)), new_leader).await {
            Ok(leader) => {
                let members = self.members();
                let leader = members.find(leader).map(|member| member.peer.name.clone());
                Ok(leader.unwrap_or_else(|| "another replica".to_owned()))
            }
            Err(_) => Err(ClusterError::UnknownOutcome {
                reason: format!("{name} has not taken over yet; check which replica is the leader"),
            }),
        }
    }
}
