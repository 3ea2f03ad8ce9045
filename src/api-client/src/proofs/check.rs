//! Checks a proof and the leaves that follow it, as they arrive.

use blake3::hazmat::{ChainingValue, Mode, merge_subtrees_root};
use blake3::{Hash, OUT_LEN};

use super::range::{ProvenRange, Subtree, children};
use super::tree::{LeafHasher, hash_of};

/// The bytes are not those of the chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the content is damaged")]
pub struct Mismatch;

/// Checks the body of a response with a [`ProvenRange`].
#[derive(Debug)]
pub struct ProofCheck {
    range: ProvenRange,
    root: Hash,
    subtrees: Vec<Subtree>,
    /// One hash for each of the subtrees, as far as they have arrived.
    proof: Vec<u8>,
    /// The hashes of the leaves in the range. It is empty until the proof has been checked.
    expected: Vec<ChainingValue>,
    hasher: LeafHasher,
    /// The leaves of the range before this one are correct.
    next_leaf: u64,
}

impl ProofCheck {
    /// Expects a range of the chunk with this hash.
    pub fn new(range: ProvenRange, root: Hash) -> Self {
        Self {
            root,
            subtrees: range.proving_subtrees(),
            proof: Vec::new(),
            expected: Vec::new(),
            hasher: LeafHasher::new(range.shape, range.leaves.start),
            next_leaf: range.leaves.start,
            range,
        }
    }

    /// Takes the next bytes of the body, and returns those that are content. They are correct only up to [`Self::verified_until`].
    ///
    /// # Errors
    /// If the proof or a leaf is wrong, or the body is too long.
    pub fn accept<'b>(&mut self, mut bytes: &'b [u8]) -> Result<&'b [u8], Mismatch> {
        if self.expected.is_empty() {
            let missing = self.subtrees.len() * OUT_LEN - self.proof.len();
            let (hashes, content) = bytes.split_at(missing.min(bytes.len()));
            self.proof.extend_from_slice(hashes);
            if hashes.len() < missing {
                return Ok(content);
            }
            self.expected = self.proven_leaves().ok_or(Mismatch)?;
            bytes = content;
        }
        if bytes.len() as u64 > self.range.bytes().end - self.hasher.position() {
            return Err(Mismatch);
        }
        self.hasher.update(bytes, |leaf, hash| {
            let expected = self.expected.get((leaf - self.range.leaves.start) as usize);
            if leaf == self.next_leaf && expected == Some(&hash) {
                self.next_leaf += 1;
            }
        });
        let has_passed_a_wrong_leaf = self.hasher.position() >= self.range.shape.start_of(self.next_leaf + 1);
        if has_passed_a_wrong_leaf && !self.is_complete() {
            return Err(Mismatch);
        }
        Ok(bytes)
    }

    /// Returns the offset in the chunk up to which the content is correct.
    pub fn verified_until(&self) -> u64 {
        self.range.shape.start_of(self.next_leaf)
    }

    /// Returns true if all leaves have arrived, and are correct.
    pub const fn is_complete(&self) -> bool {
        self.next_leaf == self.range.leaves.end
    }

    /// Returns the hashes of the range's leaves, if the proof leads to the root.
    fn proven_leaves(&self) -> Option<Vec<ChainingValue>> {
        let (hashes, _) = self.proof.as_chunks::<OUT_LEN>();
        let listed = || self.subtrees.iter().zip(hashes);
        let mut unused = listed().peekable();
        let mut known = |subtree: &Subtree| {
            let (_, hash) = unused.next_if(|(next, _)| *next == subtree)?;
            Some(*hash)
        };
        let [left, right] = children(&self.range.shape.root());
        let left = hash_of(&left, &mut known)?;
        let right = hash_of(&right, &mut known)?;
        if merge_subtrees_root(&left, &right, Mode::Hash) != self.root {
            return None;
        }
        let in_range = listed().filter(|(subtree, _)| self.range.leaves.contains(&subtree.start));
        Some(in_range.map(|(_, hash)| *hash).collect())
    }
}
