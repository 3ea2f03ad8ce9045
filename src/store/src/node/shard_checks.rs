//! Checks the shards of a chunk on other nodes. A shard has no hash of its own, so they are judged together.

use futures::future::join_all;
use rand::RngExt as _;
use tokio::time::timeout;
use zephyrfs_agent::Storage as _;
use zephyrfs_api_client::proofs::Challenge;
use zephyrfs_api_client::shards::{BoundedBody, ShardPart};
use zephyrfs_coding::{
    CodingError, FINGERPRINT, Piece, Shard, are_consistent, false_pieces, recover, strength,
};
use zephyrfs_proto::task::{Source, Task};
use zephyrfs_runtime::panics::blocking;

use super::shard_sources::shard_of;
use super::verification::{Reading, read_time, reader};
use super::{ChunkError, Node};
use crate::chunk_id::ChunkId;
use crate::traffic::Allowance;

/// The answers of the nodes with shards.
struct Answers {
    /// One for each node. It is `Good` for any that has sent something.
    readings: Vec<Reading>,
    /// What was sent, and the position of each sender.
    pieces: Vec<Piece>,
    senders: Vec<usize>,
}

/// Returns the reading of each shard.
///
/// An audit compares fingerprints, and downloads the shards only if these do not fit together. Any other verification downloads them,
/// decodes the chunk from these very bytes, checks its hash, and compares each shard with a new encoding.
pub(super) async fn check(
    node: &Node,
    id: ChunkId,
    task: &Task,
    sources: &[(&Source, Shard)],
) -> Result<Vec<Reading>, ChunkError> {
    if sources.is_empty() {
        return Ok(Vec::new());
    }
    if task.is_audit {
        let seed = Challenge::new(node.disks.random.draw(|rng| rng.random()));
        let Answers { readings, pieces, .. } =
            ask(node, id, task, sources, ShardPart::Fingerprint(seed)).await;
        if blocking(move || are_consistent(&pieces)).await?? {
            return Ok(readings);
        }
    }
    node.traffic.require(Allowance::Available)?;
    let _memory = node.coding_memory.reserve(task.size).await?;
    let Answers {
        mut readings,
        pieces,
        senders,
    } = ask(node, id, task, sources, ShardPart::FromDisk).await;
    let size = task.size;
    let (pieces, judged) = blocking(move || {
        let judged = judge(&pieces, id, size);
        (pieces, judged)
    })
    .await?;
    let refuted = match judged? {
        Some(refuted) => refuted,
        None => {
            // Without a decoding, no shard is good, although a whole copy may show which ones are false.
            senders.iter().for_each(|at| readings[*at] = Reading::Undecided);
            compare_with_whole(node, id, task, pieces).await?
        }
    };
    for at in refuted.into_iter().map(|piece| senders[piece]) {
        tracing::warn!(chunk_id = %id, node_id = sources[at].0.node_id, "A node has sent a false shard");
        readings[at] = Reading::Refuted;
    }
    Ok(readings)
}

/// Asks all nodes at once. Parity shards come first in the result, so that a decoding tests them.
async fn ask(
    node: &Node,
    id: ChunkId,
    task: &Task,
    sources: &[(&Source, Shard)],
    part: ShardPart,
) -> Answers {
    let read = async |&(source, shard): &(&Source, Shard)| {
        let opening = node.open_shard((id, task.size), (source, shard), part, reader(node, source, task));
        let body = Box::pin(opening).await?;
        let address = body.reached_at();
        let length = match part {
            ShardPart::Fingerprint(_) => FINGERPRINT as u64,
            _ => shard.length(task.size),
        };
        Ok((address, body.read(BoundedBody::new(length)).await?))
    };
    let results = join_all(
        sources
            .iter()
            .map(|source| timeout(read_time(task), read(source))),
    )
    .await;
    let mut readings = Vec::new();
    let mut sent = Vec::new();
    for (at, result) in results.into_iter().enumerate() {
        let keep = |(address, bytes)| {
            sent.push((
                Piece {
                    shard: sources[at].1,
                    bytes,
                },
                at,
            ));
            Some(address)
        };
        readings.push(Reading::of(sources[at].0, result.map(|read| read.map(keep))));
    }
    sent.sort_by_key(|(piece, _)| !piece.shard.is_parity());
    let (pieces, senders) = sent.into_iter().unzip();
    Answers {
        readings,
        pieces,
        senders,
    }
}

/// Returns the positions of the false pieces; `None` if they do not yield the chunk.
fn judge(pieces: &[Piece], id: ChunkId, size: u64) -> Result<Option<Vec<usize>>, CodingError> {
    let content = recover(pieces, id.hash(), size)?;
    content.map(|content| false_pieces(&content, pieces)).transpose()
}

/// Returns the positions of the pieces that differ from the whole copy on another node. That download shows that this node's
/// own line and memory work.
async fn compare_with_whole(
    node: &Node,
    id: ChunkId,
    task: &Task,
    pieces: Vec<Piece>,
) -> Result<Vec<usize>, ChunkError> {
    if strength(pieces.iter().map(|piece| Some(piece.shard))) == 0 {
        return Ok(Vec::new());
    }
    // Before a cut, a node may have a whole copy beside its shard.
    let mut others: Vec<_> = task
        .sources
        .iter()
        .filter(|source| source.node_id != node.id())
        .collect();
    others.sort_by_key(|source| shard_of(source).is_some());
    for source in others {
        let downloaded = timeout(read_time(task), Box::pin(node.download_whole(id, source, task))).await;
        if let Ok(downloaded) = downloaded
            && let Ok(Some(content)) = downloaded?
        {
            return Ok(blocking(move || false_pieces(&content, &pieces)).await??);
        }
    }
    tracing::warn!(chunk_id = %id, "The shards of a chunk do not yield it; check it with `coordinator file get`, and this node's memory and network");
    Ok(Vec::new())
}
