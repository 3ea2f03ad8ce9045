//! Copies, moves and restores a file whose key belongs to another top-level name, by reading it and storing it again.
//!
//! The coordinator refuses such a change only after all its other checks. So the guards of a copy or move have been applied by now.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::{StreamExt as _, stream};
use tokio::sync::Semaphore;
use zephyrfs_api_client::{Cause, ClientError, StatusCode};
use zephyrfs_cipher::cluster_key_id_of;
use zephyrfs_proto::coordinator::{FileRecord, WriteRules};
use zephyrfs_proto::rest::{FileAction, FileChange, SoughtFile};
use zephyrfs_runtime::panics::blocking;

use super::batches::find_first_files;
use crate::content::budget::Budget;
use crate::content::chunking::ChunkFormat;
use crate::content::digests::{self, DIGESTS};
use crate::get::layout::Layout;
use crate::get::reader::{ChunkOwner, Reader};
use crate::get::segments::Segments;
use crate::put::chunker::{Chunker, Schedule};
use crate::put::content::HashedFile;
use crate::put::options::StoreOptions;
use crate::put::stream::{Condition, Ending, Segment, StreamSource, StreamWriter};
use crate::put::writer::{Origin, Writer, for_content};
use crate::report::Outcome;
use crate::transfer::Transfer;
use crate::transfer::files::Files;

/// Files run side by side while they have at most this many MiB together. A larger one runs alone.
const MIB_AT_ONCE: u32 = 16;

/// Returns true if a change is possible only by encrypting its file again.
pub(crate) fn needs_other_key<T>(result: &Result<T, ClientError>) -> bool {
    matches!(result, Err(error) if error.cause() == Some(Cause::OtherFolderKey))
}

/// The state that the files of one call share.
pub(crate) struct Reencryption<'r> {
    transfer: &'r Transfer,
    /// Has no own keys, because a copy keeps the kind of its key. It reports no progress.
    files: Files,
    /// That of a proxy. Without it, each file has the memory of a pipe.
    budget: Option<&'r Budget>,
    free_mib: Semaphore,
}

/// A stored file that is ready to be read.
struct Original {
    /// Without its chunks.
    record: FileRecord,
    layout: Arc<Layout>,
    owner: ChunkOwner,
}

impl<'r> Reencryption<'r> {
    pub(crate) fn new(transfer: &'r Transfer, budget: Option<&'r Budget>) -> Self {
        let files = transfer.files.clone().with_encryption(Vec::new());
        Self {
            transfer,
            files: files.with_unencrypted(true).with_progress(|_, _| {}),
            budget,
            free_mib: Semaphore::new(MIB_AT_ONCE as usize),
        }
    }

    /// Makes the changes that the coordinator has refused because of their keys, and replaces their results.
    pub(crate) async fn complete(
        &self,
        changes: &[FileChange],
        names: &str,
        results: &mut [Result<Outcome, ClientError>],
    ) {
        let mut renamed: BTreeSet<&str> = BTreeSet::new();
        for (change, result) in changes.iter().zip(results.iter()) {
            if result.is_ok() {
                renamed.extend(change.renamed_folder());
            }
        }
        let mut jobs = Vec::new();
        for (change, result) in changes.iter().zip(results) {
            if !needs_other_key(result) {
                continue;
            }
            match change.renamed_folder() {
                // The first move of a folder records its rename, so its other moves wait until one has succeeded.
                Some(folder) if !renamed.contains(folder) => {
                    *result = Box::pin(self.change(change, names, Some(folder))).await;
                    if result.is_ok() {
                        renamed.insert(folder);
                    }
                }
                _ => jobs.push(async move { *result = Box::pin(self.change(change, names, None)).await }),
            }
        }
        let running = stream::iter(jobs).buffer_unordered(MIB_AT_ONCE as usize);
        running.boxed().collect::<()>().await;
    }

    async fn change(
        &self,
        change: &FileChange,
        names: &str,
        renamed_folder: Option<&str>,
    ) -> Result<Outcome, ClientError> {
        let id = match change.action {
            FileAction::Restore => &change.file_id,
            _ => &change.source_id,
        };
        let original = self.open(id, &change.version).await?;
        let hash = original.record.file_hash.clone();
        let mib = original.layout.size.div_ceil(1 << 20);
        let memory = self
            .free_mib
            .acquire_many(mib.clamp(1, MIB_AT_ONCE.into()) as u32);
        let memory = memory.await.map_err(|_closed| ClientError::Aborted)?;
        let is_move = change.action == FileAction::Move;
        let origin = is_move.then(|| Origin {
            id: id.clone(),
            hash: hash.clone(),
            renamed_folder: renamed_folder.map(str::to_owned),
            allow_weaker_policy: change.allow_weaker_policy,
        });
        let stored = self.store(original, change, names, origin).await;
        drop(memory);
        match stored {
            Err(error) if is_move && error.status() == Some(StatusCode::PRECONDITION_FAILED) => {
                Err(self.changed_source(id, &hash).await.unwrap_or(error))
            }
            stored => stored,
        }
    }

    async fn open(&self, id: &str, version: &str) -> Result<Original, ClientError> {
        let sought = SoughtFile {
            file_id: id.to_owned(),
            version: version.to_owned(),
        };
        let mut found = find_first_files(&self.transfer.api, std::iter::once(sought)).await?;
        let mut record = found.pop().ok_or(ClientError::Aborted)??;
        if cluster_key_id_of(&record.file_hash).is_none() {
            return Err(ClientError::Refused(format!(
                "{id} was replaced meanwhile, so it was left alone; repeat the command"
            )));
        }
        let chunks = std::mem::take(&mut record.chunks);
        let with_chunks = FileRecord {
            chunks,
            ..record.clone()
        };
        // An id that is a hash says nothing about the new one.
        let layout = Transfer::new(&self.files).layout(with_chunks, true).await?;
        Ok(Original {
            record,
            layout: Arc::new(layout),
            owner: match version {
                "" => ChunkOwner::CurrentFile,
                _ => ChunkOwner::EarlierVersion,
            },
        })
    }

    /// Returns a writer that has a key for the id, and cuts where the original was cut. A mirror then finds the copy unchanged.
    async fn writer(&self, original: &Original, id: &str) -> Result<Writer, ClientError> {
        let largest_chunk = original.layout.largest_chunk(&(0..original.layout.size));
        let options = StoreOptions {
            chunk_size: Some(largest_chunk.max(1)),
            ..StoreOptions::default()
        };
        let writer = Writer::new(&self.files, &options)?;
        writer.fetch_keys(&[id]).await?;
        if writer.key_of(id).is_some() || writer.renew_key(id, None).await? {
            return Ok(writer);
        }
        Err(ClientError::Refused(format!(
            "{id} needs the key of its own top-level folder, which these credentials do not get; use a token that may write it"
        )))
    }

    async fn store(
        &self,
        original: Original,
        change: &FileChange,
        names: &str,
        origin: Option<Origin>,
    ) -> Result<Outcome, ClientError> {
        let id = &change.file_id;
        let mut writer = self.writer(&original, id).await?;
        let rules = WriteRules {
            names: names.to_owned(),
            ..WriteRules::default()
        };
        writer.rules = Some(rules.clone());
        writer.current_hash.clone_from(&change.replaces);
        writer.origin = origin.map(Box::new);
        if original.layout.chunks.len() > 1 {
            let limits = writer.check(id, rules).await?;
            // The operator may have lowered the limit since the original was stored.
            let max_chunk_size = for_content(limits, true).max_chunk_size.unsigned_abs();
            writer.options.chunk_size = writer.options.chunk_size.min(Some(max_chunk_size));
        }

        let mut metadata = original.record.metadata.clone();
        let stored_digests = metadata.get(DIGESTS);
        let digests = stored_digests.and_then(|stored| digests::open(stored, original.layout.key()));
        if digests.is_some() {
            metadata.remove(DIGESTS);
        }
        let ending = Ending {
            condition: Condition::of_field(change.replaces.clone()),
            content_type: original.record.content_type.clone(),
            metadata,
            digests,
            replaces_attributes: true,
            ..Ending::default()
        };
        let mut content = self.read(&original, ending);
        let stream = StreamWriter {
            writer,
            id: id.clone(),
            budget: content.segments.budget.clone(),
            attributes: original.record.attributes,
        };
        let stored = stream.store(&mut content, Schedule::Pipe, |_| {}).await;
        let sent = stream.writer.sent.load(Ordering::Relaxed);
        self.transfer.reencrypted_bytes.fetch_add(sent, Ordering::Relaxed);
        Ok(stored?.outcome)
    }

    fn read(&self, original: &Original, ending: Ending) -> Decrypted {
        let reader = Reader::new(&self.files, original.owner.clone());
        let layout = Arc::clone(&original.layout);
        Decrypted {
            segments: Segments::of(&reader, layout, self.budget),
            ending,
        }
    }

    /// Explains the failed condition of a move, if it is that of the source. Callers would take it for that of the target.
    async fn changed_source(&self, id: &str, hash: &str) -> Option<ClientError> {
        let current = self.transfer.api.file_summary(id).await.ok()??;
        (current.file_hash != hash).then(|| {
            ClientError::Refused(format!(
                "{id} changed while it was moved, so it stays; repeat the command"
            ))
        })
    }

    /// Returns true if a copy of the source would have this hash at the target. It reads the source, and stores nothing.
    pub(crate) async fn has_arrived(
        &self,
        source: &str,
        target: &str,
        hash: &str,
    ) -> Result<bool, ClientError> {
        let original = self.open(source, "").await?;
        let writer = self.writer(&original, target).await?;
        let Some(key) = writer.transfer.key_to_read(target, hash).await? else {
            return Ok(false);
        };
        let mut chunker = Chunker::unlimited(Schedule::Pipe, writer.options.chunk_size);
        let mut content = self.read(&original, Ending::default());
        let mut chunks = Vec::new();
        while content.segments.remaining > 0 {
            let cut = chunker.next_cut();
            let segment = content.next_segment(cut.segment_size).await?;
            let key = key.clone();
            let hash_segment = move || {
                let format = ChunkFormat::fixed(cut.chunk_size, Some(&key));
                HashedFile::of_segment("", &segment.content, format, &mut blake3::Hasher::new())
            };
            let hashed = blocking(hash_segment).await??;
            chunker.advance(hashed.size)?;
            chunks.extend(hashed.chunks.iter().map(|chunk| (chunk.hash.into(), chunk.size)));
        }
        Ok(key.check(hash, chunks).is_ok())
    }
}

/// The content of a stored file as the source of a stream.
struct Decrypted {
    segments: Segments,
    ending: Ending,
}

impl StreamSource for Decrypted {
    type Error = ClientError;

    fn upload_failed(error: ClientError) -> ClientError {
        error
    }

    async fn next_segment(&mut self, size: u64) -> Result<Segment, ClientError> {
        let content = self.segments.take(size).await?;
        let ending = (self.segments.remaining == 0).then(|| std::mem::take(&mut self.ending));
        Ok(Segment { content, ending })
    }
}
