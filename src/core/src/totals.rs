//! Counts that are updated with every change, so that reading them needs no scan.

use serde::{Deserialize, Serialize};

use crate::row::{ChunkRow, NodeRow, NodeStatus, Row, TaskKind};

/// Number of nodes, files, chunks and tasks. Always equal to a recount of the rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totals {
    /// Nodes by status, in the order of [`NodeStatus::ALL`].
    nodes: [u64; 4],
    /// Current files.
    pub files: u64,
    /// Chunks that a file in any stage references.
    pub chunks: u64,
    /// Chunks that no file references and that are kept for a grace period.
    pub unreferenced_chunks: u64,
    /// Tasks by kind, in the order of [`TaskKind::ALL`].
    tasks: [u64; 2],
}

impl Totals {
    /// Number of counts.
    pub const COUNTS: usize = 9;

    /// Returns all counts in an order that never changes, so that a store may persist them.
    pub const fn to_counts(&self) -> [u64; Self::COUNTS] {
        let [active, inactive, maintenance, draining] = self.nodes;
        let [replicate, delete] = self.tasks;
        [
            active,
            inactive,
            maintenance,
            draining,
            self.files,
            self.chunks,
            self.unreferenced_chunks,
            replicate,
            delete,
        ]
    }

    /// Creates totals from all counts, in the order of [`Totals::to_counts`].
    pub const fn from_counts(counts: [u64; Self::COUNTS]) -> Self {
        let [a, b, c, d, files, chunks, unreferenced_chunks, replicate, delete] = counts;
        Self {
            nodes: [a, b, c, d],
            files,
            chunks,
            unreferenced_chunks,
            tasks: [replicate, delete],
        }
    }

    /// Returns the number of nodes with a status.
    pub const fn nodes_with(&self, status: NodeStatus) -> u64 {
        self.nodes[status as usize]
    }

    /// Returns the number of all nodes, including tombstones.
    pub fn nodes(&self) -> u64 {
        self.nodes.iter().sum()
    }

    /// Returns true if there are neither nodes nor files.
    pub fn is_unused(&self) -> bool {
        self.files == 0 && self.nodes() == 0
    }

    /// Records that a node was written; `old` is the previous row, if any.
    pub fn node_changed(&mut self, old: Option<&NodeRow>, new: &NodeRow) {
        if let Some(old) = old {
            decrease(&mut self.nodes[old.status() as usize]);
        }
        self.nodes[new.status() as usize] += 1;
    }

    /// Records that a file was written or deleted: `was` and `is` say if it existed before and exists now.
    pub fn file_changed(&mut self, was: bool, is: bool) {
        self.files += u64::from(is);
        if was {
            decrease(&mut self.files);
        }
    }

    /// Records that a chunk was written or deleted.
    pub fn chunk_changed(&mut self, old: Option<&ChunkRow>, new: Option<&ChunkRow>) {
        if let Some(new) = new {
            *self.chunk_count_mut(new.is_referenced()) += 1;
        }
        if let Some(old) = old {
            decrease(self.chunk_count_mut(old.is_referenced()));
        }
    }

    /// Returns the number of tasks of a kind. Verifications are not counted.
    pub const fn tasks_of(&self, kind: TaskKind) -> u64 {
        match kind {
            TaskKind::Verify => 0,
            _ => self.tasks[kind as usize],
        }
    }

    /// Records that a task was written or deleted.
    pub fn task_changed(&mut self, old: Option<TaskKind>, new: Option<TaskKind>) {
        if let Some(count) = new.and_then(|new| self.tasks.get_mut(new as usize)) {
            *count += 1;
        }
        if let Some(count) = old.and_then(|old| self.tasks.get_mut(old as usize)) {
            decrease(count);
        }
    }

    /// Adds a row of a dump.
    pub fn count(&mut self, row: &Row) {
        match row {
            Row::Node(_, node) => self.node_changed(None, node),
            Row::File(id, _) => self.file_changed(false, id.is_current()),
            Row::Chunk(_, chunk) => self.chunk_changed(None, Some(chunk)),
            Row::Task(_, _, task) => self.task_changed(None, Some(task.kind)),
            Row::Beat(..)
            | Row::Sharer(..)
            | Row::Release(..)
            | Row::Request(..)
            | Row::Named(..)
            | Row::Policy(..) => {}
        }
    }

    /// Adds the totals of other rows.
    pub(crate) fn add(&mut self, other: &Self) {
        let (own, other) = (self.to_counts(), other.to_counts());
        *self = Self::from_counts(std::array::from_fn(|at| own[at] + other[at]));
    }

    pub(crate) const fn chunk_count_mut(&mut self, is_referenced: bool) -> &mut u64 {
        if is_referenced {
            &mut self.chunks
        } else {
            &mut self.unreferenced_chunks
        }
    }
}

/// Decreases a count, but never below zero. Reaching that limit is a bug, which the recount in the tests detects.
fn decrease(count: &mut u64) {
    debug_assert!(*count > 0, "count would become negative");
    *count = count.saturating_sub(1);
}

#[cfg(test)]
mod tests {
    use super::{NodeStatus, TaskKind, Totals};

    #[test]
    fn counts_are_indexed_by_status_and_kind() {
        for (position, status) in NodeStatus::ALL.into_iter().enumerate() {
            assert_eq!(position, status as usize);
        }
        assert_eq!(NodeStatus::ALL.len(), Totals::default().nodes.len());
        assert_eq!(TaskKind::ALL.map(|kind| kind as usize), [0, 1]);
    }

    #[test]
    fn counts_round_trip() {
        let counts = [1, 2, 3, 4, 5, 6, 7, 8, 9];
        let totals = Totals::from_counts(counts);
        assert_eq!(totals.to_counts(), counts);
        assert_eq!((totals.files, totals.tasks_of(TaskKind::Delete)), (5, 9));
    }
}
