//! The content of an upload: hashed once, and read again when it is sent.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, stream};
use zephyrfs_api_client::ClientError;
use zephyrfs_cipher::{EncryptionKey, FRAME};
use zephyrfs_proto::coordinator::FileAttributes;
use zephyrfs_runtime::panics::blocking;

use super::source::{LocalFile, Source};
use crate::content::attributes::Kind;
use crate::content::chunking::{self, Appends, Chunk, ChunkFormat, ChunkedFile};
use crate::content::keys::{content_size, file_hash};
use crate::content::names::escape;
use crate::content::spool::Spool;

/// Large chunks without encryption are read in slices of this size.
const SLICE: u64 = 512 << 10;

/// A file, or a segment of a stream, whose chunks are known.
#[derive(Debug, Clone)]
pub(crate) struct HashedFile {
    pub(crate) path: PathBuf,
    source: Source,
    pub(crate) key: Option<EncryptionKey>,
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) size: u64,
    pub(crate) hash: String,
    pub(crate) attributes: Option<FileAttributes>,
    pub(crate) chunks: Arc<[Chunk]>,
    /// The offset at which the content of each chunk ends.
    ends: Arc<[u64]>,
}

/// Returns what the coordinator lists as `content_id` for chunks with these ids.
pub(crate) fn content_id_of(ids: &[impl AsRef<str>]) -> String {
    if let [only] = ids {
        return only.as_ref().to_owned();
    }
    let mut hasher = blake3::Hasher::new();
    for id in ids {
        hasher.update(id.as_ref().as_bytes()).update(b"\n");
    }
    format!("chunks-{}", hasher.finalize())
}

impl HashedFile {
    /// Reads a file and hashes its chunks. It blocks.
    pub(crate) fn read(file: LocalFile, format: ChunkFormat<'_>) -> Result<Self, ClientError> {
        // Folders and links have no content to encrypt.
        let key = if file.kind() == Kind::File {
            format.key
        } else {
            None
        };
        let format = ChunkFormat { key, ..format };
        let mut attributes = None;
        let content = match &file.source {
            Source::Memory(bytes) => chunking::of_reader(&file.path, &bytes[..], file.size, format)?,
            Source::Spool(spool) => chunking::of_reader(&file.path, spool.reader(), file.size, format)?,
            Source::FileSystem(kind) => {
                let (content, found) = read_entry(&file.path, *kind, format)?;
                attributes = Some(found);
                content
            }
        };
        Ok(Self::new(file, content, attributes, key))
    }

    /// Hashes a segment of a stream. It blocks. The result cannot be sent until it is [given its content](Self::with_source).
    /// See [`chunking::of_segment`] for `stream`.
    pub(crate) fn of_segment(
        id: &str,
        content: &Spool,
        format: ChunkFormat<'_>,
        stream: &mut blake3::Hasher,
    ) -> Result<Self, ClientError> {
        let file = LocalFile {
            path: id.into(),
            source: Source::Memory(Bytes::new()),
            id: Some(id.to_owned()),
            size: content.size(),
        };
        let content = chunking::of_segment(&file.path, content.reader(), file.size, format, stream)?;
        Ok(Self::new(file, content, None, format.key))
    }

    /// Like [`Self::of_segment`], for encrypted chunks with these sizes of content.
    pub(crate) fn of_chunks(
        id: &str,
        content: &Spool,
        sizes: &[u64],
        key: &EncryptionKey,
    ) -> Result<Self, ClientError> {
        let file = LocalFile {
            path: id.into(),
            source: Source::Memory(Bytes::new()),
            id: Some(id.to_owned()),
            size: content.size(),
        };
        let mut reader = content.reader();
        let mut chunks = Vec::new();
        for &size in sizes {
            let piece = io::Read::take(&mut reader, size);
            chunks.extend(
                chunking::of_reader(&file.path, piece, size, ChunkFormat::fixed(size, Some(key)))?.chunks,
            );
        }
        let content = ChunkedFile {
            size: file.size,
            // The hash of an encrypted file is made from its chunks, not from its content.
            hash: blake3::Hash::from_bytes([0; 32]),
            chunks,
        };
        Ok(Self::new(file, content, None, Some(key)))
    }

    /// Returns the same content in smaller chunks.
    pub(crate) async fn cut_again(&self, chunk_size: u64) -> Result<Self, ClientError> {
        self.read_again(chunk_size, self.key.clone()).await
    }

    /// Returns the same content in other chunks, or with another key.
    pub(crate) async fn read_again(
        &self,
        chunk_size: u64,
        key: Option<EncryptionKey>,
    ) -> Result<Self, ClientError> {
        let old = self.clone();
        blocking(move || {
            let new = Self::read(old.to_local(), ChunkFormat::fixed(chunk_size, key.as_ref()))?;
            Ok(Self {
                name: old.name,
                attributes: old.attributes,
                ..new
            })
        })
        .await?
    }

    /// Returns the file as it was before it was hashed.
    pub(crate) fn to_local(&self) -> LocalFile {
        LocalFile {
            path: self.path.clone(),
            source: self.source.clone(),
            id: (self.id != self.hash).then(|| self.id.clone()),
            size: self.size,
        }
    }

    pub(crate) fn with_source(self, source: Source) -> Self {
        Self { source, ..self }
    }

    fn new(
        file: LocalFile,
        content: ChunkedFile,
        attributes: Option<FileAttributes>,
        key: Option<&EncryptionKey>,
    ) -> Self {
        let hash = file_hash(key, content.hash, &content.chunks);
        let local_name = file.path.file_name().unwrap_or_default();
        // Readers restore an escaped name only if the file has attributes.
        let name = match attributes {
            Some(_) => escape(local_name),
            None => local_name.to_string_lossy().into_owned(),
        };
        let ends = content.chunks.iter().scan(0, |end, chunk| {
            *end += content_size(key, chunk.size);
            Some(*end)
        });
        Self {
            ends: ends.collect(),
            path: file.path,
            source: file.source,
            key: key.cloned(),
            id: file.id.unwrap_or_else(|| hash.clone()),
            name,
            size: content.size,
            hash,
            attributes,
            chunks: content.chunks.into(),
        }
    }

    /// Returns what the coordinator lists as `content_id`.
    pub(crate) fn content_id(&self) -> String {
        content_id_of(&Vec::from_iter(
            self.chunks.iter().map(|chunk| chunk.hash.to_hex()),
        ))
    }

    pub(crate) fn kind(&self) -> Kind {
        Kind::of(self.attributes.as_ref())
    }

    /// Reads a chunk again, in slices with at most this many bytes of content. Each slice is encrypted by itself.
    fn slices_of(
        &self,
        position: usize,
        slice_size: u64,
    ) -> impl Stream<Item = io::Result<Bytes>> + Send + use<> {
        let end = self.ends[position];
        let start = end - content_size(self.key.as_ref(), self.chunks[position].size);
        let origin = Arc::new(ContentOrigin {
            path: self.path.clone(),
            source: self.source.clone(),
            key: self.key.clone(),
        });
        stream::iter((start..end).step_by(slice_size as usize)).then(move |offset| {
            let origin = Arc::clone(&origin);
            let length = slice_size.min(end - offset) as usize;
            async move {
                if origin.is_instant() {
                    return origin.read(offset, length);
                }
                let read = blocking(move || origin.read(offset, length));
                read.await.map_err(io::Error::other)?
            }
        })
    }

    /// Reads a large chunk again.
    pub(crate) fn stream(&self, position: usize) -> impl Stream<Item = io::Result<Bytes>> + Send + use<> {
        let slice_size = if self.key.is_some() { FRAME as u64 } else { SLICE };
        self.slices_of(position, slice_size)
    }

    /// Reads a small chunk again.
    pub(crate) async fn bytes(&self, position: usize) -> Result<Bytes, ClientError> {
        let mut slices = pin!(self.slices_of(position, self.chunks[position].size));
        let whole = slices.next().await.unwrap_or(Ok(Bytes::new()));
        whole.map_err(|error| self.unreadable(error))
    }

    /// Checks that a chunk still has its content.
    pub(crate) async fn check(&self, position: usize) -> Result<(), ClientError> {
        let mut slices = pin!(self.stream(position));
        let mut hasher = blake3::Hasher::new();
        while let Some(slice) = slices.next().await {
            hasher.update(&slice.map_err(|error| self.unreadable(error))?);
        }
        if hasher.finalize() == self.chunks[position].hash {
            Ok(())
        } else {
            Err(self.changed("it was modified"))
        }
    }

    fn unreadable(&self, error: io::Error) -> ClientError {
        if error.kind() == io::ErrorKind::UnexpectedEof {
            return self.changed("it is shorter now");
        }
        ClientError::io(format!("read {} again", self.path.display()), error)
    }

    fn changed(&self, change: &str) -> ClientError {
        ClientError::Changed {
            path: self.path.clone(),
            step: "stored",
            change: change.to_owned(),
        }
    }
}

/// Returns the content and the attributes of a file, folder or link.
fn read_entry(
    path: &Path,
    kind: Kind,
    format: ChunkFormat<'_>,
) -> Result<(ChunkedFile, FileAttributes), ClientError> {
    let unreadable = |error| chunking::cannot_read(path, error);
    let empty = |hash| ChunkedFile {
        size: 0,
        hash,
        chunks: Vec::new(),
    };
    if kind == Kind::Link {
        let target = escape(fs::read_link(path).map_err(unreadable)?.as_os_str());
        let metadata = fs::symlink_metadata(path).map_err(unreadable)?;
        let content = empty(blake3::hash(target.as_bytes()));
        return Ok((content, kind.attributes(&metadata, target)));
    }
    // If the file changes after this, the stored time is too early. That errs on the side of a new transfer.
    let metadata = fs::metadata(path).map_err(unreadable)?;
    let content = if kind == Kind::Folder {
        empty(blake3::hash(&[]))
    } else {
        chunking::read_known(path, &metadata, format, Appends::LeaveOut, |_, _| {})?
    };
    Ok((content, kind.attributes(&metadata, String::new())))
}

/// Everything that another thread needs to read stored bytes of a file.
struct ContentOrigin {
    path: PathBuf,
    source: Source,
    key: Option<EncryptionKey>,
}

impl ContentOrigin {
    /// Returns true if reading needs neither I/O nor computation.
    const fn is_instant(&self) -> bool {
        self.key.is_none() && matches!(self.source, Source::Memory(_))
    }

    /// Returns a stretch of the content as it is stored.
    fn read(&self, offset: u64, length: usize) -> io::Result<Bytes> {
        let content = match &self.source {
            Source::Memory(bytes) => bytes.slice(offset as usize..offset as usize + length),
            Source::Spool(spool) => {
                let mut content = vec![0; length];
                let read = spool.read_at(&mut content, offset)?;
                content.truncate(read);
                content.into()
            }
            Source::FileSystem(_) => {
                let mut content = vec![0; length];
                File::open(&self.path)?.read_exact_at(&mut content, offset)?;
                content.into()
            }
        };
        match &self.key {
            Some(key) => key.encrypt(&content).map(Bytes::from).map_err(io::Error::other),
            None => Ok(content),
        }
    }
}
