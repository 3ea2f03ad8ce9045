//! Extra copies of chunks on nodes that may sleep. All of these may be away at once, so the *steady* nodes must have enough by themselves.

use super::topology::Topology;
use crate::id::NodeId;

/// Copies that have to be present while repair waits for a node that its owner has taken away.
pub const PRESENT_COPIES: usize = 2;

/// Returns the number of copies that a chunk needs on steady nodes.
pub fn steady_copies(wanted: usize) -> usize {
    wanted.min(PRESENT_COPIES)
}

impl Topology {
    /// Returns true if the owner of a node has declared that it sleeps.
    pub fn may_sleep(&self, node: &NodeId) -> bool {
        self.leaf_of(node).is_some_and(|leaf| self.leaf(leaf).may_sleep)
    }

    /// Returns the number of further copies that a chunk on these nodes needs on steady ones, as far as the network has any.
    pub fn missing_extra_copies(&self, nodes: &[NodeId], wanted: usize) -> usize {
        if !self.has_sleepers {
            return 0;
        }
        self.missing_extra_copies_on(&self.leaves_of(nodes), wanted)
    }

    pub(crate) fn missing_extra_copies_on(&self, leaves: &[u32], wanted: usize) -> usize {
        if !self.includes_sleeper(leaves) {
            return 0;
        }
        let steady = || leaves.iter().filter(|leaf| !self.leaf(**leaf).may_sleep);
        let used = steady().filter(|leaf| self.members.binary_search(leaf).is_ok());
        let unused = self.steady_members.saturating_sub(used.count());
        steady_copies(wanted).saturating_sub(steady().count()).min(unused)
    }

    /// Returns the number of copies on these nodes that are no surplus. Giving up those on sleepers instead would empty these nodes.
    pub fn copies_to_keep(&self, nodes: &[NodeId], wanted: usize) -> usize {
        if !self.has_sleepers {
            return wanted;
        }
        let sleepers = nodes.iter().filter(|node| self.may_sleep(node)).count();
        wanted.max(sleepers.min(wanted) + steady_copies(wanted))
    }

    /// Returns true if chunks may get extra copies now for which `before` had no node.
    pub fn has_more_steady_nodes_than(&self, before: &Self) -> bool {
        self.has_sleepers && before.steady_members < self.steady_members.min(PRESENT_COPIES)
    }

    pub(super) fn includes_sleeper(&self, leaves: &[u32]) -> bool {
        self.has_sleepers && leaves.iter().any(|leaf| self.leaf(*leaf).may_sleep)
    }
}
