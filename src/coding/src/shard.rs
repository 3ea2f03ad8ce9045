//! The names and sizes of shards.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use itertools::Itertools as _;

/// Size of the largest chunk that can have shards, in bytes. Chunks are decoded in memory.
pub const MAX_CHUNK: u64 = 32 << 20;

/// Possible numbers of data shards.
const DATA_SHARDS: RangeInclusive<u8> = 2..=6;

/// Parity shards that every chunk could have. Their bytes depend on this number, so it must never change.
pub(crate) const PARITY_SHARDS: u8 = 8;

/// The code treats each block of this many bytes by itself, and all of them alike.
pub(crate) const BLOCK: usize = 64;

/// One shard of a chunk. It is written as `DATA-INDEX`, such as `4-0`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Shard {
    data: u8,
    index: u8,
}

/// Error for a shard that cannot exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a shard is written as DATA-INDEX, with 2 to 6 data shards and an index below DATA + 8, such as 4-0")]
pub struct InvalidShard;

impl Shard {
    /// Returns the shard with this index, of a chunk with `data` data shards.
    ///
    /// # Errors
    /// If there is no such shard.
    pub fn new(data: u8, index: u8) -> Result<Self, InvalidShard> {
        if DATA_SHARDS.contains(&data) && index < data + PARITY_SHARDS {
            Ok(Self { data, index })
        } else {
            Err(InvalidShard)
        }
    }

    /// Returns all shards that can exist, in their order.
    pub fn all() -> impl Iterator<Item = Self> {
        DATA_SHARDS.flat_map(|data| (0..data + PARITY_SHARDS).map(move |index| Self { data, index }))
    }

    /// Returns the number of shards that restore the chunk.
    pub const fn data(self) -> u8 {
        self.data
    }

    /// Returns its position. The first [`Self::data`] shards are slices of the chunk.
    pub const fn index(self) -> u8 {
        self.index
    }

    /// Returns true unless the shard is a slice of the chunk.
    pub const fn is_parity(self) -> bool {
        self.index >= self.data
    }

    /// Returns its length for a chunk of this size.
    pub fn length(self, chunk_size: u64) -> u64 {
        let blocks = chunk_size.div_ceil(BLOCK as u64 * u64::from(self.data));
        blocks.max(1) * BLOCK as u64
    }
}

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.data, self.index)
    }
}

impl FromStr for Shard {
    type Err = InvalidShard;

    fn from_str(text: &str) -> Result<Self, InvalidShard> {
        let (data, index) = text.split_once('-').ok_or(InvalidShard)?;
        let number = |text: &str| text.parse().map_err(|_| InvalidShard);
        let shard = Self::new(number(data)?, number(index)?)?;
        // It names files, so it has only one spelling.
        if shard.to_string() == text {
            Ok(shard)
        } else {
            Err(InvalidShard)
        }
    }
}

/// Returns the number of these copies that must be lost to make their chunk unreadable. `None` is a whole copy.
pub fn strength(copies: impl IntoIterator<Item = Option<Shard>>) -> usize {
    let copies: Vec<_> = copies.into_iter().collect();
    let whole = copies.iter().filter(|copy| copy.is_none()).count();
    let distinct = copies.iter().flatten().sorted().dedup();
    let sets = distinct.dedup_by_with_count(|one, other| one.data == other.data);
    let of_sets = sets.map(|(count, shard)| (count + 1).saturating_sub(shard.data.into()));
    whole + of_sets.sum::<usize>()
}
