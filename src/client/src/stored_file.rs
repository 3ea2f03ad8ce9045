//! Reads any range of a file.

use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use futures::TryStreamExt as _;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use zephyrfs_api_client::{ClientError, Moment};
use zephyrfs_proto::coordinator::FileRecord;

use crate::catalog::folders::no_file;
use crate::content::attributes::Kind;
use crate::content::budget::{Budget, BudgetSizes};
use crate::get::layout::Layout;
use crate::get::reader::{ChunkOwner, Reader};
use crate::transfer::files::Files;

/// One version of a file. It stays readable after the file is replaced, for as long as that version is kept.
pub struct StoredFile {
    record: FileRecord,
    layout: Arc<Layout>,
    reader: Reader,
}

impl Files {
    /// Looks up a file as it is, or as it was.
    ///
    /// # Errors
    /// `NotFound`, `Unsupported` or the error of a request.
    pub async fn open(&self, id: &str, moment: Option<Moment>) -> Result<StoredFile, ClientError> {
        let reader = Reader::new(self, ChunkOwner::at(moment.as_ref()));
        let found = reader.transfer.file_to_read(id, moment.as_ref()).await?;
        let record = found.ok_or_else(|| no_file(id))?;
        if Kind::of(record.attributes.as_ref()) != Kind::File {
            return Err(ClientError::Unsupported(format!(
                "{id} is a folder or a link, and has no content"
            )));
        }
        Ok(StoredFile {
            layout: Arc::new(reader.transfer.layout(record.clone(), false).await?),
            record,
            reader,
        })
    }

    /// Returns the verified content of a file. An id of 64 hex digits must be its BLAKE3 or SHA-256 hash.
    ///
    /// # Errors
    /// `NotFound`, `ChunkUnavailable`, `IdMismatch`, `Unsupported` or the error of a request.
    pub async fn get_bytes(&self, id: &str) -> Result<Vec<u8>, ClientError> {
        let mut bytes = Vec::new();
        self.open(id, None).await?.read(.., &mut bytes).await?;
        Ok(bytes)
    }
}

impl StoredFile {
    /// Returns its size, times, metadata and chunks.
    pub const fn record(&self) -> &FileRecord {
        &self.record
    }

    /// Writes a range of bytes, as far as the file has them, and returns their number.
    ///
    /// Each byte is verified before it is written. The nodes send little more than the range, but whole frames of 1 MiB if the
    /// file is encrypted, and whole chunks if they cannot prove ranges. A chunk above 32 MiB may wait in a temporary file.
    /// An id of 64 hex digits is only compared with the content if the range is the whole file.
    ///
    /// # Errors
    /// `ChunkUnavailable`, `IdMismatch`, `NotFound`, `Io` or the error of a request. The output is then incomplete.
    pub async fn read(
        &self,
        range: impl RangeBounds<u64>,
        to: &mut (impl AsyncWrite + Unpin),
    ) -> Result<u64, ClientError> {
        let range = within(&range, self.layout.size);
        let length = range.end - range.start;
        self.reader.transfer.start(length);
        let failed = |error| ClientError::io("write the content", error);
        let budget = Budget::new(BudgetSizes::PIPE_OUTPUT);
        let mut content = self.reader.stream(Arc::clone(&self.layout), range, &budget);
        while let Some(bytes) = content.try_next().await? {
            to.write_all(&bytes).await.map_err(failed)?;
        }
        to.flush().await.map_err(failed)?;
        Ok(length)
    }
}

/// Returns the part of a range that a file of this size has.
fn within(range: &impl RangeBounds<u64>, size: u64) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => size,
    };
    let end = end.min(size);
    start.min(end)..end
}
