//! The number and size of the copies of a healthy chunk.

use std::fmt;

use crate::row::Shard;
use crate::units::ByteSize;

/// The copies of a healthy chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Layout {
    /// Number of nodes that must fail to make the chunk unreadable.
    pub strength: usize,
    /// Number of data shards; 1 for whole copies.
    pub data: u8,
}

impl Layout {
    /// Returns the layout with this strength and number of data shards.
    pub const fn new(strength: usize, data: u8) -> Self {
        Self { strength, data }
    }

    /// Returns true unless the copies are whole.
    pub const fn is_coded(self) -> bool {
        self.data > 1
    }

    /// Returns the number of copies, and so of nodes.
    pub const fn nodes(self) -> usize {
        (self.strength + self.data as usize).saturating_sub(1)
    }

    /// Returns the size of one copy of a chunk.
    pub fn copy_size(self, chunk: ByteSize) -> ByteSize {
        if self.is_coded() {
            Shard::size(self.data, chunk)
        } else {
            chunk
        }
    }

    /// Returns the size of all copies of a chunk.
    pub fn space(self, chunk: ByteSize) -> ByteSize {
        ByteSize::new(self.copy_size(chunk).get().saturating_mul(self.nodes() as u64))
    }

    /// Returns about how many bytes the nodes exchange to give a healthy chunk the layout `to`, including the verifications.
    pub fn traffic_to(self, to: Self, chunk: ByteSize) -> ByteSize {
        let chunks = |count: usize| ByteSize::new(chunk.get().saturating_mul(count as u64));
        let further = chunks(to.strength.saturating_sub(self.strength));
        if self.data == to.data {
            return further;
        }
        // Each whole copy is assembled once, and read once.
        let back = if self.is_coded() {
            chunks(2 * to.strength)
        } else {
            further
        };
        let forth = if to.is_coded() {
            chunks(usize::from(to.data) - 1).plus(to.space(chunk))
        } else {
            ByteSize::ZERO
        };
        back.plus(forth)
    }
}

impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}+{}", self.data, self.strength.saturating_sub(1))
    }
}
