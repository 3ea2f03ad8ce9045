//! Strength: the number of nodes that must fail to make a chunk unreadable. Every rule about a chunk's safety uses this measure.

use super::{ChunkCopy, ChunkRow, CopyState};
use crate::id::NodeId;

impl ChunkRow {
    /// Returns the strength of the copies that match `filter`. It sees each copy once, in their order.
    pub fn strength(&self, mut filter: impl FnMut(&ChunkCopy) -> bool) -> usize {
        self.replicas.iter().filter(|copy| filter(copy)).count()
    }

    /// Returns the strength of the copies on these nodes.
    pub fn strength_on(&self, nodes: &[NodeId]) -> usize {
        self.strength(|copy| nodes.contains(&copy.node))
    }

    /// Returns the strength of the stored copies, whatever the state of their nodes.
    pub fn stored_strength(&self) -> usize {
        self.strength(|copy| copy.state == CopyState::Stored)
    }
}
