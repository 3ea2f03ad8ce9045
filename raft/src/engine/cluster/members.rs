//! The members of the cluster as this replica sees them, and membership changes.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::error::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::Precondition;
use openraft::type_config::AsyncRuntime;
use openraft::{ChangeMembers, Instant, ServerState};
use zephyrfs_core::engine::ClusterError;
use zephyrfs_proto::peer::{DescribeReply, DescribeRequest, MemberReport};

use super::{CHANGE_TIMEOUT, GREET_TIMEOUT};
use crate::engine::RaftEngine;
use crate::peers::PeerError;
use crate::state::LogIdRecord;
use crate::types::{Peer, RaftTypes};

/// Polling interval while a new leader waits for answers of the voters.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A member as the leader sees it.
#[derive(Debug, Clone)]
pub(in crate::engine) struct MemberView {
    pub(in crate::engine) id: u64,
    pub(in crate::engine) peer: Peer,
    pub(in crate::engine) is_voter: bool,
    /// The member has answered recently.
    pub(in crate::engine) in_contact: bool,
    /// Its disk cannot take new entries.
    pub(in crate::engine) lacks_space: bool,
    /// Number of entries that the member is behind the leader.
    pub(in crate::engine) lag: u64,
    /// Otherwise `lag` is the whole log.
    pub(in crate::engine) is_lag_known: bool,
    /// The member has stored all committed entries up to this index. Only the leader knows it.
    pub(in crate::engine) stored_index: u64,
}

impl MemberView {
    /// Returns true if the member counts for a quorum.
    pub(in crate::engine) const fn can_commit(&self) -> bool {
        self.in_contact && !self.lacks_space
    }

    /// Lag in entries for operators; 0 while it is unknown.
    pub(in crate::engine) const fn shown_lag(&self) -> u64 {
        if self.is_lag_known { self.lag } else { 0 }
    }
}

/// Snapshot of the membership.
#[derive(Debug, Clone)]
pub(in crate::engine) struct Members {
    /// This replica is the leader.
    pub(in crate::engine) leads: bool,
    /// Lower bound of the time since it became the leader.
    pub(in crate::engine) leader_for: Duration,
    /// A member that has not answered for this long counts as unreachable.
    pub(in crate::engine) contact_timeout: Duration,
    pub(in crate::engine) is_joint: bool,
    pub(in crate::engine) all: Vec<MemberView>,
    /// Log id of the entry that contains this membership.
    pub(in crate::engine) log_id: Option<LogIdRecord>,
}

impl Members {
    /// Finds a member by its raft id.
    pub(in crate::engine) fn find(&self, id: u64) -> Option<&MemberView> {
        self.all.iter().find(|member| member.id == id)
    }

    pub(in crate::engine) fn voters(&self) -> impl Iterator<Item = &MemberView> {
        self.all.iter().filter(|member| member.is_voter)
    }

    /// Returns true if this replica has been the leader long enough to tell an unreachable member from one that has not
    /// been asked yet.
    pub(in crate::engine) fn can_tell_unreachable(&self) -> bool {
        self.leader_for >= self.contact_timeout
    }

    /// Returns true if the voters with space are no majority. The leader then refuses all commands, and reads go on.
    pub(in crate::engine) fn are_read_only(&self) -> bool {
        let full = self.voters().filter(|voter| voter.lacks_space).count();
        full > 0 && full * 2 >= self.voters().count()
    }

    /// Returns true if a voter is full, and too many of the others are unreachable.
    pub(in crate::engine) fn lack_space(&self) -> bool {
        let is_full = self.voters().any(|voter| voter.lacks_space);
        is_full && !self.are_read_only() && !Self::have_quorum(self.voters())
    }

    /// Returns true if a majority of these voters can store new entries.
    pub(in crate::engine) fn have_quorum<'a>(voters: impl Iterator<Item = &'a MemberView>) -> bool {
        let (mut all, mut up) = (0_usize, 0_usize);
        for voter in voters {
            all += 1;
            up += usize::from(voter.can_commit());
        }
        up * 2 > all
    }
}

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Returns the current members.
    pub(in crate::engine) fn members(&self) -> Members {
        // Clone immediately: the Raft task blocks while the original is borrowed.
        let metrics = self.raft.metrics().borrow_watched().clone();
        let leads = metrics.state == ServerState::Leader;
        let membership = metrics.membership_config.membership();
        let voters: Vec<u64> = membership.voter_ids().collect();
        let last = metrics.last_log_index.unwrap_or(0);
        let applied = metrics.last_applied.as_ref().map_or(0, |applied| applied.index);
        let all = membership.nodes().map(|(&id, peer)| {
            let is_self = id == metrics.id;
            let matched = metrics
                .replication
                .as_ref()
                .and_then(|all| all.get(&id).copied().flatten());
            // A new leader does not know how far a replica is that has not answered it yet.
            let is_lag_known = is_self || matched.is_some();
            let matched = if is_self {
                last
            } else {
                matched.map_or(0, |log_id| log_id.index)
            };
            let acknowledged = metrics
                .heartbeat
                .as_ref()
                .and_then(|all| all.get(&id).copied().flatten());
            let address = self.addresses.find(id, &peer.address);
            let contact_timeout = self.timeouts.extend_for(&address, self.timing.election.1) * 2;
            MemberView {
                id,
                peer: peer.clone(),
                is_voter: voters.contains(&id),
                in_contact: is_self
                    || acknowledged.is_some_and(|acknowledged| acknowledged.elapsed() < contact_timeout),
                lacks_space: if is_self {
                    self.space_problem().is_some()
                } else {
                    self.versions
                        .report_of(id)
                        .is_some_and(|report| report.lacks_space)
                },
                lag: last.saturating_sub(matched),
                is_lag_known,
                stored_index: if is_self {
                    self.log.durable_index()
                } else {
                    matched
                }
                .min(applied),
            }
        });
        Members {
            leads,
            leader_for: self
                .leadership_timer
                .elapsed(leads.then_some(metrics.current_term)),
            contact_timeout: self.timeouts.extend(self.timing.election.1) * 2,
            is_joint: membership.get_joint_config().len() > 1,
            all: all.collect(),
            log_id: metrics
                .membership_config
                .log_id()
                .as_ref()
                .map(crate::log::log_id_to_record),
        }
    }

    /// Returns the members as soon as their state is known: every voter has answered this leader, or has had enough
    /// time to do so.
    pub(super) async fn settled_members(&self) -> Members {
        loop {
            let members = self.members();
            let is_settled = members.can_tell_unreachable() || members.voters().all(|voter| voter.in_contact);
            if !members.leads || is_settled {
                return members;
            }
            R::sleep(POLL_INTERVAL).await;
        }
    }

    /// Changes the membership if it is still the one that `decided_on` describes.
    pub(in crate::engine) async fn change_members(
        &self,
        change: ChangeMembers<u64, Peer>,
        decided_on: &Members,
    ) -> Result<(), ClusterError> {
        if !self.has_quorum() {
            return Err(ClusterError::Refused {
                reason: "the membership was not changed: this replica does not lead a majority; try again"
                    .to_owned(),
            });
        }
        let change = async {
            loop {
                let condition = Precondition::LastMembershipLogId {
                    last_membership_log_id: decided_on.log_id.map(crate::log::log_id_from_record::<R>),
                };
                match self
                    .raft
                    .change_membership_if(change.clone(), false, [condition])
                    .await
                {
                    // A new leader must first commit an entry of its own term, which takes one round trip.
                    Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(
                        ChangeMembershipError::UncommittedLeaderLog(_),
                    ))) => R::sleep(POLL_INTERVAL).await,
                    result => return result,
                }
            }
        };
        match R::timeout(CHANGE_TIMEOUT, change).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) if is_refusal(&error) && self.members().log_id == decided_on.log_id => {
                Err(ClusterError::Refused {
                    reason: format!("the membership was not changed: {error}; check it and try again"),
                })
            }
            // A change may take two steps. If the leader is lost between them, the next one makes the second step.
            Ok(Err(error)) => Err(ClusterError::UnknownOutcome {
                reason: format!(
                    "the membership change was started but not confirmed ({error}); check whether it was made"
                ),
            }),
            Err(_) => Err(ClusterError::UnknownOutcome {
                reason: "the membership change was not confirmed in time; check whether it was made"
                    .to_owned(),
            }),
        }
    }

    /// Asks the leader for the state of the members.
    pub(super) async fn fetch_member_reports(&self, leader: u64, address: &str) {
        let request = DescribeRequest {
            route: Some(self.routes.route_to(leader)),
        };
        let service = self.connection_to(address);
        let asked = R::timeout(
            self.timeouts.extend_for(address, GREET_TIMEOUT),
            service.describe(request),
        )
        .await;
        self.leader_contact.record_request(match &asked {
            Ok(Err(error @ (PeerError::Unreachable(_) | PeerError::Broken(_)))) => Err(error.to_string()),
            Ok(Ok(_) | Err(_)) => Ok(()),
            Err(_) => Err(format!(
                "{address} does not answer; check the network and firewalls"
            )),
        });
        match asked {
            Ok(Ok(reply)) => {
                if !reply.members.is_empty() {
                    let members = reply.members.iter();
                    self.stored_entries
                        .record(members.map(|member| (member.raft_id, member.stored_index)));
                }
                self.member_reports.store(reply);
            }
            Ok(Err(error)) => tracing::debug!(%error, "Cannot get the state of the members from the leader"),
            Err(_) => tracing::debug!("Timeout while getting the state of the members from the leader"),
        }
    }

    /// As the leader, records what the members have stored.
    pub(super) fn record_stored_entries(&self, members: &Members) {
        let all = members.all.iter();
        self.stored_entries
            .record(all.map(|member| (member.id, member.stored_index)));
    }

    /// Describes the state of the members if this replica is the leader.
    pub(in crate::engine) fn describe_members(&self) -> DescribeReply {
        let members = self.members();
        if !members.leads {
            return DescribeReply::default();
        }
        let lacks_quorum = self.stalls.is_lasting(&self.timeouts)
            || members.lack_space()
            || members.can_tell_unreachable()
                && !members.are_read_only()
                && !Members::have_quorum(members.voters());
        self.member_reports.record_quorum(!lacks_quorum);
        let members = members.all.into_iter().map(|member| MemberReport {
            raft_id: member.id,
            in_contact: member.in_contact,
            lag: member.shown_lag(),
            stored_index: member.stored_index,
        });
        let term = self.raft.metrics().borrow_watched().current_term;
        let own_report = self.own_report.lock();
        let (of_term, report) = own_report.clone();
        DescribeReply {
            members: members.collect(),
            lacks_quorum,
            report: Some(report).filter(|_| of_term == term).unwrap_or_default(),
        }
    }
}

/// Returns true if the error means that this step of the change was not added to the log.
const fn is_refusal<R: AsyncRuntime>(
    error: &RaftError<RaftTypes<R>, ClientWriteError<RaftTypes<R>>>,
) -> bool {
    matches!(
        error,
        RaftError::APIError(
            ClientWriteError::ChangeMembershipError(_)
                | ClientWriteError::PreconditionFailed(_)
                | ClientWriteError::ForwardToLeader(_)
        )
    )
}
