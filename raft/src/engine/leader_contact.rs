//! Contact to the leader, in both directions.

use std::time::Duration;

use openraft::Instant;
use parking_lot::{Mutex, MutexGuard};

/// Messages from the leader, and requests to it. Messages of an outdated term do not count.
#[derive(Debug)]
pub(super) struct LeaderContact<I>(Mutex<Inner<I>>);

#[derive(Debug)]
struct Inner<I> {
    last: Option<I>,
    /// Time at which this replica last had a leader, or started.
    last_leader: I,
    has_had_leader: bool,
    /// The disk had no room for the leader's last entries.
    has_refused_entries: bool,
    unknown_entry: Option<(String, I)>,
    /// Last error of the requests to the leader, and the time of the first one, while all of them fail.
    unreachable: Option<(String, I)>,
}

impl<I: Instant> Default for LeaderContact<I> {
    fn default() -> Self {
        Self(Mutex::new(Inner {
            last: None,
            last_leader: I::now(),
            has_had_leader: false,
            has_refused_entries: false,
            unknown_entry: None,
            unreachable: None,
        }))
    }
}

impl<I: Instant> LeaderContact<I> {
    /// Records a message.
    pub(super) fn record(&self) {
        self.inner().last = Some(I::now());
    }

    /// Records whether the disk had room for the leader's entries.
    pub(super) fn record_entries(&self, are_taken: bool) {
        self.inner().has_refused_entries = !are_taken;
    }

    pub(super) fn has_refused_entries(&self) -> bool {
        self.inner().has_refused_entries
    }

    /// Records that this replica has a leader, or is one.
    pub(super) fn record_leader(&self) {
        let mut inner = self.inner();
        inner.last_leader = I::now();
        inner.has_had_leader = true;
    }

    /// Returns true if this replica has had a leader since its start, but none for this long.
    pub(super) fn has_lost_leader_for(&self, duration: Duration) -> bool {
        let inner = self.inner();
        inner.has_had_leader && inner.last_leader.elapsed() >= duration
    }

    /// Returns the time since this replica last had a leader; since its start if it had none.
    pub(super) fn leader_age(&self) -> Duration {
        self.inner().last_leader.elapsed()
    }

    /// Records that this program cannot decode an entry, for this reason. The leader sends it again and again.
    pub(super) fn record_unknown_entry(&self, reason: String) {
        self.inner().unknown_entry = Some((reason, I::now()));
    }

    /// Records whether a request reached the leader.
    pub(super) fn record_request(&self, result: Result<(), String>) {
        let mut inner = self.inner();
        let since = inner.unreachable.take().map(|(_, since)| since);
        inner.unreachable = result.err().map(|error| (error, since.unwrap_or_else(I::now)));
    }

    /// Returns the last error if no request has reached the leader for this long.
    pub(super) fn unreachable_for(&self, duration: Duration) -> Option<String> {
        let inner = self.inner();
        let lasting = inner
            .unreachable
            .as_ref()
            .filter(|(_, since)| since.elapsed() >= duration);
        lasting.map(|(error, _)| error.clone())
    }

    /// Returns the time since the last message; `None` if there was none.
    pub(super) fn age(&self) -> Option<Duration> {
        let last = self.inner().last;
        last.map(|last| last.elapsed())
    }

    /// Returns why this program cannot decode an entry that it got in the last `age`.
    pub(super) fn unknown_entry(&self, age: Duration) -> Option<String> {
        let inner = self.inner();
        let recent = inner.unknown_entry.as_ref().filter(|(_, at)| at.elapsed() < age);
        recent.map(|(reason, _)| reason.clone())
    }

    fn inner(&self) -> MutexGuard<'_, Inner<I>> {
        self.0.lock()
    }
}
