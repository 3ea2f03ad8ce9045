//! Cuts a stream into segments. An upload begins with all its hashes, so each segment is one.

use std::fs::File;
use std::io::Write as _;
use std::sync::Arc;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use zephyrfs_cipher::EncryptionKey;
use zephyrfs_proto::coordinator::UploadLimits;
use zephyrfs_runtime::panics::blocking;

use super::Uploads;
use super::content::{CHUNK_SIZE, HashedFile};
use super::local_files::{LocalFile, Source};
use crate::{MAX_CHUNK, TransferError};

/// Bytes of a segment in memory. A larger chunk is a segment of its own, in a temporary file.
const SEGMENT: u64 = 16 << 20;
/// Chunks of a segment.
const CHUNKS: u64 = 4;
/// Sizes of chunks, each until the stream has this many sixteenths of the number that a file may have.
const GROWTH: [(u64, u64); 3] = [(CHUNK_SIZE, 4), (SEGMENT, 6), (128 << 20, 7)];

/// A stream and what was read of it.
pub(super) struct Segments<'s, R> {
    reader: R,
    id: &'s str,
    limits: UploadLimits,
    chunk_size: Option<u64>,
    chunks: u64,
    key: Option<EncryptionKey>,
    pub(super) hasher: blake3::Hasher,
    pub(super) has_ended: bool,
}

impl<'s, R: AsyncRead + Unpin> Segments<'s, R> {
    pub(super) fn new(reader: R, id: &'s str, uploads: &Uploads, chunk_size: Option<u64>) -> Self {
        Self {
            reader,
            id,
            limits: uploads.limits,
            key: uploads.key().cloned(),
            chunk_size,
            chunks: 0,
            hasher: blake3::Hasher::new(),
            has_ended: false,
        }
    }

    /// Returns the next segment. The last one may be empty.
    pub(super) async fn next(&mut self) -> Result<HashedFile, TransferError> {
        let max_chunks = self.limits.max_chunks.unsigned_abs();
        let usual = GROWTH
            .iter()
            .find(|(_, share)| self.chunks * 16 < max_chunks.saturating_mul(*share))
            .map_or(MAX_CHUNK, |(size, _)| *size);
        let chunk_size = self
            .chunk_size
            .unwrap_or(usual.min(self.limits.max_chunk_size.unsigned_abs()))
            .max(1);
        // Small chunks come in growing numbers, so that a slow stream starts early and a long one needs few requests.
        let file = self
            .take(chunk_size * (SEGMENT / chunk_size).clamp(1, self.chunks.clamp(CHUNKS, 256)))
            .await?;
        self.chunks += file.size.div_ceil(chunk_size);
        if self.chunks > max_chunks {
            return Err(TransferError::Rejected(format!(
                "the input has more than {max_chunks} chunks; use larger ones"
            )));
        }
        let key = self.key.clone();
        blocking(move || HashedFile::read(file, chunk_size, key.as_ref())).await?
    }

    /// Reads up to `limit` bytes.
    pub(super) async fn take(&mut self, limit: u64) -> Result<LocalFile, TransferError> {
        let no_spool = |error| {
            TransferError::io(
                format!("copy the input to {} (TMPDIR)", std::env::temp_dir().display()),
                error,
            )
        };
        let (mut size, mut spool) = (0, None::<File>);
        let source = loop {
            let bytes = self.read((limit - size).min(SEGMENT)).await?;
            size += bytes.len() as u64;
            let is_complete = self.has_ended || size == limit;
            if is_complete && spool.is_none() {
                break Source::Memory(bytes);
            }
            let write = move || {
                spool
                    .map_or_else(tempfile::tempfile, Ok)
                    .and_then(|mut file| file.write_all(&bytes).map(|()| file))
            };
            let file = blocking(write).await?.map_err(no_spool)?;
            if is_complete {
                break Source::Spool(Arc::new(file));
            }
            spool = Some(file);
        };
        Ok(LocalFile {
            path: self.id.into(),
            source,
            id: Some(self.id.to_owned()),
            size,
        })
    }

    async fn read(&mut self, length: u64) -> Result<Bytes, TransferError> {
        let (mut bytes, mut reader) = (
            Vec::with_capacity(length as usize),
            (&mut self.reader).take(length),
        );
        while reader.limit() > 0 && !self.has_ended {
            self.has_ended = reader
                .read_buf(&mut bytes)
                .await
                .map_err(|error| TransferError::io("read the input", error))?
                == 0;
        }
        let max = self.limits.max_file_size.unsigned_abs();
        if self.hasher.count() + bytes.len() as u64 > max {
            return Err(TransferError::Rejected(format!(
                "the input is longer than the {max} bytes that its quota or the limits of the coordinator allow"
            )));
        }
        let mut hasher = Box::new(self.hasher.clone());
        let (bytes, hasher) = blocking(move || {
            hasher.update(&bytes);
            (bytes, hasher)
        })
        .await?;
        self.hasher = *hasher;
        Ok(bytes.into())
    }
}
