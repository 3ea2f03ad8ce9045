//! The row of a chunk as a view of stored data.

use serde::Serialize;

use super::{CopyState, Form, ShardSet};
use crate::id::{NodeId, PackedId};
use crate::units::{ByteSize, Timestamp};

/// Is encoded exactly like a [`ChunkRow`](super::ChunkRow), but borrows its ids in packed form. A dump of millions of chunks
/// therefore neither allocates their ids nor converts them to text and back.
#[derive(Debug, Serialize)]
#[expect(missing_docs, reason = "`ChunkRow` describes the fields")]
pub struct PackedChunk<'a> {
    pub hash: &'a PackedId,
    pub size: ByteSize,
    pub created_at: Timestamp,
    pub home: Option<&'a PackedId>,
    pub index: u32,
    pub sharers: u32,
    pub unreferenced_since: Option<Timestamp>,
    pub replicas: &'a [PackedCopy<'a>],
    #[serde(rename = "is_lost@7")]
    pub is_lost: bool,
    #[serde(rename = "needs@10")]
    pub needs: &'a [(u32, u32)],
    #[serde(rename = "other_sizes@15")]
    pub other_sizes: &'a [(NodeId, ByteSize)],
    #[serde(rename = "codings@16")]
    pub codings: &'a [(u8, u32)],
}

/// The same for a [`ChunkCopy`](super::ChunkCopy).
#[derive(Debug, Serialize)]
#[expect(missing_docs, reason = "`ChunkCopy` describes the fields")]
pub struct PackedCopy<'a> {
    pub node: &'a PackedId,
    pub state: CopyState,
    #[serde(rename = "form@16")]
    pub form: Form,
    #[serde(rename = "further@17")]
    pub further: ShardSet,
}
