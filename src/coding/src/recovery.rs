//! Restores a chunk from shards of which any may be false.

use blake3::Hash;
use itertools::Itertools as _;

use crate::codec::{CodingError, decode, encode_stripes};
use crate::shard::Shard;

/// Sets of shards that are tried for one chunk. That covers three false ones among the nine of 6+3, and bounds the time.
const MAX_ATTEMPTS: usize = 128;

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
    let fitting = || pieces.iter().filter(|piece| piece.fits(size));
    for data in fitting().map(|piece| piece.shard.data()).unique() {
        let alike = fitting().filter(|piece| piece.shard.data() == data);
        let sets = alike
            .map(|piece| (piece.shard, piece.bytes.as_slice()))
            .combinations(data.into())
            .filter(|set| set.iter().map(|(shard, _)| shard).all_unique());
        for set in sets.take(MAX_ATTEMPTS) {
            let mut content = decode(&set, set[0].1.len())?;
            content.truncate(size as usize);
            if blake3::hash(&content) == hash {
                return Ok(Some(content));
            }
        }
    }
    Ok(None)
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
