//! Versions and settings of the replicas. They report them whenever they discover each other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::Instant;
use parking_lot::{Mutex, MutexGuard};
use zephyrfs_core::encoding::Version;
use zephyrfs_core::upgrade::{CommonVersion, ReplicaVersion};
use zephyrfs_proto::peer::Replica;

/// The version rises only while the last report of every member is younger than this.
const MAX_REPORT_AGE: Duration = Duration::from_secs(30);

/// Versions and settings of the replicas, as this replica knows them.
#[derive(Debug)]
pub(in crate::engine) struct Versions<I> {
    reports: Mutex<Reports<I>>,
    /// Highest version to which this replica has tried to raise the cluster. Locked while a replica is added or the
    /// version is raised, so that neither overlooks the other.
    pub(super) attempted: futures::lock::Mutex<Version>,
}

/// Reports of the replicas.
#[derive(Debug)]
pub(super) struct Reports<I> {
    /// Last report of each replica and its time, by raft id.
    replicas: BTreeMap<u64, (Arc<Replica>, I)>,
    common: CommonVersion<I>,
}

impl<I> Default for Versions<I> {
    fn default() -> Self {
        Self {
            reports: Mutex::new(Reports {
                replicas: BTreeMap::new(),
                common: CommonVersion::default(),
            }),
            attempted: futures::lock::Mutex::default(),
        }
    }
}

impl<I: Instant> Versions<I> {
    /// Records what a replica has reported.
    pub(super) fn record(&self, replica: &Replica) {
        let report = (Arc::new(replica.clone()), I::now());
        self.reports().replicas.insert(replica.raft_id, report);
    }

    /// Returns the last report of a replica, if there is one.
    pub(in crate::engine) fn report_of(&self, raft_id: u64) -> Option<Arc<Replica>> {
        let reports = self.reports();
        reports
            .replicas
            .get(&raft_id)
            .map(|(replica, _)| Arc::clone(replica))
    }

    /// Returns true if the last report of any replica meets a condition.
    pub(in crate::engine) fn any_report(&self, condition: impl Fn(&Replica) -> bool) -> bool {
        let reports = self.reports();
        reports.replicas.values().any(|(replica, _)| condition(replica))
    }

    /// Returns the last report of a replica that still answers.
    pub(in crate::engine) fn recent_report_of(&self, raft_id: u64) -> Option<Arc<Replica>> {
        let reports = self.reports();
        let (replica, at) = reports.replicas.get(&raft_id)?;
        (at.elapsed() < MAX_REPORT_AGE).then(|| Arc::clone(replica))
    }

    pub(super) fn reports(&self) -> MutexGuard<'_, Reports<I>> {
        self.reports.lock()
    }
}

impl<I: Instant> Reports<I> {
    /// Returns what is known of a replica.
    pub(super) fn of<'n>(&self, raft_id: u64, name: &'n str) -> ReplicaVersion<'n> {
        let report = self.replicas.get(&raft_id);
        ReplicaVersion {
            name,
            newest: report.map(|(replica, _)| newest_version(replica)),
            is_recent: report.is_some_and(|(_, at)| at.elapsed() < MAX_REPORT_AGE),
        }
    }

    /// Updates the version that all members support. `members` contains their raft ids and names.
    pub(super) fn update(&mut self, current: Version, members: &BTreeMap<u64, &str>) {
        // Replicas that are about to join are not members yet, but their reports are recent.
        self.replicas
            .retain(|id, (_, at)| members.contains_key(id) || at.elapsed() < MAX_REPORT_AGE);
        let replicas: Vec<_> = members.iter().map(|(id, name)| self.of(*id, name)).collect();
        self.common.update(current, &replicas, I::now());
    }

    /// Returns the version that all members support, if it is newer than the cluster's, and for how long they have.
    pub(super) fn common(&self) -> Option<(Version, Duration)> {
        self.common
            .get()
            .map(|(version, since)| (version, since.elapsed()))
    }
}

/// Returns the newest version that a replica supports. Programs of the first version do not report one.
pub(in crate::engine) fn newest_version(replica: &Replica) -> Version {
    Version(replica.newest_version).max(Version::FIRST)
}
