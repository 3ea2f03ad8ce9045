//! Reads a file one chunk at a time, for callers that limit their own memory.

use std::ops::Range;

use zephyrfs_proto::coordinator::FileRecord;

use super::content::Content;
use super::{Downloads, GetOptions};
use crate::{Files, TransferError};

/// The chunks of a file. If it is encrypted, their order has been verified.
pub struct Layout(Content);

impl Layout {
    pub(in crate::files) fn of(files: &Files, record: FileRecord) -> Result<Self, TransferError> {
        Content::of(record, false, &files.keys).map(Self)
    }

    /// Returns the bytes of the file that are in the same chunk as an offset.
    pub fn chunk_at(&self, offset: u64) -> Option<Range<u64>> {
        let chunk = self.0.chunks.get(
            self.0
                .chunks
                .partition_point(|chunk| chunk.offset + chunk.size <= offset),
        )?;
        Some(chunk.offset..chunk.offset + chunk.size)
    }

    /// Returns the hashes and sizes that a [seal](crate::EncryptionKey::seal) covers.
    pub fn stored_chunks(&self) -> impl Iterator<Item = ([u8; 32], u64)> {
        self.0
            .chunks
            .iter()
            .map(|chunk| (chunk.hash.into(), chunk.stored_size()))
    }
}

/// Reads chunks, and remembers the nodes that have failed.
pub struct Reader(Downloads);

impl Reader {
    pub(in crate::files) fn new(files: &Files) -> Self {
        Self(Downloads::new(files, GetOptions::default(), None))
    }

    /// Passes the verified bytes of a range to `write`, in order.
    pub async fn read<W: Future<Output = Result<(), TransferError>>>(
        &self,
        layout: &Layout,
        range: Range<u64>,
        write: impl FnMut(Vec<u8>) -> W,
    ) -> Result<(), TransferError> {
        self.0.read_in_order(&layout.0, range, write).await
    }
}
