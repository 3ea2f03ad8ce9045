//! Shards, and the forms in which a node has a chunk. The crate `zephyrfs-coding` defines their bytes; a test of the testkit compares
//! the numbers of both.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::units::ByteSize;

/// Highest number of data shards.
pub const MAX_DATA_SHARDS: u8 = 6;

/// Parity shards that every chunk could have.
pub const PARITY_SHARDS: u8 = 8;

/// Size of the largest chunk that gets shards. Readers decode it in memory.
pub const MAX_CODED_CHUNK: ByteSize = ByteSize::new(32 << 20);

/// The length of a shard is a multiple of this.
const BLOCK: u64 = 64;

/// Bytes that follow a shard in its file.
const TRAILER: ByteSize = ByteSize::new(40);

/// One shard of a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Shard {
    /// Number of distinct shards that restore the chunk.
    pub data: u8,
    /// Position among the shards with that number.
    pub index: u8,
}

impl Shard {
    /// Returns true if such a shard can exist.
    pub const fn is_valid(self) -> bool {
        2 <= self.data && self.data <= MAX_DATA_SHARDS && self.index < self.data + PARITY_SHARDS
    }

    /// Reads a shard as it is displayed; `None` if there is no such shard.
    pub fn named(name: &str) -> Option<Self> {
        let (data, index) = name.split_once('-')?;
        Some(Self {
            data: data.parse().ok()?,
            index: index.parse().ok()?,
        })
        .filter(|shard| shard.is_valid())
    }

    /// Returns the size of each shard of a chunk with this many data shards.
    pub fn size(data: u8, chunk: ByteSize) -> ByteSize {
        let blocks = chunk.get().div_ceil(BLOCK * u64::from(data.max(1)));
        ByteSize::new(blocks.max(1).saturating_mul(BLOCK))
    }

    /// Like [`Self::size`], for the file on a node's disk.
    pub fn file_size(data: u8, chunk: ByteSize) -> ByteSize {
        Self::size(data, chunk).plus(TRAILER)
    }

    /// Returns the free space that a node needs to take a shard. It must stay able to write another one beside a whole copy.
    pub fn room(data: u8, chunk: ByteSize) -> ByteSize {
        let file_size = Self::file_size(data, chunk);
        file_size.plus(file_size)
    }
}

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.data, self.index)
    }
}

/// The form in which a node has its copy of a chunk, or is to get it. A form never claims more than the node has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Form {
    /// The whole chunk.
    #[default]
    Whole,
    /// The whole chunk. The node has a task to write this shard beside it.
    Splitting(Shard),
    /// The whole chunk, and this shard beside it. Only the whole chunk counts.
    Split(Shard),
    /// This shard. The node has a task to delete the whole chunk, or the further shards, beside it.
    Cutting(Shard),
    /// This shard.
    Shard(Shard),
    /// This shard. The node has a task to replace it with the whole chunk.
    Growing(Shard),
    /// The whole chunk. The node has a task to delete this shard beside it.
    Tidying(Shard),
    /// Another node has found this shard false. Its checksum may be right, so its own node cannot tell. It is never stored: the
    /// node has to make it again, or to delete it.
    Refuted(Shard),
}

impl Form {
    /// Returns the shard as which the copy counts; `None` if it counts as a whole one.
    pub const fn shard(self) -> Option<Shard> {
        match self {
            Self::Whole | Self::Splitting(_) | Self::Split(_) | Self::Tidying(_) => None,
            Self::Cutting(shard) | Self::Shard(shard) | Self::Growing(shard) | Self::Refuted(shard) => {
                Some(shard)
            }
        }
    }

    /// Returns the shard that the form names, even if that does not count.
    pub const fn named_shard(self) -> Option<Shard> {
        match self {
            Self::Splitting(shard) | Self::Split(shard) | Self::Tidying(shard) => Some(shard),
            _ => self.shard(),
        }
    }

    /// Returns true if the node has a task to change the form.
    pub const fn is_changing(self) -> bool {
        matches!(
            self,
            Self::Splitting(_) | Self::Cutting(_) | Self::Growing(_) | Self::Tidying(_)
        )
    }

    /// Returns what is certainly left if that task ends without a report.
    #[must_use]
    pub const fn without_task(self) -> Self {
        match self {
            Self::Splitting(_) => Self::Whole,
            Self::Tidying(shard) => Self::Split(shard),
            Self::Cutting(shard) | Self::Growing(shard) => Self::Shard(shard),
            Self::Whole | Self::Split(_) | Self::Shard(_) | Self::Refuted(_) => self,
        }
    }

    /// Returns the form of a stored copy after its node has reported `held`. A report from before the task leaves the task open.
    #[must_use]
    pub fn after_report(self, held: Self) -> Self {
        let is_outdated = match self {
            Self::Splitting(shard) => held.shard().is_none() && held != Self::Split(shard),
            // The node may delete its whole copy at any moment.
            Self::Cutting(_) => held.shard().is_none(),
            Self::Growing(_) | Self::Tidying(_) => held == self.without_task(),
            Self::Whole | Self::Split(_) | Self::Shard(_) | Self::Refuted(_) => false,
        };
        if is_outdated { self } else { held }
    }

    /// Returns the size of what counts of a chunk with this size.
    pub fn size(self, chunk: ByteSize) -> ByteSize {
        self.shard().map_or(chunk, |shard| Shard::size(shard.data, chunk))
    }
}
