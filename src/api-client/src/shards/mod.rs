//! Reads a chunk from the nodes with its shards. `file get`, the gateway and `store` all use [`assemble`].
//!
//! Internal: this serves `store`, and any release may change it.

use std::collections::BTreeSet;
use std::time::Duration;

use blake3::Hash;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::time::sleep;
use zephyrfs_coding::{MAX_CHUNK, Piece, Shard, false_pieces, recover, strength};
use zephyrfs_runtime::panics::{Panicked, blocking};

pub use crate::nodes::ShardPart;

/// Header with which a client asks for a shard instead of the whole chunk. The node repeats it.
/// In a refusal, it names the shard that the node has instead.
pub const SHARD: &str = "shard";

/// Time without any answer after which a further node is asked.
const HEDGE_AFTER: Duration = Duration::from_secs(2);

/// The result of reading shards. Nodes are named by their position in the caller's list.
#[derive(Debug)]
pub struct Assembly<E> {
    /// The chunk, if the shards have yielded its hash.
    pub content: Option<Vec<u8>>,
    /// The nodes that have sent a shard.
    pub delivered: Vec<usize>,
    /// Those of them whose shard is certainly false.
    pub refuted: Vec<usize>,
    /// The nodes that have failed.
    pub failed: Vec<(usize, E)>,
    /// The nodes that had not begun to answer by the end.
    pub silent: BTreeSet<usize>,
}

/// Reads as few of these shards as restore a chunk, the first ones first. Further ones replace those that fail or prove false.
///
/// `open` asks the node at a position. Once that answers, it returns a future of the shard's bytes.
///
/// # Errors
/// Only after a bug.
pub async fn assemble<E, Opening, Reading>(
    (hash, size): (Hash, u64),
    shards: &[Shard],
    open: impl Fn(usize) -> Opening,
) -> Result<Assembly<E>, Panicked>
where
    Opening: Future<Output = Result<Reading, E>>,
    Reading: Future<Output = Result<Vec<u8>, E>>,
{
    let mut assembly = Assembly {
        content: None,
        delivered: Vec::new(),
        refuted: Vec::new(),
        failed: Vec::new(),
        silent: BTreeSet::new(),
    };
    let suffice =
        |positions: &mut dyn Iterator<Item = &usize>| strength(positions.map(|at| Some(shards[*at]))) > 0;
    let mut opening = FuturesUnordered::new();
    let mut reading = FuturesUnordered::new();
    let mut unasked = if size <= MAX_CHUNK { 0..shards.len() } else { 0..0 };
    let mut pieces = Vec::new();
    let mut running = BTreeSet::new();
    let mut has_mismatch = false;
    let mut is_overdue = false;
    loop {
        // After a mismatch, one further shard allows new combinations.
        while (is_overdue || running.is_empty() || !suffice(&mut running.iter().chain(&assembly.delivered)))
            && let Some(at) = unasked.next()
        {
            is_overdue = false;
            running.insert(at);
            assembly.silent.insert(at);
            let opened = open(at);
            opening.push(async move { (at, opened.await) });
        }
        if running.is_empty()
            || !suffice(&mut running.iter().chain(&assembly.delivered)) && assembly.silent.is_empty()
        {
            return Ok(assembly);
        }
        let (at, result) = tokio::select! {
            biased;
            Some((at, opened)) = opening.next() => {
                assembly.silent.remove(&at);
                match opened {
                    Ok(body) => {
                        reading.push(async move { (at, body.await) });
                        continue;
                    }
                    Err(error) => (at, Err(error)),
                }
            }
            Some(read) = reading.next() => read,
            () = sleep(HEDGE_AFTER), if !assembly.silent.is_empty() && !unasked.is_empty() => {
                is_overdue = true;
                continue;
            }
        };
        running.remove(&at);
        match result {
            Ok(bytes) => {
                pieces.push(Piece {
                    shard: shards[at],
                    bytes,
                });
                assembly.delivered.push(at);
            }
            Err(error) => {
                assembly.failed.push((at, error));
                continue;
            }
        }
        if !suffice(&mut assembly.delivered.iter()) {
            continue;
        }
        match blocking(move || decode(pieces, hash, size, has_mismatch)).await? {
            Ok((content, refuted)) => {
                assembly.refuted = refuted
                    .into_iter()
                    .map(|piece| assembly.delivered[piece])
                    .collect();
                assembly.content = Some(content);
                return Ok(assembly);
            }
            Err(insufficient) => (pieces, has_mismatch) = (insufficient, true),
        }
    }
}

/// Returns the chunk, and after a mismatch the positions of the false pieces. Returns the pieces if they do not yield it.
fn decode(
    pieces: Vec<Piece>,
    hash: Hash,
    size: u64,
    has_mismatch: bool,
) -> Result<(Vec<u8>, Vec<usize>), Vec<Piece>> {
    let decoded = recover(&pieces, hash, size).and_then(|content| {
        let refuted = match &content {
            Some(content) if has_mismatch => false_pieces(content, &pieces)?,
            Some(_) | None => Vec::new(),
        };
        Ok(content.map(|content| (content, refuted)))
    });
    let decoded = decoded.inspect_err(
        |error| tracing::error!(%error, chunk_id = %hash, "Cannot decode a chunk; this is a bug"),
    );
    decoded.ok().flatten().ok_or(pieces)
}

/// Collects a body that should have a certain length, and never takes more than one further byte.
#[derive(Debug)]
pub struct BoundedBody {
    bytes: Vec<u8>,
    length: usize,
}

impl BoundedBody {
    /// Expects this many bytes, but at most those of the largest chunk with shards.
    pub fn new(length: u64) -> Self {
        let length = length.min(MAX_CHUNK) as usize;
        Self {
            bytes: Vec::with_capacity(length),
            length,
        }
    }

    /// Appends a part. Returns false once the body is too long.
    pub fn add(&mut self, part: &[u8]) -> bool {
        let room = (self.length + 1).saturating_sub(self.bytes.len());
        self.bytes.extend_from_slice(&part[..part.len().min(room)]);
        self.bytes.len() <= self.length
    }

    /// Returns the bytes.
    pub fn finish(self) -> Vec<u8> {
        self.bytes
    }
}
