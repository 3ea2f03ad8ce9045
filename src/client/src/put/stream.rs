//! Stores content whose length is unknown: a pipe, or the body of an HTTP request.
//!
//! An upload begins with the hashes of all its chunks, so a stream is cut into segments, and each is an upload of its own. One
//! segment travels to the nodes while the next one arrives. [`Parts`] joins them.

use std::collections::HashMap;
use std::io::Read as _;
use std::sync::Arc;

use tokio::sync::mpsc;
use zephyrfs_api_client::{ClientError, SpoolError};
use zephyrfs_cipher::{EncryptionKey, FRAME};
use zephyrfs_proto::coordinator::{FileAttributes, NewVersion, WriteRules};
use zephyrfs_runtime::panics::blocking;

use super::chunker::{Chunker, Schedule};
use super::content::HashedFile;
use super::keys::{WriterKeys, is_same_key};
use super::opening::max_body_size;
use super::options::StoreOptions;
use super::parts::Parts;
use super::source::Source;
use super::writer::Writer;
use crate::content::boundaries::{Boundaries, CONTENT_DEFINED_SIZES};
use crate::content::budget::{Budget, SEGMENT_IN_MEMORY};
use crate::content::chunking::ChunkFormat;
use crate::content::spool::Spool;
use crate::report::Outcome;
use crate::transfer::cluster_keys::is_outdated_key;
use crate::transfer::files::Files;

/// The state that the existing file must have for a write to take effect.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Condition {
    /// There may be any file, or none.
    #[default]
    Any,
    /// There must be no file.
    Absent,
    /// There must be a file with this hash.
    Hash(String),
}

impl Condition {
    /// Reverses [`Self::into_field`].
    pub(crate) fn of_field(replaces: Option<String>) -> Self {
        match replaces {
            None => Self::Any,
            Some(hash) if hash.is_empty() => Self::Absent,
            Some(hash) => Self::Hash(hash),
        }
    }

    /// Returns the value of the field `replaces` of a request.
    pub fn into_field(self) -> Option<String> {
        match self {
            Self::Any => None,
            Self::Absent => Some(String::new()),
            Self::Hash(hash) => Some(hash),
        }
    }
}

/// The result of a stream.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Product {
    /// The file itself.
    #[default]
    File,
    /// An invisible part with this name, which the caller later joins with others.
    Part(String),
}

/// Describes what a stream becomes at its end.
#[derive(Debug, Clone, Default)]
pub struct Ending {
    /// A file or a part.
    pub product: Product,
    /// The condition of the write.
    pub condition: Condition,
    /// Media type.
    pub content_type: String,
    /// Values to store with it.
    pub metadata: HashMap<String, String>,
    /// A file with equal content keeps the type and the values that this leaves out.
    pub merges_metadata: bool,
    /// The plain text of the value `digests`. The writer encrypts it with the key that the file gets, which can change until then.
    pub digests: Option<String>,
    /// A file with equal content gets the mode and the time of the stream. Usually it keeps its own, because a stream has none.
    pub replaces_attributes: bool,
    /// Where versioning is on, even equal content becomes a new version. It gets this lock.
    pub new_version: Option<NewVersion>,
}

/// A stretch of a stream.
#[derive(Debug)]
pub struct Segment {
    /// Its bytes.
    pub content: Spool,
    /// Only the last segment has an ending.
    pub ending: Option<Ending>,
}

/// The origin of a stream.
pub trait StreamSource {
    /// The source's own errors, and those of the upload.
    type Error;

    /// Converts an error of the upload.
    fn upload_failed(error: ClientError) -> Self::Error;

    /// Returns the next `size` bytes, or at most that many with the ending.
    ///
    /// The ending makes the file appear. So a source returns it only after it has made all its checks of the content.
    fn next_segment(&mut self, size: u64) -> impl Future<Output = Result<Segment, Self::Error>>;
}

/// A stream that has become a file or a part.
#[derive(Debug)]
pub struct StoredStream {
    /// The effect on the file.
    pub outcome: Outcome,
    /// Bytes of content.
    pub size: u64,
    /// BLAKE3 hash of the content.
    pub hash: blake3::Hash,
    /// Id of the version; `None` without versioning.
    pub version_id: Option<String>,
}

/// The file that a stream is written to, and what the coordinator checks before any content is sent.
#[derive(Debug, Clone, Default)]
pub struct StreamTarget {
    /// Its id.
    pub id: String,
    /// The kind, the mode and the time, if they are known.
    pub attributes: Option<FileAttributes>,
    /// The length of the content, if its sender has announced it.
    pub size: Option<u64>,
    /// The rules of the interface.
    pub rules: WriteRules,
    /// The same as in the [`Ending`].
    pub condition: Condition,
}

/// Stores one stream.
pub struct StreamWriter {
    pub(crate) writer: Writer,
    pub(crate) id: String,
    pub(crate) budget: Budget,
    /// The kind, the mode and the time, if they are known. The entry of a folder is an empty stream.
    pub(crate) attributes: Option<FileAttributes>,
}

/// A segment that is ready to be sent.
struct HashedSegment {
    /// Its description, without the content.
    file: HashedFile,
    content: Spool,
    /// The size with which it was cut.
    chunk_size: u64,
    ending: Option<Ending>,
    /// The state of the hash of the whole stream after this segment.
    stream_hasher: Box<blake3::Hasher>,
}

impl StreamWriter {
    /// Prepares to write a file for the caller of a proxy, or the entry of a folder.
    pub(crate) fn for_proxy(
        files: &Files,
        target: StreamTarget,
        budget: &Budget,
    ) -> Result<Self, ClientError> {
        let mut files = files.clone();
        let attributes = target.attributes.as_ref();
        let is_folder = attributes.is_some_and(|attributes| attributes.kind == "folder");
        if is_folder {
            // The entry of a folder has no content to protect.
            files = files.with_encryption(Vec::new());
        }
        let mut writer = Writer::new(&files, &StoreOptions::default())?;
        if is_folder {
            writer.keys = WriterKeys::Fixed(None);
        }
        writer.rules = Some(target.rules);
        writer.declared_size = target.size;
        writer.current_hash = target.condition.into_field();
        Ok(Self {
            writer,
            id: target.id,
            budget: budget.clone(),
            attributes: target.attributes,
        })
    }

    /// Encrypts with exactly this key, or not at all, as the parts of one file must. Otherwise the writer takes the key for its id, and
    /// gets a new one if the coordinator refuses that.
    #[must_use]
    pub fn with_key(mut self, key: Option<EncryptionKey>) -> Self {
        self.writer.keys = WriterKeys::Fixed(key);
        self
    }

    /// Returns the key of the content. It is known once that is stored.
    pub fn key(&self) -> Option<EncryptionKey> {
        self.writer.key_of(&self.id)
    }

    /// Has the coordinator apply the rules and the condition now, and returns the size that the file may have. Without this, the
    /// first segment is read before, and must be the only one.
    ///
    /// # Errors
    /// The refusal, or the error of the request.
    pub async fn open(&self) -> Result<u64, ClientError> {
        let rules = self.writer.rules.clone().unwrap_or_default();
        Ok(max_body_size(&self.writer.check(&self.id, rules).await?))
    }

    /// Stores all that a source yields. Calls `on_durable` with the size of each segment that the nodes have.
    ///
    /// # Errors
    /// If the source or the upload fails. The segments that were sent are then released. If this future is dropped instead, they
    /// expire.
    pub async fn store<S: StreamSource>(
        &self,
        source: &mut S,
        schedule: Schedule,
        on_durable: impl Fn(u64),
    ) -> Result<StoredStream, S::Error> {
        Box::pin(self.writer.fetch_keys(&[&self.id]))
            .await
            .map_err(S::upload_failed)?;
        let mut parts = Parts::new(&self.writer, &self.id);
        let (ready, mut to_send) = mpsc::channel(1);
        let reading = async {
            self.read_segments(source, schedule, ready).await;
            // Sending decides when the stream is over.
            std::future::pending().await
        };
        let sending = async {
            loop {
                let next = parts.keep_alive(to_send.recv()).await.map_err(S::upload_failed)?;
                let segment = next.ok_or_else(|| S::upload_failed(ClientError::Aborted))??;
                let size = segment.file.size;
                let stored = Box::pin(self.send(&mut parts, segment))
                    .await
                    .map_err(S::upload_failed)?;
                on_durable(size);
                if let Some(stored) = stored {
                    return Ok(stored);
                }
            }
        };
        let result = tokio::select! {
            biased;
            result = sending => result,
            never = reading => never,
        };
        if result.is_err() {
            parts.abort().await;
        }
        result
    }

    /// Passes on segments until the last one or the first error. It begins a segment only when the previous one is being sent,
    /// so a stream holds two at most.
    async fn read_segments<S: StreamSource>(
        &self,
        source: &mut S,
        schedule: Schedule,
        ready: mpsc::Sender<Result<HashedSegment, S::Error>>,
    ) {
        let mut chunker = self.writer.chunker(schedule);
        let mut stream_hasher = Box::<blake3::Hasher>::default();
        let mut open_chunk = Vec::new();
        while let Ok(slot) = ready.reserve().await {
            let read = self
                .read_segment(source, &mut chunker, &mut open_chunk, stream_hasher)
                .await;
            let continued = match &read {
                Ok(segment) if segment.ending.is_none() => Some(segment.stream_hasher.clone()),
                _ => None,
            };
            slot.send(read);
            match continued {
                Some(hasher) => stream_hasher = hasher,
                None => return,
            }
        }
    }

    /// `open_chunk` has the content after the last boundary so far. It is empty unless the boundaries follow the content.
    async fn read_segment<S: StreamSource>(
        &self,
        source: &mut S,
        chunker: &mut Chunker,
        open_chunk: &mut Vec<u8>,
        stream_hasher: Box<blake3::Hasher>,
    ) -> Result<HashedSegment, S::Error> {
        let cut = chunker.next_cut();
        let mut segment = source
            .next_segment(cut.segment_size - open_chunk.len() as u64)
            .await?;
        if self.writer.options.content_defined_chunks {
            let start = std::mem::take(open_chunk);
            (segment, *open_chunk) = self
                .align(start, segment, cut.chunk_size)
                .await
                .map_err(S::upload_failed)?;
        }
        let hashed = self
            .hash(segment, cut.chunk_size, stream_hasher)
            .await
            .map_err(S::upload_failed)?;
        chunker
            .advance_by(hashed.file.size, hashed.file.chunks.len() as u64)
            .map_err(S::upload_failed)?;
        Ok(hashed)
    }

    /// Puts `start` before a segment, and takes off the content after its last boundary. Otherwise each segment would end at a
    /// fixed offset, where an insertion changes two more chunks.
    async fn align(
        &self,
        start: Vec<u8>,
        segment: Segment,
        chunk_size: u64,
    ) -> Result<(Segment, Vec<u8>), ClientError> {
        let key = self.key();
        let mut content = Spool::new(&self.budget, start.len() as u64 + segment.content.size());
        let aligning = move || {
            // Larger chunks have a fixed size, and so has their segment. It only passes through here, in pieces.
            let is_content_defined = CONTENT_DEFINED_SIZES.contains(&chunk_size);
            let format = ChunkFormat {
                chunk_size: chunk_size.min(*CONTENT_DEFINED_SIZES.end()),
                is_content_defined,
                key: key.as_ref(),
            };
            let mut reader = Boundaries::new(start.as_slice().chain(segment.content.reader()), format);
            let mut open_chunk = Vec::new();
            loop {
                let size = reader.next_size()?;
                if ((&mut reader).take(size).read_to_end(&mut open_chunk)? as u64) < size {
                    break;
                }
                content.push_blocking(&open_chunk)?;
                open_chunk.clear();
            }
            if segment.ending.is_some() {
                content.push_blocking(&std::mem::take(&mut open_chunk))?;
            }
            let ending = segment.ending;
            Ok::<_, SpoolError>((Segment { content, ending }, open_chunk))
        };
        Ok(blocking(aligning).await??)
    }

    async fn hash(
        &self,
        segment: Segment,
        chunk_size: u64,
        mut stream_hasher: Box<blake3::Hasher>,
    ) -> Result<HashedSegment, ClientError> {
        let Segment { content, ending } = segment;
        let id = self.id.clone();
        let key = self.key();
        let attributes = self.attributes.clone();
        let is_content_defined = self.writer.options.content_defined_chunks;
        // Encryption needs a frame of content and its encrypted copy.
        let _memory = match key {
            Some(_) => self.budget.transit(2 * content.size().min(FRAME as u64)).await?,
            None => None,
        };
        blocking(move || {
            if key.is_some() {
                content.for_each_block(|block| {
                    stream_hasher.update(block);
                })?;
            }
            let format = ChunkFormat {
                chunk_size,
                is_content_defined,
                key: key.as_ref(),
            };
            let mut file = HashedFile::of_segment(&id, &content, format, &mut stream_hasher)?;
            file.attributes = attributes;
            Ok(HashedSegment {
                file,
                content,
                chunk_size,
                ending,
                stream_hasher,
            })
        })
        .await?
    }

    /// Makes a segment durable. After the last one, returns the result of the stream.
    async fn send(
        &self,
        parts: &mut Parts<'_>,
        segment: HashedSegment,
    ) -> Result<Option<StoredStream>, ClientError> {
        let size = segment.file.size;
        // Encryption makes a copy.
        let copies = if self.writer.keys.has_any() { 2 } else { 1 };
        let _memory = self.budget.transit(size * copies).await?;
        let source = if size <= SEGMENT_IN_MEMORY {
            Source::Memory(segment.content.into_bytes().await?)
        } else {
            Source::Spool(Arc::new(segment.content))
        };
        let mut file = segment.file.with_source(source);
        self.writer.transfer.add_total(size);

        let hash = segment.stream_hasher.finalize();
        let mut may_renew_key = parts.is_empty();
        loop {
            // The key was renewed after this segment had been hashed.
            let key = self.key();
            if !is_same_key(file.key.as_ref(), key.as_ref()) {
                let chunk_size = segment.chunk_size.min(self.writer.largest_chunk());
                file = file.read_again(chunk_size, key).await?;
            }
            let sent = match segment.ending.clone() {
                None => parts.append(file.clone()).await.map(|()| None),
                Some(ending) => parts.finish(file.clone(), hash, ending).await.map(Some),
            };
            match sent {
                Err(error) if may_renew_key && is_outdated_key(&error) => {
                    if !self.writer.renew_key(&self.id, file.key.as_ref()).await? {
                        return Err(error);
                    }
                    may_renew_key = false;
                }
                sent => {
                    let size = segment.stream_hasher.count();
                    return Ok(sent?.map(|composed| StoredStream {
                        outcome: Outcome::named(&composed.outcome),
                        size,
                        hash,
                        version_id: composed.version_id,
                    }));
                }
            }
        }
    }
}
