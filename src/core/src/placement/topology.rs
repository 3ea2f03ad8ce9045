//! Nodes arranged by failure domain.
//!
//! The nodes are in one array, sorted by domain, so each domain is a range. With prefix sums of the weights, a weighted
//! choice within any ranges is a binary search. Plans do not change a topology.

use std::ops::Range;

use super::candidate::{Candidate, Exclusion};
use super::domain::LEVELS;
use super::headroom::{Fit, Headroom, Purpose};
use super::tolerance::Spread;
use crate::id::{NodeId, NodePositions};
use crate::units::ByteSize;

/// Full load, in permille. A fully loaded node is chosen half as often as an idle node with the same free space.
const FULL_LOAD: u128 = 1_000;

/// A node that is limited to fewer bytes per second is chosen less often in proportion, because its clients have to wait.
const FULL_RATE: u64 = 1 << 20;
/// Lower limits make no further difference, so that the space of such a node is still used.
const LOWEST_RATE: u64 = FULL_RATE / 16;

/// Nodes to choose from, built once and used for many plans.
///
/// Build a new one when nodes register or change, and regularly: its free space is as old as the candidates.
#[derive(Debug, Clone, Default)]
pub struct Topology {
    leaves: Vec<Leaf>,
    /// Prefix sums of the weights of all leaves, and of those that are not a last resort.
    weight_sums: Vec<u64>,
    preferred_weight_sums: Vec<u64>,
    by_id: NodePositions,
    /// Number of domains with a node that accepts chunks, by level.
    accepting_domains: [usize; LEVELS],
    /// Leaves that could hold copies if they had space, ascending, and the number of their domains.
    pub(super) members: Vec<u32>,
    pub(super) widest: Spread,
    /// Number of members that never sleep.
    pub(super) steady_members: usize,
    pub(super) has_sleepers: bool,
}

/// A node of the topology. It may currently accept no chunks.
#[derive(Debug, Clone)]
pub(super) struct Leaf {
    pub(super) id: NodeId,
    pub(super) headroom: Headroom,
    /// It takes no chunks whatever its space, for example because it is inactive or draining.
    pub(super) is_unfit: bool,
    /// Initial weight in the random choice: free space reduced by load, scaled down so that the sum fits into a u64.
    pub(super) weight: u64,
    /// For each level, the range of leaves in the same domain, including this one.
    domains: [Range<u32>; LEVELS],
    /// First leaf of the narrowest named domain above the host. Identifies that domain.
    named_domain: Option<u32>,
    /// Used share of the capacity, in permille.
    pub(super) used_permille: u64,
    /// Levels at which the node names its domain.
    pub(super) is_named: [bool; LEVELS],
    /// Space for new chunks if the node were empty.
    pub(super) space_if_empty: u64,
    pub(super) may_sleep: bool,
}

impl Topology {
    /// Builds a topology. Each node must occur once. Nodes that accept no chunks are included, because new copies are
    /// spread away from the copies that they hold.
    pub fn new(candidates: impl IntoIterator<Item = Candidate>) -> Self {
        let mut candidates: Vec<Candidate> = candidates
            .into_iter()
            .filter(|candidate| candidate.unfit != Some(Exclusion::Removed))
            .collect();
        candidates.sort_by(|one, other| (&one.domain, &one.id).cmp(&(&other.domain, &other.id)));
        let weights: Vec<u128> = candidates.iter().map(weight).collect();
        // The sum must fit into a u64.
        let bits = u128::BITS - weights.iter().sum::<u128>().leading_zeros();
        let scale = bits.saturating_sub(u64::BITS - 1);
        let domains = domains(&candidates);

        let members = (0..)
            .zip(&candidates)
            .filter(|(_, node)| node.unfit.is_none() && !node.is_contested);
        let steady_members = members
            .clone()
            .filter(|(_, node)| !node.terms.may_sleep())
            .count();
        let has_sleepers = candidates.iter().any(|node| node.terms.may_sleep());
        let members = members.map(|(leaf, _)| leaf).collect();
        let leaves: Vec<Leaf> = candidates
            .into_iter()
            .zip(weights)
            .zip(domains)
            .map(|((candidate, weight), domains)| Leaf {
                headroom: if candidate.unfit.is_none() {
                    candidate.headroom()
                } else {
                    Headroom::NONE
                },
                is_unfit: candidate.unfit.is_some(),
                weight: (weight >> scale) as u64,
                named_domain: candidate
                    .domain
                    .narrowest_shared()
                    .map(|level| domains[level].start),
                used_permille: candidate.used_permille(),
                is_named: std::array::from_fn(|level| candidate.domain.names(level)),
                space_if_empty: Headroom::new(candidate.capacity, ByteSize::ZERO, candidate.capacity)
                    .until_full(Purpose::New),
                may_sleep: candidate.terms.may_sleep(),
                id: candidate.id,
                domains,
            })
            .collect();
        let weight_sums = prefix_sums(&leaves, |_| true);
        let preferred_weight_sums =
            prefix_sums(&leaves, |leaf| leaf.headroom.fit(0, 0, Purpose::New) == Fit::Good);
        let by_id = leaves.iter().map(|leaf| &leaf.id).collect();
        let mut topology = Self {
            leaves,
            weight_sums,
            preferred_weight_sums,
            by_id,
            accepting_domains: [0; LEVELS],
            members,
            widest: Spread::NONE,
            steady_members,
            has_sleepers,
        };
        topology.widest = topology.spread_of_leaves(&topology.members);
        topology.accepting_domains = std::array::from_fn(|level| topology.count_accepting_domains(level));
        topology
    }

    fn count_accepting_domains(&self, level: usize) -> usize {
        let mut accepting = 0;
        let mut at = 0;
        while at < self.leaves.len() {
            let domain = self.domain(at as u32, level);
            accepting += usize::from(self.accepts_chunks(&domain));
            at = domain.end as usize;
        }
        accepting
    }

    /// Returns true if at least one of these leaves accepts chunks.
    pub(super) fn accepts_chunks(&self, leaves: &Range<u32>) -> bool {
        self.weight_sums[leaves.end as usize] > self.weight_sums[leaves.start as usize]
    }

    /// Number of domains of a level with a node that accepts chunks.
    pub(super) const fn accepting_domains(&self, level: usize) -> usize {
        self.accepting_domains[level]
    }

    /// Returns true if `before` had too few domains of some level to separate this many copies, and there are more now.
    pub fn spreads_wider_than(&self, before: &Self, copies: usize) -> bool {
        (0..LEVELS).any(|level| before.accepting_domains(level) < self.accepting_domains(level).min(copies))
    }

    /// Returns true if at least one node accepts chunks.
    pub fn has_room(&self) -> bool {
        self.weight_sums.last().is_some_and(|sum| *sum > 0)
    }

    /// Number of nodes, including those that accept no chunks.
    pub(super) const fn len(&self) -> usize {
        self.leaves.len()
    }

    /// Leaf indexes of these nodes, ascending. Unknown nodes are skipped.
    pub(super) fn leaves_of(&self, nodes: &[NodeId]) -> Vec<u32> {
        let mut leaves: Vec<u32> = nodes.iter().filter_map(|node| self.leaf_of(node)).collect();
        leaves.sort_unstable();
        leaves
    }

    /// Leaf index of a node.
    pub(crate) fn leaf_of(&self, node: &NodeId) -> Option<u32> {
        self.by_id.get(node)
    }

    /// Ids of the nodes, by leaf index.
    pub(crate) fn ids(&self) -> impl Iterator<Item = &NodeId> {
        self.leaves.iter().map(|leaf| &leaf.id)
    }

    pub(super) fn leaf(&self, at: u32) -> &Leaf {
        &self.leaves[at as usize]
    }

    pub(super) const fn all_leaves(&self) -> Range<u32> {
        0..self.leaves.len() as u32
    }

    /// Identifies the narrowest failure domain above the host that the node names; `None` if it names none. The number
    /// is valid in this topology only.
    pub fn failure_domain(&self, node: &NodeId) -> Option<u32> {
        self.leaf(self.leaf_of(node)?).named_domain
    }

    /// Range of the leaves in the same domain as `at`. One level below the host, that is `at` alone.
    pub(super) fn domain(&self, at: u32, level: usize) -> Range<u32> {
        self.leaf(at).domains.get(level).cloned().unwrap_or(at..at + 1)
    }

    /// Prefix sums of the weights: of leaves that are not a last resort, or of all.
    pub(super) fn weight_sums(&self, preferred: bool) -> &[u64] {
        if preferred {
            &self.preferred_weight_sums
        } else {
            &self.weight_sums
        }
    }
}

fn weight(candidate: &Candidate) -> u128 {
    if candidate.unfit.is_some() || candidate.headroom().fit(0, 0, Purpose::New) == Fit::No {
        return 0;
    }
    let idle = 2 * FULL_LOAD - u128::from(candidate.load).min(FULL_LOAD);
    let limits = [candidate.terms.upload_rate, candidate.terms.download_rate];
    let rate = limits
        .into_iter()
        .flatten()
        .fold(FULL_RATE, u64::min)
        .max(LOWEST_RATE);
    u128::from(candidate.free.get()) * idle / (2 * FULL_LOAD) * u128::from(rate) / u128::from(FULL_RATE)
}

fn prefix_sums(leaves: &[Leaf], counts: impl Fn(&Leaf) -> bool) -> Vec<u64> {
    let mut sum = 0;
    let mut sums = vec![0];
    for leaf in leaves {
        sum += if counts(leaf) { leaf.weight } else { 0 };
        sums.push(sum);
    }
    sums
}

/// For each candidate, the range of candidates in the same domain, by level. The input must be sorted by domain.
fn domains(candidates: &[Candidate]) -> Vec<[Range<u32>; LEVELS]> {
    let count = candidates.len();
    let mut ranges: Vec<[Range<u32>; LEVELS]> = vec![Default::default(); count];
    for level in 0..LEVELS {
        let mut from = 0;
        for to in 1..=count {
            let ends = to == count
                || candidates[to - 1]
                    .domain
                    .levels_shared_with(&candidates[to].domain)
                    <= level;
            if ends {
                for range in &mut ranges[from..to] {
                    range[level] = from as u32..to as u32;
                }
                from = to;
            }
        }
    }
    ranges
}
