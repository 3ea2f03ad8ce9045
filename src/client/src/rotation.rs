//! Encrypts stored files with the first key. Each one is read from the nodes and stored again, one segment at a time.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::{StreamExt as _, stream};
use tokio::sync::Semaphore;
use zephyrfs_api_client::{ClientError, StatusCode};
use zephyrfs_cipher::{EncryptionKey, key_id_of};
use zephyrfs_proto::coordinator::{FileRecord, UploadLimits};
use zephyrfs_runtime::panics::blocking;

use crate::catalog::key_usage::{KeyUse, visit_current};
use crate::content::attributes::Kind;
use crate::content::chunking::ChunkFormat;
use crate::content::digests::{self, DIGESTS};
use crate::content::keys::content_size;
use crate::get::layout::Layout;
use crate::get::reader::{ChunkOwner, Reader};
use crate::get::segments::Segments;
use crate::put::chunker::{Chunker, Cut, Schedule};
use crate::put::content::HashedFile;
use crate::put::options::StoreOptions;
use crate::put::parts::Parts;
use crate::put::source::Source;
use crate::put::stream::{Condition, Ending};
use crate::put::writer::{Writer, for_content};
use crate::report::{Outcome, Report};
use crate::transfer::files::Files;

/// Files run side by side while they have at most this many MiB together. A larger one runs alone.
const MIB_AT_ONCE: u32 = 16;

/// Options of [`Files::rotate_key`] and [`Files::encrypt_in_place`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct RotateOptions {
    /// With an own key, also encrypt the files that have none. In place, also those whose policy makes encryption optional.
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
    /// In the report, files that already had the key are `Unchanged`, and files without an own key that were left alone are `Skipped`.
    ///
    /// # Errors
    /// `Invalid`, `NotFound`, `Rejected` or the error of a request if nothing was tried. The report has the failures of single files.
    pub async fn rotate_key(&self, path: &str, options: &RotateOptions) -> Result<Report, ClientError> {
        let Some(key) = self.keys.for_writing() else {
            let advice = "there is no key; name the new one with --encryption-key, and then the old ones";
            return Err(ClientError::Invalid(advice.to_owned()));
        };
        let for_reading = self.clone().with_unencrypted(options.include_plain);
        // Only the writer reports progress.
        let for_reading = for_reading.with_progress(|_, _| {});
        let writer = Writer::new(self, &StoreOptions::default())?;
        let rotation = Rotation {
            limits: for_content(writer.fetch_limits(None).await?, true),
            writer,
            reader: Reader::new(&for_reading, ChunkOwner::CurrentFile),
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
    /// With the size of a chunk in bytes of content.
    limits: UploadLimits,
    reader: Reader,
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
            Some(id) if !id.starts_with('k') => None,
            _ => (!self.options.include_plain).then_some(Outcome::Skipped),
        }
    }

    async fn rotate(&self, listed: &KeyUse) -> Result<Outcome, ClientError> {
        let id = &listed.id;
        check_id_survives(id)?;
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
        let layout = self.reader.transfer.layout(file.clone(), true).await?;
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
        let old_key = layout.key();
        let mut metadata = file.metadata.clone();
        // They get the new key, so that the ETag stays the same, and stays secret.
        let digests = metadata
            .get(DIGESTS)
            .and_then(|stored| digests::open(stored, old_key));
        if digests.is_some() {
            metadata.remove(DIGESTS);
        }
        let limits = &self.limits;
        // With the same chunk size, the next `put` of the local file finds it unchanged.
        let largest_chunk = layout.stored_chunks().map(|(_, size)| size).max().unwrap_or(0);
        let chunk_size = content_size(old_key, largest_chunk).min(limits.max_chunk_size.unsigned_abs());
        let mut chunker = Chunker::new(Schedule::Pipe, Some(chunk_size), limits);

        let mut content = Segments::of(&self.reader, Arc::new(layout), None);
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
            metadata,
            digests,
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
        content: &mut Segments,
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

/// Refuses a file whose id is its encrypted hash. Readers check that against the content, so they would refuse it under another key.
pub(crate) fn check_id_survives(id: &str) -> Result<(), ClientError> {
    let mac = id.rsplit('-').next().unwrap_or_default();
    if key_id_of(id).is_some() && blake3::Hash::from_hex(mac).is_ok() {
        return Err(ClientError::Refused(format!(
            "{id} is an id that depends on the file's key; give the file a name with `coordinator file move` first"
        )));
    }
    Ok(())
}
