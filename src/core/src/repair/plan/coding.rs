//! Plans for chunks that have shards, or are to get them. No step lowers a chunk's strength.
//!
//! - **To shards:** further nodes make shards until the chunk has a node for each. Then the holders of whole copies write theirs, another
//!   node decodes all of them, and its result cuts the whole copies.
//! - **Back:** shards grow until there are enough whole copies. Another node reads these, and its result deletes the other shards.
//!   A change of the data shards goes this way too.
//!
//! Each step gets all its copies or none. Otherwise, chunks on full nodes could each hold the space that another one waits for.

use std::ops::ControlFlow;

use super::remedy::{is_draining, shard_helps};
use super::targets::terms_of;
use super::{ChunkToCopy, Piece, Planner, RepairRound};
use crate::copies::{Layout, NodeLookup};
use crate::id::{ChunkId, NodeId};
use crate::placement::Purpose;
use crate::repair::coding_rules::staying_holders;
use crate::repair::{ChunkHealth, CodingObstacle, Progress, TaskClass, can_take_shards};
use crate::row::{ChunkCopy, ChunkRow, CopyState, Form, Shard, TaskReason};

/// `Continue` if the chunk is planned like any with whole copies; otherwise the further copies that it needs.
type Step<'a> = ControlFlow<Option<ChunkToCopy<'a>>>;

impl<N: NodeLookup> Planner<'_, N> {
    /// Returns the copies that make a weak chunk with shards stronger; `None` if it has to wait for room.
    pub(super) fn restore_strength<'a>(
        &mut self,
        id: &'a ChunkId,
        row: &'a ChunkRow,
        health: &ChunkHealth,
        target: Layout,
    ) -> Option<ChunkToCopy<'a>> {
        let is_draining = is_draining(row, self.round.nodes);
        let remedy = self.network().remedy((id, row), health, target, is_draining);
        if remedy.is_err() {
            // Free space has no event.
            self.finding.has_work = true;
            self.finding.summary.lacks_room = true;
            if is_draining {
                self.finding.summary.drain_needs = Some(u8::try_from(target.nodes()).unwrap_or(u8::MAX));
            }
        }
        remedy.ok()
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
            // Whole copies that stay must leave room for uploads. Those on the way to other shards free their space again.
            let purpose = if target.is_coded() {
                Purpose::Repair
            } else {
                Purpose::Growth
            };
            return self.revert(id, row, health, purpose, is_changing);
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
        if !is_exact {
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
            return self.give_way((id, row), health, target, &obstacle, is_changing);
        }
        if !self.admit_conversion((id, row), health, target) {
            // A chunk that waits for the next month may have to move meanwhile.
            return if self.wants_conversion {
                ControlFlow::Break(None)
            } else {
                wait
            };
        }
        let staying = staying_holders(row, &health.available, topology);
        let missing = target.nodes().saturating_sub(health.counted.len());
        if missing > 0 {
            return ControlFlow::Break(Some(ChunkToCopy {
                id,
                row,
                reason: TaskReason::Coding,
                kept: staying,
                missing,
                replaces: None,
                over_http: true,
                piece: Piece::Shard(target.data),
                purpose: Purpose::Shard,
            }));
        }
        if let Some(sleeper) = health.available.iter().find(|node| !staying.contains(node)) {
            if is_changing {
                return ControlFlow::Break(None);
            }
            return ControlFlow::Break(self.give_up_whole_copy((id, row), health, target, sleeper));
        }
        let mut split = Vec::new();
        let mut to_split = Vec::new();
        for copy in copies() {
            let is_unique = |shard| {
                copies().all(|other| other.node == copy.node || other.form.named_shard() != Some(shard))
            };
            match copy.form {
                Form::Split(shard) if shard.data == target.data && is_unique(shard) => split.push(&copy.node),
                Form::Whole | Form::Split(_) => to_split.push(copy.node.clone()),
                _ => {}
            }
        }
        let shard_size = Shard::file_size(target.data, row.size);
        let has_room = |node: &NodeId| {
            let taken = self.promised.get(node).copied().unwrap_or_default();
            row.form_on(node) != Form::Whole || topology.has_room_to_split(node, taken, shard_size)
        };
        if to_split.iter().all(has_room) {
            self.change_forms((id, row), &to_split, Piece::Shard(target.data));
        } else {
            self.finding.has_work = true;
        }
        let whole = copies().filter(|copy| copy.form.shard().is_none()).count();
        if let Some(first) = split.first().filter(|_| split.len() == whole && !is_changing) {
            self.verify_others(id, row, first, TaskReason::Coding);
        }
        ControlFlow::Break(None)
    }

    /// Gets rid of a whole copy that its node cannot split. Returns the shard that has to take its place first, if there is room for one.
    fn give_up_whole_copy<'a>(
        &mut self,
        (id, row): (&'a ChunkId, &'a ChunkRow),
        health: &ChunkHealth,
        target: Layout,
        holder: &NodeId,
    ) -> Option<ChunkToCopy<'a>> {
        self.finding.has_work = true;
        let mut others = health.available.clone();
        others.retain(|node| node != holder);
        if row.strength_on(&others) >= target.strength {
            self.drop_copy(id, row, holder, TaskReason::Surplus);
            return None;
        }
        let helps = shard_helps(row, &others, target);
        let shard = ChunkToCopy {
            id,
            row,
            reason: TaskReason::Misplaced,
            kept: staying_holders(row, &others, self.round.topology),
            missing: 1,
            replaces: Some(holder.clone()),
            over_http: true,
            piece: Piece::Shard(target.data),
            purpose: Purpose::Shard,
        };
        (helps && self.network().has_targets(&shard, 1)).then_some(shard)
    }

    /// Handles a chunk whose conversion cannot go on.
    fn give_way<'a>(
        &mut self,
        (id, row): (&'a ChunkId, &'a ChunkRow),
        health: &ChunkHealth,
        target: Layout,
        obstacle: &CodingObstacle,
        is_changing: bool,
    ) -> Step<'a> {
        let lacks_space = self.is_lack_of_space(obstacle, target);
        let is_young = matches!(obstacle, CodingObstacle::Young { .. });
        if (lacks_space || is_young) && !self.finding.has_work && self.finding.summary.pending.is_none() {
            self.finding.class = TaskClass::Coding;
        }
        // Other conversions may free the space, and that has no event.
        self.finding.has_work |= lacks_space;
        if let CodingObstacle::Young { left } = obstacle {
            self.note_due(Some(self.round.now.plus(*left)));
        }
        self.finding.summary.conversion_awaits_traffic |=
            matches!(obstacle, CodingObstacle::ShortOfTraffic(_));
        // A node that is gone may still have a shard.
        let are_whole = copies_on(row, &health.available).all(|copy| copy.form == Form::Whole);
        let is_crowded = !is_changing && matches!(obstacle, CodingObstacle::Spread { .. });
        let has_no_way_back = || {
            let lacking = whole_copies(id, row, health, Purpose::Growth);
            !self.network().has_targets(&lacking, lacking.missing)
        };
        if is_crowded
            && (are_whole || has_no_way_back())
            && let Some(holder) = self.crowding_copy(row, health, target)
            && self.admit_conversion((id, row), health, target)
        {
            return ControlFlow::Break(self.give_up_whole_copy((id, row), health, target, holder));
        }
        if !row.has_shards() {
            return ControlFlow::Continue(());
        }
        if is_changing
            || matches!(
                obstacle,
                CodingObstacle::BusyHolder(_) | CodingObstacle::ShortOfTraffic(_)
            )
        {
            return ControlFlow::Break(None);
        }
        if let CodingObstacle::FullHolder(holder) = obstacle {
            // Shards beside the other whole copies hold the room that further chunks need to finish.
            if self.tidy((id, row), health) {
                return ControlFlow::Break(None);
            }
            return ControlFlow::Break(self.give_up_whole_copy((id, row), health, target, holder));
        }
        // Shards that add nothing would only take space, and crowded ones are less safe than whole copies.
        let whole = row.strength(|copy| copy.form.shard().is_none() && health.available.contains(&copy.node));
        if whole >= row.wanted(self.round.policy.wanted) || matches!(obstacle, CodingObstacle::Spread { .. })
        {
            self.revert(id, row, health, Purpose::Growth, is_changing)
        } else {
            ControlFlow::Break(None)
        }
    }

    /// Returns the node of a whole copy that alone keeps a conversion from spreading its shards.
    ///
    /// No ordinary move helps there. The whole copies may be well spread because of a node that sleeps, which takes no shard.
    fn crowding_copy<'h>(
        &self,
        row: &ChunkRow,
        health: &'h ChunkHealth,
        target: Layout,
    ) -> Option<&'h NodeId> {
        let RepairRound {
            nodes,
            topology,
            placement,
            coding,
            now,
            ..
        } = *self.round;
        health.available.iter().find(|holder| {
            let mut others = health.available.clone();
            others.retain(|node| node != *holder);
            let can_go = row.strength_on(&others) >= target.strength || shard_helps(row, &others, target);
            let conversion =
                coding.check_conversion((row, &others), target, (nodes, topology), placement, now);
            row.form_on(holder) == Form::Whole && can_go && conversion.is_ok()
        })
    }

    /// Returns true if free space alone would end an obstacle.
    fn is_lack_of_space(&self, obstacle: &CodingObstacle, target: Layout) -> bool {
        let RepairRound {
            nodes,
            topology,
            placement,
            ..
        } = *self.round;
        let is_able = |id: &NodeId, _| nodes.node(id).is_some_and(can_take_shards);
        match obstacle {
            CodingObstacle::FullHolder(_) => true,
            CodingObstacle::TooFewNodes { .. } | CodingObstacle::Spread { .. } => {
                target.check_nodes(topology, placement, is_able).is_ok()
            }
            _ => false,
        }
    }

    /// Deletes the shards beside whole copies. Returns true if there are any.
    fn tidy(&mut self, (id, row): (&ChunkId, &ChunkRow), health: &ChunkHealth) -> bool {
        let split = copies_on(row, &health.available).filter(|copy| matches!(copy.form, Form::Split(_)));
        let nodes: Vec<_> = split.map(|copy| copy.node.clone()).collect();
        self.change_forms((id, row), &nodes, Piece::Whole);
        !nodes.is_empty()
    }

    /// Takes the next step back to whole copies.
    fn revert<'a>(
        &mut self,
        id: &'a ChunkId,
        row: &'a ChunkRow,
        health: &ChunkHealth,
        purpose: Purpose,
        is_changing: bool,
    ) -> Step<'a> {
        let copies = || copies_on(row, &health.available);
        if copies().all(|copy| copy.form == Form::Whole) {
            return ControlFlow::Continue(());
        }
        if !self.admit_conversion((id, row), health, Layout::new(health.wanted, 1)) {
            return ControlFlow::Break(None);
        }
        let lacking = whole_copies(id, row, health, purpose);
        if lacking.missing > 0 {
            return ControlFlow::Break(Some(lacking));
        }
        self.tidy((id, row), health);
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
            // A conversion back removes them. Until it begins, which may take long, surplus ones only hold the room that it needs.
            let is_waiting = copies().all(|copy| is_obsolete(copy) && !copy.form.is_changing());
            is_waiting || has_shards_for(row, nodes, target)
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
                self.round.topology.may_sleep(&copy.node),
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

    /// Returns true if a conversion would be stuck with further shards on `targets`, because too many nodes share a failure domain.
    pub(super) fn are_crowded(&self, chunk: &ChunkToCopy<'_>, targets: &[NodeId]) -> bool {
        let nodes = [&chunk.kept[..], targets].concat();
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
            && Progress::Begun.is_affordable(node, row.size, self.round.nodes)
    }

    fn change_forms(&mut self, chunk: (&ChunkId, &ChunkRow), nodes: &[NodeId], piece: Piece) {
        self.finding.has_work |= !nodes.is_empty();
        let is_ready = |node: &NodeId| {
            self.memory.backoff_until(node, self.round.now).is_none() && !self.round.nodes.is_late(node)
        };
        if nodes.iter().all(is_ready) {
            self.plan_all_or_none(chunk, nodes, TaskReason::Coding, piece);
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
    purpose: Purpose,
) -> ChunkToCopy<'a> {
    let whole = copies_on(row, &health.counted).filter(|copy| copy.planned_shard().is_none());
    let kept: Vec<_> = whole.map(|copy| copy.node.clone()).collect();
    ChunkToCopy {
        id,
        row,
        reason: TaskReason::Coding,
        missing: health.wanted.saturating_sub(kept.len()),
        kept,
        replaces: None,
        over_http: true,
        piece: Piece::Grown,
        purpose,
    }
}
