//! Encrypts stored files with the first key. Each one is read from the nodes and stored again, one segment at a time.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::sync::Semaphore;
use zephyrfs_api_client::{ClientError, StatusCode};
use zephyrfs_cipher::{EncryptionKey, key_id_of};
use zephyrfs_proto::coordinator::FileRecord;
use zephyrfs_runtime::panics::blocking;

use crate::catalog::key_usage::{KeyUse, visit_current};
use crate::content::attributes::Kind;
use crate::content::budget::{Budget, BudgetSizes};
use crate::content::chunking::ChunkFormat;
use crate::content::keys::content_size;
use crate::content::spool::Spool;
use crate::get::layout::Layout;
use crate::get::reader::{ChunkOwner, Reader};
use crate::get::to_stream::VerifiedBytes;
use crate::put::chunker::{Chunker, Cut, Schedule};
use crate::put::content::HashedFile;
use crate::put::options::StoreOptions;
use crate::put::parts::Parts;
use crate::put::source::Source;
use crate::put::stream::{Condition, Ending};
use crate::put::writer::Writer;
use crate::report::{Outcome, Report};
use crate::transfer::files::Files;

/// Files run side by side while they have at most this many MiB together. A larger one runs alone.
const MIB_AT_ONCE: u32 = 16;

/// The value of the metadata in which a gateway keeps the ETag. It is encrypted with the file's key, and encoded in Base64.
const DIGESTS: &str = "digests";

/// Options of [`Files::rotate_key`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct RotateOptions {
    /// Also encrypt the files that are not encrypted.
    pub include_plain: bool,
    /// Change nothing, and report what would happen.
    pub dry_run: bool,
}

impl Files {
    /// Encrypts a file, or the files of a folder, with the first [key](Self::with_encryption). An empty path is the top folder.
    ///
    /// Each file keeps its attributes and metadata, and is replaced atomically unless it has changed meanwhile. Kept versions
    /// still need their old keys. Repeating the call continues with the remaining files.
    ///
    /// In the report, files that already had the key are `Unchanged`, and plain files that were left alone are `Skipped`.
    ///
    /// # Errors
    /// `Invalid`, `NotFound`, `Rejected` or the error of a request if nothing was tried. The report has the failures of single files.
    pub async fn rotate_key(&self, path: &str, options: &RotateOptions) -> Result<Report, ClientError> {
        let Some(key) = self.keys.for_writing() else {
            let advice = "there is no key; name the new one with --encryption-key, and then the old ones";
            return Err(ClientError::Invalid(advice.to_owned()));
        };
        // Only the writer reports progress.
        let for_reading = self.clone().with_progress(|_, _| {});
        let rotation = Rotation {
            writer: Writer::new(self, &StoreOptions::default(), None).await?,
            reader: Reader::new(&for_reading, ChunkOwner::CurrentFile),
            files: self.clone().with_unencrypted(options.include_plain),
            key,
            options,
            free_mib: Semaphore::new(MIB_AT_ONCE as usize),
        };

        let mut report = Report::default();
        let mut pending = Vec::new();
        let sort = |file: KeyUse| match rotation.reason_to_leave(file.key_id.as_deref()) {
            Some(outcome) => report.add(file.id, file.size, outcome),
            None => pending.push(file),
        };
        let transfer = &rotation.writer.transfer;
        visit_current(&transfer.api, path, sort).await?;
        if pending.is_empty() && report.changes.is_empty() && !path.is_empty() {
            return Err(ClientError::NotFound(format!("there are no files in {path}")));
        }

        transfer.start(pending.iter().map(|file| file.size).fold(0, u64::saturating_add));
        let rotation = &rotation;
        let rotate = |file: KeyUse| async move {
            let result = Box::pin(rotation.rotate(&file)).await;
            (file, result)
        };
        let mut results = stream::iter(pending)
            .map(rotate)
            .buffer_unordered(MIB_AT_ONCE as usize);
        while let Some((file, result)) = results.next().await {
            match result {
                Ok(outcome) => report.add(file.id, file.size, outcome),
                Err(error) => report.failures.push((file.id, error)),
            }
        }
        report.sent = rotation.writer.sent.load(Ordering::Relaxed);
        Ok(report.sorted())
    }
}

/// One call.
struct Rotation<'r> {
    writer: Writer,
    reader: Reader,
    /// Has the keys for reading.
    files: Files,
    /// The new key.
    key: &'r EncryptionKey,
    options: &'r RotateOptions,
    free_mib: Semaphore,
}

impl Rotation<'_> {
    /// Returns the outcome of a file with this key, if it is not to be stored again.
    fn reason_to_leave(&self, key_id: Option<&str>) -> Option<Outcome> {
        match key_id {
            Some(id) if id == self.key.id() => Some(Outcome::Unchanged),
            None if !self.options.include_plain => Some(Outcome::Skipped),
            _ => None,
        }
    }

    async fn rotate(&self, listed: &KeyUse) -> Result<Outcome, ClientError> {
        let id = &listed.id;
        // Readers check such an id against the content, so they would refuse the file afterwards.
        if key_id_of(id).is_some() && id.len() == self.key.seal([]).len() {
            return Err(ClientError::Refused(format!(
                "{id} is an id that depends on the file's key; give the file a name with `coordinator file move` first"
            )));
        }
        let mib = listed.size.div_ceil(1 << 20).clamp(1, MIB_AT_ONCE.into());
        let memory = self.free_mib.acquire_many(mib as u32).await;
        let _memory = memory.map_err(|_closed| ClientError::Aborted)?;

        let file = match self.writer.transfer.api.file(id).await? {
            Some(file) if Kind::of(file.attributes.as_ref()) == Kind::File => file,
            _ => return Err(changed(id)),
        };
        if let Some(outcome) = self.reason_to_leave(key_id_of(&file.file_hash)) {
            return Ok(outcome);
        }
        // An id that is a hash stays valid, and readers go on checking it.
        let layout = Layout::of(file.clone(), true, &self.files.keys)?;
        if self.options.dry_run {
            return Ok(Outcome::Replaced);
        }

        let mut parts = Parts::new(&self.writer, id);
        let Err(error) = Box::pin(self.store_again(&file, layout, &mut parts)).await else {
            return Ok(Outcome::Replaced);
        };
        parts.abort().await;
        if error.status() == Some(StatusCode::PRECONDITION_FAILED) {
            return Err(changed(id));
        }
        Err(error)
    }

    async fn store_again(
        &self,
        file: &FileRecord,
        layout: Layout,
        parts: &mut Parts<'_>,
    ) -> Result<(), ClientError> {
        let old_key = self.files.keys.for_reading(&file.file_hash)?;
        let limits = &self.writer.limits();
        // With the same chunk size, the next `put` of the local file finds it unchanged.
        let largest_chunk = layout.stored_chunks().map(|(_, size)| size).max().unwrap_or(0);
        let chunk_size = content_size(old_key, largest_chunk).min(limits.max_chunk_size.unsigned_abs());
        let mut chunker = Chunker::new(Schedule::Pipe, Some(chunk_size), limits);

        let size = file.file_size.unsigned_abs();
        let read_budget = Budget::new(BudgetSizes::PIPE_OUTPUT);
        let mut content = Content {
            stream: self.reader.stream(Arc::new(layout), 0..size, &read_budget),
            unused: Bytes::new(),
            remaining: size,
            budget: Budget::new(BudgetSizes::PIPE_INPUT),
        };
        let last_segment = loop {
            let reading = self.next_segment(file, &mut content, chunker.next_cut());
            let segment = parts.keep_alive(reading).await??;
            chunker.advance(segment.size)?;
            if content.remaining == 0 {
                break segment;
            }
            Box::pin(parts.append(segment)).await?;
        };

        // The condition below covers only the content.
        let current = self.writer.transfer.api.file(&file.file_id).await?;
        if !current.is_some_and(|current| has_same_details(&current, file)) {
            return Err(changed(&file.file_id));
        }
        let ending = Ending {
            condition: Condition::Hash(file.file_hash.clone()),
            content_type: file.content_type.clone(),
            metadata: metadata_for(self.key, old_key, file.metadata.clone())?,
            ..Ending::default()
        };
        // The hash of an encrypted file is made from its chunks, not from its content.
        let unused_hash = blake3::Hash::from_bytes([0; 32]);
        Box::pin(parts.finish(last_segment, unused_hash, ending)).await?;
        Ok(())
    }

    async fn next_segment(
        &self,
        file: &FileRecord,
        content: &mut Content,
        cut: Cut,
    ) -> Result<HashedFile, ClientError> {
        let spool = content.take(cut.segment_size).await?;
        let id = file.file_id.clone();
        let key = self.key.clone();
        let hash = move || {
            let segment = HashedFile::of_segment(
                &id,
                &spool,
                ChunkFormat::fixed(cut.chunk_size, Some(&key)),
                &mut blake3::Hasher::new(),
            )?;
            Ok::<_, ClientError>(segment.with_source(Source::Spool(Arc::new(spool))))
        };
        let mut segment = blocking(hash).await??;
        segment.name.clone_from(&file.file_name);
        segment.attributes.clone_from(&file.attributes);
        Ok(segment)
    }
}

/// The decrypted content of a file.
struct Content {
    stream: VerifiedBytes,
    /// Bytes that the stream has yielded beyond the last segment.
    unused: Bytes,
    /// Number of bytes that are not in a segment yet.
    remaining: u64,
    budget: Budget,
}

impl Content {
    /// Returns the next `size` bytes, or the rest.
    async fn take(&mut self, size: u64) -> Result<Spool, ClientError> {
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

fn has_same_details(one: &FileRecord, other: &FileRecord) -> bool {
    one.attributes == other.attributes
        && one.content_type == other.content_type
        && one.metadata == other.metadata
}

fn changed(id: &str) -> ClientError {
    ClientError::Refused(format!(
        "{id} was changed, moved or deleted meanwhile, and that change was kept; repeat the command"
    ))
}

/// Returns the metadata for the file under its new key, so that its ETag stays the same, and stays secret.
fn metadata_for(
    new_key: &EncryptionKey,
    old_key: Option<&EncryptionKey>,
    mut metadata: HashMap<String, String>,
) -> Result<HashMap<String, String>, ClientError> {
    // Other clients can store any text under this name.
    if let Some(stored) = metadata.get_mut(DIGESTS)
        && let Some(digests) = read_digests(stored, old_key)
    {
        let encrypted = new_key
            .encrypt(&digests)
            .map_err(|error| ClientError::Unsupported(error.to_string()))?;
        *stored = BASE64_STANDARD.encode(encrypted);
    }
    Ok(metadata)
}

fn read_digests(stored: &str, key: Option<&EncryptionKey>) -> Option<Vec<u8>> {
    let Some(key) = key else {
        return Some(stored.into());
    };
    let mut digests = BASE64_STANDARD.decode(stored).ok()?;
    key.decrypt(&mut digests).ok()?;
    Some(digests)
}
