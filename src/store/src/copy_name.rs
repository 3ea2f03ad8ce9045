//! Names of the files that a node has of a chunk: `ID` for the whole chunk, and `ID.DATA-INDEX` for a shard.

use std::fmt;
use std::str::FromStr;

use zephyrfs_coding::Shard;

use crate::chunk_id::{ChunkId, InvalidId};

/// A whole chunk, or one of its shards. A whole chunk sorts before its shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct CopyName {
    pub(crate) chunk: ChunkId,
    pub(crate) shard: Option<Shard>,
}

impl CopyName {
    pub(crate) const fn of_shard(chunk: ChunkId, shard: Shard) -> Self {
        Self {
            chunk,
            shard: Some(shard),
        }
    }

    /// Returns the number of the directory that the file is in.
    pub(crate) fn prefix(&self) -> u8 {
        self.chunk.prefix()
    }
}

impl From<ChunkId> for CopyName {
    fn from(chunk: ChunkId) -> Self {
        Self { chunk, shard: None }
    }
}

impl FromStr for CopyName {
    type Err = InvalidId;

    fn from_str(text: &str) -> Result<Self, InvalidId> {
        match text.split_once('.') {
            None => Ok(text.parse::<ChunkId>()?.into()),
            Some((chunk, shard)) => Ok(Self::of_shard(
                chunk.parse()?,
                shard.parse().map_err(|_| InvalidId)?,
            )),
        }
    }
}

impl fmt::Display for CopyName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.shard {
            None => self.chunk.fmt(f),
            Some(shard) => write!(f, "{}.{shard}", self.chunk),
        }
    }
}
