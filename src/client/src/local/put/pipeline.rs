//! Stores many files whose length is known.
//!
//! Each file is hashed, begun, sent and committed. These steps run side by side, so that files can share the requests that begin
//! and commit them. Channels join the steps. In a chain of streams, a step would not be polled while the next one is busy, and
//! its requests would time out.

use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::time::{Instant, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use zephyrfs_api_client::ClientError;
use zephyrfs_runtime::panics::blocking;

use super::mirror::{Healthy, content_of};
use super::private_content::PrivateContent;
use super::stamps::Stamps;
use crate::content::attributes::Kind;
use crate::content::chunking::ChunkFormat;
use crate::put::chunker::Chunker;
use crate::put::content::HashedFile;
use crate::put::requests::Commit;
use crate::put::source::LocalFile;
use crate::put::upload::Upload;
use crate::put::writer::Writer;
use crate::report::{Outcome, Report};

/// Small files are hashed in groups, because a change of threads costs as much as hashing one of them.
const GROUP_FILES: usize = 64;
const GROUP_BYTES: u64 = 1 << 20;

/// Groups that are hashed at the same time.
const GROUPS_AT_ONCE: usize = 4;

/// Files that wait between two steps. Those that wait are begun or committed together.
const BATCH: usize = 128;

/// Time for which complete files wait for others, to share a request and a sync of the coordinator's log.
const COMMIT_DELAY: Duration = Duration::from_millis(50);

/// Files that are sent at the same time. More would be faster, but a few clients would take all connections of a node.
const FILES_AT_ONCE: usize = 64;

/// The quota of a file of this size is checked before the file is read.
const LARGE_FILE: u64 = 256 << 20;

struct Pipeline<'w> {
    writer: &'w Writer,
    /// The stored files that need no upload if the local ones are equal.
    healthy: &'w HashMap<String, Healthy>,
    stamps: Arc<Stamps>,
    /// There is only one file, so no requests can be shared.
    is_alone: bool,
    /// The contents that the caller looks for, and that no local file has had so far.
    sought: Mutex<HashSet<blake3::Hash>>,
    report: Mutex<&'w mut Report>,
}

/// Stores files, and adds the outcome or the failure of each to the report. It fails only after a panic.
///
/// Returns those of the `sought` contents that none of the files has.
pub(super) async fn store_all(
    writer: &Writer,
    files: Vec<LocalFile>,
    healthy: HashMap<String, Healthy>,
    private_content: &PrivateContent,
    stamps: Stamps,
    mut sought: HashSet<blake3::Hash>,
    report: &mut Report,
) -> Result<HashSet<blake3::Hash>, ClientError> {
    let may_skip = !writer.options.has_metadata();
    let set_unchanged_aside = move || {
        let is_unchanged = |file: &LocalFile| may_skip && stamps.is_unchanged(file, &healthy);
        let (unchanged, others): (Vec<_>, Vec<_>) = files.into_iter().partition(is_unchanged);
        (unchanged, others, healthy, stamps)
    };
    let (unchanged, files, healthy, stamps) = blocking(set_unchanged_aside).await?;
    for file in unchanged {
        if let Some(stored) = file.id.as_ref().and_then(|id| healthy.get(id)) {
            sought.remove(&stored.content);
        }
        writer.transfer.advance(file.size);
        report.add(file.id.unwrap_or_default(), file.size, Outcome::Unchanged);
    }

    let pipeline = Pipeline {
        writer,
        healthy: &healthy,
        stamps: Arc::new(stamps),
        is_alone: files.len() == 1,
        sought: Mutex::new(sought),
        report: Mutex::new(report),
    };
    let (hashed, to_begin) = mpsc::channel(BATCH);
    let hashing = pipeline.hash_all(files, private_content, hashed);
    if writer.options.dry_run {
        tokio::join!(biased; hashing, pipeline.rehearse_all(to_begin));
        return Ok(pipeline.sought.into_inner());
    }
    let (begun, to_send) = mpsc::channel(BATCH);
    let (sent, to_commit) = mpsc::channel(BATCH);
    let beginning = pipeline.begin_all(to_begin, begun);
    let sending = pipeline.send_all(to_send, sent);
    let committing = pipeline.commit_all(to_commit);
    tokio::join!(biased; hashing, beginning, sending, committing);

    let stamps = Arc::clone(&pipeline.stamps);
    let notice = blocking(move || stamps.save()).await?;
    pipeline.report.lock().notices.extend(notice);
    Ok(pipeline.sought.into_inner())
}

impl<'w> Pipeline<'w> {
    async fn hash_all(
        &self,
        files: Vec<LocalFile>,
        private_content: &PrivateContent,
        next: Sender<Upload<'w>>,
    ) {
        let next = &next;
        let hash_group = |group| async move {
            for file in self.hash(group).await {
                self.sought.lock().remove(&content_of(&file));
                if let Err(error) = private_content.check(&file) {
                    self.record_failure(&file.path, error);
                } else if let Some(upload) = self.upload_unless_stored(file) {
                    pass_on(next, upload).await;
                }
            }
        };
        stream::iter(groups(files))
            .for_each_concurrent(GROUPS_AT_ONCE, hash_group)
            .await;
    }

    /// Returns the files that could be read, and records the failures of the others.
    async fn hash(&self, files: Vec<LocalFile>) -> Vec<HashedFile> {
        let mut paths = Vec::new();
        let mut jobs = Vec::new();
        for file in files {
            paths.push(file.path.clone());
            let chunker = self.chunker_for(&file).await;
            jobs.push((file, chunker));
        }
        let key = self.writer.key().cloned();
        let is_content_defined = self.writer.options.content_defined_chunks;
        let stamps = Arc::clone(&self.stamps);
        let read_all = move || {
            let read = |(file, chunker): (LocalFile, Result<Chunker, ClientError>)| {
                let format = ChunkFormat {
                    chunk_size: chunker?.next_cut().chunk_size,
                    is_content_defined,
                    key: key.as_ref(),
                };
                stamps.read(file, format)
            };
            jobs.into_iter().map(read).collect::<Vec<_>>()
        };
        // After a panic there are no results, and each file fails below.
        let mut results = blocking(read_all).await.unwrap_or_default().into_iter();
        let mut hashed = Vec::new();
        for path in paths {
            match results.next().unwrap_or(Err(ClientError::Aborted)) {
                Ok(file) => hashed.push(file),
                Err(error) => self.record_failure(&path, error),
            }
        }
        hashed
    }

    /// Fails for a file that the coordinator would refuse, so that it is not read in vain.
    async fn chunker_for(&self, file: &LocalFile) -> Result<Chunker, ClientError> {
        let mut limits = self.writer.limits();
        if let Some(id) = &file.id {
            let max_length = limits.max_file_id_length.unsigned_abs();
            if id.len() as u64 > max_length {
                return Err(ClientError::Refused(format!(
                    "its id would have {} bytes, but the limit is {max_length}",
                    id.len()
                )));
            }
            if file.size >= LARGE_FILE {
                limits = self.writer.limits_for(id).await?;
            }
        }
        let options = &self.writer.options;
        Chunker::for_file(
            &file.path,
            file.size,
            options.chunk_size,
            options.content_defined_chunks,
            &limits,
        )
    }

    /// Returns `None`, and records that, if a write would change nothing.
    fn upload_unless_stored(&self, file: HashedFile) -> Option<Upload<'w>> {
        let stored = self.healthy.get(&file.id);
        let Some(stored) = stored.filter(|stored| stored.has_content_of(&file)) else {
            return Some(Upload::new(self.writer, file));
        };
        if stored.needs_write(file.attributes.as_ref()) || self.writer.options.has_metadata() {
            let mut upload = Upload::new(self.writer, file);
            upload.trusts_copies = true;
            return Some(upload);
        }
        self.writer.transfer.advance(file.size);
        self.record(file, Outcome::Unchanged);
        None
    }

    async fn rehearse_all(&self, hashed: Receiver<Upload<'w>>) {
        let rehearse = |upload: Upload<'w>| async move {
            match self.rehearse(&upload.file).await {
                Ok(outcome) => self.record(upload.file, outcome),
                Err(error) => self.record_failure(&upload.file.path, error),
            }
        };
        ReceiverStream::new(hashed)
            .for_each_concurrent(FILES_AT_ONCE, rehearse)
            .await;
    }

    /// Returns the outcome that an upload would have.
    async fn rehearse(&self, file: &HashedFile) -> Result<Outcome, ClientError> {
        let transfer = &self.writer.transfer;
        transfer.advance(file.size);
        let outcome = match transfer.api.file(&file.id).await? {
            None => Outcome::New,
            Some(stored) if stored.file_hash != file.hash => Outcome::Replaced,
            Some(stored) if Kind::of(stored.attributes.as_ref()) != file.kind() => Outcome::Replaced,
            Some(stored) if self.writer.would_update(&stored, file) => Outcome::Updated,
            Some(_) => Outcome::Unchanged,
        };
        if matches!(outcome, Outcome::New | Outcome::Replaced) {
            let is_plain = self.writer.key().is_none() && file.kind() == Kind::File;
            transfer.rehearse_write(&file.id, file.size, is_plain).await?;
        }
        Ok(outcome)
    }

    async fn begin_all(&self, mut hashed: Receiver<Upload<'w>>, next: Sender<Upload<'w>>) {
        let mut waiting = Vec::new();
        while !waiting.is_empty() || hashed.recv_many(&mut waiting, BATCH).await > 0 {
            let mut batch = self.take_batch(&mut waiting);
            let results = match &mut batch[..] {
                [upload] if self.is_alone => {
                    upload.ask_for_vouchers();
                    vec![Box::pin(upload.begin()).await]
                }
                all => Upload::begin_all(self.writer, all).await,
            };
            for (upload, result) in batch.into_iter().zip(results) {
                match result {
                    Ok(()) => pass_on(&next, upload).await,
                    Err(error) => self.fail(upload, error).await,
                }
            }
        }
    }

    async fn send_all(&self, begun: Receiver<Upload<'w>>, next: Sender<Upload<'w>>) {
        let next = &next;
        let send = |mut upload: Upload<'w>| async move {
            match upload.send().await {
                Ok(()) => pass_on(next, upload).await,
                Err(error) => self.fail(upload, error).await,
            }
        };
        ReceiverStream::new(begun)
            .for_each_concurrent(FILES_AT_ONCE, send)
            .await;
    }

    async fn commit_all(&self, mut sent: Receiver<Upload<'w>>) {
        let mut waiting = Vec::new();
        while !waiting.is_empty() || sent.recv_many(&mut waiting, BATCH).await > 0 {
            fill_batch(&mut sent, &mut waiting).await;
            let batch = self.take_batch(&mut waiting);
            let commits = Upload::commit_all(self.writer, &batch).await;
            stream::iter(batch.into_iter().zip(commits))
                .for_each_concurrent(FILES_AT_ONCE, |(upload, commit)| self.finish(upload, commit))
                .await;
        }
    }

    async fn finish(&self, mut upload: Upload<'w>, commit: Result<Commit, ClientError>) {
        let result = match commit {
            Ok(commit) => upload.finish(commit).await,
            Err(error) => Err(error),
        };
        match result {
            Ok(outcome) => self.record(upload.file, outcome),
            Err(error) => self.fail(upload, error).await,
        }
    }

    /// Takes the first uploads that fit in one request.
    fn take_batch(&self, waiting: &mut Vec<Upload<'w>>) -> Vec<Upload<'w>> {
        let count = self.writer.fitting(waiting.iter().map(|upload| &upload.file));
        waiting.drain(..count).collect()
    }

    /// Records a failure. The upload stays, so that the next call can resume it, unless that would be refused or differ.
    async fn fail(&self, upload: Upload<'w>, error: ClientError) {
        if matches!(
            error,
            ClientError::Refused(_) | ClientError::FileRefused { .. } | ClientError::Changed { .. }
        ) {
            upload.abort().await;
        }
        self.record_failure(&upload.file.path, error);
    }

    fn record_failure(&self, path: &Path, error: ClientError) {
        self.report
            .lock()
            .failures
            .push((path.display().to_string(), error));
    }

    fn record(&self, file: HashedFile, outcome: Outcome) {
        if file.kind() == Kind::Folder {
            return;
        }
        let mut report = self.report.lock();
        let looks_like_hash = blake3::Hash::from_hex(&file.id).is_ok();
        if looks_like_hash && self.writer.key().is_none() && !file.id.eq_ignore_ascii_case(&file.hash) {
            report.has_misleading_id = true;
        }
        if file.id == file.hash {
            report.hashed.push((file.path, file.hash));
        }
        report.add(file.id, file.size, outcome);
    }
}

/// Divides files into the groups that one thread hashes.
fn groups(files: Vec<LocalFile>) -> impl Iterator<Item = Vec<LocalFile>> {
    let mut files = files.into_iter().peekable();
    std::iter::from_fn(move || {
        let first = files.next()?;
        let mut bytes = first.size;
        let mut group = vec![first];
        while group.len() < GROUP_FILES
            && let Some(file) = files.next_if(|file| bytes.saturating_add(file.size) <= GROUP_BYTES)
        {
            bytes += file.size;
            group.push(file);
        }
        Some(group)
    })
}

async fn pass_on<T>(next: &Sender<T>, item: T) {
    // Each step reads until the previous one has ended.
    let _never_closed = next.send(item).await;
}

/// Adds items until the batch is full, the previous step has ended, or [`COMMIT_DELAY`] has passed.
async fn fill_batch<T>(items: &mut Receiver<T>, batch: &mut Vec<T>) {
    let deadline = Instant::now() + COMMIT_DELAY;
    while batch.len() < BATCH
        && let Ok(Some(item)) = timeout_at(deadline, items.recv()).await
    {
        batch.push(item);
    }
}
