//! Places the chunks of a new file.

use std::collections::BTreeMap;

use super::choice::Chooser;
use super::spread::{LeafGroup, group_by_spread};
use super::topology::Topology;
use crate::id::NodeId;
use crate::units::ByteSize;

/// Placement settings of the operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PlacementPolicy {
    /// Spread the copies of a chunk over failure domains. If false, they only need different nodes.
    pub geographic_spread: bool,
}

/// Nodes that a plan may use.
#[derive(Clone, Copy)]
pub struct PlanNodes<'a> {
    /// If this is a node of the topology, it has the chunks already: it is the first node of each chunk and needs no space.
    pub holder: Option<&'a NodeId>,
    /// Excludes nodes for which it returns false.
    pub is_eligible: &'a dyn Fn(&NodeId) -> bool,
}

impl PlanNodes<'_> {
    /// All nodes.
    pub const ALL: PlanNodes<'static> = PlanNodes {
        holder: None,
        is_eligible: &|_| true,
    };
}

/// Nodes for the chunks of a file, in the form that [`crate::command::RegisterFile`] carries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PlacementPlan {
    /// Distinct nodes of the plan.
    pub nodes: Vec<NodeId>,
    /// For each chunk, the positions of its nodes in `nodes`, in the order of choice. Shorter than requested, or empty,
    /// if not enough nodes have space.
    pub targets: Vec<Vec<u32>>,
}

impl PlacementPlan {
    /// Bytes that the plan places on each node, for chunks of these sizes.
    pub fn bytes(&self, sizes: &[ByteSize]) -> impl Iterator<Item = (&NodeId, ByteSize)> {
        let mut bytes = vec![ByteSize::ZERO; self.nodes.len()];
        for (targets, size) in self.targets.iter().zip(sizes) {
            for &target in targets {
                let sum = &mut bytes[target as usize];
                *sum = sum.plus(*size);
            }
        }
        self.nodes.iter().zip(bytes)
    }
}

impl Topology {
    /// Places chunks of these sizes, each on `copies` nodes. The same arguments give the same plan.
    ///
    /// `reserved` contains the bytes that earlier plans with this topology placed on nodes. The caller adds
    /// [`PlacementPlan::bytes`] to it after each plan. With a new topology it starts an empty map: reservations that
    /// are still outstanding are then part of the [`Candidate`](super::Candidate)s.
    pub fn plan(
        &self,
        sizes: &[ByteSize],
        copies: usize,
        policy: PlacementPolicy,
        seed: u64,
        reserved: &BTreeMap<NodeId, ByteSize>,
    ) -> PlacementPlan {
        self.plan_among(PlanNodes::ALL, sizes, copies, policy, seed, reserved)
    }

    /// Like [`Self::plan`], with these nodes.
    pub fn plan_among(
        &self,
        PlanNodes { holder, is_eligible }: PlanNodes<'_>,
        sizes: &[ByteSize],
        copies: usize,
        policy: PlacementPolicy,
        seed: u64,
        reserved: &BTreeMap<NodeId, ByteSize>,
    ) -> PlacementPlan {
        let holder = holder.and_then(|holder| self.leaf_of(holder));
        let mut chooser = Chooser::new(self, reserved, seed, is_eligible);
        let mut positions: BTreeMap<u32, u32> = BTreeMap::new();
        let mut plan = PlacementPlan::default();
        let mut groups = Vec::new();
        // Leaves chosen for the current chunk, ascending.
        let mut chosen: Vec<u32> = Vec::new();
        for size in sizes {
            let mut targets = Vec::with_capacity(copies.min(self.len()));
            chosen.clear();
            chosen.extend(holder);
            let mut next = holder;
            while targets.len() < copies {
                let choose = || self.choose_one(&mut chooser, &mut chosen, *size, policy, &mut groups);
                let Some(leaf) = next.take().or_else(choose) else {
                    break;
                };
                targets.push(*positions.entry(leaf).or_insert_with(|| {
                    plan.nodes.push(self.leaf(leaf).id.clone());
                    plan.nodes.len() as u32 - 1
                }));
            }
            plan.targets.push(targets);
        }
        plan
    }

    /// Chooses one more leaf for a chunk and inserts it into `chosen`, which is ascending. `groups` is a reusable
    /// buffer.
    pub(super) fn choose_one(
        &self,
        chooser: &mut Chooser<'_>,
        chosen: &mut Vec<u32>,
        size: ByteSize,
        policy: PlacementPolicy,
        groups: &mut Vec<LeafGroup>,
    ) -> Option<u32> {
        group_by_spread(self, chosen, policy.geographic_spread, groups);
        let mut alike = groups.chunk_by(|one, other| one.shared == other.shared);
        let prefers_steady = self.steady_members > 0 && self.includes_sleeper(chosen);
        let leaf = alike.find_map(|groups| {
            let steady = prefers_steady.then(|| chooser.choose_steady(groups, size.get()));
            steady.flatten().or_else(|| chooser.choose(groups, size.get()))
        })?;
        chosen.insert(chosen.partition_point(|&other| other < leaf), leaf);
        Some(leaf)
    }
}
