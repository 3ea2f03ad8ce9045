//! The reason why this replica does not take part in a cluster.

use std::time::Duration;

use openraft::Instant;
use parking_lot::{Mutex, MutexGuard};

/// Interval at which an unchanged reason is logged again.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Minimum interval between two log lines, because two reasons may alternate.
const MIN_LOG_INTERVAL: Duration = Duration::from_secs(5);

/// The reason why this replica has not joined a cluster or has no leader, and the empty replicas that it has found.
#[derive(Debug)]
pub(in crate::engine) struct JoinStatus<I>(Mutex<Inner<I>>);

#[derive(Debug)]
struct Inner<I> {
    reason: Option<String>,
    /// A reason that holds until the replica restarts.
    lasting: Option<String>,
    last_logged: Option<I>,
    discovered: Vec<u64>,
}

impl<I> Default for JoinStatus<I> {
    fn default() -> Self {
        Self(Mutex::new(Inner {
            reason: None,
            lasting: None,
            last_logged: None,
            discovered: Vec::new(),
        }))
    }
}

impl<I: Instant> JoinStatus<I> {
    /// Sets the reason. It is logged periodically, and earlier if it has changed. While replicas start, there usually is a
    /// reason for a moment, so it becomes a warning only if it lasts.
    pub(in crate::engine) fn set_reason(&self, reason: String) {
        self.set(reason, false);
    }

    /// Sets a reason that does not go away without an operator.
    pub(in crate::engine) fn set_problem(&self, reason: String) {
        self.set(reason, true);
    }

    /// Sets a reason that nothing replaces or clears.
    pub(super) fn set_lasting_problem(&self, reason: String) {
        self.inner().lasting = Some(reason);
    }

    fn set(&self, reason: String, is_problem: bool) {
        let mut inner = self.inner();
        let is_new = inner.reason.as_ref() != Some(&reason);
        let interval = if is_new { MIN_LOG_INTERVAL } else { LOG_INTERVAL };
        if inner
            .last_logged
            .is_none_or(|last_logged| last_logged.elapsed() >= interval)
        {
            if is_problem || !is_new {
                tracing::warn!(reason, "This replica does not take part");
            } else {
                tracing::info!(reason, "This replica does not take part");
            }
            inner.last_logged = Some(I::now());
        }
        inner.reason = Some(reason);
    }

    /// Clears the reason: this replica takes part.
    pub(in crate::engine) fn clear(&self) {
        self.inner().reason = None;
    }

    /// Returns the reason; `None` if this replica takes part.
    pub(in crate::engine) fn reason(&self) -> Option<String> {
        let inner = self.inner();
        inner.lasting.as_ref().or(inner.reason.as_ref()).cloned()
    }

    /// Raft ids of the empty replicas that the last discovery found, including this one, in ascending order.
    pub(in crate::engine) fn discovered(&self) -> Vec<u64> {
        self.inner().discovered.clone()
    }

    pub(in crate::engine) fn set_discovered(&self, discovered: Vec<u64>) {
        self.inner().discovered = discovered;
    }

    fn inner(&self) -> MutexGuard<'_, Inner<I>> {
        self.0.lock()
    }
}
