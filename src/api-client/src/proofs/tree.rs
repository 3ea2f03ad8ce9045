//! The hashes of a chunk's leaves, from which a node makes proofs.

use blake3::Hasher;
use blake3::hazmat::{ChainingValue, HasherExt as _, Mode, merge_subtrees_non_root};

use super::range::{ProvenRange, Shape, Subtree, children};

/// Hashes consecutive leaves as their bytes arrive.
#[derive(Debug)]
pub(super) struct LeafHasher {
    shape: Shape,
    /// Offset of the next byte in the chunk.
    position: u64,
    /// Has the current leaf so far. Boxed, because it has two kilobytes.
    hasher: Box<Hasher>,
}

impl LeafHasher {
    pub(super) fn new(shape: Shape, first_leaf: u64) -> Self {
        Self {
            shape,
            position: shape.start_of(first_leaf),
            hasher: Box::default(),
        }
    }

    pub(super) const fn position(&self) -> u64 {
        self.position
    }

    /// Calls `on_leaf` with the number and the hash of each leaf that these bytes complete. Ignores bytes beyond the chunk.
    pub(super) fn update(&mut self, mut bytes: &[u8], mut on_leaf: impl FnMut(u64, ChainingValue)) {
        while !bytes.is_empty() && self.position < self.shape.size {
            let leaf = self.position / self.shape.leaf;
            if self.position == self.shape.start_of(leaf) {
                // `reset` would keep the previous offset.
                *self.hasher = Hasher::new();
                self.hasher.set_input_offset(self.position);
            }
            let end = self.shape.start_of(leaf + 1);
            let (taken, rest) = bytes.split_at((end - self.position).min(bytes.len() as u64) as usize);
            self.hasher.update(taken);
            self.position += taken.len() as u64;
            if self.position == end {
                on_leaf(leaf, self.hasher.finalize_non_root());
            }
            bytes = rest;
        }
    }
}

/// Computes the hash of a subtree that is not the root. `known` must return the hash of each leaf that it is asked for, and may
/// return those of larger subtrees. It is asked from left to right.
pub(super) fn hash_of(
    subtree: &Subtree,
    known: &mut impl FnMut(&Subtree) -> Option<ChainingValue>,
) -> Option<ChainingValue> {
    let found = known(subtree);
    if found.is_some() || subtree.end - subtree.start == 1 {
        return found;
    }
    let [left, right] = children(subtree);
    let left = hash_of(&left, known)?;
    let right = hash_of(&right, known)?;
    Some(merge_subtrees_non_root(&left, &right, Mode::Hash))
}

/// Makes the [`Tree`] of a chunk from its content.
#[derive(Debug)]
pub struct TreeBuilder {
    hasher: LeafHasher,
    tree: Tree,
}

impl TreeBuilder {
    /// Begins a chunk of this size.
    pub fn new(size: u64) -> Self {
        let shape = Shape::of(size);
        let leaves = Vec::with_capacity(shape.root().end as usize);
        Self {
            hasher: LeafHasher::new(shape, 0),
            tree: Tree { shape, leaves },
        }
    }

    /// Adds the next bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        self.hasher.update(bytes, |_, hash| self.tree.leaves.push(hash));
    }

    /// Returns the tree. The caller has checked that the content is that of the chunk.
    pub fn finish(self) -> Tree {
        self.tree
    }
}

/// The hashes of all leaves of a chunk.
#[derive(Debug)]
pub struct Tree {
    shape: Shape,
    leaves: Vec<ChainingValue>,
}

impl Tree {
    /// Returns the bytes of memory that the hashes take.
    pub fn memory(&self) -> usize {
        size_of_val(self.leaves.as_slice())
    }

    /// Returns the proof of a range; `None` if that is for a chunk of another size.
    pub fn proof(&self, range: &ProvenRange) -> Option<Vec<u8>> {
        if range.shape != self.shape {
            return None;
        }
        let mut of_leaf = |subtree: &Subtree| {
            let is_leaf = subtree.end - subtree.start == 1;
            self.leaves
                .get(subtree.start as usize)
                .copied()
                .filter(|_| is_leaf)
        };
        let mut proof = Vec::new();
        for subtree in range.proving_subtrees() {
            proof.extend(hash_of(&subtree, &mut of_leaf)?);
        }
        Some(proof)
    }
}
