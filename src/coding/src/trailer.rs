//! The end of a shard's file. With it, a node can find damage by itself, as it can with the hash of a whole chunk.

use blake3::{Hash, Hasher};

use crate::shard::Shard;

/// What follows the bytes of a shard in its file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Trailer {
    /// Size of the whole chunk.
    pub chunk_size: u64,
    /// It shows that the file is as it was written, but not that the shard belongs to the chunk.
    pub checksum: Hash,
}

impl Trailer {
    /// Length in bytes.
    pub const LENGTH: usize = 40;

    /// Returns the trailer for the bytes of a shard.
    pub fn of(chunk: Hash, chunk_size: u64, shard: Shard, bytes: &[u8]) -> Self {
        let checksum = Self::checksum(chunk, chunk_size, shard, blake3::hash(bytes));
        Self { chunk_size, checksum }
    }

    /// Returns the checksum for a shard whose bytes have this hash. It covers the name too, so a renamed file is damaged.
    pub fn checksum(chunk: Hash, chunk_size: u64, shard: Shard, of_bytes: Hash) -> Hash {
        Hasher::new_derive_key("zephyrfs shard file 1")
            .update(chunk.as_bytes())
            .update(&[shard.data(), shard.index()])
            .update(&chunk_size.to_le_bytes())
            .update(of_bytes.as_bytes())
            .finalize()
    }

    /// Reads the end of a file.
    pub fn from_bytes(bytes: &[u8; Self::LENGTH]) -> Self {
        Self {
            chunk_size: u64::from_le_bytes(std::array::from_fn(|at| bytes[at])),
            checksum: Hash::from_bytes(std::array::from_fn(|at| bytes[8 + at])),
        }
    }

    /// Returns the end of a file.
    pub fn to_bytes(self) -> Vec<u8> {
        [&self.chunk_size.to_le_bytes()[..], self.checksum.as_bytes()].concat()
    }
}
