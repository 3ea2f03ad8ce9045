//! State of the service as this instance knows it without a query.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use zephyrfs_core::Totals;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::units::Timestamp;
use zephyrfs_core::upgrade::CommonVersion;

use crate::columns::Uuid;

/// After this time without a successful poll, requests fail at once.
const UNRESPONSIVE_AFTER: Duration = Duration::from_secs(3);

/// A shorter outage does not count: requests find out by themselves whether they are affected.
const OUTAGE_GRACE_PERIOD: Duration = Duration::from_millis(300);

/// Result of the last poll.
#[derive(Debug, Clone, Default)]
pub(super) struct PollResult {
    pub(super) service_id: String,
    pub(super) last_sequence: u64,
    /// Event with the last sequence number, unless it was deleted.
    pub(super) last_event: Option<Uuid>,
    pub(super) deleted_through: u64,
    pub(super) totals: Totals,
    pub(super) leader: Option<String>,
    pub(super) leader_address: Option<Arc<str>>,
    pub(super) epoch: u64,
    /// Data version.
    pub(super) version: Version,
    pub(super) instances: Vec<Instance>,
    /// Last successful poll; `None` if there was none.
    pub(super) last_success: Option<Instant>,
    /// Set while polls fail.
    pub(super) outage: Option<Outage>,
    /// Permanent error at the start.
    pub(super) startup_error: Option<String>,
    /// Id of the service that this instance served until its rows were gone. It serves no other.
    pub(super) lost_service: Option<String>,
}

#[derive(Debug, Clone)]
pub(super) struct Outage {
    pub(super) reason: String,
    pub(super) since: Instant,
    /// The database is known to be unavailable, so requests need not try.
    pub(super) is_confirmed: bool,
}

/// An instance in the list.
#[derive(Debug, Clone)]
pub(super) struct Instance {
    pub(super) name: String,
    pub(super) address: String,
    pub(super) is_online: bool,
    /// Newest data version that it supports.
    pub(super) newest_version: Version,
    /// Version of its program; empty if it has not reported one.
    pub(super) program_version: String,
    /// Configured settings that decide about data; empty if it has not reported them.
    pub(super) settings: String,
    /// Report of its service for the other instances, while it leads.
    pub(super) report: Option<Arc<[u8]>>,
}

impl PollResult {
    /// Returns true if the database has ever responded.
    pub(super) const fn has_responded(&self) -> bool {
        self.last_success.is_some()
    }

    /// Reason why requests in progress should give up: polls fail, and none has succeeded for seconds.
    pub(super) fn lasting_outage(&self) -> Option<String> {
        let outage = self.outage.as_ref().filter(|_| self.is_silent())?;
        Some(outage.reason.clone())
    }

    fn is_silent(&self) -> bool {
        self.last_success
            .is_none_or(|at| at.elapsed() > UNRESPONSIVE_AFTER)
    }

    /// Reason why requests should fail at once.
    pub(super) fn unavailable_reason(&self) -> Option<String> {
        if let Some(reason) = &self.startup_error {
            return Some(format!("the database cannot be used: {reason}"));
        }
        let is_silent = self.is_silent();
        match &self.outage {
            // A single broken connection is soon replaced.
            Some(outage) => {
                let counts =
                    outage.is_confirmed || is_silent || outage.since.elapsed() >= OUTAGE_GRACE_PERIOD;
                counts.then(|| outage.reason.clone())
            }
            None if self.last_success.is_none() => Some("connecting to the database".to_owned()),
            None if is_silent => Some(format!(
                "the database has not responded for {} s",
                UNRESPONSIVE_AFTER.as_secs()
            )),
            None => None,
        }
    }
}

/// State that changes between polls.
#[derive(Debug, Default)]
pub(super) struct SharedState {
    /// Epoch and end of the lease of this instance.
    lease: Mutex<Option<(u64, Instant)>>,
    /// Last search of all events for missing sequence numbers, also over earlier connections.
    last_search: Mutex<Option<Instant>>,
    /// Notified when the lease was released.
    pub(super) hand_over_done: Notify,
    /// Time of the cluster at the last poll.
    clock: Mutex<Option<(Timestamp, Instant)>>,
    /// Newest data version that all instances support.
    common_version: Mutex<CommonVersion<Instant>>,
    /// Report of this instance for the others, and the epoch in which it leads.
    own_report: Mutex<(u64, Vec<u8>)>,
}

impl SharedState {
    fn lease(&self) -> MutexGuard<'_, Option<(u64, Instant)>> {
        self.lease.lock()
    }

    pub(super) fn common_version(&self) -> MutexGuard<'_, CommonVersion<Instant>> {
        self.common_version.lock()
    }

    pub(super) fn own_report(&self) -> MutexGuard<'_, (u64, Vec<u8>)> {
        self.own_report.lock()
    }

    pub(super) fn set_lease(&self, epoch: u64, until: Instant) {
        *self.lease() = Some((epoch, until));
    }

    pub(super) fn stop_leading(&self) {
        *self.lease() = None;
    }

    /// Returns true if the last search of all events is longer ago than `interval`.
    pub(super) fn is_full_search_due(&self, interval: Duration) -> bool {
        let last_search = *self.last_search.lock();
        last_search.is_none_or(|last_search| last_search.elapsed() >= interval)
    }

    /// `None` if the last search is unknown because another instance led.
    pub(super) fn set_last_full_search(&self, at: Option<Instant>) {
        *self.last_search.lock() = at;
    }

    /// Epoch in which this instance leads, if it does.
    pub(super) fn leader_epoch(&self) -> Option<u64> {
        let lease = *self.lease();
        lease
            .filter(|(_, until)| Instant::now() < *until)
            .map(|(epoch, _)| epoch)
    }

    /// Stores the current time of the cluster.
    pub(super) fn set_clock(&self, now: Timestamp) {
        *self.clock.lock() = Some((now, Instant::now()));
    }

    /// Estimates the current time of the cluster. Before the first poll there is none.
    pub(super) fn now(&self) -> Timestamp {
        let clock = *self.clock.lock();
        clock.map_or(Timestamp::EPOCH, |(now, read_at)| {
            now.plus(read_at.elapsed().into())
        })
    }
}

/// Converts the column with the totals. A negative count would be a bug; it is shown as zero.
pub(super) fn totals_of(counts: &[i64]) -> Totals {
    let mut totals = [0; Totals::COUNTS];
    for (total, count) in totals.iter_mut().zip(counts) {
        *total = u64::try_from(*count).unwrap_or_default();
    }
    Totals::from_counts(totals)
}
