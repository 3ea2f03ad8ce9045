//! Selects copies of unreferenced chunks to delete. The command checks its own conditions again.

use super::OpenTasks;
use crate::command::DeleteCopies;
use crate::copies::NodeLookup;
use crate::gate::copies::{Protection, protection};
use crate::id::{ChunkId, NodeId};
use crate::row::{ChunkRow, ClusterRow, CopyState, DesiredState, NodeRow};
use crate::units::{Millis, Timestamp};
use crate::{NodeMap, View};

/// The facts that decide which unreferenced chunks may be deleted now.
#[derive(Clone, Copy)]
pub struct GarbageCheck<'a> {
    /// All storage nodes.
    pub nodes: &'a NodeMap,
    /// The cluster's row, if there is one yet.
    pub cluster: Option<&'a ClusterRow>,
    /// The current time.
    pub now: Timestamp,
    /// Time for which an unreferenced chunk is kept.
    pub grace: Millis,
    /// Time without a heartbeat after which a node has certainly stopped.
    pub inactive_after: Millis,
}

/// The copies of some chunks whose deletion is due.
#[derive(Debug, PartialEq, Eq)]
pub struct DueCopies {
    /// Those that can be deleted now.
    pub copies: Vec<(ChunkId, NodeId)>,
    /// False if others have to wait for their node, or for a free task slot.
    pub is_all: bool,
}

impl GarbageCheck<'_> {
    /// Selects the copies to delete, and counts their tasks in `open`.
    pub fn due_copies(&self, chunks: &[(ChunkId, ChunkRow)], open: &mut OpenTasks) -> DueCopies {
        let mut due = DueCopies {
            copies: Vec::new(),
            is_all: true,
        };
        for (id, chunk) in chunks.iter().filter(|(_, chunk)| self.is_due(chunk)) {
            for (node, row) in self.deletable_copies(chunk) {
                // An unregistered node gets no task: its copy is only forgotten.
                let is_ready = if row.is_removed() {
                    !self.may_return(row)
                } else {
                    open.add_deletion(node)
                };
                if is_ready {
                    due.copies.push((id.clone(), node.clone()));
                } else {
                    due.is_all = false;
                }
            }
        }
        due
    }

    /// Returns the number of chunks that only a newer backup keeps from being deleted.
    pub fn awaiting_backup(&self, chunks: &[(ChunkId, ChunkRow)]) -> u64 {
        let is_held = |(_, chunk): &&(ChunkId, ChunkRow)| self.protection(chunk) == Some(Protection::Backup);
        chunks.iter().filter(is_held).count() as u64
    }

    fn is_due(&self, chunk: &ChunkRow) -> bool {
        !chunk.is_referenced() && self.protection(chunk).is_none()
    }

    fn protection(&self, chunk: &ChunkRow) -> Option<Protection> {
        protection(chunk, self.cluster, self.now.minus(self.grace), self.now)
    }

    /// Returns the nodes whose copies of a chunk can go. Silent nodes are skipped until they return.
    fn deletable_copies<'c>(
        &'c self,
        chunk: &'c ChunkRow,
    ) -> impl Iterator<Item = (&'c NodeId, &'c NodeRow)> {
        let copies = chunk
            .replicas
            .iter()
            .filter(|copy| copy.state != CopyState::Deleting);
        let holders = copies.filter_map(|copy| Some((&copy.node, self.nodes.node(&copy.node)?)));
        holders.filter(|(_, node)| {
            node.is_removed() || (node.serves_reads() && !node.disk.may_be_foreign(chunk.created_at))
        })
    }

    /// A decommissioned node that still runs registers again. Forgotten garbage would then look like unknown chunks.
    fn may_return(&self, node: &NodeRow) -> bool {
        let stopped_before = self.now.minus(self.inactive_after);
        node.is_decommissioned()
            && matches!(node.desired, DesiredState::Removed { at, .. } if at > stopped_before)
    }
}

/// Returns true for a copy of previous content that must be remembered as long as the chunk exists. Its node is unregistered, and
/// must not confirm the current content with it when it returns.
///
/// The view needs the chunk, its counterpart and their nodes.
pub fn is_kept_copy(chunk: &ChunkId, node: &NodeId, view: &View) -> bool {
    let is_reachable = view.nodes.get(node).is_some_and(|node| node.serves_reads());
    chunk.is_previous() && !is_reachable && !DeleteCopies::can_forget(chunk, node, view)
}

#[cfg(test)]
mod tests {
    use super::GarbageCheck;
    use crate::repair::{OpenTasks, TaskLimits};
    use crate::row::CopyState::{Deleting, Stored};
    use crate::row::{ChunkRow, ClusterRow, CopyState, DesiredState};
    use crate::test_nodes::{NOW, TestNode, chunk, four_stores, seconds_ago, store};
    use crate::units::Millis;

    /// Returns a chunk with a copy on node `a`, which no file has referenced for some time.
    fn garbage(seconds: u64, state: CopyState) -> ChunkRow {
        ChunkRow {
            home: None,
            unreferenced_since: Some(seconds_ago(seconds)),
            ..chunk(&[("a", state)])
        }
    }

    fn supervised() -> ClusterRow {
        ClusterRow {
            supervised_since: seconds_ago(10_000),
            supervised_at: NOW,
            ..ClusterRow::default()
        }
    }

    /// Returns the number of due copies, and whether none has to wait. The grace period is 600 seconds.
    fn select(node: TestNode, chunks: Vec<ChunkRow>, cluster: Option<&ClusterRow>) -> (usize, bool) {
        let check = GarbageCheck {
            nodes: &four_stores([node]),
            cluster,
            now: NOW,
            grace: Millis::from_seconds(600),
            inactive_after: Millis::from_seconds(60),
        };
        let chunks: Vec<_> = chunks.into_iter().map(|row| ("c".into(), row)).collect();
        let due = check.due_copies(&chunks, &mut OpenTasks::new(TaskLimits::default()));
        (due.copies.len(), due.is_all)
    }

    #[test]
    fn chunk_is_due_only_after_a_supervised_grace_period() {
        let old = || garbage(601, Stored);
        let unknown = || ChunkRow {
            index: ChunkRow::UNKNOWN,
            ..old()
        };
        let changed = |change: fn(&mut ClusterRow)| {
            let mut cluster = supervised();
            change(&mut cluster);
            Some(cluster)
        };
        let table = [
            ("old", old(), Some(supervised()), 1),
            ("no cluster row", old(), None, 1),
            ("in its grace period", garbage(600, Stored), Some(supervised()), 0),
            ("referenced", chunk(&[("a", Stored)]), Some(supervised()), 0),
            ("being deleted", garbage(601, Deleting), Some(supervised()), 0),
            ("unknown", unknown(), Some(supervised()), 0),
            ("unknown, no cluster row", unknown(), None, 0),
            (
                "unknown, permitted",
                unknown(),
                changed(|row| row.unknown_deletable_until = NOW),
                1,
            ),
            ("restored", old(), changed(|row| row.was_restored = true), 0),
            ("on hold", old(), changed(|row| row.is_on_hold = true), 0),
            (
                "in the last backup",
                old(),
                changed(|row| row.backed_up_at = Some(seconds_ago(602))),
                0,
            ),
            (
                "backed up since",
                old(),
                changed(|row| row.backed_up_at = Some(NOW)),
                1,
            ),
            (
                "new leader",
                old(),
                changed(|row| row.supervised_since = seconds_ago(599)),
                0,
            ),
            (
                "long pause",
                old(),
                changed(|row| row.supervised_at = seconds_ago(900_000)),
                0,
            ),
        ];
        for (case, row, cluster, expected) in table {
            assert_eq!(
                select(store("a"), vec![row], cluster.as_ref()),
                (expected, true),
                "{case}"
            );
        }
    }

    #[test]
    fn copy_waits_for_a_node_that_is_silent_or_may_return() {
        let decommissioned = |seconds| {
            let mut node = store("a").drained();
            let DesiredState::Draining(drain) = node.row.desired else {
                panic!("the node is not draining");
            };
            node.row.desired = DesiredState::Removed {
                at: seconds_ago(seconds),
                reason: String::new(),
                drain: Some(drain),
            };
            node
        };
        for (node, expected) in [
            (store("a").draining(), (1, true)),
            (store("a").silent_for(100), (0, true)),
            (store("a").removed(), (1, true)),
            (decommissioned(59), (0, false)),
            (decommissioned(60), (1, true)),
        ] {
            let selected = select(node.clone(), vec![garbage(601, Stored)], Some(&supervised()));
            assert_eq!(selected, expected, "{node:?}");
        }
    }

    #[test]
    fn copies_beyond_the_task_slots_of_a_node_wait() {
        let chunks = vec![garbage(601, Stored); 20_000];
        let (due, is_all) = select(store("a"), chunks, Some(&supervised()));
        assert!((1..20_000).contains(&due), "{due}");
        assert!(!is_all);
    }
}
