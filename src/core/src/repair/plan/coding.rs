//! Plans for chunks that have shards, or are to get them. No step lowers a chunk's strength.
//!
//! - **To shards:** further nodes make shards until the chunk has a node for each. Then the holders of whole copies write theirs, another
//!   node decodes all of them, and its result cuts the whole copies.
//! - **Back:** shards grow until there are enough whole copies. Another node reads these, and its result deletes the other shards.
//!   A change of the data shards goes this way too.

use std::ops::ControlFlow;

use super::targets::terms_of;
use super::{ChunkToCopy, Piece, Planner, RepairRound};
use crate::copies::{Layout, NodeLookup};
use crate::id::{ChunkId, NodeId};
use crate::repair::{ChunkHealth, CodingObstacle, TaskClass, can_take_shards};
use crate::row::{ChunkCopy, ChunkRow, CopyState, Form, TaskReason};

/// `Continue` if the chunk is planned like any with whole copies; otherwise the further copies that it needs.
type Step<'a> = ControlFlow<Option<ChunkToCopy<'a>>>;

impl<N: NodeLookup> Planner<'_, N> {
    /// Returns the copies that give a chunk with shards its strength back.
    ///
    /// That is a further shard where one adds to the strength, and otherwise a whole copy. Shards grow if there is no further node, or
    /// if one failure domain would get too many of them.
    pub(super) fn restore_strength<'a>(
        &self,
        id: &'a ChunkId,
        row: &'a ChunkRow,
        health: ChunkHealth,
        target: Layout,
    ) -> ChunkToCopy<'a> {
        let counted = || copies_on(row, &health.counted);
        let shards = counted().filter_map(ChunkCopy::planned_shard);
        let mut indexes: Vec<_> = shards.filter(|shard| shard.data == target.data).collect();
        indexes.sort_unstable();
        indexes.dedup();
        let shard_helps = target.is_coded() && indexes.len() + 1 >= usize::from(target.data);
        let is_usable = |id: &NodeId, has_space: bool| {
            health.counted.contains(id) || has_space && self.round.nodes.node(id).is_some_and(can_take_shards)
        };
        let checked = target.check_nodes(self.round.topology, self.round.placement, is_usable);
        let would_crowd = target.is_coded() && matches!(checked, Err(CodingObstacle::Spread { .. }));
        let piece = if !would_crowd && shard_helps && self.has_further_node(row, true) {
            Piece::Shard(target.data)
        } else if !would_crowd && self.has_further_node(row, false) {
            Piece::Whole
        } else {
            return ChunkToCopy {
                missing: health.missing,
                ..whole_copies(id, row, &health, health.reason)
            };
        };
        ChunkToCopy {
            id,
            row,
            reason: health.reason,
            kept: health.counted,
            missing: health.missing,
            replaces: None,
            over_http: true,
            piece,
        }
    }

    /// Returns true if a node without a copy of the chunk has space for a shard, or for a whole copy.
    fn has_further_node(&self, row: &ChunkRow, for_shard: bool) -> bool {
        let is_free = |id: &NodeId| match row.copy_on(id) {
            Some(copy) => {
                copy.state == CopyState::Missing && (for_shard || !matches!(copy.form, Form::Refuted(_)))
            }
            None => true,
        };
        self.round.topology.nodes_with_space().any(|(id, has_space)| {
            let node = self.round.nodes.node(id).filter(|_| has_space && is_free(id));
            node.is_some_and(|node| {
                if for_shard {
                    can_take_shards(node)
                } else {
                    node.kind().fetches_over_http()
                }
            })
        })
    }

    /// Takes the next step towards the `target` of a chunk that lacks no strength.
    pub(super) fn convert<'a>(
        &mut self,
        id: &'a ChunkId,
        row: &'a ChunkRow,
        health: &ChunkHealth,
        target: Layout,
    ) -> Step<'a> {
        let wait = if row.has_shards() {
            ControlFlow::Break(None)
        } else {
            ControlFlow::Continue(())
        };
        let copies = || copies_on(row, &health.available);
        let is_stable = row.strength_on(&health.available) >= target.strength && health.draining.is_empty();
        if !is_stable || self.round.is_on_hold {
            return wait;
        }
        // The events of these tasks bring the chunk back.
        let is_changing = row.replicas.iter().any(|copy| {
            copy.form.is_changing()
                || copy.state == CopyState::Fetching
                || copy.state == CopyState::Deleting && self.is_running(&copy.node)
        });
        let has_other_shards = copies()
            .filter_map(|copy| copy.form.shard())
            .any(|shard| shard.data != target.data);
        // A node may have returned with a shard of an earlier layout, which is only surplus.
        if !target.is_coded() || has_other_shards && !has_shards_for(row, &health.available, target) {
            return self.revert(id, row, health, is_changing);
        }
        let has_whole = copies().any(|copy| copy.form.shard().is_none());
        let is_exact = health.counted.len() == health.available.len()
            && self.spare_copy(id, row, &health.available, target).is_none();
        if !has_whole {
            let may_move = is_exact && !is_changing;
            if may_move {
                self.collect_further_shards(id, row, health, target);
            }
            return ControlFlow::Break(
                may_move
                    .then(|| self.plan_move(id, row, health.clone()))
                    .flatten(),
            );
        }
        if !is_exact || !row.has_shards() && health.available.len() > target.strength {
            return wait;
        }
        let RepairRound {
            nodes,
            topology,
            placement,
            coding,
            now,
            ..
        } = *self.round;
        if let Err(obstacle) = coding.check_conversion(
            (row, &health.available),
            target,
            (nodes, topology),
            placement,
            now,
        ) {
            return self.give_way(id, row, health, &obstacle, is_changing);
        }
        self.note_conversion(row);
        let missing = target.nodes().saturating_sub(health.counted.len());
        if missing > 0 {
            return ControlFlow::Break(Some(ChunkToCopy {
                id,
                row,
                reason: TaskReason::Coding,
                kept: health.counted.clone(),
                missing,
                replaces: None,
                over_http: true,
                piece: Piece::Shard(target.data),
            }));
        }
        let mut split = Vec::new();
        for copy in copies() {
            let is_unique = |shard| {
                copies().all(|other| other.node == copy.node || other.form.named_shard() != Some(shard))
            };
            match copy.form {
                Form::Split(shard) if shard.data == target.data && is_unique(shard) => split.push(&copy.node),
                Form::Whole | Form::Split(_) => {
                    self.change_form(id, row, &copy.node, Piece::Shard(target.data))
                }
                _ => {}
            }
        }
        let whole = copies().filter(|copy| copy.form.shard().is_none()).count();
        if let Some(first) = split.first().filter(|_| split.len() == whole && !is_changing) {
            self.verify_others(id, row, first, TaskReason::Coding);
        }
        ControlFlow::Break(None)
    }

    /// Handles a chunk whose conversion cannot go on.
    fn give_way<'a>(
        &mut self,
        id: &'a ChunkId,
        row: &'a ChunkRow,
        health: &ChunkHealth,
        obstacle: &CodingObstacle,
        is_changing: bool,
    ) -> Step<'a> {
        if let CodingObstacle::Young { left } = obstacle {
            self.note_due(Some(self.round.now.plus(*left)));
            if !self.finding.has_work && self.finding.summary.pending.is_none() {
                self.finding.class = TaskClass::Coding;
            }
        }
        if !row.has_shards() {
            return ControlFlow::Continue(());
        }
        if is_changing
            || matches!(
                obstacle,
                CodingObstacle::BusyHolder(_) | CodingObstacle::FullHolder(_)
            )
        {
            return ControlFlow::Break(None);
        }
        // Shards that add nothing would only take space, and crowded ones are less safe than whole copies.
        let whole = row.strength(|copy| copy.form.shard().is_none() && health.available.contains(&copy.node));
        if whole >= row.wanted(self.round.policy.wanted) || matches!(obstacle, CodingObstacle::Spread { .. })
        {
            self.revert(id, row, health, is_changing)
        } else {
            ControlFlow::Break(None)
        }
    }

    /// Takes the next step back to whole copies.
    fn revert<'a>(
        &mut self,
        id: &'a ChunkId,
        row: &'a ChunkRow,
        health: &ChunkHealth,
        is_changing: bool,
    ) -> Step<'a> {
        let copies = || copies_on(row, &health.available);
        if copies().all(|copy| copy.form == Form::Whole) {
            return ControlFlow::Continue(());
        }
        self.note_conversion(row);
        let lacking = whole_copies(id, row, health, TaskReason::Coding);
        if lacking.missing > 0 {
            return ControlFlow::Break(Some(lacking));
        }
        for copy in copies().filter(|copy| matches!(copy.form, Form::Split(_))) {
            self.change_form(id, row, &copy.node, Piece::Whole);
        }
        let proven = row.strength(|copy| copy.form.shard().is_none() && health.proven.contains(&copy.node));
        let can_go = |copy: &&ChunkCopy| {
            let node = self.round.nodes.node(&copy.node);
            matches!(copy.form, Form::Shard(_))
                && node.is_some_and(|node| !node.disk.may_be_foreign(row.created_at))
        };
        if let Some(shard) = copies()
            .find(can_go)
            .filter(|_| proven >= row.wanted(self.round.policy.wanted) && !is_changing)
        {
            self.verify_others(id, row, &shard.node, TaskReason::Coding);
        }
        ControlFlow::Break(None)
    }

    /// Returns the copy among those on `nodes` that a chunk with shards can best do without; `None` if it needs all for its `target`.
    pub(super) fn spare_copy(
        &self,
        id: &ChunkId,
        row: &ChunkRow,
        nodes: &[NodeId],
        target: Layout,
    ) -> Option<NodeId> {
        let copies = || copies_on(row, nodes);
        let is_whole = |copy: &ChunkCopy| copy.form.shard().is_none();
        let shards = || copies().filter_map(|copy| copy.form.shard());
        let is_repeated =
            |copy: &ChunkCopy| shards().filter(|shard| Some(*shard) == copy.form.shard()).count() > 1;
        let is_obsolete = |copy: &ChunkCopy| copy.form.shard().is_some_and(|shard| shard.data != target.data);
        let has_too_many = if shards().next().is_none() {
            nodes.len() > self.round.topology.copies_to_keep(nodes, target.strength)
        } else if copies().any(is_obsolete) {
            // Otherwise, a conversion back removes them.
            has_shards_for(row, nodes, target)
        } else {
            nodes.len() > target.nodes() || copies().any(is_repeated)
        };
        if !has_too_many {
            return None;
        }
        let is_spare = |copy: &&ChunkCopy| {
            !copy.form.is_changing()
                && row.strength(|other| other.node != copy.node && nodes.contains(&other.node))
                    >= target.strength
        };
        let moved_from = self.memory.moves_from(id);
        let rank = |copy: &ChunkCopy| {
            (
                is_obsolete(copy),
                is_repeated(copy),
                Some(&copy.node) == moved_from,
                is_whole(copy),
            )
        };
        let first = copies().filter(is_spare).map(rank).max()?;
        let equals = copies().filter(is_spare).filter(|copy| rank(copy) == first);
        let geographic_spread = self.round.placement.geographic_spread;
        self.round
            .topology
            .worst_of(equals.map(|copy| &copy.node), nodes, geographic_spread)
            .cloned()
    }

    /// Returns true if a conversion would be stuck with shards on these nodes, because too many of them share a failure domain.
    pub(super) fn are_crowded(&self, chunk: &ChunkToCopy<'_>, nodes: &[NodeId]) -> bool {
        let layout = Layout::new(
            chunk.row.wanted(self.round.policy.wanted),
            chunk.row.data_shards(),
        );
        let is_chosen = |id: &NodeId, _| nodes.contains(id);
        let checked = layout.check_spread(nodes.len(), self.round.topology, self.round.placement, is_chosen);
        checked.is_err()
    }

    /// Returns true if a node may verify the last step of a conversion now. No node vouches for the shard beside its own whole copy.
    pub(super) fn can_verify_conversion(&self, row: &ChunkRow, node: &NodeId) -> bool {
        let reason = TaskReason::Coding;
        row.copy_on(node)
            .is_none_or(|copy| copy.state != CopyState::Stored || copy.form.shard().is_some())
            && self
                .round
                .nodes
                .node(node)
                .is_some_and(|node| node.accepts_copies() || node.drain().is_some())
            && self
                .workload
                .can_receive(node, &terms_of(node, self.round.nodes), reason)
            && self.memory.budget.allows_target(node, reason, self.round.now)
    }

    fn change_form(&mut self, id: &ChunkId, row: &ChunkRow, node: &NodeId, piece: Piece) {
        self.finding.has_work = true;
        if self.memory.backoff_until(node, self.round.now).is_none() && !self.round.nodes.is_late(node) {
            self.plan_copy((id, row), node, TaskReason::Coding, piece, None);
        }
    }

    fn note_conversion(&mut self, row: &ChunkRow) {
        if self.finding.summary.pending.is_none() {
            self.finding
                .summary
                .set_pending(TaskClass::Coding, row.size, None);
            self.finding.class = TaskClass::Coding;
        }
    }

    fn is_running(&self, id: &NodeId) -> bool {
        self.round.nodes.node(id).is_some_and(|node| node.serves_reads())
    }
}

fn copies_on<'r>(row: &'r ChunkRow, nodes: &'r [NodeId]) -> impl Iterator<Item = &'r ChunkCopy> {
    row.replicas.iter().filter(|copy| nodes.contains(&copy.node))
}

/// Returns true if the shards of the `target` layout on these nodes have its strength by themselves.
fn has_shards_for(row: &ChunkRow, nodes: &[NodeId], target: Layout) -> bool {
    let fits = |copy: &ChunkCopy| copy.form.shard().is_some_and(|shard| shard.data == target.data);
    row.strength(|copy| fits(copy) && nodes.contains(&copy.node)) >= target.strength
}

/// Returns the whole copies that a chunk with shards lacks, on any nodes.
fn whole_copies<'a>(
    id: &'a ChunkId,
    row: &'a ChunkRow,
    health: &ChunkHealth,
    reason: TaskReason,
) -> ChunkToCopy<'a> {
    let whole = copies_on(row, &health.counted).filter(|copy| copy.planned_shard().is_none());
    let kept: Vec<_> = whole.map(|copy| copy.node.clone()).collect();
    ChunkToCopy {
        id,
        row,
        reason,
        missing: health.wanted.saturating_sub(kept.len()),
        kept,
        replaces: None,
        over_http: true,
        piece: Piece::Grown,
    }
}
