//! Ids of chunks: the BLAKE3 hash of their content, so that every copy can be checked at any time.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use blake3::Hash;

/// Id of a chunk.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct ChunkId(Hash);

/// Error for another id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the id of a chunk must be the BLAKE3 hash of its content, as 64 lowercase hex digits")]
pub(crate) struct InvalidId;

impl ChunkId {
    /// Returns the number of the directory that the chunk is in.
    pub(crate) fn prefix(&self) -> u8 {
        self.0.as_bytes()[0]
    }

    /// Returns the first two bytes as a number. It is evenly distributed.
    pub(crate) fn position(&self) -> u16 {
        let [first, second, ..] = *self.0.as_bytes();
        u16::from_be_bytes([first, second])
    }

    pub(crate) const fn hash(&self) -> Hash {
        self.0
    }

    /// Returns true if content with this hash belongs to the id.
    pub(crate) fn is_hash(&self, hash: &Hash) -> bool {
        self.0 == *hash
    }
}

impl Ord for ChunkId {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.as_bytes().cmp(other.0.as_bytes())
    }
}

impl PartialOrd for ChunkId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl FromStr for ChunkId {
    type Err = InvalidId;

    fn from_str(text: &str) -> Result<Self, InvalidId> {
        if text.bytes().any(|byte| byte.is_ascii_uppercase()) {
            return Err(InvalidId);
        }
        Hash::from_hex(text).map(Self).map_err(|_| InvalidId)
    }
}

impl fmt::Display for ChunkId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for ChunkId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::{ChunkId, InvalidId};

    #[test]
    fn only_lowercase_hashes_are_ids() {
        let hash = blake3::hash(b"x");
        let id: ChunkId = hash.to_string().parse().unwrap();
        assert!(id.is_hash(&hash) && id.to_string() == hash.to_string());
        for text in [
            "",
            "a",
            "../../etc/passwd",
            &hash.to_string().to_uppercase(),
            &format!("{hash}0"),
        ] {
            assert_eq!(text.parse::<ChunkId>(), Err(InvalidId), "{text}");
        }
    }
}
