//! Decides when the data version of a cluster rises. The engines exchange the versions that replicas support, and measure
//! the time.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::encoding::Version;
use crate::engine::ClusterVersion;
use crate::window::OLDEST_RELEASE;

/// A replica as another one knows it.
#[derive(Debug, Clone, Copy)]
pub struct ReplicaVersion<'a> {
    /// Name of the replica.
    pub name: &'a str,
    /// Newest version that it supports, if it has reported one.
    pub newest: Option<Version>,
    /// It has reported recently. A replica that is down may return with an older program.
    pub is_recent: bool,
}

/// Newest version that all replicas support, if it is newer than the cluster's, and the time since when they do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommonVersion<T>(Option<(Version, T)>);

impl<T> Default for CommonVersion<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T: Copy> CommonVersion<T> {
    /// Updates the version from the last reports. The time restarts when the version changes.
    pub fn update(&mut self, current: Version, replicas: &[ReplicaVersion<'_>], now: T) {
        let newest = replicas.iter().map(|replica| replica.newest).min().flatten();
        self.0 = newest
            .filter(|newest| *newest > current)
            .map(|newest| match self.0 {
                Some((version, since)) if version == newest => (version, since),
                _ => (newest, now),
            });
    }

    /// Returns the version, and the time since when all replicas support it.
    pub const fn get(&self) -> Option<(Version, T)> {
        self.0
    }
}

/// Next step of a cluster's data version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UpgradeStep {
    /// The cluster has the newest version that this replica supports.
    Done,
    /// The version cannot rise yet, for this reason.
    Wait(String),
    /// All replicas have supported this version for long enough.
    RaiseTo(Version),
}

impl UpgradeStep {
    /// Returns the next step. `newest` is the newest version that this replica supports, `common` the newest one that all
    /// replicas support, with the time for which they have. The version rises after `delay`, or at once if the cluster
    /// cannot serve at its current version.
    pub fn next(
        current: Version,
        newest: Version,
        replicas: &[ReplicaVersion<'_>],
        common: Option<(Version, Duration)>,
        delay: Duration,
    ) -> Self {
        if newest <= current {
            return Self::Done;
        }
        let names = |is_meant: &dyn Fn(&ReplicaVersion<'_>) -> bool| {
            let meant = replicas.iter().filter(|replica| is_meant(replica));
            let names: Vec<&str> = meant.map(|replica| replica.name).collect();
            (!names.is_empty()).then(|| names.join(", "))
        };
        let is_too_old = |newest| newest < Version::OLDEST_SERVED;
        if let Some(names) = names(&|replica| replica.newest.is_some_and(is_too_old)) {
            return Self::Wait(format!(
                "a release before {OLDEST_RELEASE} runs on {names}; it cannot work together with this one, so stop it and start this \
                 release there"
            ));
        }
        if let Some(names) = names(&|replica| replica.newest.is_some_and(|newest| newest <= current)) {
            return Self::Wait(format!("start the new program on {names} too"));
        }
        if let Some(names) = names(&|replica| replica.newest.is_none() || !replica.is_recent) {
            return Self::Wait(format!("waiting for a response from {names}"));
        }
        let Some((version, supported_for)) = common else {
            return Self::Wait("checking the other replicas".to_owned());
        };
        let left = delay.saturating_sub(supported_for);
        if left.is_zero() || current < Version::OLDEST_SERVED {
            return Self::RaiseTo(version);
        }
        Self::Wait(format!(
            "the cluster upgrades to {version} in {} min (cluster.upgrade_after); until then, you can roll back to the previous release",
            left.as_secs().div_ceil(60)
        ))
    }

    /// Returns the step while `gate` may hold the version back. Data that is too old to serve is upgraded in any case.
    #[must_use]
    pub fn unless_held(self, current: Version, gate: &UpgradeGate) -> Self {
        if self == Self::Done || current < Version::OLDEST_SERVED {
            return self;
        }
        let reason = gate.request().and_then(|request| request.held_for.clone());
        reason.map_or(self, Self::Wait)
    }

    /// Returns the version of the cluster as operators see it.
    pub fn describe(self, current: Version, gate: &UpgradeGate) -> ClusterVersion {
        let pending = match self {
            Self::Done => None,
            Self::Wait(reason) => Some(reason),
            Self::RaiseTo(version) => Some(match gate.failure() {
                Some(failure) => format!("rising to {version} after a backup, which fails: {failure}"),
                None => format!("rising to {version} after a backup by the leader"),
            }),
        };
        ClusterVersion { current, pending }
    }
}

impl ClusterVersion {
    /// Returns the reason why a replica is not ready and takes no writes at this version.
    pub fn refusal(&self) -> Option<String> {
        let Self { current, pending } = self;
        (*current < Version::OLDEST_SERVED).then(|| {
            let step = pending.as_deref().unwrap_or("start a newer release");
            format!("the cluster has data version {current}, and must upgrade it before it serves: {step}")
        })
    }
}

/// Holds back an upgrade until a backup has succeeded. The engine asks, and a job answers. Clones share their state; the
/// default holds nothing back.
#[derive(Debug, Clone, Default)]
pub struct UpgradeGate(Option<Arc<Mutex<Request>>>);

#[derive(Debug, Default)]
struct Request {
    term: Option<u64>,
    is_granted: bool,
    held_for: Option<String>,
    failure: Option<String>,
}

impl UpgradeGate {
    /// Creates a gate that waits for [`Self::open`].
    pub fn closed() -> Self {
        Self(Some(Arc::default()))
    }

    /// Returns true if the version may rise. `due_in` is the leader's term if all other conditions are met. After an
    /// interruption the backup would be old, so the gate closes again.
    pub fn passes(&self, due_in: Option<u64>) -> bool {
        let Some(mut request) = self.request() else {
            return due_in.is_some();
        };
        if request.term != due_in {
            request.term = due_in;
            request.is_granted = false;
            request.failure = None;
        }
        request.is_granted
    }

    /// Keeps the version for a reason that operators see, however long all replicas have supported a newer one. `None` ends that.
    pub fn hold(&self, reason: Option<String>) {
        if let Some(mut request) = self.request() {
            request.held_for = reason;
        }
    }

    /// Returns true if an upgrade waits in this term.
    pub fn is_awaited(&self, term: u64) -> bool {
        self.request()
            .is_some_and(|request| request.term == Some(term) && !request.is_granted)
    }

    /// Lets the waiting upgrade pass, if there is one.
    pub fn open(&self) {
        if let Some(mut request) = self.request() {
            request.is_granted = request.term.is_some();
            request.failure = None;
        }
    }

    /// Keeps the waiting upgrade waiting, with a reason that operators see.
    pub fn fail(&self, reason: String) {
        if let Some(mut request) = self.request() {
            request.failure = Some(reason);
        }
    }

    fn failure(&self) -> Option<String> {
        self.request()?.failure.clone()
    }

    fn request(&self) -> Option<MutexGuard<'_, Request>> {
        Some(self.0.as_ref()?.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{CommonVersion, ReplicaVersion, UpgradeStep};
    use crate::encoding::Version;

    const HOUR: Duration = Duration::from_hours(1);

    fn replicas(newest: [Option<u32>; 3]) -> Vec<ReplicaVersion<'static>> {
        let replica = |(name, newest): (&'static str, Option<u32>)| ReplicaVersion {
            name,
            newest: newest.map(Version),
            is_recent: true,
        };
        ["a", "b", "c"].into_iter().zip(newest).map(replica).collect()
    }

    fn step(replicas: &[ReplicaVersion<'_>], supported_for: Duration) -> UpgradeStep {
        let mut common = CommonVersion::default();
        common.update(Version(17), replicas, ());
        let common = common.get().map(|(version, ())| (version, supported_for));
        UpgradeStep::next(Version(17), Version(19), replicas, common, HOUR)
    }

    fn reason(step: UpgradeStep) -> String {
        match step {
            UpgradeStep::Wait(reason) => reason,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn version_rises_to_the_newest_one_of_all_replicas_after_the_delay() {
        let all = replicas([Some(19), Some(18), Some(19)]);
        assert_eq!(step(&all, HOUR), UpgradeStep::RaiseTo(Version(18)));
        let waiting = reason(step(&all, HOUR / 2));
        assert!(waiting.contains("upgrades to 18 in 30 min"), "{waiting}");
        let done = UpgradeStep::next(Version(19), Version(19), &all, None, HOUR);
        assert_eq!(done, UpgradeStep::Done);
    }

    #[test]
    fn old_unknown_and_silent_replicas_hold_the_version_back() {
        let old = reason(step(&replicas([Some(19), Some(17), Some(17)]), HOUR));
        assert_eq!(old, "start the new program on b, c too");
        let unknown = reason(step(&replicas([Some(19), None, Some(19)]), HOUR));
        assert_eq!(unknown, "waiting for a response from b");
        let mut silent = replicas([Some(19); 3]);
        silent[2].is_recent = false;
        assert_eq!(reason(step(&silent, HOUR)), "waiting for a response from c");
    }

    #[test]
    fn time_restarts_when_a_replica_returns_with_another_program() {
        let mut common = CommonVersion::default();
        let mut update = |newest, now: u32| {
            common.update(Version(17), &replicas(newest), now);
            common.get()
        };
        assert_eq!(update([Some(18); 3], 10), Some((Version(18), 10)));
        assert_eq!(
            update([Some(18), Some(19), Some(18)], 20),
            Some((Version(18), 10))
        );
        assert_eq!(update([Some(18), Some(17), Some(18)], 30), None);
        assert_eq!(update([Some(18); 3], 40), Some((Version(18), 40)));
        assert_eq!(update([Some(19); 3], 50), Some((Version(19), 50)));
    }

    #[test]
    fn outdated_data_rises_at_once_unless_a_replica_is_too_old() {
        let step = |newest| {
            let common = Some((Version(17), Duration::ZERO));
            UpgradeStep::next(Version(5), Version(17), &replicas(newest), common, HOUR)
        };
        assert_eq!(step([Some(17); 3]), UpgradeStep::RaiseTo(Version(17)));
        let waiting = step([Some(17), Some(16), Some(17)]);
        let gate = super::UpgradeGate::default();
        let refusal = waiting.describe(Version(5), &gate).refusal().unwrap();
        assert!(refusal.contains("a release before 0.20 runs on b;"), "{refusal}");
        assert_eq!(
            UpgradeStep::Done
                .describe(Version::OLDEST_SERVED, &gate)
                .refusal(),
            None
        );
    }

    #[test]
    fn held_gate_keeps_only_a_version_that_can_be_served() {
        let gate = super::UpgradeGate::closed();
        let due = UpgradeStep::RaiseTo(Version(99));
        let step = |current| due.clone().unless_held(current, &gate);
        gate.hold(Some("old nodes".to_owned()));
        assert_eq!(reason(step(Version::OLDEST_SERVED)), "old nodes");
        assert_eq!(step(Version(1)), due);
        gate.hold(None);
        assert_eq!(step(Version::OLDEST_SERVED), due);
    }

    #[test]
    fn failed_backup_keeps_the_gate_closed_and_is_named() {
        let gate = super::UpgradeGate::closed();
        assert!(!gate.passes(Some(1)));
        gate.fail("the disk is full".to_owned());
        assert!(!gate.passes(Some(1)) && gate.is_awaited(1));
        let refusal = UpgradeStep::RaiseTo(Version(17))
            .describe(Version(5), &gate)
            .refusal();
        assert!(refusal.unwrap().ends_with("which fails: the disk is full"));
    }

    #[test]
    fn gate_opens_only_for_the_upgrade_that_waits() {
        let gate = super::UpgradeGate::closed();
        gate.open();
        assert!(!gate.passes(Some(1)) && gate.is_awaited(1));
        gate.open();
        assert!(gate.passes(Some(1)) && !gate.is_awaited(1));
        assert!(!gate.passes(None) && !gate.passes(Some(1)));
        gate.open();
        assert!(!gate.passes(Some(2)));
    }
}
