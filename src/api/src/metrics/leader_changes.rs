//! Counter of leader changes, including re-elections of the same replica.

use std::sync::Arc;

use parking_lot::Mutex;
use prometheus::IntCounter;
use zephyrfs_core::engine::EngineStatus;

/// Counter with the last known leader and term. Clones share both.
#[derive(Debug, Clone)]
pub(super) struct LeaderChanges {
    counter: IntCounter,
    last: Arc<Mutex<Option<Leadership>>>,
}

#[derive(Debug, PartialEq, Eq)]
struct Leadership {
    term: u64,
    leader: String,
}

impl LeaderChanges {
    /// Creates a counter without a known leader.
    pub(super) fn new() -> prometheus::Result<Self> {
        Ok(Self {
            counter: IntCounter::new(
                "coordinator_leader_changes_total",
                "Number of leader changes seen by this replica since its start, including re-elections of the same leader.",
            )?,
            last: Arc::default(),
        })
    }

    /// Counts a change if `status` has a new leader or term. The first leader and a missing leader do not count.
    pub(super) fn observe_status(&self, status: &EngineStatus) {
        let Some(leader) = &status.leader else { return };
        let mut last = self.last.lock();
        let is_known = last
            .as_ref()
            .is_some_and(|last| last.term == status.term && last.leader == *leader);
        if is_known {
            return;
        }
        let seen = Leadership {
            term: status.term,
            leader: leader.clone(),
        };
        if last.replace(seen).is_some() {
            self.counter.inc();
        }
    }

    /// Returns the counter.
    pub(super) const fn counter(&self) -> &IntCounter {
        &self.counter
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::engine::EngineStatus;

    use super::LeaderChanges;

    fn status(term: u64, leader: Option<&str>) -> EngineStatus {
        EngineStatus {
            engine: "raft",
            leader: leader.map(str::to_owned),
            term,
            ..EngineStatus::default()
        }
    }

    #[test]
    fn new_leader_or_term_is_counted_but_missing_leader_is_not() {
        let changes = LeaderChanges::new().unwrap();
        for (term, leader, count) in [
            (0, None, 0),
            (1, Some("a"), 0),
            (1, Some("a"), 0),
            (1, None, 0),
            (1, Some("a"), 0),
            (2, None, 0),
            (2, Some("b"), 1),
            (4, Some("b"), 2),
            (4, Some("b"), 2),
            (5, Some("a"), 3),
        ] {
            changes.observe_status(&status(term, leader));
            assert_eq!(changes.counter().get(), count, "term {term}, {leader:?}");
        }
    }
}
