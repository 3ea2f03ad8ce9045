//! Automatic maintenance of the membership.
//!
//! - Learners that have caught up become voters. A replica that lost its disk replaces its previous raft id.
//! - The leader completes a change that a lost leader left unfinished.
//! - A replica with a new address reports it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::type_config::AsyncRuntime;
use openraft::{ChangeMembers, Instant};
use zephyrfs_proto::peer::join_reply::Outcome;
use zephyrfs_proto::peer::{JoinRequest, Replica};

use super::comparison::Checkpoints;
use super::discovery::DiscoveredPeers;
use super::foreign::is_foreign;
use super::members::{MemberView, Members};
use crate::DEFAULT_ELECTION;
use crate::engine::RaftEngine;
use crate::error::StoreError;
use crate::state::LogIdRecord;
use crate::types::Peer;

/// Interval between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Maximum lag in entries at which a learner counts as caught up.
const MAX_PROMOTION_LAG: u64 = 500;

/// A learner is promoted after it has been caught up for this long.
const MIN_CAUGHT_UP_TIME: Duration = Duration::from_secs(10);

/// Number of checks between two searches for other replicas while there is a leader. The searches keep addresses up to
/// date.
const CHECKS_PER_SEARCH: u32 = 20;

/// With a measured election timeout of this length, reports stay valid for longer. Fetching them less often saves traffic on home lines.
const DISTANT_ELECTION: Duration = Duration::from_millis(1_500);
const CHECKS_PER_DISTANT_REPORT: u32 = 4;

/// State that is kept between checks.
struct MaintenanceState<I> {
    checks: u32,
    /// Description of this replica at the last check.
    own: Replica,
    checkpoints: Checkpoints,
    /// Time since which each learner has been caught up.
    caught_up_since: BTreeMap<u64, I>,
    /// Members that were logged as unreachable.
    unreachable: BTreeSet<u64>,
    /// The change that was unfinished at the last check.
    unfinished_change: Option<LogIdRecord>,
}

impl<I> MaintenanceState<I> {
    /// Logs members that have stopped answering, and those that answer again.
    fn log_reachability(&mut self, members: &Members) {
        if !members.can_tell_unreachable() {
            return;
        }
        for member in &members.all {
            let replica = &member.peer.name;
            if member.in_contact && self.unreachable.remove(&member.id) {
                tracing::info!(
                    replica,
                    address = member.peer.address,
                    "A replica is responding again"
                );
            } else if !member.in_contact && self.unreachable.insert(member.id) {
                tracing::warn!(
                    replica,
                    address = member.peer.address,
                    "A replica does not answer"
                );
            }
        }
    }
}

/// Returns the discovered replicas that belong to another cluster.
fn foreign_replicas<'a>(discovered: &'a DiscoveredPeers, ours: &'a str) -> impl Iterator<Item = &'a Replica> {
    let replicas = discovered.replicas.iter().map(|(replica, _)| replica);
    replicas.filter(move |replica| is_foreign(replica, ours))
}

/// Returns the names of the voters that have returned without their data, if the others are no majority.
fn lost_majority<'a>(members: &'a Members, discovered: &DiscoveredPeers) -> Option<Vec<&'a str>> {
    let answers = || discovered.replicas.iter().map(|(replica, _)| replica);
    let lost = members.voters().filter(|voter| {
        answers().any(|replica| replica.name == voter.peer.name && !replica.has_log)
            && answers().all(|replica| replica.raft_id != voter.id)
    });
    let lost: Vec<_> = lost.map(|voter| voter.peer.name.as_str()).collect();
    (!lost.is_empty() && lost.len() * 2 >= members.voters().count()).then_some(lost)
}

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Starts the maintenance task. It runs until the engine is dropped or fails.
    pub(in crate::engine) fn maintain_membership(self: &Arc<Self>) {
        let engine = Arc::downgrade(self);
        drop(R::spawn(async move {
            let mut state = MaintenanceState {
                checks: 0,
                own: Replica::default(),
                checkpoints: Checkpoints::default(),
                caught_up_since: BTreeMap::new(),
                unreachable: BTreeSet::new(),
                unfinished_change: None,
            };
            loop {
                R::sleep(CHECK_INTERVAL).await;
                let Some(engine) = engine.upgrade() else { return };
                if engine.failure().is_some() {
                    return;
                }
                if engine.has_membership() {
                    engine.check_membership(&mut state).await;
                }
            }
        }));
    }

    async fn check_membership(&self, state: &mut MaintenanceState<R::Instant>) {
        let members = self.members();
        state.checks = state.checks.wrapping_add(1);
        let leader = self.leader();
        let has_leader = if members.leads {
            self.has_quorum()
        } else {
            leader.is_some() && self.has_leader_contact()
        };
        let own = self.describe_self();
        let has_news = std::mem::replace(&mut state.own, own) != state.own;
        if !has_leader || has_news || state.checks.is_multiple_of(CHECKS_PER_SEARCH) {
            // This also finds replicas that have moved.
            let discovered = self.discover_peers().await;
            let identity = self.log.identity();
            self.foreign
                .update(foreign_replicas(&discovered, &identity.cluster_id));
            self.stop_if_outdated(&discovered).await;
            if !has_leader {
                self.explain_missing_leader(&discovered).await;
            }
        }
        self.judge_digests(&members, &state.own).await;
        self.maintain_version(&members).await;
        if members.leads {
            if has_leader {
                self.keep_comparing(&members, &mut state.checkpoints).await;
                self.join_status.clear();
            }
            self.leader_contact.record_request(Ok(()));
            state.log_reachability(&members);
            self.record_stored_entries(&members);
            self.maintain_as_leader(&members, state).await;
            return;
        }
        state.unreachable.clear();
        state.caught_up_since.clear();
        let is_distant =
            self.timeouts.election().1 >= DISTANT_ELECTION && self.timing.election == DEFAULT_ELECTION;
        let is_report_due = !is_distant || state.checks.is_multiple_of(CHECKS_PER_DISTANT_REPORT);
        if let Some(leader) = leader.as_ref().filter(|_| is_report_due) {
            self.fetch_member_reports(leader.id, &leader.address).await;
        }
        let is_known = members
            .find(self.raft_id)
            .is_some_and(|own| own.peer == self.peer);
        if has_leader && is_known {
            self.join_status.clear();
        }
        if let Some(leader) = leader.filter(|_| !is_known) {
            self.report_address(&leader.address).await;
        }
    }

    /// Stops taking part if another replica knows that this one had more entries. That is checked at the start too, but the others
    /// may not have answered. The next start replaces the data.
    async fn stop_if_outdated(&self, discovered: &DiscoveredPeers) {
        let last = self.log.last_index().max(self.applied_index());
        let ours = &self.log.identity().cluster_id;
        let replies = discovered.replicas.iter();
        let known = replies.filter(|(replica, _)| replica.cluster_id == *ours);
        let stored = known.map(|(_, reply)| reply.stored_index).max();
        let Some(stored) = stored.filter(|stored| *stored > last) else {
            return;
        };
        let path = self.disk.log_name();
        self.stop_for(&StoreError::OlderCopy { path, last, stored }).await;
    }

    /// Stops taking part, because the data of this replica is wrong.
    pub(super) async fn stop_for(&self, error: &StoreError) {
        tracing::error!(%error, "This replica has lost data and stops");
        // It can be set only once.
        drop(self.lost_data.set(error.to_string()));
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "The Raft task did not stop cleanly");
        }
    }

    /// Finds the reason for a missing leader: the data here may belong to another cluster than the running one, or this
    /// replica was removed.
    async fn explain_missing_leader(&self, discovered: &DiscoveredPeers) {
        let ours = &self.log.identity().cluster_id;
        if let Some(Replica { name, cluster_id, .. }) = foreign_replicas(discovered, ours).next() {
            return self.join_status.set_problem(format!(
                "{name} belongs to another cluster, {cluster_id}; the data here belongs to {ours}; if {cluster_id} is \
                 the right cluster, stop this replica and move its data away so that it joins"
            ));
        }
        if let Some(lost) = lost_majority(&self.members(), discovered) {
            return self.join_status.set_problem(format!(
                "there can be no leader, because these voters have lost their data: {}; reattach their disks, or see \
                 `coordinator recover`",
                lost.join(", ")
            ));
        }
        let leader = discovered.replicas.iter().find_map(|(replica, reply)| {
            let knows = replica.cluster_id == *ours && !reply.leader_address.is_empty();
            (knows && reply.leader_address != self.peer.address).then_some(&reply.leader_address)
        });
        match leader {
            Some(leader) => self.report_address(leader).await,
            None if discovered.unreachable.is_empty() => self.join_status.clear(),
            None => self.join_status.set_reason(format!(
                "there is no leader, and not every peer answers: {}",
                discovered.unreachable.join(", ")
            )),
        }
    }

    /// Reports this replica's address to the leader. The reply says whether this replica was removed.
    async fn report_address(&self, leader: &str) {
        let service = self.connection_to(leader);
        let request = JoinRequest {
            sender: Some(self.describe_self()),
        };
        let asked = R::timeout(super::CHANGE_TIMEOUT, service.join(request)).await;
        let outcome = match asked {
            Ok(Ok(reply)) => reply.outcome,
            Ok(Err(error)) => {
                tracing::debug!(%error, "Cannot report this replica's address to the leader");
                None
            }
            Err(_) => None,
        };
        match outcome {
            Some(Outcome::Removed(reason)) => self.join_status.set_problem(reason),
            Some(Outcome::ClusterId(_)) => self.join_status.clear(),
            Some(Outcome::LeaderAddress(_) | Outcome::NotYet(_)) | None => {}
        }
    }

    /// Returns the members whose stored address this replica does not trust, with an empty one.
    fn members_without_address(&self, members: &Members) -> Option<BTreeMap<u64, Peer>> {
        let missing = members.all.iter().filter(|MemberView { id, peer, .. }| {
            *id != self.raft_id
                && !peer.address.is_empty()
                && self.addresses.find(*id, &peer.address).is_empty()
        });
        let missing: BTreeMap<_, _> = missing
            .map(|member| {
                (
                    member.id,
                    Peer {
                        address: String::new(),
                        ..member.peer.clone()
                    },
                )
            })
            .collect();
        (!missing.is_empty()).then_some(missing)
    }

    async fn maintain_as_leader(&self, members: &Members, state: &mut MaintenanceState<R::Instant>) {
        state
            .caught_up_since
            .retain(|id, _| members.find(*id).is_some_and(is_caught_up));
        for learner in members
            .all
            .iter()
            .filter(|member| !member.is_voter && is_caught_up(member))
        {
            state
                .caught_up_since
                .entry(learner.id)
                .or_insert_with(<R::Instant as Instant>::now);
        }
        let unfinished_change = members.log_id.filter(|_| members.is_joint);
        let change = if unfinished_change.is_some() {
            // A change in progress is also in this state for a moment.
            if std::mem::replace(&mut state.unfinished_change, unfinished_change) != unfinished_change {
                return;
            }
            tracing::info!("Completing an unfinished membership change");
            Some(ChangeMembers::AddVoterIds(BTreeSet::new()))
        } else if let Some(missing) = self.members_without_address(members) {
            // Before the own address is updated, because the next start would trust the others again.
            if !members.can_tell_unreachable() {
                return;
            }
            let names: Vec<_> = missing.values().map(|peer| &peer.name).collect();
            tracing::warn!(
                ?names,
                "This replica has moved and cannot find these members in CLUSTER_PEERS; forgetting their addresses until they make contact"
            );
            Some(ChangeMembers::SetNodes(missing))
        } else if let Some(own) = members.find(self.raft_id).filter(|own| own.peer != self.peer) {
            Some(ChangeMembers::SetNodes(BTreeMap::from([(
                own.id,
                self.peer.clone(),
            )])))
        } else {
            state
                .caught_up_since
                .iter()
                .filter(|(_, since)| since.elapsed() >= MIN_CAUGHT_UP_TIME)
                .filter_map(|(id, _)| members.find(*id))
                .find_map(|learner| promotion(learner, members))
        };
        let Some(change) = change else { return };
        if let Err(error) = self.change_members(change, members).await {
            tracing::warn!(%error, "Cannot update the membership; retrying");
        }
    }
}

fn is_caught_up(member: &MemberView) -> bool {
    !member.is_voter && member.can_commit() && member.lag <= MAX_PROMOTION_LAG
}

/// Returns the change that makes a learner a voter. It replaces an unreachable voter of the same name. `None` while the
/// change would not be safe.
fn promotion(learner: &MemberView, members: &Members) -> Option<ChangeMembers<u64, Peer>> {
    let same_name = |voter: &&MemberView| voter.peer.name == learner.peer.name;
    let replaced = members.voters().find(same_name);
    if replaced.is_some_and(|voter| voter.in_contact || !members.can_tell_unreachable()) {
        return None;
    }
    let remaining = || members.voters().filter(|voter| !same_name(voter));
    if !Members::have_quorum(remaining().chain([learner])) {
        return None;
    }
    let voters: BTreeSet<u64> = remaining().map(|voter| voter.id).chain([learner.id]).collect();
    tracing::info!(
        replica = learner.peer.name,
        raft_id = format!("{:016x}", learner.id),
        replaces = replaced.map(|voter| format!("{:016x}", voter.id)),
        "A learner has caught up and becomes a voter"
    );
    Some(ChangeMembers::ReplaceAllVoters(voters))
}

#[cfg(test)]
mod tests {
    use zephyrfs_proto::peer::GreetReply;

    use super::DiscoveredPeers;
    use crate::disk::Memory;
    use crate::tests::support::start;

    #[tokio::test(flavor = "multi_thread")]
    async fn replica_stops_when_another_one_of_its_cluster_knows_that_it_lost_entries() {
        let engine = start(Memory::default()).await;
        let peers = |cluster_id: &str, stored_index| {
            let mut replica = engine.describe_self();
            cluster_id.clone_into(&mut replica.cluster_id);
            let reply = GreetReply {
                stored_index,
                ..GreetReply::default()
            };
            DiscoveredPeers {
                replicas: vec![(replica, reply)],
                unreachable: Vec::new(),
            }
        };
        let ours = engine.describe_self().cluster_id;
        engine.stop_if_outdated(&peers(&ours, 1)).await;
        engine.stop_if_outdated(&peers("other", 1_000_000)).await;
        assert_eq!(engine.failure(), None);
        engine.stop_if_outdated(&peers(&ours, 1_000_000)).await;
        let failure = engine.failure().unwrap();
        assert!(failure.contains("it is an older copy"), "{failure}");
    }
}
