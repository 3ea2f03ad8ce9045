//! Restores a chunk from shards of which any may be false.

use blake3::Hash;
use itertools::Itertools as _;

use crate::codec::{CodingError, decode, encode_stripes};
use crate::fingerprint::Fingerprinter;
use crate::shard::Shard;

/// Sets that are tried for one layout. The 14 shards of the widest one have 3,003, and 16 pieces have 8,008. So this only bounds the
/// time if nodes send many conflicting versions of the same shards.
const MAX_SETS: usize = 8_008;

/// Bytes that a node has sent as a shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Piece {
    /// The shard that it claims to be.
    pub shard: Shard,
    /// Its bytes.
    pub bytes: Vec<u8>,
}

impl Piece {
    fn fits(&self, chunk_size: u64) -> bool {
        self.bytes.len() as u64 == self.shard.length(chunk_size)
    }

    /// Returns true if these are the bytes of its shard of this content.
    ///
    /// # Errors
    /// [`CodingError`].
    pub fn is_shard_of(&self, content: &[u8]) -> Result<bool, CodingError> {
        let mut rest = Some(self.bytes.as_slice());
        encode_stripes(content, self.shard, |stripe| {
            rest = rest.and_then(|rest| rest.strip_prefix(stripe));
        })?;
        Ok(rest.is_some_and(<[u8]>::is_empty))
    }
}

/// Returns the content with this hash and size; `None` if no set of the pieces yields it. Earlier pieces are tried first.
///
/// # Errors
/// [`CodingError`].
pub fn recover(pieces: &[Piece], hash: Hash, size: u64) -> Result<Option<Vec<u8>>, CodingError> {
    recover_after(pieces, 0, hash, size)
}

/// Like [`recover`], if the first `tried` pieces are known not to yield the content by themselves.
///
/// # Errors
/// [`CodingError`].
pub fn recover_after(
    pieces: &[Piece],
    tried: usize,
    hash: Hash,
    size: u64,
) -> Result<Option<Vec<u8>>, CodingError> {
    for data in pieces.iter().map(|piece| piece.shard.data()).unique() {
        let mut search = Search {
            pieces: Vec::new(),
            tried: 0,
            data: data.into(),
            hash,
            size,
        };
        for (position, piece) in pieces.iter().enumerate() {
            if piece.shard.data() == data && piece.fits(size) && !search.pieces.contains(&piece) {
                search.pieces.push(piece);
                search.tried += usize::from(position < tried);
            }
        }
        if let Some(content) = search.run()? {
            return Ok(Some(content));
        }
    }
    Ok(None)
}

/// The search for a set of true pieces among those of one layout. A set is a list of their positions.
struct Search<'p> {
    /// No two are equal.
    pieces: Vec<&'p Piece>,
    /// Number of first pieces whose sets have failed before.
    tried: usize,
    data: usize,
    hash: Hash,
    size: u64,
}

impl Search<'_> {
    fn run(&self) -> Result<Option<Vec<u8>>, CodingError> {
        let mut sets = self.sets();
        let Some(first) = sets.next() else {
            return Ok(None);
        };
        if let Some(content) = self.content_of(&first)? {
            return Ok(Some(content));
        }
        // A set that a further piece agrees with is most likely true. Fingerprints show that at a fraction of the cost.
        let fingerprints = self.fingerprints();
        let mut agreed = Vec::new();
        let mut postponed = Vec::new();
        for set in sets {
            match supported_content(&fingerprints, &set)? {
                Some(small) if !agreed.contains(&blake3::hash(&small)) => {
                    if let Some(content) = self.content_of(&set)? {
                        return Ok(Some(content));
                    }
                    agreed.push(blake3::hash(&small));
                }
                Some(_) | None => postponed.push(set),
            }
        }
        // If there are just enough true pieces, only the hash tells them from the others.
        for set in postponed {
            if let Some(content) = self.content_of(&set)? {
                return Ok(Some(content));
            }
        }
        Ok(None)
    }

    /// Returns the untried sets of distinct shards. All those of the first pieces come before any with a later piece.
    fn sets(&self) -> impl Iterator<Item = Vec<usize>> {
        let ending_with = |last: usize| {
            (0..last).combinations(self.data - 1).map(move |mut set| {
                set.push(last);
                set
            })
        };
        (self.data - 1..self.pieces.len())
            .flat_map(ending_with)
            .take(MAX_SETS)
            .filter(|set| set.iter().any(|at| *at >= self.tried))
            .filter(|set| set.iter().map(|at| self.pieces[*at].shard).all_unique())
    }

    fn content_of(&self, set: &[usize]) -> Result<Option<Vec<u8>>, CodingError> {
        let mut content = decode_set(set.iter().map(|at| self.pieces[*at]))?;
        content.truncate(self.size as usize);
        Ok((blake3::hash(&content) == self.hash).then_some(content))
    }

    /// Returns the fingerprint of each piece, or none if they would save no time.
    fn fingerprints(&self) -> Vec<Piece> {
        // After a failure, these pieces have no true set together with a further true piece.
        let are_few = self.pieces.len() <= self.data.max(self.tried) + 1;
        if are_few {
            return Vec::new();
        }
        let fingerprint = |piece: &&Piece| {
            let mut fingerprinter = Fingerprinter::new(self.hash.as_bytes());
            fingerprinter.update(&piece.bytes);
            Piece {
                shard: piece.shard,
                bytes: fingerprinter.finish(),
            }
        };
        self.pieces.iter().map(fingerprint).collect()
    }
}

/// Returns what a set of fingerprints decodes to, if another one agrees with that.
fn supported_content(fingerprints: &[Piece], set: &[usize]) -> Result<Option<Vec<u8>>, CodingError> {
    if fingerprints.is_empty() {
        return Ok(None);
    }
    let content = decode_set(set.iter().map(|at| &fingerprints[*at]))?;
    for (at, other) in fingerprints.iter().enumerate() {
        if !set.contains(&at) && other.is_shard_of(&content)? {
            return Ok(Some(content));
        }
    }
    Ok(None)
}

/// Returns the padded content. The pieces are a full set of distinct shards with equal lengths.
fn decode_set<'p>(pieces: impl Iterator<Item = &'p Piece>) -> Result<Vec<u8>, CodingError> {
    let shards: Vec<_> = pieces
        .map(|piece| (piece.shard, piece.bytes.as_slice()))
        .collect();
    decode(&shards, shards[0].1.len())
}

/// Returns the positions of the pieces that are not the shards of this content, ascending.
///
/// # Errors
/// [`CodingError`].
pub fn false_pieces(content: &[u8], pieces: &[Piece]) -> Result<Vec<usize>, CodingError> {
    let mut positions = Vec::new();
    for (position, piece) in pieces.iter().enumerate() {
        if !piece.is_shard_of(content)? {
            positions.push(position);
        }
    }
    Ok(positions)
}

#[cfg(test)]
mod tests {
    use super::{Piece, Search, Shard};

    #[test]
    fn search_covers_every_set_of_the_widest_layout() {
        let widest = Shard::all().filter(|shard| shard.data() == 6);
        let empty = |shard| Piece {
            shard,
            bytes: Vec::new(),
        };
        let pieces: Vec<_> = widest.map(empty).collect();
        let search = Search {
            pieces: pieces.iter().collect(),
            tried: 0,
            data: 6,
            hash: blake3::hash(b""),
            size: 0,
        };
        assert_eq!(search.sets().count(), 3_003);
    }
}
