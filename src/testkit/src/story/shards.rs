//! Finds out what the files on the disks are worth, by decoding them. It relies on the format of shards, but on no rule of the product.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use blake3::Hash;
use rand::RngExt as _;
use zephyrfs_coding::{Piece, Shard, Trailer, false_pieces, recover};

use super::{Dice, NodeTruth, hash};

/// The name and the content of each file below `chunks`.
pub type Files = Vec<(String, Arc<Vec<u8>>)>;

/// Entries after which a table of [`Known`] starts over.
const MAX_KNOWN: usize = 5_000;

thread_local! {
    static KNOWN: RefCell<Known> = RefCell::default();
}

/// Results of earlier looks. The disks seldom change between two of them.
#[derive(Default)]
struct Known {
    /// By the address of a file's content. The entry keeps that content, so it cannot change, and no other gets the address.
    files: HashMap<usize, SeenFile>,
    /// The checksums of the shards that belong to their chunk's content.
    true_shards: HashSet<Hash>,
    /// The positions of the false shards, by a digest of all shards of a chunk.
    false_shards: HashMap<Hash, Vec<usize>>,
}

struct SeenFile {
    name: String,
    content: Arc<Vec<u8>>,
    chunk: String,
    form: Form,
}

#[derive(Clone, Copy)]
enum Form {
    Whole,
    Shard(Shard, Trailer),
    DamagedShard,
}

/// A shard with a valid checksum.
struct ShardFile {
    node: usize,
    shard: Shard,
    trailer: Trailer,
    content: Arc<Vec<u8>>,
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

fn unseal(chunk: Hash, shard: Shard, file: &[u8]) -> Option<(&[u8], Trailer)> {
    let (bytes, trailer) = file.split_last_chunk()?;
    let trailer = Trailer::from_bytes(trailer);
    (Trailer::of(chunk, trailer.chunk_size, shard, bytes) == trailer).then_some((bytes, trailer))
}

/// Returns a shard's file with one other byte and a valid checksum; `None` if it is no intact shard.
pub fn falsify(name: &str, file: &[u8], dice: &mut Dice) -> Option<Vec<u8>> {
    let (chunk, shard) = parse_name(name)?;
    let (bytes, trailer) = unseal(chunk, shard, file)?;
    let mut bytes = bytes.to_vec();
    let at = dice.random_range(0..bytes.len());
    bytes[at] = bytes[at].wrapping_add(1);
    bytes.extend(Trailer::of(chunk, trailer.chunk_size, shard, &bytes).to_bytes());
    Some(bytes)
}

/// Adds the good copies among the files of each node to its truth.
///
/// A shard is good if it belongs to the content that the shards yield, or else to a whole copy. If there is neither, the
/// checksum has to do for too few shards, and none is good among enough.
pub fn decode_disks(nodes: Vec<(NodeTruth, Files)>) -> Vec<NodeTruth> {
    KNOWN.with_borrow_mut(|known| {
        if known.files.len().max(known.false_shards.len()) > MAX_KNOWN {
            *known = Known::default();
        }
        known.decode(nodes)
    })
}

impl Known {
    fn decode(&mut self, mut nodes: Vec<(NodeTruth, Files)>) -> Vec<NodeTruth> {
        let mut whole = BTreeMap::new();
        let mut shards = BTreeMap::<_, Vec<_>>::new();
        for (node, (truth, files)) in nodes.iter_mut().enumerate() {
            for (name, content) in std::mem::take(files) {
                let seen = self.examine(name, &content);
                let chunk = seen.chunk.clone();
                match seen.form {
                    Form::Whole => {
                        truth.chunks.insert(chunk.clone());
                        whole.insert(chunk, content);
                    }
                    Form::Shard(shard, trailer) => shards.entry(chunk).or_default().push(ShardFile {
                        node,
                        shard,
                        trailer,
                        content,
                    }),
                    Form::DamagedShard => {}
                }
            }
        }
        for (chunk, mut files) in shards {
            // So that the decoder has work.
            files.sort_by_key(|file| (!file.shard.is_parity(), file.shard));
            let wrong = self.false_files(&chunk, &files, whole.get(&chunk).map(|content| &content[..]));
            for (_, file) in files.iter().enumerate().filter(|(at, _)| !wrong.contains(at)) {
                let own = nodes[file.node].0.shards.entry(chunk.clone());
                own.or_default().insert(file.shard);
            }
        }
        nodes.into_iter().map(|(truth, _)| truth).collect()
    }

    fn examine(&mut self, name: String, content: &Arc<Vec<u8>>) -> &SeenFile {
        let address = Arc::as_ptr(content).addr();
        if self.files.get(&address).is_none_or(|seen| seen.name != name) {
            let form = parse_name(&name).map_or(Form::Whole, |(chunk, shard)| {
                unseal(chunk, shard, content)
                    .map_or(Form::DamagedShard, |(_, trailer)| Form::Shard(shard, trailer))
            });
            let seen = SeenFile {
                chunk: chunk_of(&name, content),
                content: Arc::clone(content),
                name,
                form,
            };
            self.files.insert(address, seen);
        }
        let seen = &self.files[&address];
        assert!(Arc::ptr_eq(&seen.content, content));
        seen
    }

    fn false_files(&mut self, chunk: &str, files: &[ShardFile], whole: Option<&[u8]>) -> Vec<usize> {
        let checksums = || files.iter().map(|file| file.trailer.checksum);
        if checksums().all(|checksum| self.true_shards.contains(&checksum)) {
            return Vec::new();
        }
        let mut digest = blake3::Hasher::new();
        digest.update(&[whole.is_some().into()]);
        for checksum in checksums() {
            digest.update(checksum.as_bytes());
        }
        let decode = || {
            let pieces: Vec<_> = files.iter().map(ShardFile::piece).collect();
            // A disk may be listed twice, and the decoder tries only so many sets.
            let mut distinct = pieces.clone();
            distinct.dedup();
            let content = recover(&distinct, chunk.parse().unwrap(), files[0].trailer.chunk_size).unwrap();
            match content.as_deref().or(whole) {
                Some(content) => {
                    let wrong = false_pieces(content, &pieces).unwrap();
                    let good = checksums().enumerate().filter(|(at, _)| !wrong.contains(at));
                    self.true_shards.extend(good.map(|(_, checksum)| checksum));
                    wrong
                }
                None if strength_of(0, files.iter().map(|file| file.shard)) == 0 => Vec::new(),
                None => (0..files.len()).collect(),
            }
        };
        let wrong = self.false_shards.entry(digest.finalize()).or_insert_with(decode);
        wrong.clone()
    }
}

impl ShardFile {
    fn piece(&self) -> Piece {
        Piece {
            shard: self.shard,
            bytes: self.content[..self.content.len() - Trailer::LENGTH].to_vec(),
        }
    }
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
