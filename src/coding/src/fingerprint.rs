//! Short fingerprints, which show that shards fit together without sending them.
//!
//! The code is linear, and treats all blocks alike. So if each holder adds up the same random groups of its blocks, the sums are the
//! shards of a small chunk again. Every byte is in one sum, and a fresh seed chooses the groups.

use blake3::{Hasher, OutputReader};
use itertools::Itertools as _;

use crate::codec::{CodingError, decode};
use crate::recovery::{Piece, false_pieces};
use crate::shard::BLOCK;

/// Number of sums. Two blocks with the same error cancel each other if they fall into the same one.
const SUMS: usize = 64;

/// Length of a fingerprint in bytes.
pub const FINGERPRINT: usize = SUMS * BLOCK;

/// Computes the fingerprint of a shard.
#[derive(Debug)]
pub struct Fingerprinter {
    /// One byte for each block chooses its sum.
    choices: OutputReader,
    sums: Vec<u8>,
}

impl Fingerprinter {
    /// Begins with an empty shard.
    pub fn new(seed: &[u8]) -> Self {
        Self {
            choices: Hasher::new_derive_key("zephyrfs shard fingerprint 1")
                .update(seed)
                .finalize_xof(),
            sums: vec![0; FINGERPRINT],
        }
    }

    /// Adds the next part of the shard. Its length must be a multiple of 64, like that of the shard.
    pub fn update(&mut self, part: &[u8]) {
        let (blocks, _) = part.as_chunks::<BLOCK>();
        let mut choices = vec![0; blocks.len()];
        self.choices.fill(&mut choices);
        let (sums, _) = self.sums.as_chunks_mut::<BLOCK>();
        for (block, choice) in blocks.iter().zip(choices) {
            for (sum, byte) in sums[usize::from(choice) % SUMS].iter_mut().zip(block) {
                *sum ^= byte;
            }
        }
    }

    /// Returns the fingerprint.
    pub fn finish(self) -> Vec<u8> {
        self.sums
    }
}

/// Returns false if the fingerprints for one seed show that a shard is false. That needs more of them than there are data shards.
///
/// # Errors
/// [`CodingError`].
pub fn are_consistent(fingerprints: &[Piece]) -> Result<bool, CodingError> {
    if fingerprints.iter().any(|piece| piece.bytes.len() != FINGERPRINT) {
        return Ok(false);
    }
    for data in fingerprints.iter().map(|piece| piece.shard.data()).unique() {
        let alike: Vec<_> = fingerprints
            .iter()
            .filter(|piece| piece.shard.data() == data)
            .cloned()
            .collect();
        let distinct = alike.iter().unique_by(|piece| piece.shard).take(data.into());
        let set: Vec<_> = distinct
            .map(|piece| (piece.shard, piece.bytes.as_slice()))
            .collect();
        if set.len() == usize::from(data) && !false_pieces(&decode(&set, FINGERPRINT)?, &alike)?.is_empty() {
            return Ok(false);
        }
    }
    Ok(true)
}
