//! Chooses the copies that make a weak chunk with shards stronger.
//!
//! A further shard is cheap, and always comes first. Whole copies are not: with five shards of 4+2, the strength rises only when the
//! third one has grown. So a remedy has all the copies of one gain, and is taken only if all of them fit.

use std::collections::BTreeMap;

use super::{ChunkToCopy, Piece, purpose_of};
use crate::NodeMap;
use crate::copies::{Layout, NodeLookup};
use crate::id::{ChunkId, NodeId};
use crate::placement::{PlacementPolicy, Purpose, Topology};
use crate::repair::{ChunkHealth, CodingObstacle, can_take_shards};
use crate::row::{ChunkCopy, ChunkRow, CopyState, Form};
use crate::units::ByteSize;

/// The reason why repair cannot make a chunk with shards stronger.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "repair waits for room: no further node can take a shard, and too few nodes can take a whole copy and stay below {percent} % \
     ({copies} needed); bring missing nodes back, or add a node"
)]
pub struct LackOfRoom {
    /// Number of whole copies that the next gain needs.
    copies: usize,
    /// Fill level that they may cause.
    percent: u64,
}

impl LackOfRoom {
    /// Returns `None` if repair has a remedy for a chunk with shards that lacks strength.
    pub fn of(
        (id, row): (&ChunkId, &ChunkRow),
        health: &ChunkHealth,
        target: Layout,
        nodes: &NodeMap,
        placement: PlacementPolicy,
    ) -> Option<Self> {
        let network = Network {
            nodes,
            topology: &nodes.topology,
            placement,
            promised: &BTreeMap::new(),
        };
        network
            .remedy((id, row), health, target, is_draining(row, nodes))
            .err()
    }
}

/// Returns true if a drain waits for the chunk.
pub(super) fn is_draining(row: &ChunkRow, nodes: &impl NodeLookup) -> bool {
    let mut holders = row.nodes_in(CopyState::Stored).filter_map(|id| nodes.node(id));
    holders.any(|node| node.drain().is_some())
}

/// The nodes and their space.
pub(super) struct Network<'a, N> {
    pub(super) nodes: &'a N,
    pub(super) topology: &'a Topology,
    pub(super) placement: PlacementPolicy,
    /// Space that was given away since the topology was built.
    pub(super) promised: &'a BTreeMap<NodeId, ByteSize>,
}

impl<N: NodeLookup> Network<'_, N> {
    /// Returns the cheapest copies that raise the strength of a chunk, and for which there is room.
    pub(super) fn remedy<'c>(
        &self,
        (id, row): (&'c ChunkId, &'c ChunkRow),
        health: &ChunkHealth,
        target: Layout,
        is_draining: bool,
    ) -> Result<ChunkToCopy<'c>, LackOfRoom> {
        let counts = |copy: &ChunkCopy| health.counted.contains(&copy.node);
        let nodes_with = |filter: &dyn Fn(&ChunkCopy) -> bool| -> Vec<NodeId> {
            let copies = row.replicas.iter().filter(|copy| counts(copy) && filter(copy));
            copies.map(|copy| copy.node.clone()).collect()
        };
        let strength = row.planned_strength(counts);
        let is_whole = |copy: &ChunkCopy| copy.planned_shard().is_none();
        let adds_strength = |copy: &ChunkCopy| {
            row.planned_strength(|other| counts(other) && other.node != copy.node) < strength
        };
        let whole = nodes_with(&is_whole);

        let copies = |piece, purpose, kept, missing| ChunkToCopy {
            id,
            row,
            reason: health.reason,
            kept,
            missing,
            replaces: None,
            over_http: true,
            piece,
            purpose,
        };
        let growth = |is_urgent: bool| {
            if !target.is_coded() && !self.is_whole_for_sleepers(row, target) {
                purpose_of(health.reason)
            } else if is_urgent {
                Purpose::UrgentGrowth
            } else {
                Purpose::Growth
            }
        };
        let is_last = strength <= 1;
        let purpose = growth(is_draining || is_last);

        // Shards that crowd a failure domain are less safe than whole copies.
        if self.would_crowd(row, &health.counted, target) {
            let missing = health.wanted.saturating_sub(whole.len());
            let all_whole = copies(Piece::Grown, growth(is_draining), whole.clone(), missing);
            if self.has_targets(&all_whole, missing) {
                return Ok(all_whole);
            }
        }

        let kept = health.counted.clone();
        let further = if shard_helps(row, &kept, target) {
            let purpose = if is_last {
                Purpose::LastShard
            } else {
                Purpose::Shard
            };
            copies(Piece::Shard(target.data), purpose, kept, health.missing)
        } else {
            copies(Piece::Whole, purpose_of(health.reason), kept, health.missing)
        };
        if self.has_targets(&further, 1) {
            return Ok(further);
        }

        // One whole copy is a gain on a further node, or in place of a shard that adds nothing.
        let single = copies(Piece::Grown, purpose, nodes_with(&adds_strength), 1);
        if self.has_targets(&single, 1) {
            return Ok(single);
        }

        // Otherwise, the whole copies have to be stronger by themselves than the chunk is now.
        let missing = (strength + 1).saturating_sub(whole.len());
        let several = copies(Piece::Grown, purpose, whole, missing);
        if self.has_targets(&several, missing) {
            return Ok(several);
        }
        Err(LackOfRoom {
            copies: missing,
            percent: purpose.limit_permille() / 10,
        })
    }

    /// Returns true if the policies ask for shards, and the `target` has none because holders may sleep. That can end, so the way back
    /// needs its room.
    fn is_whole_for_sleepers(&self, row: &ChunkRow, target: Layout) -> bool {
        let may_sleep = |copy: &ChunkCopy| self.topology.may_sleep(&copy.node);
        !target.is_coded() && row.data_shards() > 1 && row.replicas.iter().any(may_sleep)
    }

    /// Returns true if the nodes suffice for the shards of `target`, but one failure domain would get too many.
    fn would_crowd(&self, row: &ChunkRow, holders: &[NodeId], target: Layout) -> bool {
        let room = Piece::Shard(target.data).room(row, Purpose::Shard);
        let is_usable = |id: &NodeId, _| {
            holders.contains(id)
                || self.fits(id, room, Purpose::Shard) && self.nodes.node(id).is_some_and(can_take_shards)
        };
        target.is_coded()
            && matches!(
                target.check_nodes(self.topology, self.placement, is_usable),
                Err(CodingObstacle::Spread { .. })
            )
    }

    /// Returns true if at least `count` nodes can take one of the copies.
    pub(super) fn has_targets(&self, chunk: &ChunkToCopy<'_>, count: usize) -> bool {
        let room = chunk.piece.room(chunk.row, chunk.purpose);
        let with_room = self
            .topology
            .ids()
            .filter(|id| self.fits(id, room, chunk.purpose));
        with_room.filter(|id| self.suits(chunk, id)).take(count).count() == count
    }

    /// Returns true if a node could take one of the copies, provided that it has room.
    pub(super) fn suits(&self, chunk: &ChunkToCopy<'_>, id: &NodeId) -> bool {
        let is_free = chunk
            .row
            .copy_on(id)
            .is_none_or(|copy| match (copy.state, copy.form) {
                (CopyState::Missing, Form::Refuted(shard)) => chunk.piece == Piece::Shard(shard.data),
                (CopyState::Missing, _) => true,
                (CopyState::Stored, Form::Shard(_)) => chunk.piece == Piece::Grown,
                _ => false,
            });
        let is_able = self.nodes.node(id).is_some_and(|node| match chunk.piece {
            Piece::Shard(_) => can_take_shards(node),
            Piece::Whole | Piece::Grown => node.kind().fetches_over_http(),
        });
        is_free && is_able && !chunk.kept.contains(id)
    }

    fn fits(&self, id: &NodeId, size: ByteSize, purpose: Purpose) -> bool {
        let taken = self.promised.get(id).copied().unwrap_or_default();
        self.topology.fits(id, taken, size, purpose)
    }
}

/// Returns true if a further shard of `target` adds to the strength of the copies on these nodes.
pub(super) fn shard_helps(row: &ChunkRow, nodes: &[NodeId], target: Layout) -> bool {
    let copies = row.replicas.iter().filter(|copy| nodes.contains(&copy.node));
    let shards = copies.filter_map(ChunkCopy::planned_shard);
    let mut shards: Vec<_> = shards.filter(|shard| shard.data == target.data).collect();
    shards.sort_unstable();
    shards.dedup();
    target.is_coded() && shards.len() + 1 >= usize::from(target.data)
}
