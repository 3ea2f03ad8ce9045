//! The data version of the cluster. It decides what replicas may write.
//!
//! The leader raises it with a log entry, after all members have supported the new version for some time. Until then, the
//! program of each replica can be replaced by the previous one again. A new cluster gets its version in the same way, but at
//! once and before its first command.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::type_config::AsyncRuntime;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::engine::{ClusterVersion, EngineError};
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
        self.upgrade_step(current, members)
            .describe(current, &self.timing.upgrade_gate)
    }

    /// Returns the reason why this replica takes no writes at the version that it has applied.
    pub(in crate::engine) fn check_served(&self) -> Result<(), EngineError> {
        if self.version() >= Version::OLDEST_SERVED {
            return Ok(());
        }
        // A replica that has not joined yet, or has no leader, does not know the version of its cluster.
        let reason = self.engine_status().not_ready;
        reason.map_or(Ok(()), |reason| {
            Err(EngineError::Unavailable {
                reason: format!("{reason}; nothing was changed"),
            })
        })
    }

    /// Gives a new cluster, or a replica that has just started, the time of an election to get its version.
    pub(in crate::engine) async fn wait_until_served(&self, within: Duration) -> Result<(), EngineError> {
        if self.version() >= Version::OLDEST_SERVED {
            return Ok(());
        }
        let served = async {
            loop {
                let next = self.applied_index() + 1;
                if self.version() >= Version::OLDEST_SERVED || self.store.until_applied(next).await.is_err() {
                    return;
                }
            }
        };
        // The check has the reason for a timeout.
        drop(R::timeout(within.min(self.max_leader_wait()), served).await);
        self.check_served()
    }

    fn upgrade_step(&self, current: Version, members: &Members) -> UpgradeStep {
        let reports = self.versions.reports();
        let delay = self.timing.upgrade_after;
        let replicas: Vec<_> = names(members)
            .into_iter()
            .map(|(id, name)| reports.of(id, name))
            .collect();
        UpgradeStep::next(current, self.newest_version, &replicas, reports.common(), delay)
            .unless_held(current, &self.timing.upgrade_gate)
    }

    /// Returns the lowest version that a new replica must support. `None` if this leader may not have applied all
    /// entries of earlier leaders yet.
    pub(super) fn required_version(&self, attempted: Version) -> Option<Version> {
        let is_current = self.has_applied_earlier_terms();
        is_current.then(|| self.version().max(attempted))
    }

    fn term(&self) -> u64 {
        self.raft.server_metrics().borrow_watched().vote.leader_id.term
    }

    fn has_applied_earlier_terms(&self) -> bool {
        let applied = self.store.read().header().applied;
        applied.is_some_and(|applied| applied.term == self.term())
    }

    /// Raises the data version if this replica is the leader and all conditions are met.
    pub(in crate::engine) async fn maintain_version(&self, members: &Members) {
        self.versions.record(&self.describe_self());
        // The rest of the log may raise the version, or have commands.
        let is_current = self.has_applied_earlier_terms();
        let current = self.version();
        self.versions.reports().update(current, &names(members));
        let step = self.upgrade_step(current, members);
        let is_due = members.leads && is_current && matches!(step, UpgradeStep::RaiseTo(_));
        let needs_backup = !self.store.read().header().is_new_cluster();
        let may_rise = if needs_backup {
            self.timing.upgrade_gate.passes(is_due.then(|| self.term()))
        } else {
            is_due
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
