//! Finds nodes in a list by their id.

use std::hash::BuildHasher as _;

use super::NodeId;

/// Positions of nodes in a list. Each copy of each chunk is looked up several times, and among thousands of nodes, a search of all
/// ids would take most of the time of a scan.
///
/// The core has no random seed, so nodes can choose ids that collide. Buckets are therefore sorted and searched in logarithmic time.
#[derive(Debug, Clone, Default)]
pub struct NodePositions {
    /// A power of two of them, and at least one for each node.
    buckets: Vec<Vec<(NodeId, u32)>>,
    nodes: usize,
}

impl NodePositions {
    /// Returns the position of a node.
    #[inline]
    pub fn get(&self, node: &NodeId) -> Option<u32> {
        let bucket = self.buckets.get(self.bucket_of(node))?;
        let at = bucket.binary_search_by(|(id, _)| id.cmp(node)).ok()?;
        Some(bucket[at].1)
    }

    /// Adds a node that has no position yet.
    pub fn insert(&mut self, node: NodeId, position: u32) {
        self.reserve(self.nodes + 1);
        self.nodes += 1;
        self.place(node, position);
    }

    fn reserve(&mut self, nodes: usize) {
        if nodes > self.buckets.len() {
            let old = std::mem::replace(&mut self.buckets, vec![Vec::new(); nodes.next_power_of_two()]);
            for (node, position) in old.into_iter().flatten() {
                self.place(node, position);
            }
        }
    }

    fn place(&mut self, node: NodeId, position: u32) {
        let number = self.bucket_of(&node);
        let bucket = &mut self.buckets[number];
        // Most buckets have one node.
        bucket.reserve_exact(1);
        bucket.insert(bucket.partition_point(|(id, _)| *id < node), (node, position));
    }

    #[inline]
    fn bucket_of(&self, node: &NodeId) -> usize {
        foldhash::quality::FixedState::default().hash_one(node) as usize
            & self.buckets.len().saturating_sub(1)
    }
}

impl<'a> FromIterator<&'a NodeId> for NodePositions {
    fn from_iter<I: IntoIterator<Item = &'a NodeId>>(nodes: I) -> Self {
        let (mut positions, nodes) = (Self::default(), nodes.into_iter());
        positions.reserve(nodes.size_hint().0);
        for (node, position) in nodes.zip(0..) {
            positions.insert(node.clone(), position);
        }
        positions
    }
}

#[cfg(test)]
mod tests {
    use super::{NodeId, NodePositions};

    #[test]
    fn listed_nodes_are_found_and_others_are_not() {
        let id = |number: u32| NodeId::from(format!("node-{number}"));
        for count in [0, 1, 2, 1_000] {
            let nodes: Vec<_> = (0..count).map(id).collect();
            let mut grown = NodePositions::default();
            (0..count).for_each(|number| grown.insert(id(number), number));
            for positions in [nodes.iter().collect(), grown] {
                for number in 0..count + 100 {
                    assert_eq!(positions.get(&id(number)), (number < count).then_some(number));
                }
            }
        }
    }
}
