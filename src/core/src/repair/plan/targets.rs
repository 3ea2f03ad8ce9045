//! Chooses the target and source nodes of copies.

use super::{ChunkToCopy, Piece, Planner, RepairRound};
use crate::command::CopyPlan;
use crate::copies::{NodeLookup, Standing, strength_by};
use crate::id::{ChunkId, NodeId};
use crate::placement::CopyRequest;
use crate::repair::{TaskClass, Workload, can_take_shards};
use crate::row::{ChunkCopy, ChunkRow, CopyState, Form, NodeRow, TaskKind, TaskReason, Terms};
use crate::units::{ByteSize, Timestamp};

/// A copy that all limits allow.
struct Transfer {
    source: Option<NodeId>,
    traffic: ByteSize,
}

impl<N: NodeLookup> Planner<'_, N> {
    /// Chooses targets for chunks that need copies for the same reason, on the same kind of nodes. Conversions come one by one.
    pub(super) fn choose_targets(&mut self, to_copy: &[ChunkToCopy<'_>]) {
        let Some(&ChunkToCopy {
            id,
            row,
            reason,
            over_http,
            piece,
            purpose,
            ..
        }) = to_copy.first()
        else {
            return;
        };
        if !self.workload.has_room(reason) {
            return;
        }
        let requests: Vec<CopyRequest> = to_copy
            .iter()
            .map(|chunk| copy_request(chunk, self.round.nodes))
            .collect();
        let RepairRound {
            topology,
            placement,
            nodes,
            now,
            ..
        } = *self.round;
        let (workload, memory, imbalance) = (&*self.workload, &*self.memory, &*self.imbalance);
        // A last copy may go to a node in backoff, or to one that has flapped.
        let is_last = TaskClass::from(reason) == TaskClass::LastCopy;
        let is_eligible = |node: &NodeId| {
            workload.target_has_room(node, topology.failure_domain(node), reason)
                && workload.can_receive(node, &terms_of(node, nodes), reason)
                && (reason != TaskReason::Extra || !topology.may_sleep(node))
                && memory.budget.allows_target(node, reason, now)
                && (is_last || memory.backoff_until(node, now).is_none())
                && !nodes.is_late(node)
                && nodes
                    .node(node)
                    .is_none_or(|node| !node.disk.has_lost_copy(Timestamp::EPOCH))
                && (!over_http
                    || nodes
                        .node(node)
                        .is_some_and(|node| node.kind().fetches_over_http()))
                && (piece.data_shards().is_none() || nodes.node(node).is_some_and(can_take_shards))
                && (reason != TaskReason::Rebalance
                    || imbalance.can_take(node) && self.can_afford_move(node, row.size))
                && (reason != TaskReason::Coding || self.can_join_conversion(id, row, node))
        };
        let plans = topology.plan_copies(
            &requests,
            purpose,
            placement,
            self.round.seed,
            &self.promised,
            &is_eligible,
        );
        for (chunk, targets) in to_copy.iter().zip(plans) {
            if !chunk.needs_all_copies() {
                for target in targets {
                    self.use_target(chunk, &target);
                }
                continue;
            }
            // A better node may only be busy, and a conversion can wait for it.
            let is_crowded = piece.data_shards().is_some() && self.are_crowded(chunk, &targets);
            if targets.len() == chunk.missing && !is_crowded {
                self.plan_all_or_none((chunk.id, chunk.row), &targets, reason, chunk.piece);
            }
        }
    }

    /// Plans a copy on the chosen target. Skips a move that is not worth it: one for balance must not worsen the
    /// spread, any other must improve it.
    fn use_target(&mut self, chunk: &ChunkToCopy<'_>, target: &NodeId) {
        let Some(from) = &chunk.replaces else {
            self.plan_copy((chunk.id, chunk.row), target, chunk.reason, chunk.piece, None);
            return;
        };
        let topology = self.round.topology;
        let size = chunk.piece.size(chunk.row.size);
        let mut nodes = chunk.kept.clone();
        nodes.push(from.clone());
        let is_worth_it = match chunk.reason {
            TaskReason::Rebalance => {
                // With an extra copy, the move would free no space.
                let after = [&chunk.kept[..], std::slice::from_ref(target)].concat();
                topology.copies_to_keep(&after, after.len()) == after.len()
                    && self.imbalance.allows(from, target, size)
                    && nodes
                        .iter()
                        .chain([target])
                        .all(|node| self.can_afford_move(node, chunk.row.size))
                    && topology.preserves_spread(&nodes, from, target)
            }
            // A shard takes the place of a whole copy that cannot be split.
            _ if chunk.piece.data_shards().is_some() && chunk.row.form_on(from).shard().is_none() => {
                !self.are_crowded(chunk, std::slice::from_ref(target))
            }
            _ => topology.improves_spread(&nodes, from, target),
        };
        if is_worth_it
            && self.plan_copy(
                (chunk.id, chunk.row),
                target,
                chunk.reason,
                chunk.piece,
                Some(from),
            )
        {
            self.memory.expect_surplus(chunk.id, from);
            if chunk.reason == TaskReason::Rebalance {
                self.imbalance.record_move(from, target, size);
            }
        }
    }

    /// Plans a copy. Returns false if the target already has the task, or if a limit of the target or of all sources is
    /// reached.
    pub(super) fn plan_copy(
        &mut self,
        (id, row): (&ChunkId, &ChunkRow),
        target: &NodeId,
        reason: TaskReason,
        piece: Piece,
        replaces: Option<&NodeId>,
    ) -> bool {
        let Some(transfer) = self.find_transfer((id, row), target, reason) else {
            return false;
        };
        self.add_copy((id, row), (target, transfer), reason, piece, replaces);
        true
    }

    /// Plans copies that are useless without each other. All are checked before any is counted, so they may exceed a limit that they
    /// share, such as that of their source.
    pub(super) fn plan_all_or_none(
        &mut self,
        chunk: (&ChunkId, &ChunkRow),
        targets: &[NodeId],
        reason: TaskReason,
        piece: Piece,
    ) {
        let transfers: Option<Vec<_>> = targets
            .iter()
            .map(|target| self.find_transfer(chunk, target, reason))
            .collect();
        for copy in targets.iter().zip(transfers.unwrap_or_default()) {
            self.add_copy(chunk, copy, reason, piece, None);
        }
    }

    fn find_transfer(
        &self,
        (id, row): (&ChunkId, &ChunkRow),
        target: &NodeId,
        reason: TaskReason,
    ) -> Option<Transfer> {
        let now = self.round.now;
        let domain = self.round.topology.failure_domain(target);
        if self.workload.copy_reason(target, id).is_some() {
            return None;
        }
        let has_room = self.workload.target_has_room(target, domain, reason)
            && self
                .workload
                .can_receive(target, &terms_of(target, self.round.nodes), reason)
            && self.memory.budget.allows_target(target, reason, now);
        // A node with a whole copy makes its shard by itself. All others fetch as much as the whole chunk.
        let is_local = row
            .copy_on(target)
            .is_some_and(|copy| copy.state == CopyState::Stored && copy.form.shard().is_none());
        let (source, traffic) = if is_local {
            (Some(None), ByteSize::ZERO)
        } else {
            (self.source_of(row, target, reason), row.size)
        };
        let source = source.filter(|_| has_room)?;
        Some(Transfer { source, traffic })
    }

    fn add_copy(
        &mut self,
        (id, row): (&ChunkId, &ChunkRow),
        (target, Transfer { source, traffic }): (&NodeId, Transfer),
        reason: TaskReason,
        piece: Piece,
        replaces: Option<&NodeId>,
    ) {
        let now = self.round.now;
        let domain = self.round.topology.failure_domain(target);
        let promised = self.promised.to_mut().entry(target.clone()).or_default();
        *promised = promised.plus(piece.file_size(row.size));
        self.memory.budget.spend(target, source.as_ref(), traffic, now);
        self.workload
            .count(target, domain, TaskKind::Replicate, reason, source.as_ref());
        self.workload.record_copy(target, id, reason);
        self.workload.queue_transfer(target, source.as_ref(), traffic);
        if reason == TaskReason::Coding {
            self.memory.conversions.enter(id, row, Some(target), now);
        }
        let has_slots = self.workload.target_has_room(target, domain, TaskReason::Coding)
            && source
                .iter()
                .all(|source| self.workload.source_has_room(source, TaskReason::Coding));
        if !has_slots || !self.memory.budget.allows(target, source.as_ref(), reason, now) {
            self.memory.conversions.note_throttled(now);
        }
        self.plan.promises.push(piece.file_size(row.size));
        self.plan.copies.push(CopyPlan {
            chunk: id.clone(),
            target: target.clone(),
            reason,
            source,
            replaces: replaces.cloned(),
            data_shards: piece.data_shards(),
        });
    }

    /// Returns the source of a copy: preferably one that the target can read and that is not draining, then the least busy.
    /// `Some(None)` if no stored copy is reachable, but others are worth a try. `None` if there is no usable source now.
    fn source_of(&self, row: &ChunkRow, target: &NodeId, reason: TaskReason) -> Option<Option<NodeId>> {
        let now = self.round.now;
        let nodes = self.round.nodes;
        let others = || Standing::of_copies(row, nodes).filter(|(id, _)| *id != target);
        let is_whole = |id: &NodeId| row.form_on(id).shard().is_none();
        let any_sources = || others().filter(|(id, copy)| copy.is_source && !nodes.is_late(id));
        let has_whole = any_sources().any(|(id, _)| is_whole(id));
        let sources = || any_sources().filter(|(id, _)| is_whole(id) || !has_whole);
        let can_provide = |with_last_resort: bool| {
            let strength = strength_by(row, nodes, |id, copy| {
                (id != target || !is_whole(id) && copy.is_source)
                    && (copy.is_source && !nodes.is_late(id) || with_last_resort && copy.is_last_resort)
            });
            strength > 0
        };
        if !can_provide(false) {
            return can_provide(true).then_some(None);
        }
        // It is better to wait for another source than to use up a reserve, or to start a copy that takes very long.
        let drawback = |id: &NodeId| {
            let terms = terms_of(id, nodes);
            (
                terms.is_in_reserve(),
                terms.time_to_send(row.size) > Workload::LINE_TIME,
            )
        };
        let least_drawback = sources().map(|(id, _)| drawback(id)).min();
        let has_room = |id: &NodeId| {
            Some(drawback(id)) == least_drawback
                && self.workload.source_has_room(id, reason)
                && self.workload.can_send(id, &terms_of(id, nodes), reason)
                && self.memory.budget.allows(target, Some(id), reason, now)
        };
        // A draining node would otherwise send a share of all its chunks, which the other nodes can split among them.
        sources()
            .filter(|(id, _)| has_room(id))
            .min_by_key(|(id, copy)| {
                (
                    nodes.failed_readers(id).contains(target),
                    !copy.is_kept,
                    self.workload.copies_from(id),
                )
            })
            .map(|(id, _)| Some(id.clone()))
    }
}

pub(super) fn terms_of(id: &NodeId, nodes: &impl NodeLookup) -> Terms {
    nodes.node(id).map(|node| node.terms).unwrap_or_default()
}

/// Returns the nodes that can read from none of the sources of a chunk.
fn cut_off(chunk: &ChunkRow, nodes: &impl NodeLookup) -> Vec<NodeId> {
    let sources = Standing::of_copies(chunk, nodes).filter(|(_, copy)| copy.is_source);
    let mut lists = sources.map(|(id, _)| nodes.failed_readers(id));
    let mut common = lists.next().unwrap_or_default().to_vec();
    lists.for_each(|list| common.retain(|node| list.contains(node)));
    common
}

fn copy_request(chunk: &ChunkToCopy<'_>, nodes: &impl NodeLookup) -> CopyRequest {
    let is_kept = |node: &NodeId| chunk.kept.contains(node);
    let has_stored = chunk.row.stored_strength() > 0;
    // Without a stored copy, a node that misses its own may be a source, or may have failed to fetch an abandoned upload.
    let can_fetch_again = |replica: &ChunkCopy| {
        let is_source = |node: &NodeRow| node.may_serve(chunk.row, replica.state);
        let fits = match replica.form {
            Form::Refuted(shard) => chunk.piece == Piece::Shard(shard.data),
            _ => true,
        };
        fits && replica.state == CopyState::Missing
            && (has_stored || chunk.row.was_stored() && !nodes.node(&replica.node).is_some_and(is_source))
    };
    let can_grow = |replica: &ChunkCopy| {
        chunk.piece == Piece::Grown
            && replica.state == CopyState::Stored
            && matches!(replica.form, Form::Shard(_))
    };
    CopyRequest {
        size: chunk.piece.room(chunk.row, chunk.purpose),
        kept: chunk.kept.clone(),
        // A node with a copy that does not count, or with one that is being deleted, cannot take another.
        excluded: chunk
            .row
            .replicas
            .iter()
            .filter(|replica| replica.state == CopyState::Deleting || !is_kept(&replica.node))
            .filter(|replica| !can_fetch_again(replica) && !can_grow(replica))
            .map(|replica| replica.node.clone())
            .chain(cut_off(chunk.row, nodes))
            .collect(),
        missing: chunk.missing,
    }
}
