//! Weighted random choice among equally good nodes. The weight is the free space that is left on a node.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::headroom::{Fit, Purpose};
use super::spread::LeafGroup;
use super::topology::{Leaf, Topology};
use crate::id::NodeId;
use crate::units::ByteSize;

/// Draws before all nodes are searched. The first draw nearly always succeeds. It fails only for nodes that are
/// excluded, are too small for the chunk, or have taken much since the topology was built.
const DRAWS: usize = 16;

/// Draws nodes and tracks the bytes that they take.
pub(super) struct Chooser<'a> {
    topology: &'a Topology,
    reserved: &'a BTreeMap<NodeId, ByteSize>,
    rng: SmallRng,
    purpose: Purpose,
    /// Excludes nodes for which it returns false.
    is_eligible: &'a dyn Fn(&NodeId) -> bool,
    /// Leaves that the current chunk must not use.
    excluded: BTreeSet<u32>,
    /// The current choice must not be a node that may sleep.
    avoids_sleepers: bool,
    /// All eligible leaves, ascending. Computed by the first full search and reused for later chunks.
    eligible: Option<Vec<u32>>,
    /// Bytes that leaves have taken since the topology was built. Contains only leaves that were drawn.
    taken: BTreeMap<u32, u64>,
}

impl<'a> Chooser<'a> {
    /// Chooses among the nodes for which `is_eligible` returns true, for new chunks.
    pub(super) fn new(
        topology: &'a Topology,
        reserved: &'a BTreeMap<NodeId, ByteSize>,
        seed: u64,
        is_eligible: &'a dyn Fn(&NodeId) -> bool,
    ) -> Self {
        Self {
            purpose: Purpose::New,
            is_eligible,
            topology,
            reserved,
            excluded: BTreeSet::new(),
            avoids_sleepers: false,
            eligible: None,
            rng: SmallRng::seed_from_u64(seed),
            taken: BTreeMap::new(),
        }
    }

    /// Chooses nodes for further copies.
    pub(super) fn for_purpose(self, purpose: Purpose) -> Self {
        Self { purpose, ..self }
    }

    /// Replaces the set of excluded leaves.
    pub(super) fn exclude(&mut self, leaves: impl Iterator<Item = u32>) {
        self.excluded = leaves.collect();
    }

    /// Like [`Self::choose`], among the nodes that never sleep.
    pub(super) fn choose_steady(&mut self, groups: &[LeafGroup], size: u64) -> Option<u32> {
        self.avoids_sleepers = true;
        let leaf = self.choose(groups, size);
        self.avoids_sleepers = false;
        leaf
    }

    fn is_excluded(&self, leaf: u32) -> bool {
        self.excluded.contains(&leaf) || self.avoids_sleepers && self.topology.leaf(leaf).may_sleep
    }

    /// Chooses a leaf for a chunk of `size` bytes and counts these bytes as taken.
    pub(super) fn choose(&mut self, groups: &[LeafGroup], size: u64) -> Option<u32> {
        let leaf = match self.draw(groups, size) {
            Some(leaf) => leaf,
            None => self.search(groups, size)?,
        };
        *self.taken.entry(leaf).or_default() += size;
        Some(leaf)
    }

    /// Draws two leaves and takes the one with less taken for its weight. With a single draw, the load of a node
    /// deviates from its share by the square root of the number of placed chunks. The better of two draws makes the
    /// deviation negligible (Mitzenmacher, "The Power of Two Choices in Randomized Load Balancing").
    fn draw(&mut self, groups: &[LeafGroup], size: u64) -> Option<u32> {
        let one = self.draw_one(groups, size)?;
        let other = self.draw_one(groups, size).unwrap_or(one);
        let load = |leaf: u32, by: u32| {
            let taken = self.taken.get(&leaf).copied().unwrap_or_default();
            u128::from(taken) * u128::from(self.topology.leaf(by).weight)
        };
        Some(if load(other, one) < load(one, other) {
            other
        } else {
            one
        })
    }

    /// Draws leaves by their initial weights and accepts each with a probability equal to the share of its space that
    /// is still free. This is equivalent to drawing by current weights, without recomputing the prefix sums.
    fn draw_one(&mut self, groups: &[LeafGroup], size: u64) -> Option<u32> {
        let (preferred, sum) = match (
            total_weight(self.topology.weight_sums(true), groups),
            total_weight(self.topology.weight_sums(false), groups),
        ) {
            (0, 0) => return None,
            (0, all) => (false, all),
            (preferred, _) => (true, preferred),
        };
        for _ in 0..DRAWS {
            let at = self.rng.random_range(0..sum);
            let leaf = leaf_at(self.topology.weight_sums(preferred), groups, at)?;
            let taken = self.taken(leaf);
            let headroom = self.topology.leaf(leaf).headroom;
            let fits = match headroom.fit(taken, size, self.purpose) {
                _ if self.is_excluded(leaf) => false,
                _ if !(self.is_eligible)(&self.topology.leaf(leaf).id) => false,
                Fit::Good => true,
                Fit::LastResort => !preferred,
                Fit::No => false,
            };
            if fits && (taken == 0 || self.rng.random_range(0..headroom.free()) < headroom.left(taken)) {
                return Some(leaf);
            }
        }
        None
    }

    /// Considers every eligible leaf.
    fn search(&mut self, groups: &[LeafGroup], size: u64) -> Option<u32> {
        let eligible = self.eligible.take().unwrap_or_else(|| {
            let leaves = self.topology.all_leaves();
            leaves
                .filter(|&leaf| (self.is_eligible)(&self.topology.leaf(leaf).id))
                .collect()
        });
        let found = self.search_in(&eligible, groups, size);
        self.eligible = Some(eligible);
        found
    }

    fn search_in(&mut self, eligible: &[u32], groups: &[LeafGroup], size: u64) -> Option<u32> {
        for fit in [Fit::Good, Fit::LastResort] {
            let mut fitting = Vec::new();
            let mut sum = 0_u64;
            for &leaf in groups.iter().flat_map(|group| leaves_in(eligible, group)) {
                let taken = self.taken(leaf);
                let node = self.topology.leaf(leaf);
                if node.headroom.fit(taken, size, self.purpose) == fit && !self.is_excluded(leaf) {
                    sum += remaining_weight(node, taken);
                    fitting.push((sum, leaf));
                }
            }
            if !fitting.is_empty() {
                let at = self.rng.random_range(0..sum);
                let position = fitting.partition_point(|(end, _)| *end <= at);
                return fitting.get(position).map(|(_, leaf)| *leaf);
            }
        }
        None
    }

    /// Bytes that a leaf has taken since the topology was built: the caller's reservations plus what this plan placed
    /// on it.
    fn taken(&mut self, leaf: u32) -> u64 {
        *self.taken.entry(leaf).or_insert_with(|| {
            let id = &self.topology.leaf(leaf).id;
            self.reserved.get(id).map_or(0, |bytes| bytes.get())
        })
    }
}

/// Returns the leaves of an ascending list that lie in a group.
fn leaves_in<'a>(leaves: &'a [u32], group: &LeafGroup) -> &'a [u32] {
    let start = leaves.partition_point(|leaf| *leaf < group.leaves.start);
    let end = leaves.partition_point(|leaf| *leaf < group.leaves.end);
    leaves.get(start..end).unwrap_or_default()
}

/// Weight of a leaf scaled by the share of its space that is left. Never zero, so that the last byte can be used.
fn remaining_weight(leaf: &Leaf, taken: u64) -> u64 {
    let left = u128::from(leaf.weight) * u128::from(leaf.headroom.left(taken));
    // A fraction of a u64 fits into a u64.
    (left / u128::from(leaf.headroom.free().max(1))).max(1) as u64
}

fn total_weight(sums: &[u64], groups: &[LeafGroup]) -> u64 {
    groups.iter().map(|group| group_weight(sums, group)).sum()
}

fn group_weight(sums: &[u64], group: &LeafGroup) -> u64 {
    sums[group.leaves.end as usize] - sums[group.leaves.start as usize]
}

/// Returns the leaf at position `at` of the cumulated weights of the groups.
fn leaf_at(sums: &[u64], groups: &[LeafGroup], mut at: u64) -> Option<u32> {
    for group in groups {
        let here = group_weight(sums, group);
        if at < here {
            let (start, end) = (group.leaves.start as usize, group.leaves.end as usize);
            let target = sums[start] + at;
            let before = sums[start + 1..=end].partition_point(|&sum| sum <= target);
            return Some(group.leaves.start + before as u32);
        }
        at -= here;
    }
    None
}
