//! The leaves of a chunk, and the subtrees whose hashes prove some of them.

use std::fmt;
use std::ops::Range;

/// Header with a [`ProvenRange`]. A node repeats it in its response if it sends that range instead of the whole chunk.
pub const PROVEN_RANGE: &str = "proven-range";

/// BLAKE3 reaches its full speed at this size, and the hashes of such leaves take 0.2 % of the content.
const MIN_LEAF: u64 = 16 << 10;

/// Larger chunks have larger leaves, so that no tree or proof needs more than about 128 KiB.
const MAX_LEAVES: u64 = 4_096;

/// A range of leaves that is a subtree.
pub(super) type Subtree = Range<u64>;

/// The division of a chunk into leaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Shape {
    pub(super) size: u64,
    /// Bytes of each leaf but the last. It is a power of two.
    pub(super) leaf: u64,
}

impl Shape {
    pub(super) fn of(size: u64) -> Self {
        let leaf = size.div_ceil(MAX_LEAVES).next_power_of_two().max(MIN_LEAF);
        Self { size, leaf }
    }

    pub(super) const fn root(self) -> Subtree {
        0..self.size.div_ceil(self.leaf)
    }

    /// Returns the offset at which a leaf begins. That of the leaf after the last is the size.
    pub(super) fn start_of(self, leaf: u64) -> u64 {
        leaf.saturating_mul(self.leaf).min(self.size)
    }
}

/// Returns the children of a subtree with at least two leaves. As in BLAKE3, the left one is complete.
pub(super) const fn children(subtree: &Subtree) -> [Subtree; 2] {
    let middle = subtree.start + (subtree.end - subtree.start).next_power_of_two() / 2;
    [subtree.start..middle, middle..subtree.end]
}

/// Whole leaves of a chunk that has at least two.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProvenRange {
    pub(super) shape: Shape,
    pub(super) leaves: Range<u64>,
}

impl ProvenRange {
    /// Returns the leaves that contain these bytes of a chunk; `None` if it does not have them, or has only one leaf.
    pub fn around(bytes: Range<u64>, chunk_size: u64) -> Option<Self> {
        let shape = Shape::of(chunk_size);
        if bytes.is_empty() || bytes.end > chunk_size || chunk_size <= shape.leaf {
            return None;
        }
        let leaves = bytes.start / shape.leaf..bytes.end.div_ceil(shape.leaf);
        Some(Self { shape, leaves })
    }

    /// Reads the value of the header: the first byte, the last byte and the size of the chunk, as in `0-16383/100000`.
    pub fn parse(text: &str) -> Option<Self> {
        let (bytes, size) = text.split_once('/')?;
        let (first, last) = bytes.split_once('-')?;
        let end = last.parse::<u64>().ok()?.checked_add(1)?;
        Self::around(first.parse().ok()?..end, size.parse().ok()?)
    }

    /// Returns the size of the whole chunk.
    pub const fn chunk_size(&self) -> u64 {
        self.shape.size
    }

    /// Returns the bytes of the leaves.
    pub fn bytes(&self) -> Range<u64> {
        self.shape.start_of(self.leaves.start)..self.shape.start_of(self.leaves.end)
    }

    /// Returns the subtrees whose hashes form the proof, from left to right: each leaf of the range, and the largest subtrees
    /// outside it.
    pub(super) fn proving_subtrees(&self) -> Vec<Subtree> {
        let mut found = Vec::new();
        let mut unvisited = vec![self.shape.root()];
        while let Some(subtree) = unvisited.pop() {
            let is_outside = subtree.end <= self.leaves.start || self.leaves.end <= subtree.start;
            if is_outside || subtree.end - subtree.start == 1 {
                found.push(subtree);
            } else {
                let [left, right] = children(&subtree);
                unvisited.extend([right, left]);
            }
        }
        found
    }
}

impl fmt::Display for ProvenRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Range { start, end } = self.bytes();
        write!(f, "{start}-{}/{}", end - 1, self.shape.size)
    }
}
