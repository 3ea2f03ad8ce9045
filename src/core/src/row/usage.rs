//! Usage of each node: the number and size of its stored copies of referenced chunks.
//!
//! It is updated with every change, so a decision can see that a node is empty without a scan of all chunks.

use serde::{Deserialize, Serialize};

use super::{ChunkRow, CopyState};
use crate::id::NodeId;
use crate::units::ByteSize;

/// Stored copies of referenced chunks on one node. Copies that are in transit or being deleted do not count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Number of copies.
    pub copies: u64,
    /// Total size of the copies.
    pub bytes: ByteSize,
}

impl Usage {
    /// Returns the sum of two usages.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            copies: self.copies.saturating_add(other.copies),
            bytes: self.bytes.plus(other.bytes),
        }
    }

    /// Adds a copy.
    pub fn add(&mut self, size: ByteSize) {
        self.copies += 1;
        self.bytes = self.bytes.plus(size);
    }

    /// Removes a copy.
    pub fn remove(&mut self, size: ByteSize) {
        debug_assert!(self.copies > 0, "number of copies would become negative");
        self.copies = self.copies.saturating_sub(1);
        self.bytes = self.bytes.minus(size);
    }

    /// Returns true if the node has no such copy.
    pub const fn is_empty(&self) -> bool {
        self.copies == 0
    }
}

/// Returns the nodes whose usage includes a chunk.
pub fn users(chunk: &ChunkRow) -> impl Iterator<Item = &NodeId> {
    uses(chunk).map(|(node, _)| node)
}

/// Like [`users`], with the size of each node's copy.
pub fn uses(chunk: &ChunkRow) -> impl Iterator<Item = (&NodeId, ByteSize)> {
    let counted = chunk
        .replicas
        .iter()
        .filter(|replica| replica.state == CopyState::Stored && chunk.is_referenced());
    counted.map(|replica| (&replica.node, replica.form.size(chunk.size)))
}
