//! Decides when all copies on an inactive node have been replaced, so that its outage is over.

use std::collections::BTreeMap;

use crate::NodeMap;
use crate::copies::Condition;
use crate::engine::{ChunkScan, ScanCursor};
use crate::id::NodeId;
use crate::row::{CopyState, NodeStatus};
use crate::units::Timestamp;

/// The leader's checks of all inactive nodes.
#[derive(Debug, Default)]
pub struct ReplacementChecks {
    /// By node and last heartbeat, so that another outage starts over.
    checks: BTreeMap<(NodeId, Option<Timestamp>), ReplacementCheck>,
}

/// A walk over the chunks of one inactive node. It waits at the first page that is not repaired yet.
#[derive(Debug, Default)]
pub struct ReplacementCheck {
    cursor: Option<ScanCursor>,
    due_at: Timestamp,
    /// Nothing shows that a node without confirmed copies is no longer needed.
    has_copies: bool,
    is_finished: bool,
}

/// The result of one page of a node's chunks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PageVerdict {
    /// A chunk is not repaired yet. The same page is read again later.
    Unrepaired,
    /// The check can move on, but proves nothing yet.
    Repaired,
    /// This was the last page, and all copies of the node have been replaced.
    NodeReplaced,
}

impl ReplacementChecks {
    /// Starts and ends checks as the nodes require. Returns the one that has been due for longest.
    pub fn next_due(&mut self, nodes: &NodeMap) -> Option<(&NodeId, &mut ReplacementCheck)> {
        let mut earlier = std::mem::take(&mut self.checks);
        for node in nodes.nodes() {
            if node.row.status() == NodeStatus::Inactive && !node.row.is_removed() && !node.is_replaced() {
                let key = (node.id.clone(), node.last);
                let check = earlier.remove(&key).unwrap_or_default();
                self.checks.insert(key, check);
            }
        }
        let checks = self.checks.iter_mut().map(|((node, _), check)| (node, check));
        let due = checks.filter(|(_, check)| !check.is_finished && check.due_at <= nodes.now);
        due.min_by_key(|(_, check)| check.due_at)
    }
}

impl ReplacementCheck {
    /// Returns the position of the page to read. Unless the check [advances](Self::advance), it is next due at `retry_at`.
    pub fn begin_page(&mut self, retry_at: Timestamp) -> Option<ScanCursor> {
        self.due_at = retry_at;
        self.cursor.clone()
    }

    /// Judges a page of the node's chunks. `wanted` is the default number of copies.
    pub fn judge(&mut self, node: &NodeId, page: &ChunkScan, nodes: &NodeMap, wanted: usize) -> PageVerdict {
        for (_, chunk) in page.items.iter().filter(|(_, chunk)| chunk.is_referenced()) {
            if Condition::of(chunk, nodes, wanted) != Condition::Healthy {
                return PageVerdict::Unrepaired;
            }
            self.has_copies |= chunk.state_on(node) == Some(CopyState::Stored);
        }
        if page.next.is_none() && self.has_copies {
            PageVerdict::NodeReplaced
        } else {
            PageVerdict::Repaired
        }
    }

    /// Moves on to the next page, which is due at once. Without one, the check is finished.
    pub fn advance(&mut self, next: Option<ScanCursor>, now: Timestamp) {
        self.is_finished = next.is_none();
        self.cursor = next;
        self.due_at = now;
    }
}

#[cfg(test)]
mod tests {
    use super::{ChunkScan, PageVerdict, ReplacementCheck, ReplacementChecks};
    use crate::row::ChunkRow;
    use crate::row::CopyState::{Assigned, Stored};
    use crate::test_nodes::{NOW, chunk, four_stores, store};
    use crate::units::Millis;

    #[test]
    fn node_is_replaced_only_if_its_stored_chunks_are_healthy_without_it() {
        let nodes = four_stores([store("a").silent_for(100)]);
        let repaired = |own| chunk(&[("a", own), ("b", Stored), ("c", Stored), ("d", Stored)]);
        let degraded = || chunk(&[("a", Stored), ("b", Stored), ("c", Stored)]);
        let garbage = ChunkRow {
            home: None,
            ..degraded()
        };
        for (chunks, expected) in [
            (vec![repaired(Stored)], PageVerdict::NodeReplaced),
            (vec![repaired(Stored), garbage], PageVerdict::NodeReplaced),
            (vec![repaired(Stored), degraded()], PageVerdict::Unrepaired),
            (vec![repaired(Assigned)], PageVerdict::Repaired),
            (vec![], PageVerdict::Repaired),
        ] {
            let page = ChunkScan {
                items: chunks.into_iter().map(|row| ("c".into(), row)).collect(),
                next: None,
            };
            let verdict = ReplacementCheck::default().judge(&"a".into(), &page, &nodes, 3);
            assert_eq!(verdict, expected, "{:?}", page.items);
        }
    }

    #[test]
    fn check_waits_or_ends_but_starts_over_with_another_outage() {
        let mut checks = ReplacementChecks::default();
        assert!(checks.next_due(&four_stores([store("a").removed()])).is_none());

        let outage = four_stores([store("a").silent_for(100), store("b").silent_for(100)]);
        let (first, check) = checks.next_due(&outage).unwrap();
        assert_eq!(*first, "a".into());
        check.begin_page(NOW.plus(Millis::from_seconds(1)));
        let (second, check) = checks.next_due(&outage).unwrap();
        assert_eq!(*second, "b".into());
        check.advance(None, NOW);
        assert!(checks.next_due(&outage).is_none());

        let later_outage = four_stores([store("b").silent_for(10)]);
        assert!(checks.next_due(&later_outage).is_some());
    }
}
