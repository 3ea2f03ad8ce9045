//! The content of a local file: hashed once, and read again when it is sent.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Seek as _};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::{Stream, StreamExt as _, stream};
use parking_lot::Mutex;
use zephyrfs_cipher::{EncryptionKey, FRAME};
use zephyrfs_proto::coordinator::{FileAttributes, UploadLimits};
use zephyrfs_runtime::panics::blocking;

use super::local_files::{LocalFile, Source};
use crate::files::attributes::Kind;
use crate::files::chunking::{self, Chunk};
use crate::files::keys::{content_size, file_hash};
use crate::files::names::escape;
use crate::{MAX_CHUNK, TransferError};

/// Size of the chunks of most files.
pub(super) const CHUNK_SIZE: u64 = 4 << 20;

/// Chunks grow up to each size while a file has more of them than the number. Programs before 0.12 read only the first size.
/// With the second number, a file fits in a gRPC message.
const GROWTH: [(u64, u64); 2] = [(32 << 20, 8_192), (MAX_CHUNK, 19_000)];

/// Large chunks are read in parts of this size.
const PART: u64 = 512 << 10;

/// A file whose content is known.
#[derive(Debug, Clone)]
pub(super) struct HashedFile {
    pub(super) path: PathBuf,
    source: Source,
    key: Option<EncryptionKey>,
    pub(super) id: String,
    pub(super) name: String,
    pub(super) size: u64,
    pub(super) hash: String,
    pub(super) attributes: Option<FileAttributes>,
    pub(super) chunks: Arc<[Chunk]>,
    /// Receipts of nodes, by the position of the chunk.
    pub(super) receipts: Arc<Mutex<BTreeMap<usize, String>>>,
    /// Sets its upload apart from equal ones.
    pub(super) nonce: OnceLock<String>,
    /// The stored file has this content and is healthy, so the nodes need not check it.
    pub(super) is_stored: bool,
}

/// Returns the size of the chunks of a file. `chosen` is that of the user.
///
/// # Errors
/// If the coordinator would refuse the file.
pub(super) fn chunk_size_for(
    file: &LocalFile,
    chosen: Option<u64>,
    limits: &UploadLimits,
) -> Result<u64, TransferError> {
    let max_chunks = limits.max_chunks.unsigned_abs().max(1);
    let max_chunk_size = limits.max_chunk_size.unsigned_abs().clamp(1, MAX_CHUNK);
    let max_size = limits
        .max_file_size
        .unsigned_abs()
        .min(max_chunk_size.saturating_mul(max_chunks));
    if file.size > max_size {
        return Err(TransferError::Rejected(format!(
            "{} has {} bytes, but its quota or the limits of the coordinator allow only {max_size}",
            file.path.display(),
            file.size
        )));
    }
    let mut usual = CHUNK_SIZE;
    for (max, chunks) in GROWTH {
        while file.size / usual > chunks && usual < max {
            usual *= 2;
        }
    }
    let min_chunk_size = file.size.div_ceil(max_chunks);
    match chosen {
        None => Ok(usual.max(min_chunk_size).min(max_chunk_size)),
        Some(chosen) if chosen >= min_chunk_size => Ok(chosen),
        Some(_) => Err(TransferError::TooManyChunks {
            path: file.path.clone(),
            min_chunk_size,
        }),
    }
}

impl HashedFile {
    /// Reads a file and hashes its chunks.
    pub(super) fn read(
        LocalFile {
            path,
            source,
            id,
            size,
        }: LocalFile,
        chunk_size: u64,
        key: Option<&EncryptionKey>,
    ) -> Result<Self, TransferError> {
        let key = key.filter(|_| !matches!(source, Source::FileSystem(Kind::Folder | Kind::Link)));
        let cut = (chunk_size, key);
        let unreadable = |error| chunking::cannot_read(&path, error);
        let split = |content: &[u8]| chunking::of_reader(&path, content, content.len() as u64, cut);
        let (content, attributes) = match &source {
            Source::Memory(bytes) => (split(bytes)?, None),
            Source::Spool(file) => {
                (&**file).rewind().map_err(unreadable)?;
                (chunking::of_reader(&path, &**file, size, cut)?, None)
            }
            Source::FileSystem(kind @ Kind::Link) => {
                let target = escape(fs::read_link(&path).map_err(unreadable)?.as_os_str());
                let metadata = fs::symlink_metadata(&path).map_err(unreadable)?;
                let mut content = split(&[])?;
                content.hash = blake3::hash(target.as_bytes());
                (content, Some(kind.attributes(&metadata, target)))
            }
            Source::FileSystem(kind) => {
                // If the file changes after this, the stored time is too early. That errs on the side of a new transfer.
                let metadata = fs::metadata(&path).map_err(unreadable)?;
                let content = if *kind == Kind::Folder {
                    split(&[])?
                } else {
                    chunking::read_known((&path, &metadata), cut, true, |_, _| {})?
                };
                (content, Some(kind.attributes(&metadata, String::new())))
            }
        };
        let hash = file_hash(key, content.hash, &content.chunks);
        let name = path.file_name().map(|name| match attributes {
            Some(_) => escape(name),
            None => name.to_string_lossy().into_owned(),
        });
        Ok(Self {
            receipts: Arc::default(),
            nonce: OnceLock::new(),
            is_stored: false,
            key: key.cloned(),
            id: id.unwrap_or_else(|| hash.clone()),
            name: name.unwrap_or_default(),
            size: content.size,
            chunks: content.chunks.into(),
            path,
            source,
            hash,
            attributes,
        })
    }

    /// Returns what the coordinator lists as `content_id`.
    pub(super) fn content_id(&self) -> String {
        if let [only] = &*self.chunks {
            return only.hash.to_string();
        }
        let mut hasher = blake3::Hasher::new();
        for chunk in self.chunks.iter() {
            hasher.update(chunk.hash.to_hex().as_bytes()).update(b"\n");
        }
        format!("chunks-{}", hasher.finalize())
    }

    pub(super) fn kind(&self) -> Kind {
        Kind::of(self.attributes.as_ref())
    }

    /// Reads a chunk again, in parts of at most `part` bytes.
    fn parts_of(&self, position: usize, part: u64) -> impl Stream<Item = io::Result<Bytes>> + Send + use<> {
        let (path, source) = (self.path.clone(), self.source.clone());
        let key = self.key.clone();
        let [first, size] = [0, position].map(|at| content_size(key.as_ref(), self.chunks[at].size));
        stream::iter((0..size).step_by(part as usize)).then(move |done| {
            let (path, source, key) = (path.clone(), source.clone(), key.clone());
            let (offset, length) = (position as u64 * first + done, part.min(size - done) as usize);
            async move {
                let is_quick = key.is_none() && matches!(source, Source::Memory(_));
                let read = move || {
                    let read_from = |file: &File| {
                        let mut content = vec![0; length];
                        file.read_exact_at(&mut content, offset)
                            .map(|()| Bytes::from(content))
                    };
                    let content = match source {
                        Source::Memory(bytes) => bytes.slice(offset as usize..offset as usize + length),
                        Source::Spool(file) => read_from(&file)?,
                        Source::FileSystem(_) => read_from(&File::open(path)?)?,
                    };
                    match key {
                        Some(key) => key.encrypt(&content).map(Bytes::from).map_err(io::Error::other),
                        None => Ok(content),
                    }
                };
                if is_quick {
                    read()
                } else {
                    blocking(read).await.map_err(io::Error::other)?
                }
            }
        })
    }

    /// Reads a large chunk again.
    pub(super) fn stream(&self, position: usize) -> impl Stream<Item = io::Result<Bytes>> + Send + use<> {
        self.parts_of(position, if self.key.is_some() { FRAME as u64 } else { PART })
    }

    /// Reads a small chunk again.
    pub(super) async fn bytes(&self, position: usize) -> Result<Bytes, TransferError> {
        let mut parts = std::pin::pin!(self.parts_of(position, self.chunks[position].size));
        parts
            .next()
            .await
            .unwrap_or(Ok(Bytes::new()))
            .map_err(|error| self.unreadable(error))
    }

    /// Checks that a chunk still has its content.
    pub(super) async fn check(&self, position: usize) -> Result<(), TransferError> {
        let (mut parts, mut hasher) = (std::pin::pin!(self.stream(position)), blake3::Hasher::new());
        while let Some(part) = parts.next().await {
            hasher.update(&part.map_err(|error| self.unreadable(error))?);
        }
        if hasher.finalize() == self.chunks[position].hash {
            Ok(())
        } else {
            Err(self.changed("it was modified"))
        }
    }

    fn unreadable(&self, error: io::Error) -> TransferError {
        if error.kind() == io::ErrorKind::UnexpectedEof {
            return self.changed("it is shorter now");
        }
        TransferError::io(format!("read {} again", self.path.display()), error)
    }

    fn changed(&self, change: &str) -> TransferError {
        TransferError::Changed {
            path: self.path.clone(),
            step: "stored",
            change: change.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{CHUNK_SIZE, Kind, LocalFile, Source, TransferError, UploadLimits, chunk_size_for};

    #[test]
    fn large_files_have_larger_chunks_or_are_refused() {
        let limits = UploadLimits {
            max_file_size: 1 << 60,
            max_chunk_size: 1 << 40,
            max_chunks: 32_768,
            ..UploadLimits::default()
        };
        let of = |size, chosen| {
            let file = LocalFile {
                path: "f".into(),
                source: Source::FileSystem(Kind::File),
                id: None,
                size,
            };
            chunk_size_for(&file, chosen, &limits)
        };
        for (size, expected) in [
            (0, CHUNK_SIZE),
            (1 << 30, CHUNK_SIZE),
            (40 << 30, 8 << 20),
            (500 << 30, 32 << 20),
            (5_000_000_000_000, 256 << 20),
        ] {
            assert_eq!(of(size, None).unwrap(), expected, "{size}");
        }
        assert!(matches!(of(1 << 50, None), Err(TransferError::Rejected(_))));
        assert!(matches!(
            of(1 << 20, Some(1)),
            Err(TransferError::TooManyChunks {
                min_chunk_size: 32,
                ..
            })
        ));
    }
}
