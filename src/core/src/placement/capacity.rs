//! Space for new files.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::domain::LEVELS;
use super::headroom::Headroom;
use super::topology::Leaf;
use super::{Candidate, Exclusion, PlacementPolicy, PlanNodes, Purpose, Topology};
use crate::id::NodeId;
use crate::units::ByteSize;

/// Space runs low below this share of what the empty nodes would take, as a divisor.
const LOW_SHARE: u64 = 10;

/// What placement can do for new chunks that want a number of copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Room {
    /// Number of nodes that a small chunk gets now.
    pub targets: usize,
    /// Number of nodes in service, with or without space.
    pub nodes: usize,
    /// Size of the data that fits with the best spread, and with all copies, or one on each node if there are fewer.
    pub bytes: ByteSize,
    /// Little of that space is left.
    pub is_low: bool,
}

impl Topology {
    /// Returns the number of nodes that a small chunk gets now, among those for which `is_eligible` returns true.
    pub fn targets(
        &self,
        copies: usize,
        policy: PlacementPolicy,
        is_eligible: &dyn Fn(&NodeId) -> bool,
    ) -> usize {
        let nodes = PlanNodes {
            holder: None,
            is_eligible,
        };
        self.plan_among(nodes, &[ByteSize::new(1)], copies, policy, 0, &BTreeMap::new())
            .nodes
            .len()
    }

    /// Returns the room on the nodes for which `is_eligible` returns true.
    pub fn room(
        &self,
        copies: usize,
        policy: PlacementPolicy,
        is_eligible: &dyn Fn(&NodeId) -> bool,
    ) -> Room {
        let mut leaves = self.members.clone();
        leaves.retain(|leaf| is_eligible(&self.leaf(*leaf).id));
        let widest = if policy.geographic_spread { 0 } else { LEVELS };
        let capacity = |space: fn(&Leaf) -> u64| {
            let sum = |domain: &[u32]| {
                domain
                    .iter()
                    .map(|leaf| space(self.leaf(*leaf)))
                    .fold(0, u64::saturating_add)
            };
            let by_level =
                (widest..=LEVELS).map(|level| fit(self.by_domain(&leaves, level).map(sum).collect(), copies));
            by_level.min().unwrap_or_default()
        };
        let bytes = capacity(|leaf| leaf.headroom.until_full(Purpose::New));
        Room {
            targets: self.targets(copies, policy, is_eligible),
            nodes: leaves.len(),
            bytes: ByteSize::new(bytes),
            is_low: !leaves.is_empty() && bytes <= capacity(|leaf| leaf.space_if_empty) / LOW_SHARE,
        }
    }
}

/// Returns true if an upload is refused because only `targets` nodes have room for a chunk.
///
/// Repair completes the copies when a missing node returns, but a full node stays full. So an upload goes on with fewer copies only
/// if the nodes would be too few anyway. One whose disk has failed counts as missing.
pub fn lacks_room(
    nodes: &[Candidate],
    is_eligible: &dyn Fn(&NodeId) -> bool,
    targets: usize,
    wanted: usize,
) -> bool {
    let is_working = |node: &&Candidate| {
        let exclusion = node.exclusion(ByteSize::new(1), Purpose::New);
        is_eligible(&node.id) && matches!(exclusion, None | Some(Exclusion::TooFull { .. }))
    };
    targets < wanted && nodes.iter().filter(is_working).count() >= wanted
}

/// Returns the size of the new data that fits if each chunk gets `copies` copies, or one on each node if there are fewer.
pub fn usable_capacity(nodes: &[Candidate], copies: usize) -> ByteSize {
    let in_service = nodes.iter().filter(|node| node.unfit.is_none());
    ByteSize::new(fit(
        in_service
            .map(|node| node.usable_space(Purpose::New).get())
            .collect(),
        copies,
    ))
}

/// Returns the budget that the folders without a quota share for their history: half of the files that the empty network would take.
///
/// Nodes count while they are away, so that an outage refuses no writes. `None` if no node takes uploads.
pub fn shared_history_budget(nodes: &[Candidate], copies: usize) -> Option<ByteSize> {
    let members = nodes
        .iter()
        .filter(|node| node.kind.takes_uploads() && node.unfit != Some(Exclusion::Removed));
    let space_if_empty = |node: &Candidate| {
        Headroom::new(node.capacity, ByteSize::ZERO, node.capacity).until_full(Purpose::New)
    };
    let spaces = members.map(space_if_empty).filter(|space| *space > 0);
    let budget = fit(spaces.collect(), copies) / 2;
    (budget > 0).then_some(ByteSize::new(budget))
}

/// A node or domain takes one copy of a chunk, so the smaller ones must hold the copies that the largest ones do not.
fn fit(mut spaces: Vec<u64>, copies: usize) -> u64 {
    spaces.sort_unstable_by_key(|space| Reverse(*space));
    let copies = copies.min(spaces.len());
    let with_largest = |largest: usize| {
        let rest: u128 = spaces[largest..].iter().copied().map(u128::from).sum();
        u64::try_from(rest / (copies - largest) as u128).unwrap_or(u64::MAX)
    };
    (0..copies).map(with_largest).min().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::fit;

    #[test]
    fn large_node_cannot_hold_several_copies() {
        for (spaces, expected) in [
            (vec![], 0),
            (vec![30, 30, 30, 30], 40),
            (vec![10, 1_000, 10], 10),
            (vec![10, 1_000, 10, 10], 15),
            (vec![0, 50, 50], 0),
            (vec![20, 50], 20),
            (vec![u64::MAX; 4], u64::MAX),
        ] {
            assert_eq!(fit(spaces.clone(), 3), expected, "{spaces:?}");
        }
    }
}
