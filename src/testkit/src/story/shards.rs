//! Finds out what the files on the disks are worth, by decoding them. It relies on the format of shards, but on no rule of the product.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use blake3::Hash;
use rand::RngExt as _;
use zephyrfs_coding::{Piece, Shard, Trailer, false_pieces, recover};

use super::{Dice, NodeTruth, hash};

/// The name and the content of each file below `chunks`.
pub type Files = Vec<(String, Vec<u8>)>;

thread_local! {
    /// The positions of the false pieces, by a digest of all pieces of a chunk. The disks seldom change between two looks.
    static DECODED: RefCell<HashMap<Hash, Vec<usize>>> = RefCell::default();
}

/// A shard with a valid checksum.
struct ShardFile {
    node: usize,
    chunk_size: u64,
    piece: Piece,
}

/// Returns the chunk and the shard that the name of a file stands for; `None` for a whole chunk.
fn parse_name(name: &str) -> Option<(Hash, Shard)> {
    let (chunk, shard) = name.split_once('.')?;
    Some((chunk.parse().ok()?, shard.parse().ok()?))
}

/// Returns the chunk to which a file belongs.
pub fn chunk_of(name: &str, content: &[u8]) -> String {
    parse_name(name).map_or_else(|| hash(content), |(chunk, _)| chunk.to_string())
}

fn unseal(chunk: Hash, shard: Shard, file: &[u8]) -> Option<(&[u8], u64)> {
    let (bytes, trailer) = file.split_last_chunk()?;
    let trailer = Trailer::from_bytes(trailer);
    (Trailer::of(chunk, trailer.chunk_size, shard, bytes) == trailer).then_some((bytes, trailer.chunk_size))
}

/// Returns a shard's file with one other byte and a valid checksum; `None` if it is no intact shard.
pub fn falsify(name: &str, file: &[u8], dice: &mut Dice) -> Option<Vec<u8>> {
    let (chunk, shard) = parse_name(name)?;
    let (bytes, chunk_size) = unseal(chunk, shard, file)?;
    let mut bytes = bytes.to_vec();
    let at = dice.random_range(0..bytes.len());
    bytes[at] = bytes[at].wrapping_add(1);
    bytes.extend(Trailer::of(chunk, chunk_size, shard, &bytes).to_bytes());
    Some(bytes)
}

/// Adds the good copies among the files of each node to its truth.
///
/// A shard is good if it belongs to the content that the shards yield, or else to a whole copy. If there is neither, the
/// checksum has to do for too few shards, and none is good among enough.
pub fn decode_disks(mut nodes: Vec<(NodeTruth, Files)>) -> Vec<NodeTruth> {
    let mut whole = BTreeMap::new();
    let mut shards = BTreeMap::<_, Vec<_>>::new();
    for (node, (truth, files)) in nodes.iter_mut().enumerate() {
        for (name, file) in std::mem::take(files) {
            let Some((chunk, shard)) = parse_name(&name) else {
                let chunk = hash(&file);
                truth.chunks.insert(chunk.clone());
                whole.insert(chunk, file);
                continue;
            };
            if let Some((bytes, chunk_size)) = unseal(chunk, shard, &file) {
                let piece = Piece {
                    shard,
                    bytes: bytes.to_vec(),
                };
                shards.entry(chunk.to_string()).or_default().push(ShardFile {
                    node,
                    chunk_size,
                    piece,
                });
            }
        }
    }
    for (chunk, mut files) in shards {
        // So that the decoder has work.
        files.sort_by_key(|file| (!file.piece.shard.is_parity(), file.piece.shard));
        let wrong = false_files(&chunk, &files, whole.get(&chunk));
        for (_, file) in files.iter().enumerate().filter(|(at, _)| !wrong.contains(at)) {
            nodes[file.node]
                .0
                .shards
                .entry(chunk.clone())
                .or_default()
                .insert(file.piece.shard);
        }
    }
    nodes.into_iter().map(|(truth, _)| truth).collect()
}

fn false_files(chunk: &str, files: &[ShardFile], whole: Option<&Vec<u8>>) -> Vec<usize> {
    let mut digest = blake3::Hasher::new();
    digest.update(chunk.as_bytes()).update(&[whole.is_some().into()]);
    for ShardFile { piece, .. } in files {
        digest
            .update(&[piece.shard.data(), piece.shard.index()])
            .update(&piece.bytes);
    }
    let decode = || {
        let pieces: Vec<_> = files.iter().map(|file| file.piece.clone()).collect();
        // A disk may be listed twice, and the decoder tries only so many sets.
        let mut distinct = pieces.clone();
        distinct.dedup();
        let content = recover(&distinct, chunk.parse().unwrap(), files[0].chunk_size).unwrap();
        match content.as_ref().or(whole) {
            Some(content) => false_pieces(content, &pieces).unwrap(),
            None if strength_of(0, pieces.iter().map(|piece| piece.shard)) == 0 => Vec::new(),
            None => (0..pieces.len()).collect(),
        }
    };
    DECODED.with_borrow_mut(|decoded| {
        if decoded.len() > 100_000 {
            decoded.clear();
        }
        decoded.entry(digest.finalize()).or_insert_with(decode).clone()
    })
}

/// Returns the number of these nodes that must be lost to make a chunk unreadable.
pub fn strength<'n>(nodes: impl IntoIterator<Item = &'n NodeTruth>, chunk: &str) -> usize {
    let mut whole = 0;
    let mut shards: Vec<Shard> = Vec::new();
    // Nodes with several shards choose last, so that they take none that another node needs.
    let mut nodes: Vec<_> = nodes.into_iter().collect();
    nodes.sort_by_key(|node| node.shards.get(chunk).map(BTreeSet::len));
    for node in nodes {
        if node.chunks.contains(chunk) {
            whole += 1;
        } else if let Some(own) = node.shards.get(chunk) {
            // All shards of a node are lost together, so only one of them counts.
            let unseen = own.iter().filter(|shard| !shards.contains(*shard));
            let in_its_set =
                |shard: &&Shard| shards.iter().filter(|other| other.data() == shard.data()).count();
            let best = unseen.max_by_key(in_its_set).copied();
            shards.extend(best);
        }
    }
    strength_of(whole, shards)
}

fn strength_of(whole: usize, shards: impl IntoIterator<Item = Shard>) -> usize {
    let mut sets = BTreeMap::<u8, BTreeSet<u8>>::new();
    for shard in shards {
        sets.entry(shard.data()).or_default().insert(shard.index());
    }
    let spare = sets
        .iter()
        .map(|(data, indexes)| (indexes.len() + 1).saturating_sub((*data).into()));
    whole + spare.sum::<usize>()
}

/// Returns the number of zones that must be lost to make a chunk unreadable. The nodes are in the zones in turn.
pub(super) fn zone_strength(nodes: &[NodeTruth], zones: usize, chunk: &str) -> usize {
    let is_lost = |failed: &u32| {
        let left = nodes
            .iter()
            .enumerate()
            .filter(|(node, _)| failed & (1 << (node % zones)) == 0);
        strength(left.map(|(_, node)| node), chunk) == 0
    };
    let fatal = (0..1_u32 << zones).filter(is_lost);
    fatal.map(u32::count_ones).min().unwrap() as usize
}
