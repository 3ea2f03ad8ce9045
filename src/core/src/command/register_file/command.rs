//! Parameters of a file registration.

use serde::{Deserialize, Serialize};

use crate::command::Author;
use crate::id::{ChunkId, ContentHash, FileId, NodeId};
use crate::units::{ByteSize, Millis};

/// Registers a file and its chunks on the nodes that the proposer chose.
///
/// The decision only checks the chosen nodes: it skips those that are no longer active, and rejects the file if a chunk
/// would have no available node. Registering the same file again changes nothing. If the content differs, the file is
/// replaced, and chunks that only the old version referenced are released.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterFile {
    /// Id of the file.
    pub file: FileId,
    /// Name of the file.
    pub name: String,
    /// Size of the file.
    pub size: ByteSize,
    /// Hash of the whole content.
    pub hash: ContentHash,
    /// Node that registers the file.
    pub owner: Option<NodeId>,
    /// Chunks by ascending index, without duplicate ids or indexes. A chunk that the file contains several times is listed at
    /// its first place.
    pub chunks: Vec<ChunkPlan>,
    /// Nodes that the chunks refer to by position. Each node is listed only once, even if it stores many of the chunks.
    pub nodes: Vec<NodeId>,
    /// Target number of copies per chunk.
    pub wanted: u32,
    /// Maximum number of copies per chunk.
    pub max_copies: u32,
    /// Time that nodes have to delete copies of replaced content.
    pub task_time: Millis,
    /// The file gives a known chunk other content, as far as the proposer knows. Then the previous content of the chunks is
    /// loaded too.
    #[serde(default, rename = "overwrites@2")]
    pub overwrites: bool,
    /// Hash of the version that this one may replace; empty if there must be none. `None` replaces any version.
    #[serde(default, rename = "replaces@2")]
    pub replaces: Option<ContentHash>,
    /// Further places of the chunks.
    #[serde(default, rename = "repeats@3")]
    pub repeats: Vec<Repeat>,
    /// As [`DeleteFile::keep_for`](crate::command::DeleteFile::keep_for), for the version that is replaced.
    #[serde(default, rename = "keep_for@10")]
    pub keep_for: Millis,
    /// The caller.
    #[serde(default, rename = "author@11")]
    pub author: Author,
}

/// A further place of a chunk in the same file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repeat {
    /// Position of the chunk in [`RegisterFile::chunks`].
    pub chunk: u32,
    /// Index in the file, after the first one of the chunk.
    pub index: u32,
}

/// A chunk of the file and its target nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkPlan {
    /// Id of the chunk.
    pub id: ChunkId,
    /// Hash of the content.
    pub hash: ContentHash,
    /// Size of the chunk.
    pub size: ByteSize,
    /// Index of the chunk in the file.
    pub index: u32,
    /// Positions in [`RegisterFile::nodes`], best first.
    pub targets: Vec<u32>,
}
