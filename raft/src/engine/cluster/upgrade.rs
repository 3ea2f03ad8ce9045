//! The data version of the cluster. It decides what replicas may write.
//!
//! The leader raises it with a log entry, after all members have supported the new version for some time. Until then, the
//! program of each replica can be replaced by the previous one again.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::type_config::AsyncRuntime;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::engine::ClusterVersion;
use zephyrfs_core::upgrade::UpgradeStep;

use super::CHANGE_TIMEOUT;
use super::members::Members;
use crate::engine::RaftEngine;
use crate::types::LogData;

/// Returns the names of the members by raft id.
fn names(members: &Members) -> BTreeMap<u64, &str> {
    let names = members
        .all
        .iter()
        .map(|member| (member.id, member.peer.name.as_str()));
    names.collect()
}

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Data version of the cluster, as far as this replica has applied the log.
    pub(in crate::engine) fn version(&self) -> Version {
        self.store.read().header().version()
    }

    /// Data version for operators.
    pub(in crate::engine) fn version_status(&self, members: &Members) -> ClusterVersion {
        let current = self.version();
        self.upgrade_step(current, members).describe(current)
    }

    fn upgrade_step(&self, current: Version, members: &Members) -> UpgradeStep {
        let reports = self.versions.reports();
        let delay = if reports.is_new_cluster() {
            Duration::ZERO
        } else {
            self.timing.upgrade_after
        };
        let replicas: Vec<_> = names(members)
            .into_iter()
            .map(|(id, name)| reports.of(id, name))
            .collect();
        UpgradeStep::next(current, self.newest_version, &replicas, reports.common(), delay)
    }

    /// Returns the lowest version that a new replica must support. `None` if this leader may not have applied all
    /// entries of earlier leaders yet.
    pub(super) fn required_version(&self, attempted: Version) -> Option<Version> {
        let term = self.raft.server_metrics().borrow_watched().vote.leader_id.term;
        let state = self.store.read();
        let header = state.header();
        let applied = header.applied.filter(|applied| applied.term == term);
        applied.map(|_| header.version().max(attempted))
    }

    /// Raises the data version if this replica is the leader and all conditions are met.
    pub(in crate::engine) async fn maintain_version(&self, members: &Members) {
        self.versions.record(&self.describe_self());
        let current = self.version();
        self.versions.reports().update(current, &names(members));
        let is_due = members.leads && matches!(self.upgrade_step(current, members), UpgradeStep::RaiseTo(_));
        let term = self.raft.server_metrics().borrow_watched().vote.leader_id.term;
        let may_rise = if self.versions.reports().is_new_cluster() {
            is_due
        } else {
            self.timing.upgrade_gate.passes(is_due.then_some(term))
        };
        if !may_rise {
            return;
        }
        // Otherwise a replica is joining. The next check follows soon.
        let Some(mut attempted) = self.versions.attempted.try_lock() else {
            return;
        };
        // A replica may have joined in the meantime.
        let members = self.members();
        let UpgradeStep::RaiseTo(version) = self.upgrade_step(current, &members) else {
            return;
        };
        *attempted = version;
        // If this fails, the next check retries.
        drop(R::timeout(CHANGE_TIMEOUT, self.propose_entry(LogData::RaiseVersion(version))).await);
    }
}
