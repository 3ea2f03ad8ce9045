//! Membership changes by operators. A change that would leave no quorum is refused, with the safe next command.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::type_config::AsyncRuntime;
use zephyrfs_core::engine::{ClusterChange, ClusterError};
use zephyrfs_proto::peer::change_cluster_reply::Outcome;
use zephyrfs_proto::peer::change_cluster_request::Change;
use zephyrfs_proto::peer::{ChangeClusterReply, ChangeClusterRequest, NoSuchMember, Started, TransferTo};

use super::members::{MemberView, Members};
use crate::engine::RaftEngine;
use crate::peers::PeerError;

/// Maximum number of leaders to try. A leader that is to be removed transfers the leadership first, and the next leader
/// continues the change.
const MAX_HOPS: usize = 3;

/// Maximum time for a change that another replica has forwarded.
const MAX_CHANGE_TIME: Duration = Duration::from_secs(3_600);

/// Result of a change at this replica.
enum ChangeStep {
    Done(String),
    /// Another replica is the leader now and must make the change.
    AtNewLeader,
}

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Makes a change at the current leader.
    pub(in crate::engine) async fn make_change(
        &self,
        change: ClusterChange,
        within: Duration,
    ) -> Result<String, ClusterError> {
        let attempts = async {
            for _ in 0..MAX_HOPS {
                let Some(leader) = self.wait_for_leader(None, within).await else {
                    return Err(no_leader());
                };
                if leader.id != self.raft_id {
                    return self
                        .forward_change(&leader.address, leader.id, change.clone(), within)
                        .await;
                }
                match self.change_as_leader(&change, within).await? {
                    ChangeStep::Done(done) => return Ok(done),
                    ChangeStep::AtNewLeader => {}
                }
            }
            Err(no_leader())
        };
        R::timeout(within, attempts).await.unwrap_or_else(|_| {
            Err(ClusterError::UnknownOutcome {
                reason: "the change was not confirmed before the deadline; check whether it was made"
                    .to_owned(),
            })
        })
    }

    async fn forward_change(
        &self,
        address: &str,
        to: u64,
        change: ClusterChange,
        within: Duration,
    ) -> Result<String, ClusterError> {
        let request = ChangeClusterRequest {
            route: Some(self.routes.route_to(to)),
            change: Some(match change {
                ClusterChange::TransferLeader { to: name } => Change::Transfer(TransferTo { name }),
                ClusterChange::RemoveMember { name } => Change::Remove(name),
                ClusterChange::Resize { replicas } => Change::Resize(replicas),
                ClusterChange::Verify => Change::Verify(Started {}),
            }),
            within_ms: u64::try_from(within.as_millis()).unwrap_or(u64::MAX),
        };
        let reply = self.connection_to(address).change_cluster(request).await;
        let reply = reply.map_err(|error| match error {
            PeerError::Unreachable(reason) | PeerError::WrongReceiver(reason) => ClusterError::Unavailable {
                reason: format!("cannot reach the leader: {reason}"),
            },
            PeerError::Broken(reason)
            | PeerError::Malformed(reason)
            | PeerError::UnknownEntry(reason)
            | PeerError::Stopped(reason) => ClusterError::UnknownOutcome {
                reason: format!("the leader did not answer ({reason}); check whether the change was made"),
            },
        })?;
        match reply.outcome {
            Some(Outcome::Done(done)) => Ok(done),
            Some(Outcome::NoSuchMember(NoSuchMember { name, known })) => {
                Err(ClusterError::NoSuchMember { name, known })
            }
            Some(Outcome::Refused(reason)) => Err(ClusterError::Refused { reason }),
            Some(Outcome::Unavailable(reason)) => Err(ClusterError::Unavailable { reason }),
            Some(Outcome::Unknown(reason)) => Err(ClusterError::UnknownOutcome { reason }),
            None => Err(ClusterError::UnknownOutcome {
                reason: "the leader's reply is empty".to_owned(),
            }),
        }
    }

    /// Makes a change that another replica has forwarded, if this one is the leader.
    pub(in crate::engine) async fn handle_change(&self, request: ChangeClusterRequest) -> ChangeClusterReply {
        let within = Duration::from_millis(request.within_ms).min(MAX_CHANGE_TIME);
        let change = match request.change {
            Some(Change::Transfer(TransferTo { name })) => Some(ClusterChange::TransferLeader { to: name }),
            Some(Change::Remove(name)) => Some(ClusterChange::RemoveMember { name }),
            Some(Change::Resize(replicas)) => Some(ClusterChange::Resize { replicas }),
            Some(Change::Verify(_)) => Some(ClusterChange::Verify),
            None => None,
        };
        let result = match change {
            // Forwarded only once, unless this leader transfers its leadership.
            Some(change) if self.members().leads => self.make_change(change, within).await,
            Some(_) => Err(no_leader()),
            None => Err(ClusterError::Refused {
                reason: "the request contains no change".to_owned(),
            }),
        };
        let outcome = match result {
            Ok(done) => Outcome::Done(done),
            Err(ClusterError::NoSuchMember { name, known }) => {
                Outcome::NoSuchMember(NoSuchMember { name, known })
            }
            Err(ClusterError::Refused { reason }) => Outcome::Refused(reason),
            Err(ClusterError::Unavailable { reason }) => Outcome::Unavailable(reason),
            Err(ClusterError::UnknownOutcome { reason }) => Outcome::Unknown(reason),
        };
        ChangeClusterReply {
            outcome: Some(outcome),
        }
    }

    async fn change_as_leader(
        &self,
        change: &ClusterChange,
        within: Duration,
    ) -> Result<ChangeStep, ClusterError> {
        let members = self.settled_members().await;
        if !members.leads {
            return Ok(ChangeStep::AtNewLeader);
        }
        if !self.has_quorum() {
            return Err(ClusterError::Unavailable {
                reason: "no majority of the replicas answers, so the cluster cannot be changed; start the missing \
                         replicas first (coordinator cluster status)"
                    .to_owned(),
            });
        }
        if members.is_joint {
            return Err(refused(
                "another membership change is in progress; try again in a moment",
            ));
        }
        match change {
            ClusterChange::TransferLeader { to } => self.transfer(to.as_deref(), &members, within).await,
            ClusterChange::RemoveMember { name } => self.remove(name, &members, within).await,
            ClusterChange::Resize { replicas } => self.resize(*replicas, &members, within).await,
            ClusterChange::Verify => self.verify().await.map(ChangeStep::Done),
        }
    }

    async fn transfer(
        &self,
        to: Option<&str>,
        members: &Members,
        within: Duration,
    ) -> Result<ChangeStep, ClusterError> {
        let next = match to {
            Some(name) => {
                let next = find_member(members, name)?;
                if next.id == self.raft_id {
                    return Ok(ChangeStep::Done(format!("{name} is already the leader")));
                }
                if !next.is_voter {
                    return Err(refused(format!(
                        "{name} is still a learner; wait until it is a voter (coordinator cluster status)"
                    )));
                }
                if !next.in_contact {
                    return Err(refused(format!(
                        "{name} does not answer; start it first, or choose another replica"
                    )));
                }
                if !next.can_commit() {
                    return Err(refused(format!(
                        "{name} cannot store new entries; free space there, or choose another replica (coordinator cluster status)"
                    )));
                }
                next.clone()
            }
            None => self.most_up_to_date(members).ok_or_else(|| {
                refused(
                    "no other member could lead; add replicas first (cluster.replicas, cluster.peers), or start those \
                     that do not answer (coordinator cluster status)",
                )
            })?,
        };
        let leader = self.transfer_to(&next, within).await?;
        match to {
            Some(name) if name != leader => Err(refused(format!(
                "{name} did not take over; the leader is {leader}"
            ))),
            Some(_) | None => Ok(ChangeStep::Done(format!("{leader} is the leader now"))),
        }
    }

    async fn remove(
        &self,
        name: &str,
        members: &Members,
        within: Duration,
    ) -> Result<ChangeStep, ClusterError> {
        let removed = find_member(members, name)?.clone();
        if !removed.is_voter {
            let change = ChangeMembers::RemoveNodes(BTreeSet::from([removed.id]));
            self.change_members(change, members).await?;
            return Ok(ChangeStep::Done(format!("{name} is removed; it was a learner")));
        }
        if members.voters().count() == 1 {
            return Err(refused(format!(
                "{name} is the only voter, so the cluster would have no quorum without it; to shut the cluster down, \
                 stop its process; to move it, start the new replica first (coordinator cluster --help)"
            )));
        }
        if let Some(step) = self.remove_voters(&[removed], members, within).await? {
            return Ok(step);
        }
        Ok(ChangeStep::Done(format!(
            "{name} is removed; stop its process if it still runs, and delete its data"
        )))
    }

    async fn resize(
        &self,
        replicas: u32,
        members: &Members,
        within: Duration,
    ) -> Result<ChangeStep, ClusterError> {
        let target = usize::try_from(replicas).unwrap_or(usize::MAX);
        let mut voters: Vec<&MemberView> = members.voters().collect();
        if target == voters.len() {
            return Ok(ChangeStep::Done(format!(
                "the cluster already has {target} voters"
            )));
        }
        if target == 0 {
            return Err(refused("a cluster needs at least one replica"));
        }
        if target > voters.len() {
            return Err(refused(format!(
                "to add replicas, start them with cluster.replicas (CLUSTER_REPLICAS) set to {target} and all of them \
                 listed in cluster.peers (CLUSTER_PEERS); each becomes a voter automatically when it has caught up"
            )));
        }
        voters.sort_by(|a, b| natural_order(&a.peer.name).cmp(&natural_order(&b.peer.name)));
        let removed: Vec<MemberView> = voters.split_off(target).into_iter().cloned().collect();
        let names: Vec<String> = removed.iter().map(|member| member.peer.name.clone()).collect();
        if let Some(step) = self.remove_voters(&removed, members, within).await? {
            return Ok(step);
        }
        Ok(ChangeStep::Done(format!(
            "the cluster has {target} voters now; stop {} and delete their data",
            names.join(", ")
        )))
    }

    /// Removes voters if the remaining ones have a quorum. If the leader is among them, it transfers its leadership,
    /// and the next leader removes them.
    async fn remove_voters(
        &self,
        removed: &[MemberView],
        members: &Members,
        within: Duration,
    ) -> Result<Option<ChangeStep>, ClusterError> {
        let is_removed = |id: u64| removed.iter().any(|member| member.id == id);
        let remaining: Vec<&MemberView> = members.voters().filter(|voter| !is_removed(voter.id)).collect();
        if !Members::have_quorum(remaining.iter().copied()) {
            let unreachable: Vec<&str> = remaining
                .iter()
                .filter(|voter| !voter.can_commit())
                .map(|voter| voter.peer.name.as_str())
                .collect();
            return Err(refused(format!(
                "too few of the {} remaining voters answer and have disk space; start {} or free space there",
                remaining.len(),
                unreachable.join(", ")
            )));
        }
        if is_removed(self.raft_id) {
            let next = remaining
                .iter()
                .filter(|voter| voter.can_commit())
                .min_by_key(|voter| voter.lag)
                .ok_or_else(no_leader)?;
            self.transfer_to(next, within).await?;
            return Ok(Some(ChangeStep::AtNewLeader));
        }
        let voters: BTreeSet<u64> = remaining.iter().map(|voter| voter.id).collect();
        self.change_members(ChangeMembers::ReplaceAllVoters(voters), members)
            .await?;
        Ok(None)
    }
}

fn find_member<'a>(members: &'a Members, name: &str) -> Result<&'a MemberView, ClusterError> {
    // Prefers a voter to the learner that is about to replace it.
    let mut same = members.all.iter().filter(|member| member.peer.name == name);
    let found = same
        .clone()
        .find(|member| member.is_voter)
        .or_else(|| same.next());
    found.ok_or_else(|| ClusterError::NoSuchMember {
        name: name.to_owned(),
        known: {
            let mut known: Vec<String> = members
                .all
                .iter()
                .map(|member| member.peer.name.clone())
                .collect();
            known.sort_by(|a, b| natural_order(a).cmp(&natural_order(b)));
            known
        },
    })
}

/// Sort key that puts `replica-10` after `replica-9`.
fn natural_order(name: &str) -> (&str, u64, &str) {
    let stem = name.trim_end_matches(|c: char| c.is_ascii_digit());
    let number = name[stem.len()..].parse().unwrap_or(0);
    (stem, number, name)
}

fn refused(reason: impl Into<String>) -> ClusterError {
    ClusterError::Refused {
        reason: reason.into(),
    }
}

fn no_leader() -> ClusterError {
    ClusterError::Unavailable {
        reason:
            "there is no leader, so the cluster cannot be changed; try again when a majority of the replicas is running"
                .to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::natural_order;

    #[test]
    fn names_sort_in_natural_order() {
        let mut names = vec!["coordinator-10", "coordinator-9", "b", "coordinator-0", "a"];
        names.sort_by(|a, b| natural_order(a).cmp(&natural_order(b)));
        assert_eq!(
            names,
            ["a", "b", "coordinator-0", "coordinator-9", "coordinator-10"]
        );
    }
}
