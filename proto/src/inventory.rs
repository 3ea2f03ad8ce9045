//! Digests with which a node and a coordinator find the parts of an inventory on which they agree.

/// Number of parts. The first byte of a chunk's id is the number of its part.
pub const PARTS: usize = 256;

/// Returns the part of a chunk; `None` if its id is not a hash in 64 lowercase hex digits.
pub fn part_of(chunk_id: &str) -> Option<u8> {
    number_of(chunk_id).map(|number| number.to_be_bytes()[0])
}

/// Returns the first half of a hash.
fn number_of(chunk_id: &str) -> Option<u128> {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    if chunk_id.len() != 64 || !chunk_id.bytes().all(is_digit) {
        return None;
    }
    u128::from_str_radix(&chunk_id[..32], 16).ok()
}

/// Digest of the chunks of one part, in any order. Ids are hashes already, so a sum is enough.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartDigest(Option<u128>);

impl PartDigest {
    /// A part without chunks.
    pub const EMPTY: Self = Self(Some(0));
    /// A part that must be listed. It matches no digest.
    pub const UNKNOWN: Self = Self(None);

    /// Adds a chunk. The digest becomes unknown unless the id is the hash.
    pub fn add(&mut self, chunk_id: &str, hash: &str, size: u64) {
        let number = number_of(chunk_id).filter(|_| chunk_id == hash);
        // An odd factor loses no bit of the id.
        let factor = u128::from(size) * 2 + 1;
        self.0 = self
            .0
            .zip(number)
            .map(|(sum, number)| sum.wrapping_add(number.wrapping_mul(factor)));
    }

    /// Adds a shard. If a node has a whole copy beside it, add that too.
    pub fn add_shard(&mut self, chunk_id: &str, shard: &str) {
        // It stands in for a size that no chunk has.
        let name = shard
            .bytes()
            .take(7)
            .fold(0, |number, byte| number << 8 | u64::from(byte));
        self.add(chunk_id, chunk_id, 1 << 63 | name);
    }

    /// Adds the total length of a chunk's shards, to a digest for `InventoryAnswer.shard_digests`.
    pub fn add_shard_bytes(&mut self, chunk_id: &str, bytes: u64) {
        self.add(chunk_id, chunk_id, bytes);
    }

    /// Returns the bytes for `InventoryAnswer.digests`.
    pub fn to_bytes(self) -> Vec<u8> {
        self.0.map(|sum| sum.to_be_bytes().to_vec()).unwrap_or_default()
    }

    /// Returns true if these bytes describe the same chunks.
    pub fn matches(self, bytes: &[u8]) -> bool {
        self.0.is_some_and(|sum| sum.to_be_bytes() == bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::{PartDigest, part_of};

    fn digest(chunks: &[(&str, u64)]) -> PartDigest {
        let mut digest = PartDigest::EMPTY;
        for (pair, size) in chunks {
            let id = pair.repeat(32);
            digest.add(&id, &id, *size);
        }
        digest
    }

    #[test]
    fn digest_depends_on_ids_and_sizes_but_not_on_their_order() {
        let bytes = digest(&[("a1", 1), ("01", 2)]).to_bytes();
        assert_eq!(
            bytes,
            0xe9e9_e9e9_e9e9_e9e9_e9e9_e9e9_e9e9_e9e8_u128.to_be_bytes()
        );
        assert!(digest(&[("01", 2), ("a1", 1)]).matches(&bytes));
        assert!(!digest(&[("a1", 2), ("01", 1)]).matches(&bytes));
        assert!(!digest(&[("a1", 1)]).matches(&bytes));
    }

    #[test]
    fn only_chunks_whose_id_is_their_hash_can_be_compared() {
        assert_eq!(part_of(&"a1".repeat(32)), Some(0xa1));
        for id in ["A1".repeat(32), "a1".repeat(31), "+1".repeat(32), "é".repeat(32)] {
            assert_eq!(part_of(&id), None, "{id}");
        }
        let mut other_content = digest(&[("a1", 1)]);
        other_content.add(&"a2".repeat(32), "other", 1);
        assert!(!other_content.matches(&other_content.to_bytes()));
    }
}
