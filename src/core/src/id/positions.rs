//! Finds nodes in a list by their id.

use std::collections::HashMap;

use super::NodeId;

/// Positions of nodes in a list. Each copy of each chunk is looked up several times, and among thousands of nodes, a search of the
/// ids would take most of the time of a scan.
///
/// It cannot be iterated, so no result depends on the order of the hashes.
#[derive(Debug, Clone, Default)]
pub struct NodePositions(HashMap<NodeId, u32, foldhash::fast::RandomState>);

impl NodePositions {
    /// Returns the position of a node.
    #[inline]
    pub fn get(&self, node: &NodeId) -> Option<u32> {
        self.0.get(node).copied()
    }

    /// Sets the position of a node.
    pub fn insert(&mut self, node: NodeId, position: u32) {
        self.0.insert(node, position);
    }
}

impl<'a> FromIterator<&'a NodeId> for NodePositions {
    fn from_iter<I: IntoIterator<Item = &'a NodeId>>(nodes: I) -> Self {
        Self(nodes.into_iter().cloned().zip(0..).collect())
    }
}
