//! Stores a stream whose segments the caller cuts and holds.

use std::sync::Arc;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use zephyrfs_proto::coordinator::{FileAttributes, UploadLimits};
use zephyrfs_runtime::panics::blocking;

use super::content::HashedFile;
use super::local_files::{LocalFile, Source};
use super::streams::{Ending, Stream};
use super::{StoreOptions, Uploads, require_compositions};
use crate::{Files, Outcome, TransferError};

/// A file that is being written. If it is neither finished nor aborted, what was sent expires.
pub struct Writer {
    stream: Stream,
    hasher: Box<blake3::Hasher>,
    attributes: Option<FileAttributes>,
}

impl Writer {
    pub(in crate::files) async fn new(
        files: &Files,
        id: &str,
        is_folder: bool,
    ) -> Result<Self, TransferError> {
        let (mut files, mut attributes) = (files.clone(), None);
        if is_folder {
            files = files.with_encryption(Vec::new());
            let modified_at = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().cast_signed();
            attributes = Some(FileAttributes {
                kind: "folder".to_owned(),
                mode: 0o755,
                modified_at,
                ..FileAttributes::default()
            });
        }
        let uploads = Uploads::new(&files, &StoreOptions::default(), Some(id)).await?;
        require_compositions(Some(&uploads.limits), "uploads through a gateway")?;
        Ok(Self {
            stream: Stream::new(Arc::new(uploads), id),
            hasher: Box::default(),
            attributes,
        })
    }

    /// Returns the limits for this file, with its quota.
    pub fn limits(&self) -> UploadLimits {
        self.stream.uploads.limits
    }

    /// Makes a segment durable. With an ending it is the last one, and the result says what happened to the file.
    pub async fn append(
        &mut self,
        bytes: Bytes,
        chunk_size: u64,
        ending: Option<Ending>,
    ) -> Result<Outcome, TransferError> {
        let (id, key, mut hasher) = (
            self.stream.id.clone(),
            self.stream.uploads.key().cloned(),
            self.hasher.clone(),
        );
        let chunk_size = chunk_size.min(self.limits().max_chunk_size.unsigned_abs());
        let hash = move || {
            hasher.update(&bytes);
            let file = LocalFile {
                path: id.clone().into(),
                id: Some(id),
                size: bytes.len() as u64,
                source: Source::Memory(bytes),
            };
            HashedFile::read(file, chunk_size, key.as_ref()).map(|segment| (segment, hasher))
        };
        let mut segment;
        (segment, self.hasher) = blocking(hash).await??;
        segment.attributes.clone_from(&self.attributes);
        let hash = ending.is_some().then(|| self.hasher.finalize());
        self.stream.ending = ending.unwrap_or_default();
        Box::pin(self.stream.append(&segment, hash)).await
    }

    /// Keeps the segments from expiring while the caller waits for the next one.
    pub async fn keep_alive<T>(&mut self, waiting: impl Future<Output = T>) -> Result<T, TransferError> {
        self.stream.renewing(waiting).await
    }

    /// Releases what was sent.
    pub async fn abort(mut self) {
        self.stream.abort().await;
    }
}
