//! Collects the shards that a node has besides the one that counts.

use super::Planner;
use crate::copies::{Layout, NodeLookup};
use crate::id::ChunkId;
use crate::repair::{ChunkHealth, TaskClass};
use crate::row::{ChunkCopy, ChunkRow, Form, Shard, TaskReason};
use crate::units::ByteSize;

impl<N: NodeLookup> Planner<'_, N> {
    /// Has the shards of a healthy chunk verified, if a node has further ones. The result cuts those on all nodes.
    pub(super) fn collect_further_shards(
        &mut self,
        id: &ChunkId,
        row: &ChunkRow,
        health: &ChunkHealth,
        target: Layout,
    ) {
        let nodes = self.round.nodes;
        // Only proven copies are on a disk of this cluster.
        let has_further = |copy: &&ChunkCopy| {
            !copy.further.is_empty()
                && matches!(copy.form, Form::Shard(_))
                && health.proven.contains(&copy.node)
        };
        let Some(first) = row.replicas.iter().find(has_further) else {
            return;
        };
        if row.strength_on(&health.proven) < target.strength {
            return;
        }
        if self.finding.summary.pending.is_none() {
            let copies = row.replicas.iter().filter(has_further);
            let shards = copies.flat_map(|copy| copy.further.iter());
            let bytes = shards.map(|shard| Shard::size(shard.data, row.size).get()).sum();
            self.finding
                .summary
                .set_pending(TaskClass::Trim, ByteSize::new(bytes), None);
        }
        // The verification would fail, and a heartbeat is no event.
        if health.proven.iter().any(|node| nodes.is_late(node)) {
            self.finding.has_work = true;
            return;
        }
        self.verify_others(id, row, &first.node, TaskReason::Coding);
    }
}
