//! Known stalls, and measuring how long a leader has been unable to commit.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use openraft::Instant;
use parking_lot::Mutex;
use zephyrfs_proto::peer::Ballot;

use super::forwards::PendingForwards;
use crate::peers::{LASTING_STALL, Timeouts};

/// Bounds memory. The oldest sample is the one that counts.
const MAX_SAMPLES: usize = 100;

/// Stall reports expire after this, at the leader and at the followers.
pub(super) const REPORT_TTL: Duration = Duration::from_secs(2);

/// Stalls of this replica as the leader, and of the leader that it follows.
#[derive(Debug)]
pub(in crate::engine) struct Stalls<I> {
    /// Milliseconds for which this leader has been unable to commit; 0 on a follower.
    pub(super) own_ms: Arc<AtomicU32>,
    /// Number of times this replica stalled as the leader.
    pub(super) count: AtomicU64,
    report: Mutex<Option<Report<I>>>,
    pub(in crate::engine) forwards: PendingForwards<I>,
    /// A task is sending reports.
    pub(super) is_reporting: AtomicBool,
}

/// The last report of a leader.
#[derive(Debug, Clone, Copy)]
pub(super) struct Report<I> {
    pub(super) leader: Ballot,
    pub(super) stalled: Duration,
    at: I,
}

impl<I: Instant> Stalls<I> {
    pub(in crate::engine) fn new(own_ms: Arc<AtomicU32>) -> Arc<Self> {
        Arc::new(Self {
            own_ms,
            count: AtomicU64::new(0),
            report: Mutex::new(None),
            forwards: PendingForwards::default(),
            is_reporting: AtomicBool::new(false),
        })
    }

    /// Stores the report of a leader.
    pub(in crate::engine) fn reported(&self, leader: Ballot, stalled: Duration) {
        let report = Report {
            leader,
            stalled,
            at: I::now(),
        };
        *self.report.lock() = Some(report);
    }

    pub(super) fn last_report(&self) -> Option<Report<I>> {
        let report = *self.report.lock();
        report.filter(|report| report.at.elapsed() < REPORT_TTL)
    }

    /// Number of times this replica stalled as the leader.
    pub(in crate::engine) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// Returns true if this leader has been unable to commit for so long that clients should not wait for it.
    pub(in crate::engine) fn is_lasting(&self, timeouts: &Timeouts) -> bool {
        self.own() >= timeouts.extend(LASTING_STALL)
    }

    pub(super) fn own(&self) -> Duration {
        Duration::from_millis(self.own_ms.load(Ordering::Relaxed).into())
    }
}

/// Replication progress of a leader.
#[derive(Debug, Clone, Copy)]
pub(super) struct Progress {
    pub(super) term: u64,
    pub(super) last: Option<u64>,
    pub(super) committed: Option<u64>,
    /// Age of the last heartbeat that a quorum acknowledged; `None` if there was none in this term.
    pub(super) quorum_age: Option<Duration>,
}

/// Uncommitted entries of a leader, with the time when each was first seen.
#[derive(Debug)]
pub(super) struct Uncommitted<I> {
    term: u64,
    began: I,
    /// Last log index at each sample, oldest first.
    samples: VecDeque<(u64, I)>,
}

impl<I: Instant> Uncommitted<I> {
    /// Adds a sample and returns how long the leader has been unable to commit.
    ///
    /// This is the age of the oldest uncommitted entry, or of the last quorum contact: without a quorum, a leader
    /// accepts no commands, so its log has no uncommitted entries.
    pub(super) fn stalled(this: &mut Option<Self>, progress: Progress) -> Duration {
        let now = I::now();
        let Progress {
            term,
            last,
            committed,
            quorum_age,
        } = progress;
        let this = match this {
            Some(known) if known.term == term => known,
            _ => this.insert(Self {
                term,
                began: now,
                samples: VecDeque::new(),
            }),
        };
        while this
            .samples
            .front()
            .is_some_and(|(index, _)| Some(*index) <= committed)
        {
            this.samples.pop_front();
        }
        let known = this.samples.back().map(|(index, _)| *index).max(committed);
        if let Some(last) = last.filter(|last| Some(*last) > known && this.samples.len() < MAX_SAMPLES) {
            this.samples.push_back((last, now));
        }
        let entry_age = this
            .samples
            .front()
            .map_or(Duration::ZERO, |(_, seen)| now - *seen);
        entry_age.max(quorum_age.unwrap_or_else(|| now - this.began))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::tests::runtime::{SimInstant, SimRuntime};
    use openraft::type_config::AsyncRuntime;

    use super::{Progress, Uncommitted};

    const STEP: Duration = Duration::from_millis(60);

    #[test]
    fn stall_is_the_age_of_the_oldest_uncommitted_entry() {
        SimRuntime::with_seed(1).block_on(async {
            let mut uncommitted = None;
            let mut sample = |last, committed| {
                let progress = Progress {
                    term: 3,
                    last: Some(last),
                    committed: Some(committed),
                    quorum_age: Some(Duration::ZERO),
                };
                Uncommitted::<SimInstant>::stalled(&mut uncommitted, progress)
            };
            assert_eq!(sample(5, 5), Duration::ZERO);
            sample(6, 5);
            SimRuntime::sleep(STEP).await;
            assert_eq!(sample(9, 5), STEP);
            SimRuntime::sleep(STEP).await;
            assert_eq!(sample(9, 5), STEP * 2);
            assert_eq!(sample(9, 6), STEP, "the other entries are younger");
            assert_eq!(sample(9, 9), Duration::ZERO);
        });
    }

    #[test]
    fn leader_without_quorum_is_stalled() {
        SimRuntime::with_seed(1).block_on(async {
            let mut uncommitted = None;
            let mut sample = |quorum_age| {
                let progress = Progress {
                    term: 3,
                    last: Some(5),
                    committed: Some(5),
                    quorum_age,
                };
                Uncommitted::<SimInstant>::stalled(&mut uncommitted, progress)
            };
            assert_eq!(sample(None), Duration::ZERO);
            SimRuntime::sleep(STEP).await;
            assert_eq!(sample(None), STEP, "counted from the start of the term");
            assert_eq!(sample(Some(STEP * 9)), STEP * 9);
        });
    }
}
