//! Status for operators and health probes, from memory.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::type_config::AsyncRuntime;
use openraft::{Instant, RaftMetrics};
use zephyrfs_core::engine::{EngineStatus, Member};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_proto::peer::Replica;

use super::RaftEngine;
use super::cluster::{Members, newest_version};
use crate::types::RaftTypes;

/// A replica without contact to a leader for this long is not ready. This is well above an election timeout, so that a
/// change of leader does not make replicas unready.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(3);

impl<R: AsyncRuntime> RaftEngine<R> {
    pub(super) fn engine_status(&self) -> EngineStatus {
        // Clone immediately: the Raft task blocks while the original is borrowed.
        let metrics = self.raft.metrics().borrow_watched().clone();
        let members = self.members();
        let index = |log_id: Option<u64>| AppliedIndex::new(log_id.unwrap_or(0));
        let committed = metrics.local_committed.as_ref().map(|log_id| log_id.index);
        // A leader without contact does not count, even if no other one is known yet.
        let leader = metrics
            .current_leader
            .filter(|_| self.is_leader_active(&metrics, &members))
            .and_then(|id| members.find(id));
        let has_leader = leader.is_some();
        let leader = leader.map(|leader| leader.peer.clone());
        let leads = members.leads && has_leader;
        let failed = self.failure();
        let version = self.version_status(&members);
        let not_ready = failed
            .clone()
            .or_else(|| self.not_ready_reason(&metrics, &members))
            .or_else(|| version.refusal());
        let full_disks = self.full_disks(&members);
        let members = self.member_status(members);
        EngineStatus {
            engine: "raft",
            cluster_id: self.log.identity().cluster_id.clone(),
            leader_address: leader.as_ref().map(|leader| leader.client_address.clone()),
            leader: leader.map(|leader| leader.name),
            leads,
            term: metrics.current_term,
            committed: index(committed),
            applied: AppliedIndex::new(self.applied_index()),
            failure_tolerance: failure_tolerance(&members),
            stalled: self.stalled(leads),
            stalls: self.stalls.count(),
            members,
            foreign: self.foreign.get(),
            comparison: self.comparison(),
            version,
            settings: String::new(),
            not_ready,
            database_problem: None,
            full_disks,
            failed,
        }
    }

    /// The members as operators see them. Only the leader knows the state of the others, so a follower returns the
    /// leader's last report.
    fn member_status(&self, members: Members) -> Vec<Member> {
        let Members { leads, all, .. } = members;
        let leader = self.leader().map(|leader| leader.id);
        let all = all.into_iter().map(|member| {
            let (healthy, lag) = if leads {
                (member.in_contact, member.shown_lag())
            } else {
                let is_reachable =
                    member.id == self.raft_id || (Some(member.id) == leader && self.has_leader_contact());
                let (in_contact, lag) = self.member_reports.find(member.id).unwrap_or((is_reachable, 0));
                (in_contact && (Some(member.id) != leader || is_reachable), lag)
            };
            let report = if member.id == self.raft_id {
                Some(Arc::new(self.describe_self()))
            } else {
                self.versions.report_of(member.id)
            };
            let text = |field: fn(&Replica) -> &String| report.as_deref().map(field).cloned();
            Member {
                name: member.peer.name,
                raft_id: member.id,
                voter: member.is_voter,
                address: member.peer.address,
                healthy: healthy && !member.lacks_space,
                lag,
                newest_version: report.as_deref().map(newest_version),
                program_version: text(|replica| &replica.program_version).unwrap_or_default(),
                settings: text(|replica| &replica.settings).unwrap_or_default(),
            }
        });
        let mut all: Vec<Member> = all.collect();
        all.sort_by(|one, other| one.name.cmp(&other.name));
        all
    }

    /// Returns the reason why this replica is not ready, apart from fatal errors.
    fn not_ready_reason(&self, metrics: &RaftMetrics<RaftTypes<R>>, members: &Members) -> Option<String> {
        if let Some(reason) = self.lag_for_lack_of_space() {
            return Some(reason);
        }
        if !self.has_membership() {
            let reason = self.join_status.reason();
            return Some(reason.unwrap_or_else(|| "searching for the other replicas".to_owned()));
        }
        if let Some(reason) = self.missing_leader_reason(metrics, members) {
            // The join status may contain a more specific reason.
            return Some(self.join_status.reason().unwrap_or(reason));
        }
        let lacks_quorum = if members.leads {
            members.lack_space()
        } else {
            self.member_reports.had_quorum() == Some(false)
        };
        if self.stalls.is_lasting(&self.timeouts) || lacks_quorum {
            return Some(
                "the leader has no majority that answers, is up to date and has disk space".to_owned(),
            );
        }
        if let Some(reason) = self.leader_contact.unknown_entry(self.contact_timeout()) {
            return Some(reason);
        }
        if let Some(reason) = self.unreachable_leader() {
            return Some(reason);
        }
        // Only after a start. Later, applied entries are always slightly behind the log.
        if !self.is_recovered() {
            let last = metrics.last_log_index.unwrap_or(0);
            return Some(format!("applying the log: {} of {last}", self.applied_index()));
        }
        match members.find(self.raft_id) {
            None => {
                let reason = self.join_status.reason();
                return Some(
                    reason.unwrap_or_else(|| "this replica is not a member of the cluster".to_owned()),
                );
            }
            Some(own) if !own.is_voter => {
                return Some(
                    "this replica is a learner; it becomes a voter when it has caught up".to_owned(),
                );
            }
            Some(_) => {}
        }
        let is_unknown = !members.leads && self.member_reports.had_quorum().is_none();
        is_unknown.then(|| "waiting for the leader's first report".to_owned())
    }

    /// Returns why this replica has no working leader, or `None` if it has one.
    fn missing_leader_reason(
        &self,
        metrics: &RaftMetrics<RaftTypes<R>>,
        members: &Members,
    ) -> Option<String> {
        let seconds = self.contact_timeout().as_secs();
        if metrics.current_leader.is_none() {
            return Some("there is no leader".to_owned());
        }
        (!self.is_leader_active(metrics, members)).then(|| {
            if members.leads {
                format!("no majority of the replicas has answered for {seconds} s")
            } else {
                format!("no message from the leader for {seconds} s")
            }
        })
    }

    /// Returns true if the leader has sent something recently or, if this replica is the leader, a majority has
    /// answered.
    fn is_leader_active(&self, metrics: &RaftMetrics<RaftTypes<R>>, members: &Members) -> bool {
        if !members.leads {
            return self.has_leader_contact();
        }
        let acknowledged = metrics
            .last_quorum_acked
            .map(|acknowledged| acknowledged.elapsed());
        members.voters().count() == 1 || acknowledged.is_some_and(|age| age < self.contact_timeout())
    }

    fn contact_timeout(&self) -> Duration {
        self.timeouts.extend(CONTACT_TIMEOUT)
    }

    /// Returns true if a leader has sent something recently.
    pub(super) fn has_leader_contact(&self) -> bool {
        self.leader_contact
            .age()
            .is_some_and(|age| age < self.contact_timeout())
    }
}

/// Number of healthy voters that can fail before the majority is lost.
fn failure_tolerance(members: &[Member]) -> u32 {
    let voters = members.iter().filter(|member| member.voter);
    let quorum = voters.clone().count() / 2 + 1;
    let healthy = voters.filter(|voter| voter.healthy).count();
    u32::try_from(healthy.saturating_sub(quorum)).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::{Member, failure_tolerance};

    #[test]
    fn failure_tolerance_counts_only_healthy_voters() {
        let cluster = |healthy: &[bool], learners: usize| -> Vec<Member> {
            let member = |(raft_id, (voter, healthy))| Member {
                name: format!("r{raft_id}"),
                raft_id,
                voter,
                address: String::new(),
                healthy,
                lag: 0,
                newest_version: None,
                program_version: String::new(),
                settings: String::new(),
            };
            let voters = healthy.iter().map(|healthy| (true, *healthy));
            let all = voters.chain(std::iter::repeat_n((false, true), learners));
            (0..).zip(all).map(member).collect()
        };
        assert_eq!(failure_tolerance(&cluster(&[true], 0)), 0);
        assert_eq!(failure_tolerance(&cluster(&[true, true, true], 2)), 1);
        assert_eq!(failure_tolerance(&cluster(&[true, true, false], 2)), 0);
        assert_eq!(failure_tolerance(&cluster(&[true, false, false], 0)), 0);
        assert_eq!(
            failure_tolerance(&cluster(&[true, true, true, true, false], 0)),
            1
        );
        assert_eq!(failure_tolerance(&[]), 0);
    }
}
