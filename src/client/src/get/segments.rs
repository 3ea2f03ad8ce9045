//! Reads a whole stored file in segments, for those who store it again.

use std::sync::Arc;

use bytes::Bytes;
use futures::TryStreamExt as _;
use zephyrfs_api_client::ClientError;

use super::layout::Layout;
use super::reader::Reader;
use super::to_stream::VerifiedBytes;
use crate::content::budget::{Budget, BudgetSizes};
use crate::content::spool::Spool;

/// The decrypted content of a file.
pub(crate) struct Segments {
    stream: VerifiedBytes,
    /// Bytes that the stream has yielded beyond the last segment.
    unused: Bytes,
    /// Number of bytes that are not in a segment yet.
    pub(crate) remaining: u64,
    pub(crate) budget: Budget,
}

impl Segments {
    /// Without a budget, the file has the memory of a pipe.
    pub(crate) fn of(reader: &Reader, layout: Arc<Layout>, budget: Option<&Budget>) -> Self {
        let budget = |sizes| budget.cloned().unwrap_or_else(|| Budget::new(sizes));
        let size = layout.size;
        Self {
            stream: reader.stream(layout, 0..size, &budget(BudgetSizes::PIPE_OUTPUT)),
            unused: Bytes::new(),
            remaining: size,
            budget: budget(BudgetSizes::PIPE_INPUT),
        }
    }

    /// Returns the next `size` bytes, or the rest.
    pub(crate) async fn take(&mut self, size: u64) -> Result<Spool, ClientError> {
        let size = size.min(self.remaining);
        let mut spool = Spool::new(&self.budget, size);
        while spool.size() < size {
            if self.unused.is_empty() {
                self.unused = self.stream.try_next().await?.ok_or(ClientError::Aborted)?;
            }
            let length = (size - spool.size()).min(self.unused.len() as u64);
            spool.push(&self.unused.split_to(length as usize)).await?;
        }
        self.remaining -= size;
        Ok(spool)
    }
}
