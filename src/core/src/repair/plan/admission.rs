//! Decides which conversions and moves for balance may take their next step now.

#[cfg(test)]
mod tests;

use super::{ChunkToCopy, Planner, RepairRound};
use crate::copies::{Layout, NodeLookup};
use crate::id::{ChunkId, NodeId};
use crate::repair::{ChunkHealth, CodingObstacle, Progress, TaskClass, progress_of};
use crate::row::{ChunkRow, CopyState};
use crate::units::ByteSize;

impl<N: NodeLookup> Planner<'_, N> {
    /// Counts a chunk as one to convert, and returns true if its nodes have the traffic and a place for that.
    pub(super) fn admit_conversion(
        &mut self,
        (id, row): (&ChunkId, &ChunkRow),
        health: &ChunkHealth,
        target: Layout,
    ) -> bool {
        let RepairRound {
            nodes,
            topology,
            placement,
            ..
        } = *self.round;
        let progress = self.progress(id, row);
        let chunk = (row.size, health.counted.as_slice());
        if progress
            .check_traffic(chunk, target, (nodes, topology), placement)
            .is_err()
        {
            self.finding.summary.conversion_awaits_traffic = true;
            return false;
        }
        self.wants_conversion = true;
        if self.finding.summary.pending.is_none() {
            self.finding
                .summary
                .set_pending(TaskClass::Coding, row.size, None);
            self.finding.class = TaskClass::Coding;
        }
        let has_place = self.ask_for_place(id, row);
        self.finding.has_work |= !has_place;
        has_place
    }

    /// Keeps the place of a chunk that has just been planned while its conversion goes on, and otherwise frees it.
    pub(super) fn follow_conversion(&mut self, id: &ChunkId, row: &ChunkRow) {
        let wants_conversion = std::mem::take(&mut self.wants_conversion);
        // A shard may be taking the place of a whole copy, which is a move.
        let is_in_transit = |state| matches!(state, CopyState::Fetching | CopyState::Deleting);
        let has_other_task = row.replicas.iter().any(|copy| is_in_transit(copy.state));
        if self.workload.is_converting(id) {
            self.memory.conversions.enter(id, row, None, self.round.now);
        } else if !wants_conversion && !has_other_task {
            self.memory.conversions.leave(id);
        }
    }

    /// Counts a chunk whose conversion waits for a node that is away on its owner's terms.
    pub(super) fn note_absent_holder(&mut self, id: &ChunkId, row: &ChunkRow, health: &ChunkHealth) {
        let RepairRound {
            nodes,
            policy,
            coding,
            ..
        } = *self.round;
        let summary = &mut self.finding.summary;
        match coding.absent_holder((id, row), health, nodes, policy.wanted) {
            Some(CodingObstacle::AsleepHolder(_)) => summary.conversion_awaits_sleeper = true,
            Some(_) => summary.conversion_awaits_traffic = true,
            None => {}
        }
    }

    /// Chooses targets for conversions one by one, because each takes a place from the next. Those that have begun come first.
    pub(super) fn choose_conversion_targets(&mut self, to_copy: &[ChunkToCopy<'_>]) {
        let mut ordered: Vec<_> = to_copy.iter().collect();
        ordered.sort_by_key(|chunk| self.progress(chunk.id, chunk.row));
        for chunk in ordered {
            if self.ask_for_place(chunk.id, chunk.row) {
                self.choose_targets(std::slice::from_ref(chunk));
            }
        }
    }

    /// Returns true if a node may take part in the conversion of a chunk.
    pub(super) fn can_join_conversion(&self, id: &ChunkId, row: &ChunkRow, node: &NodeId) -> bool {
        let RepairRound { nodes, topology, .. } = *self.round;
        let conversions = &self.memory.conversions;
        let progress = self.progress(id, row);
        progress.is_affordable(node, row.size, nodes)
            && (conversions.is_open(id)
                || conversions.has_place_on(node, row.size, progress, (nodes, topology)))
    }

    /// Returns true if a node has the traffic to move one more chunk for balance.
    pub(super) fn can_afford_move(&self, node: &NodeId, size: ByteSize) -> bool {
        let total = self.workload.queued_bytes(node).plus(size);
        Progress::New.is_affordable(node, total, self.round.nodes)
    }

    pub(super) fn progress(&self, id: &ChunkId, row: &ChunkRow) -> Progress {
        if self.memory.conversions.is_open(id) {
            Progress::Begun
        } else {
            progress_of(row)
        }
    }

    fn ask_for_place(&mut self, id: &ChunkId, row: &ChunkRow) -> bool {
        if self.memory.conversions.is_open(id) {
            return true;
        }
        let RepairRound {
            nodes, topology, now, ..
        } = *self.round;
        let conversions = &mut self.memory.conversions;
        let progress = progress_of(row);
        let has_place = row
            .replicas
            .iter()
            .all(|copy| conversions.has_place_on(&copy.node, row.size, progress, (nodes, topology)));
        if progress == Progress::New {
            return has_place && conversions.may_begin_new();
        }
        conversions.set_deferred(id, !has_place, now);
        // It keeps the place that the previous leader gave it, even if its next step has to wait for a task slot.
        if has_place && conversions.may_lack_some() {
            conversions.enter(id, row, None, now);
        }
        has_place
    }
}
