//! Chooses where a chunk is read from.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use rand::seq::SliceRandom as _;
use zephyrfs_api_client::ClientError;
use zephyrfs_coding::Shard;
use zephyrfs_proto::coordinator::ChunkDetails;

use super::coded::{Shards, add_shard, shards_by_node};
use super::layout::StoredChunk;
use super::reader::Reader;
use crate::transfer::node_list::{ListedNode, NodeList};

/// Maximum number of nodes that are asked for a chunk although the coordinator does not list them.
const MAX_UNLISTED: usize = 64;

/// The nodes to ask for a whole copy, the most promising first.
pub(super) type Candidates<'n> = VecDeque<&'n ListedNode>;

/// The nodes that the coordinator lists for a chunk.
pub(super) struct Sources {
    pub(super) holders: Vec<String>,
    /// The holders that have only shards.
    pub(super) shards: Shards,
}

impl Sources {
    pub(super) fn of(chunk: &StoredChunk) -> Self {
        Self {
            holders: chunk.holders.clone(),
            shards: chunk.shards.clone(),
        }
    }

    /// Returns the listed shards together with those that nodes have `named`; `None` if another try would bring nothing new.
    pub(super) fn shards_left_to_try(
        &self,
        were_tried: bool,
        named: &BTreeMap<String, Shard>,
    ) -> Option<Shards> {
        let mut shards = self.shards.clone();
        let mut has_untried = !were_tried && !shards.is_empty();
        for (node, shard) in named {
            has_untried |= add_shard(&mut shards, node, *shard);
        }
        has_untried.then_some(shards)
    }
}

impl Reader {
    /// Returns the nodes to choose from. For a retry, they and the sources of the chunk are looked up again.
    pub(super) async fn locate(
        &self,
        chunk: &StoredChunk,
        Sources { holders, shards }: &mut Sources,
        is_retry: bool,
    ) -> Result<Arc<NodeList>, ClientError> {
        let transfer = &self.transfer;
        if !is_retry && let Some(nodes) = transfer.kept_nodes(holders) {
            return Ok(nodes);
        }
        if transfer.is_public() {
            let (nodes, current) = transfer.public_holders(&chunk.file_id, &chunk.id).await?;
            *shards = shards_by_node(&current.stored_at_nodes, &current.shards);
            *holders = current.stored_at_nodes;
            return Ok(nodes);
        }
        if !is_retry {
            return transfer.nodes().await;
        }
        let nodes = transfer.current_nodes().await?;
        if let Some(current) = self.current_holders(chunk).await? {
            *shards = shards_by_node(&current.stored_at_nodes, &current.shards);
            *holders = current.stored_at_nodes;
        }
        Ok(nodes)
    }

    /// Returns `None` if the coordinator does not tell. The nodes may have the chunk nevertheless.
    async fn current_holders(&self, chunk: &StoredChunk) -> Result<Option<ChunkDetails>, ClientError> {
        // The chunk is unknown if its file was just deleted or replaced.
        match self.transfer.api.chunk(&chunk.id).optional().await {
            // It is shown under a file of someone else.
            Err(error) if error.is_forbidden() => Ok(None),
            found => Ok(found?),
        }
    }

    /// Decides which copy is read: returns the nodes to ask, the most promising first. Equal ones are in random order.
    ///
    /// Unlisted nodes may have copies that do not count, for example on a read-only disk or after a drain.
    pub(super) fn rank_copies<'n>(
        &self,
        nodes: &'n NodeList,
        Sources { holders, shards }: &Sources,
        chunk: &StoredChunk,
        with_unlisted: bool,
        wants_little: bool,
    ) -> Candidates<'n> {
        let mut candidates: Vec<&ListedNode> = holders.iter().filter_map(|id| nodes.find(id)).collect();
        if with_unlisted {
            candidates.extend(nodes.all().filter(|node| !holders.contains(&node.id)));
        }
        self.transfer.files.random.draw(|rng| candidates.shuffle(rng));
        let ids = candidates.iter().map(|node| node.id.as_str());
        let prospects = self.transfer.files.speeds.compare(ids, chunk.stored_size);
        let mut ranked: Vec<_> = candidates.into_iter().zip(prospects).collect();
        ranked.sort_by_cached_key(|(node, prospect)| {
            let is_unlisted = !holders.contains(&node.id);
            let has_failed = self.transfer.suspects.failure(&node.id).is_some();
            // A node reads the whole chunk for its first range, so all short ranges of a chunk go to the same one.
            let affinity = wants_little
                .then(|| *blake3::keyed_hash(chunk.hash.as_bytes(), node.id.as_bytes()).as_bytes());
            (
                is_unlisted,
                has_failed,
                !node.is_active,
                prospect.is_much_slower,
                node.is_relayed,
                node.distance,
                !node.is_neighbour,
                affinity,
                prospect.wait,
            )
        });
        ranked.truncate(holders.len() + MAX_UNLISTED);
        ranked.retain(|(node, _)| !shards.contains_key(&node.id));
        ranked.into_iter().map(|(node, _)| node).collect()
    }

    /// Returns true if the shards are tried before the whole copies, and not only after those have failed.
    pub(super) fn prefers_shards(&self, sources: &Sources, candidates: &Candidates<'_>) -> bool {
        !sources.shards.is_empty() && !candidates.iter().any(|node| self.is_dependable(node, sources))
    }

    /// Returns true for an active holder that has not failed.
    pub(super) fn is_dependable(&self, node: &ListedNode, sources: &Sources) -> bool {
        node.is_active
            && sources.holders.contains(&node.id)
            && self.transfer.suspects.failure(&node.id).is_none()
    }
}
