//! The digests and sizes that the coordinator expects of a node's files.

use zephyrfs_core::command::HeldChunk;
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::row::{ChunkRow, CopyState, Form, Shard, ShardSet};
use zephyrfs_proto::inventory::{PARTS, PartDigest};

use super::expected::{key_of, part_of_key};

/// The digests of a node's stored copies, by part.
pub(super) struct Digests {
    /// Of the names of all files, and the sizes of whole copies.
    pub(super) parts: Vec<PartDigest>,
    /// Of the lengths of shards. They are separate, so that a node that sends no lengths still finds its parts equal.
    shard_bytes: Vec<PartDigest>,
}

impl Digests {
    pub(super) fn new() -> Self {
        Self {
            parts: vec![PartDigest::EMPTY; PARTS],
            shard_bytes: vec![PartDigest::EMPTY; PARTS],
        }
    }

    /// Adds a node's copy. Its part must be listed if a report of the copy could change a row.
    pub(super) fn add(&mut self, node: &NodeId, id: &ChunkId, row: &ChunkRow) {
        let number = usize::from(part_of_key(key_of(&id.public())));
        let part = &mut self.parts[number];
        if id.is_previous() || !row.other_sizes.is_empty() {
            *part = PartDigest::UNKNOWN;
        } else if row.state_on(node) == Some(CopyState::Stored) {
            let form = row.form_on(node).without_task();
            if form.shard().is_none() {
                part.add(id.as_str(), row.hash.as_str(), row.size.get());
            }
            let shards = all_shards(form, row.further_on(node));
            for shard in shards.iter() {
                part.add_shard(id.as_str(), &shard.to_string());
            }
            if !shards.is_empty() {
                self.shard_bytes[number].add_shard_bytes(id.as_str(), length_of(shards, row));
            }
        }
    }

    /// Returns the bytes for `InventoryAnswer.shard_digests`.
    pub(super) fn of_shards(&self) -> Vec<Vec<u8>> {
        if self.shard_bytes.iter().all(|digest| *digest == PartDigest::EMPTY) {
            return Vec::new();
        }
        let to_bytes = |digest: &PartDigest| {
            if *digest == PartDigest::EMPTY {
                Vec::new()
            } else {
                digest.to_bytes()
            }
        };
        self.shard_bytes.iter().map(to_bytes).collect()
    }
}

/// Returns true if a node's files of a chunk do not fit its size. `shard_bytes` is the reported length of the shards.
pub(super) fn is_wrong(held: &HeldChunk, shard_bytes: Option<i64>, row: &ChunkRow) -> bool {
    let expected = length_of(all_shards(held.form, held.further), row);
    held.size != row.size || shard_bytes.is_some_and(|bytes| u64::try_from(bytes) != Ok(expected))
}

fn all_shards(form: Form, further: ShardSet) -> ShardSet {
    form.named_shard()
        .map_or(ShardSet::EMPTY, |shard| further.with(shard))
}

fn length_of(shards: ShardSet, row: &ChunkRow) -> u64 {
    let lengths = shards.iter().map(|shard| Shard::size(shard.data, row.size).get());
    lengths.fold(0, u64::saturating_add)
}
