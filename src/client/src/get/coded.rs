//! Gets one chunk from the nodes with its shards.

use std::collections::BTreeMap;

use tokio::time::Instant;
use zephyrfs_api_client::shards::{BoundedBody, READER_DELAY, ShardOffer, ShardPart, assemble};
use zephyrfs_api_client::{ClientError, NodeError};
use zephyrfs_coding::{Shard, strength};

use super::failures::Failures;
use super::layout::StoredChunk;
use super::reader::Reader;
use crate::transfer::node_list::{ListedNode, NodeList};

/// The shards of a chunk, by the id of their node. Each node has at least one, and the one that counts is first.
pub(crate) type Shards = BTreeMap<String, Vec<Shard>>;

/// Reads the two lists of a lookup. A node with a shard of a later format can still send the whole chunk.
pub(crate) fn shards_by_node(nodes: &[String], names: &[String]) -> Shards {
    let mut shards = Shards::new();
    for (node, names) in nodes.iter().zip(names) {
        for shard in names.split(',').filter_map(|name| name.parse().ok()) {
            add_shard(&mut shards, node, shard);
        }
    }
    shards
}

/// Adds a node's shard. Returns false if it was known.
pub(crate) fn add_shard(shards: &mut Shards, node: &str, shard: Shard) -> bool {
    let known = shards.entry(node.to_owned()).or_default();
    let is_new = !known.contains(&shard);
    known.extend(is_new.then_some(shard));
    is_new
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
        let offer = |(node, shard): (&&ListedNode, &Shard)| {
            let outlook = self.transfer.files.speeds.outlook(&node.id);
            ShardOffer {
                shard: *shard,
                distance: if node.is_neighbour {
                    0
                } else {
                    1 + node.distance as u8
                },
                expected: outlook
                    .limited_to(node.declared_rate)
                    .time_for(shard.length(chunk.stored_size)),
            }
        };
        let offers: Vec<_> = holders.iter().zip(&shards).map(offer).collect();
        let open = |at: usize, mut body: BoundedBody| {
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
        let assembly = assemble((chunk.hash, chunk.stored_size), &offers, READER_DELAY, open).await?;
        if let Some(visitor) = self.transfer.visitor()
            && assembly.content.is_some()
        {
            visitor.begin();
        }
        for at in assembly.overtaken {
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
                ShardFault::Broken(error) => self.note_break(node, &error, failures),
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
        let mut holders = Vec::new();
        for (id, own) in shards {
            if let Some(node) = nodes.find(id).filter(|node| self.may_ask(node, failures)) {
                holders.extend(own.iter().map(|shard| (node, *shard)));
            }
        }
        let Some(&(_, any)) = holders.first() else {
            return holders;
        };
        let speeds = &self.transfer.files.speeds;
        let declared: Vec<_> = holders
            .iter()
            .map(|(node, _)| (node.id.as_str(), node.declared_rate))
            .collect();
        let much_slower = speeds.much_slower(&declared, any.data().into());
        let prospects = speeds.compare(declared.iter().map(|(id, _)| *id), any.length(chunk.stored_size));
        let mut ranked: Vec<_> = holders
            .into_iter()
            .zip(much_slower.into_iter().zip(prospects))
            .collect();
        ranked.sort_by_cached_key(|((node, shard), (is_much_slower, prospect))| {
            let has_failed = self.transfer.suspects.failure(&node.id).is_some();
            // It would share its node's line with the first one.
            let is_further = shards.get(&node.id).and_then(|own| own.first()) != Some(shard);
            (
                has_failed,
                !node.is_active,
                *is_much_slower,
                is_further,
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
