//! Chunks that a node is expected to report in its inventory.

use zephyrfs_core::evidence::Listed;
use zephyrfs_core::id::{ChunkId, digest};
use zephyrfs_proto::inventory::part_of;

/// Maximum number of chunks in an inventory, and of expected chunks. If a node stores more, the next inventory checks
/// the others.
pub(super) const MAX_CHUNKS: usize = 8_000_000;

/// Returns the short digest that stands for a chunk. Its first byte is the chunk's part, so that a part is a range.
pub(super) fn key_of(chunk: &ChunkId) -> u64 {
    let mut bytes = digest(chunk).to_be_bytes();
    bytes[0] = part_of(chunk.as_str()).unwrap_or(bytes[0]);
    u64::from_be_bytes(bytes)
}

/// Returns the part in which a key lies.
pub(super) const fn part_of_key(key: u64) -> u8 {
    key.to_be_bytes()[0]
}

/// Chunks that were stored on a node when its inventory began, and which of them it has reported. Uses nine bytes per
/// chunk.
#[derive(Debug)]
pub(super) struct ExpectedChunks {
    /// Sorted digests of the chunk ids.
    digests: Vec<u64>,
    reported: Vec<bool>,
}

impl ExpectedChunks {
    /// Creates a list from the results of [`key_of`]. No chunk is reported yet.
    pub(super) fn new(mut digests: Vec<u64>) -> Self {
        digests.sort_unstable();
        digests.dedup();
        digests.shrink_to_fit();
        let reported = vec![false; digests.len()];
        Self { digests, reported }
    }

    /// Marks a chunk as reported.
    pub(super) fn mark_reported(&mut self, chunk: &ChunkId) {
        if let Ok(position) = self.digests.binary_search(&key_of(chunk)) {
            self.reported[position] = true;
        }
    }

    /// Marks all chunks of a part as reported, and returns their number.
    pub(super) fn mark_part_reported(&mut self, part: u8) -> usize {
        let start = self.digests.partition_point(|key| part_of_key(*key) < part);
        let end = self.digests.partition_point(|key| part_of_key(*key) <= part);
        self.reported[start..end].fill(true);
        end - start
    }

    /// Returns true if the node may have more chunks than are in the list.
    pub(super) const fn is_truncated(&self) -> bool {
        self.digests.len() >= MAX_CHUNKS
    }

    /// Returns the number of chunks that were reported, and of the others.
    pub(super) fn tally(&self) -> Listed {
        let found = self.reported.iter().filter(|reported| **reported).count() as u64;
        Listed {
            found,
            missing: self.reported.len() as u64 - found,
        }
    }

    /// Returns true if a chunk is in the list.
    pub(super) fn contains(&self, chunk: &ChunkId) -> bool {
        self.digests.binary_search(&key_of(chunk)).is_ok()
    }

    /// Returns true if all expected chunks were reported.
    pub(super) fn is_complete(&self) -> bool {
        self.reported.iter().all(|reported| *reported)
    }

    /// Returns true if a chunk was expected and not reported.
    pub(super) fn is_missing(&self, chunk: &ChunkId) -> bool {
        self.digests
            .binary_search(&key_of(chunk))
            .is_ok_and(|position| !self.reported[position])
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::id::ChunkId;

    use super::{ExpectedChunks, key_of};

    #[test]
    fn only_expected_chunks_can_be_missing() {
        let [a, b, later] = ["a", "b", "later"].map(ChunkId::from);
        let mut expected = ExpectedChunks::new(vec![key_of(&b), key_of(&a), key_of(&a)]);
        expected.mark_reported(&b);
        expected.mark_reported(&b);
        assert!(!expected.is_complete());
        assert_eq!(
            [&a, &b, &later].map(|chunk| expected.is_missing(chunk)),
            [true, false, false]
        );
        expected.mark_reported(&later);
        expected.mark_reported(&a);
        assert!(expected.is_complete() && !expected.is_missing(&a));
    }
}
