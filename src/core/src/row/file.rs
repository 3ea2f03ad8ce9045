//! Files and their lists of chunks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{AppliedPolicies, ChunkRow};
use crate::id::{ChunkId, ContentHash, NodeId};
use crate::units::{ByteSize, Timestamp};

/// A file in any [`Stage`](crate::id::Stage).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileRow {
    /// Name that the client gave it.
    pub name: String,
    /// Size of the content.
    pub size: ByteSize,
    /// Hash of the whole content.
    pub hash: ContentHash,
    /// Node that registered the file, according to the client. It need not be a registered node.
    pub owner: Option<NodeId>,
    /// Time at which this content was registered.
    pub created_at: Timestamp,
    /// Chunks by ascending index. Shared, because rows are copied more often than changed.
    pub chunks: Arc<[FileChunk]>,
    /// Attributes that the client has uploaded with it.
    #[serde(default, rename = "attributes@10")]
    pub attributes: Option<Box<Attributes>>,
    /// Effect of the policies.
    #[serde(default, rename = "policies@10")]
    pub policies: AppliedPolicies,
    /// How it got its content.
    #[serde(default, rename = "provenance@11")]
    pub provenance: Provenance,
}

/// How a file got its content. Other authors share the chunks, and any of them may lie.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance {
    /// The author may not read every chunk, and has not shown that it had the content. The file gives no right to read it.
    pub is_unproven: bool,
    /// Sizes that differ from those in the rows of the chunks, which the first author chose.
    pub sizes: BTreeMap<ChunkId, ByteSize>,
    /// It was deleted or replaced, and then restored.
    pub is_restored: bool,
    /// Of an upload: the condition with which it began, as [`RegisterFile::replaces`](crate::command::RegisterFile::replaces).
    #[serde(default, rename = "replaces@15")]
    pub replaces: Option<ContentHash>,
}

/// What a file system knows about a file besides its content.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attributes {
    /// Kind of the entry.
    pub kind: FileKind,
    /// Permission bits.
    pub mode: u32,
    /// Time of the last modification: Unix seconds, and nanoseconds.
    pub modified: (i64, u32),
}

/// Kind of an entry of a file system. Only regular files have chunks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileKind {
    /// A file with content.
    #[default]
    Regular,
    /// A folder.
    Folder,
    /// A symbolic link with its target.
    Link(String),
}

/// A chunk of a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileChunk {
    /// Id of the chunk.
    pub id: ChunkId,
    /// Index in the file. Indexes ascend but need not be contiguous.
    pub index: u32,
}

impl FileRow {
    /// Returns the kind of the entry.
    pub fn kind(&self) -> &FileKind {
        static REGULAR: FileKind = FileKind::Regular;
        self.attributes
            .as_ref()
            .map_or(&REGULAR, |attributes| &attributes.kind)
    }

    /// Returns the size of a chunk in this file.
    pub fn size_of(&self, id: &ChunkId, chunk: &ChunkRow) -> ByteSize {
        self.provenance.sizes.get(id).copied().unwrap_or(chunk.size)
    }

    /// Returns true if hash, size and chunks are equal.
    pub fn has_same_content(&self, other: &Self) -> bool {
        self.hash == other.hash && self.size == other.size && self.chunks == other.chunks
    }

    /// Returns each chunk once, at its first place.
    pub fn distinct_chunks(&self) -> impl Iterator<Item = &FileChunk> {
        let mut seen = BTreeSet::new();
        self.chunks.iter().filter(move |chunk| seen.insert(&chunk.id))
    }

    /// Returns the index of a chunk in this file, if the file references it.
    pub fn index_of(&self, chunk: &ChunkId) -> Option<u32> {
        self.chunks
            .iter()
            .find(|entry| entry.id == *chunk)
            .map(|entry| entry.index)
    }
}
