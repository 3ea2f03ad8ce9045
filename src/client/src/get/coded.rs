//! Gets one chunk from the nodes with its shards.

use std::collections::BTreeMap;

use tokio::time::Instant;
use zephyrfs_api_client::shards::{BoundedBody, ShardPart, assemble};
use zephyrfs_api_client::{ClientError, NodeError};
use zephyrfs_coding::{Shard, strength};

use super::fetch::Failures;
use super::layout::StoredChunk;
use super::reader::Reader;
use crate::transfer::node_list::{ListedNode, NodeList};

/// The shards of a chunk, by the id of their node.
pub(crate) type Shards = BTreeMap<String, Shard>;

/// Reads the two lists of a lookup. A node with a shard of a later format can still send the whole chunk.
pub(crate) fn shards_by_node(nodes: &[String], names: &[String]) -> Shards {
    let named = nodes.iter().zip(names);
    named
        .filter_map(|(node, name)| Some((node.clone(), name.parse().ok()?)))
        .collect()
}

impl StoredChunk {
    /// Returns the bytes that count against the limits while the chunk is fetched. Shards and their result are in memory together.
    pub(crate) fn memory_to_fetch(&self) -> u64 {
        self.size
            .saturating_mul(if self.shards.is_empty() { 1 } else { 2 })
    }
}

/// The reason why a node has not delivered its shard.
enum ShardFault {
    NoTicket(ClientError),
    Refused(NodeError),
    Broken(NodeError),
}

impl Reader {
    /// Returns the verified bytes of a chunk as they were stored; `None` if its shards do not yield them.
    pub(crate) async fn fetch_shards(
        &self,
        chunk: &StoredChunk,
        (nodes, shards): (&NodeList, &Shards),
        failures: &mut Failures,
    ) -> Result<Option<Vec<u8>>, ClientError> {
        let (holders, shards): (Vec<_>, Vec<_>) = self
            .rank_shards(chunk, (nodes, shards), failures)
            .into_iter()
            .unzip();
        if strength(shards.iter().copied().map(Some)) == 0 {
            return Ok(None);
        }
        let _turn = self.transfer.window.turn_to_decode(chunk.stored_size).await;
        let open = |at: usize| {
            let node: &ListedNode = holders[at];
            let shard: Shard = shards[at];
            let length = shard.length(chunk.stored_size);
            let mut load = self.transfer.files.speeds.request(&node.id, length);
            async move {
                let client = self.client_for(node, chunk).await.map_err(ShardFault::NoTicket)?;
                let opening = client.get_shard(
                    &node.address,
                    (&chunk.id, chunk.stored_size),
                    shard,
                    ShardPart::Bytes,
                );
                let mut download = opening.await.map_err(ShardFault::Refused)?;
                load.begin(length);
                Ok(async move {
                    let mut body = BoundedBody::new(length);
                    while let Some(part) = download.next().await.map_err(ShardFault::Broken)?
                        && body.add(&part)
                    {
                        load.add(part.len() as u64);
                        let limit = &self.transfer.files.speeds.limit;
                        limit.pace_download(chunk.stored_size, part.len()).await;
                    }
                    Ok(body.finish())
                })
            }
        };
        let began = Instant::now();
        let suspects = &self.transfer.suspects;
        let assembly = assemble((chunk.hash, chunk.stored_size), &shards, open).await?;
        if let Some(visitor) = self.transfer.visitor()
            && assembly.content.is_some()
        {
            visitor.begin();
        }
        for at in assembly.silent {
            suspects.blame_if_silent(&holders[at].id, began);
        }
        for at in &assembly.delivered {
            let node = holders[*at];
            if assembly.refuted.contains(at) {
                suspects.blame(&node.id, format!("{}: the shard is false", node.address));
            } else if assembly.content.is_some() {
                suspects.clear(&node.id);
            }
        }
        if assembly.content.is_none() && strength(assembly.delivered.iter().map(|at| Some(shards[*at]))) > 0 {
            for node in assembly.delivered.iter().map(|at| holders[*at]) {
                let reason = format!("{}: its shard or another one is false", node.address);
                failures.reasons.insert(node.id.clone(), reason);
            }
        }
        for (at, fault) in assembly.failed {
            let node = holders[at];
            match fault {
                ShardFault::NoTicket(error) if assembly.content.is_none() => return Err(error),
                ShardFault::NoTicket(error) => {
                    tracing::debug!(%error, node_id = node.id, "A shard was read from another node")
                }
                ShardFault::Refused(error) => self.note_refusal(node, &error, failures),
                ShardFault::Broken(error) => {
                    failures
                        .reasons
                        .insert(node.id.clone(), self.blame_for_break(node, &error));
                }
            }
        }
        Ok(assembly.content)
    }

    /// Returns the nodes to ask for their shards, the most promising first. Data shards need no decoding.
    fn rank_shards<'n>(
        &self,
        chunk: &StoredChunk,
        (nodes, shards): (&'n NodeList, &Shards),
        failures: &mut Failures,
    ) -> Vec<(&'n ListedNode, Shard)> {
        let listed = shards
            .iter()
            .filter_map(|(id, shard)| Some((nodes.find(id)?, *shard)));
        let holders: Vec<_> = listed.filter(|(node, _)| self.may_ask(node, failures)).collect();
        let ids = holders.iter().map(|(node, _)| node.id.as_str());
        let length = holders
            .first()
            .map_or(0, |(_, shard)| shard.length(chunk.stored_size));
        let prospects = self.transfer.files.speeds.compare(ids, length);
        let mut ranked: Vec<_> = holders.into_iter().zip(prospects).collect();
        ranked.sort_by_cached_key(|((node, shard), prospect)| {
            let has_failed = self.transfer.suspects.failure(&node.id).is_some();
            (
                has_failed,
                !node.is_active,
                prospect.is_much_slower,
                node.is_relayed,
                node.distance,
                !node.is_neighbour,
                shard.is_parity(),
                prospect.wait,
            )
        });
        ranked.into_iter().map(|(holder, _)| holder).collect()
    }
}
