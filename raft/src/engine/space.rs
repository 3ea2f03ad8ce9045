//! What the replicas may still write while their disks fill up.

use openraft::type_config::AsyncRuntime;
use zephyrfs_core::Command;
use zephyrfs_core::engine::{EngineError, FullDisks};
use zephyrfs_proto::peer::AppendRequest;

use super::RaftEngine;
use super::cluster::Members;

/// Committed entries that a full follower may still fetch, such as those that it has missed during a restart.
const MAX_MISSED_ENTRIES: u64 = 32;

impl<R: AsyncRuntime> RaftEngine<R> {
    /// As the leader, refuses a command for which the disks have no room. The reserve is left for commands that add no data.
    pub(super) fn check_space(&self, command: &Command) -> Result<(), EngineError> {
        let space = self.disk.space();
        let refuse = |cause: String| {
            Err(EngineError::Overloaded {
                reason: format!("{cause}, so nothing was changed; free or add space"),
            })
        };
        if !space.has_room_for_log() || command.adds_data() && !space.has_room() {
            return refuse(format!(
                "the disk of the coordinator's replica {} is nearly full ({} left)",
                self.peer.name,
                space.left()
            ));
        }
        // The list of members is too costly for each write.
        if self.versions.any_report(|replica| replica.is_nearly_full) {
            let members = self.members();
            let full = self.full_disks(&members);
            if full.block_new_data && (command.adds_data() || members.are_read_only()) {
                let names = full.replicas.join(", ");
                return refuse(format!(
                    "the disks of too many of the coordinator's replicas are nearly full ({names})"
                ));
            }
        }
        Ok(())
    }

    /// Returns the members that have less free space than their reserve, as far as this replica knows.
    pub(super) fn full_disks(&self, members: &Members) -> FullDisks {
        let is_full = |id: u64| {
            if id == self.raft_id {
                return !self.disk.space().has_room();
            }
            let report = self.versions.recent_report_of(id);
            report.is_some_and(|report| report.is_nearly_full)
        };
        let full: Vec<_> = members.all.iter().filter(|member| is_full(member.id)).collect();
        let leader = self.leader().map(|leader| leader.id);
        let is_leader_full = full.iter().any(|member| Some(member.id) == leader);
        let full_voters = full.iter().filter(|member| member.is_voter).count();
        let lacks_majority = full_voters > 0 && full_voters * 2 >= members.voters().count();
        FullDisks {
            replicas: full.iter().map(|member| member.peer.name.clone()).collect(),
            block_new_data: is_leader_full || lacks_majority,
        }
    }

    /// As a follower, decides whether to store the entries of a request.
    ///
    /// A cluster that is read-only must still commit what was under way, and the first entry of each leader, or it could not serve
    /// reads either. Those are few, so the ballast has room for them. It has none for a long backlog.
    pub(super) fn takes_entries(&self, request: &AppendRequest) -> bool {
        let are_needed = || {
            let stored = request.previous.map_or(0, |previous| previous.index);
            let committed = request.committed.map_or(0, |committed| committed.index);
            committed.saturating_sub(stored) <= MAX_MISSED_ENTRIES && self.members().are_read_only()
        };
        let are_taken = self.disk.space().has_room_for_log() || are_needed();
        self.leader_contact.record_entries(are_taken);
        are_taken
    }

    /// Returns the reason if this replica is a follower that falls behind because of its disk.
    pub(super) fn lag_for_lack_of_space(&self) -> Option<String> {
        let problem = self.space_problem()?;
        let members = self.members();
        let is_current = !self.leader_contact.has_refused_entries()
            && !self.lacks_space_for_snapshot()
            && self.snapshot_failure().is_none();
        let keeps_up = members.leads || is_current && members.are_read_only();
        (!keeps_up).then_some(problem)
    }

    /// Returns the reason why this replica cannot store what the leader sends.
    pub(super) fn space_problem(&self) -> Option<String> {
        let space = self.disk.space();
        let needed = if !space.has_room_for_log() {
            "new log entries"
        } else if self.lacks_space_for_snapshot() {
            "the snapshot that it needs, beside its current state"
        } else {
            return self.snapshot_failure();
        };
        let left = space.left();
        Some(format!(
            "this replica's disk has no space for {needed} ({left} left); free or add space"
        ))
    }
}
