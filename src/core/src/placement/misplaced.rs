//! Finds copies that needlessly share a failure domain, and the worst placed copy of a chunk.

use std::cmp::Ordering;
use std::ops::Range;

use super::domain::LEVELS;
use super::spread::group_by_spread;
use super::topology::Topology;
use crate::id::NodeId;

impl Topology {
    /// Returns the node whose copy would share fewer failure domains with the others if it moved to another node that
    /// accepts chunks. If there are several, returns the worst placed; `None` if no move improves the spread.
    pub fn misplaced<'a>(&self, nodes: &'a [NodeId]) -> Option<&'a NodeId> {
        if !self.may_be_misplaced(&self.leaves_of(nodes)) {
            return None;
        }
        let movable = nodes
            .iter()
            .filter(|node| self.can_move_to_better_node(nodes, node, |leaves| self.accepts_chunks(leaves)));
        self.worst_of(movable, nodes, true)
    }

    /// Returns true if copies on these ascending leaves have the best spread, and none is misplaced.
    pub(crate) fn is_well_spread(&self, leaves: &[u32]) -> bool {
        let nodes = || {
            leaves
                .iter()
                .map(|leaf| self.leaf(*leaf).id.clone())
                .collect::<Vec<_>>()
        };
        let spread = self.spread_of_leaves(leaves);
        // No move helps where each copy has a domain of its own, or where all share the only one.
        let is_even = |level: usize| {
            usize::from(spread.0[level]) == leaves.len()
                || leaves
                    .first()
                    .is_none_or(|leaf| self.domain(*leaf, level) == self.all_leaves())
        };
        spread == self.best_spread(leaves.len())
            && ((0..LEVELS).all(is_even)
                || !self.may_be_misplaced(leaves)
                || self.misplaced(&nodes()).is_none())
    }

    /// Fast check without false negatives: returns true if, at some level, a domain that accepts chunks has at least
    /// two copies fewer than another domain. It is a false positive only if that domain lies in a wider one that
    /// already has its share of copies.
    fn may_be_misplaced(&self, leaves: &[u32]) -> bool {
        (0..LEVELS).any(|level| {
            let mut rest = leaves;
            let mut used_and_accepting = 0;
            let mut most = 0;
            let mut fewest = usize::MAX;
            while let Some(&first) = rest.first() {
                let domain = self.domain(first, level);
                let (inside, outside) = rest.split_at(rest.partition_point(|&leaf| leaf < domain.end));
                most = most.max(inside.len());
                if self.accepts_chunks(&domain) {
                    used_and_accepting += 1;
                    fewest = fewest.min(inside.len());
                }
                rest = outside;
            }
            if self.accepting_domains(level) > used_and_accepting {
                fewest = 0;
            }
            most >= 2 && fewest <= most - 2
        })
    }

    /// Returns true if moving the copy on `node` to some target would reduce the shared failure domains.
    pub(super) fn can_move_to_better_node(
        &self,
        nodes: &[NodeId],
        node: &NodeId,
        has_target: impl Fn(&Range<u32>) -> bool,
    ) -> bool {
        let Some(leaf) = self.leaf_of(node) else {
            return false;
        };
        let mut others = self.leaves_of(nodes);
        others.retain(|other| *other != leaf);
        let mut groups = Vec::new();
        group_by_spread(self, &others, true, &mut groups);
        let here = groups
            .iter()
            .find(|group| group.leaves.contains(&leaf))
            .map(|group| group.shared);
        let best = groups
            .iter()
            .find(|group| has_target(&group.leaves))
            .map(|group| group.shared);
        best.zip(here).is_some_and(|(best, here)| best < here)
    }

    /// Returns the node whose copy is the best one to drop: the copy that shares the widest failure domains with the
    /// most others. Among equals, the copy on the fullest node. Without `geographic_spread`, only the fill level
    /// counts. `None` if `nodes` is empty.
    pub fn worst_placed<'a>(&self, nodes: &'a [NodeId], geographic_spread: bool) -> Option<&'a NodeId> {
        self.worst_of(nodes.iter(), nodes, geographic_spread)
    }

    /// Returns the worst placed copy among `some`, which are part of `nodes`.
    pub(crate) fn worst_of<'a>(
        &self,
        some: impl Iterator<Item = &'a NodeId>,
        nodes: &[NodeId],
        geographic_spread: bool,
    ) -> Option<&'a NodeId> {
        let leaves = self.leaves_of(nodes);
        let rank = |node: &NodeId| {
            let Some(leaf) = self.leaf_of(node) else {
                return ([0; LEVELS], u64::MAX);
            };
            let shared = std::array::from_fn(|level| {
                let domain = self.domain(leaf, level);
                let here = leaves.iter().filter(|other| domain.contains(other)).count();
                if geographic_spread { here } else { 0 }
            });
            (shared, self.leaf(leaf).used_permille)
        };
        some.max_by_key(|node| (rank(node), *node))
    }

    /// Returns true if moving a copy from `from` to `to` improves the spread of the copies on `nodes`.
    pub fn improves_spread(&self, nodes: &[NodeId], from: &NodeId, to: &NodeId) -> bool {
        self.compare_move(nodes, from, to) == Some(Ordering::Less)
    }

    /// Returns true if moving a copy from `from` to `to` does not worsen the spread of the copies on `nodes`.
    pub fn preserves_spread(&self, nodes: &[NodeId], from: &NodeId, to: &NodeId) -> bool {
        self.compare_move(nodes, from, to).is_some_and(Ordering::is_le)
    }

    /// Compares the failure domains shared with the other copies after the move with those before it.
    fn compare_move(&self, nodes: &[NodeId], from: &NodeId, to: &NodeId) -> Option<Ordering> {
        let others: Vec<NodeId> = nodes.iter().filter(|node| *node != from).cloned().collect();
        let before = self.shared_with(&others, from)?;
        Some(self.shared_with(&others, to)?.cmp(&before))
    }

    /// For each level, widest first, the number of `others` in the same domain as `node`.
    fn shared_with(&self, others: &[NodeId], node: &NodeId) -> Option<[usize; LEVELS]> {
        let leaf = self.leaf_of(node)?;
        let others = self.leaves_of(others);
        Some(std::array::from_fn(|level| {
            let domain = self.domain(leaf, level);
            others.iter().filter(|other| domain.contains(other)).count()
        }))
    }
}
