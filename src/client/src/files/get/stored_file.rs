//! Reads any range of a file.

use std::ops::{Bound, RangeBounds};

use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::sync::Mutex;
use zephyrfs_proto::coordinator::FileRecord;

use super::content::Content;
use super::{Downloads, GetOptions};
use crate::files::attributes::Kind;
use crate::files::no_file;
use crate::{Files, Moment, TransferError};

/// One version of a file. It stays readable after the file is replaced, for as long as that version is kept.
pub struct StoredFile {
    record: FileRecord,
    content: Content,
    downloads: Downloads,
}

impl Files {
    /// Looks up a file as it is, or as it was.
    ///
    /// # Errors
    /// `NotFound`, `Unsupported` or `Client`.
    pub async fn open(&self, id: &str, moment: Option<Moment>) -> Result<StoredFile, TransferError> {
        let downloads = Downloads::new(self, GetOptions::default(), moment);
        let record = downloads.file(id).await?.ok_or_else(|| no_file(id))?;
        if Kind::of(record.attributes.as_ref()) != Kind::File {
            return Err(TransferError::Unsupported(format!(
                "{id} is a folder or a link, and has no content"
            )));
        }
        Ok(StoredFile {
            content: Content::of(record.clone(), false, &self.keys)?,
            record,
            downloads,
        })
    }
}

impl StoredFile {
    /// Opens chunks that belong to an upload.
    pub(in crate::files) fn of_upload(
        files: &Files,
        record: FileRecord,
        upload_id: String,
    ) -> Result<Self, TransferError> {
        let downloads = Downloads {
            upload_id,
            ..Downloads::new(files, GetOptions::default(), None)
        };
        Ok(Self {
            content: Content::of(record.clone(), true, &files.keys)?,
            record,
            downloads,
        })
    }

    /// Returns its size, times, metadata and chunks.
    pub const fn record(&self) -> &FileRecord {
        &self.record
    }

    /// Writes a range of bytes, as far as the file has them, and returns their number.
    ///
    /// Each chunk that the range touches is fetched and verified as a whole; one above 32 MiB waits in a temporary file. An id of
    /// 64 hex digits is only compared with the content if the range is the whole file.
    ///
    /// # Errors
    /// `ChunkUnavailable`, `IdMismatch`, `NotFound`, `Io` or `Client`. The output is then incomplete.
    pub async fn read(
        &self,
        range: impl RangeBounds<u64>,
        to: &mut (impl AsyncWrite + Unpin),
    ) -> Result<u64, TransferError> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(end) => end.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        }
        .min(self.content.size);
        let (start, to) = (start.min(end), &Mutex::new(to));
        let failed = |error| TransferError::io("write the content", error);
        self.downloads.transfer.start(end - start);
        let write = |bytes: Vec<u8>| async move { to.lock().await.write_all(&bytes).await.map_err(failed) };
        self.downloads
            .read_in_order(&self.content, start..end, write)
            .await?;
        to.lock().await.flush().await.map_err(failed)?;
        Ok(end - start)
    }
}
