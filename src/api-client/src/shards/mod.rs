//! Reads a chunk from the nodes with its shards. `file get`, the gateway and `store` all use [`assemble`].
//!
//! Internal: this serves `store`, and any release may change it.

mod pace;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use blake3::Hash;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::time::sleep;
use zephyrfs_coding::{MAX_CHUNK, Piece, Shard, false_pieces, recover_after, strength};
use zephyrfs_runtime::panics::{Panicked, blocking};

pub use crate::nodes::ShardPart;
use pace::Transfers;

/// Header with which a client asks for a shard instead of the whole chunk. The node repeats it.
/// In a refusal, it names the shard that the node has instead.
pub const SHARD: &str = "shard";

/// Minimum time for which a node must lag behind the others, before a reader asks a further one.
pub const READER_DELAY: Duration = Duration::from_millis(3);

/// A shard that a node can send.
#[derive(Debug, Clone, Copy)]
pub struct ShardOffer {
    /// Its name.
    pub shard: Shard,
    /// Lower is nearer. A node need not keep up with nearer ones.
    pub distance: u8,
    /// Time that the node should need, if its rate was measured or declared.
    pub expected: Option<Duration>,
}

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
    /// The nodes that had fallen behind the others, and had not finished by the end.
    pub overtaken: Vec<usize>,
}

/// Reads as few of these shards as restore a chunk, the first ones first. Further ones replace those that fail, prove false, or lag
/// behind the others for at least `delay`.
///
/// `open` asks the node at a position. Once that answers, it returns a future that collects the shard in the given body.
///
/// # Errors
/// Only after a bug.
pub async fn assemble<E, Opening, Reading>(
    (hash, size): (Hash, u64),
    offers: &[ShardOffer],
    delay: Duration,
    open: impl Fn(usize, BoundedBody) -> Opening,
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
        overtaken: Vec::new(),
    };
    let suffice = |delivered: &[usize], awaited: &[usize]| {
        strength(delivered.iter().chain(awaited).map(|at| Some(offers[*at].shard))) > 0
    };
    let mut opening = FuturesUnordered::new();
    let mut reading = FuturesUnordered::new();
    let mut unasked = if size <= MAX_CHUNK { 0..offers.len() } else { 0..0 };
    let mut transfers = Transfers::new(delay);
    let mut pieces = Vec::new();
    // Number of pieces that have not yielded the chunk.
    let mut tried = 0;
    loop {
        // After a mismatch, one further shard allows new combinations.
        while (transfers.on_time().is_empty() || !suffice(&assembly.delivered, &transfers.on_time()))
            && let Some(at) = unasked.next()
        {
            let body = BoundedBody::new(offers[at].shard.length(size));
            transfers.start(offers[at], &body);
            let opened = open(at, body);
            opening.push(async move { (at, opened.await) });
        }
        let running = transfers.running();
        if running.is_empty() || !suffice(&assembly.delivered, &running) && opening.is_empty() {
            break;
        }
        let (at, result) = tokio::select! {
            biased;
            Some((at, opened)) = opening.next() => {
                transfers.note_answer(at);
                match opened {
                    Ok(body) => {
                        reading.push(async move { (at, body.await) });
                        continue;
                    }
                    Err(error) => (at, Err(error)),
                }
            }
            Some(read) = reading.next() => read,
            () = sleep(transfers.time_to_check()), if !unasked.is_empty() => {
                transfers.check(offers[unasked.start].expected);
                continue;
            }
        };
        transfers.end(at, result.is_ok());
        match result {
            Ok(bytes) => {
                pieces.push(Piece {
                    shard: offers[at].shard,
                    bytes,
                });
                assembly.delivered.push(at);
            }
            Err(error) => {
                assembly.failed.push((at, error));
                continue;
            }
        }
        if !suffice(&assembly.delivered, &[]) {
            continue;
        }
        match blocking(move || decode(pieces, tried, hash, size)).await? {
            Ok((content, refuted)) => {
                assembly.refuted = refuted
                    .into_iter()
                    .map(|piece| assembly.delivered[piece])
                    .collect();
                assembly.content = Some(content);
                break;
            }
            Err(insufficient) => {
                tried = insufficient.len();
                pieces = insufficient;
            }
        }
    }
    assembly.overtaken = transfers.overtaken();
    Ok(assembly)
}

/// Returns the chunk, and after a mismatch the positions of the false pieces. Returns the pieces if they do not yield it.
fn decode(
    pieces: Vec<Piece>,
    tried: usize,
    hash: Hash,
    size: u64,
) -> Result<(Vec<u8>, Vec<usize>), Vec<Piece>> {
    let decoded = recover_after(&pieces, tried, hash, size).and_then(|content| {
        let refuted = match &content {
            Some(content) if tried > 0 => false_pieces(content, &pieces)?,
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
    /// Number of bytes so far, for [`assemble`].
    received: Arc<AtomicU64>,
}

impl BoundedBody {
    /// Expects this many bytes, but at most those of the largest chunk with shards.
    pub fn new(length: u64) -> Self {
        let length = length.min(MAX_CHUNK) as usize;
        Self {
            bytes: Vec::with_capacity(length),
            length,
            received: Arc::default(),
        }
    }

    /// Appends a part. Returns false once the body is too long.
    pub fn add(&mut self, part: &[u8]) -> bool {
        let room = (self.length + 1).saturating_sub(self.bytes.len());
        self.bytes.extend_from_slice(&part[..part.len().min(room)]);
        self.received.store(self.bytes.len() as u64, Ordering::Relaxed);
        self.bytes.len() <= self.length
    }

    /// Returns the bytes.
    pub fn finish(self) -> Vec<u8> {
        self.bytes
    }
}
