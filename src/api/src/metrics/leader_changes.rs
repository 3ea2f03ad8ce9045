//! Counter of leader changes, including re-elections of the same replica.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use zephyrfs_core::engine::EngineStatus;

/// Counter with the last known leader and term. Clones share both.
#[derive(Debug, Clone, Default)]
pub(super) struct LeaderChanges {
    counter: Arc<AtomicU64>,
    last: Arc<Mutex<Option<Leadership>>>,
}

#[derive(Debug, PartialEq, Eq)]
struct Leadership {
    term: u64,
    leader: String,
}

impl LeaderChanges {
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
            self.counter.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(super) fn count(&self) -> u64 {
        self.counter.load(Ordering::Relaxed)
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
        let changes = LeaderChanges::default();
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
            assert_eq!(changes.count(), count, "term {term}, {leader:?}");
        }
    }
}
