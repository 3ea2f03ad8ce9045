//! Stores many files whose length is known.
//!
//! Each file is hashed, begun, sent and committed. These steps run side by side, so that files can share the requests that begin
//! and commit them. Channels join the steps. In a chain of streams, a step would not be polled while the next one is busy, and
//! its requests would time out.

use std::collections::HashSet;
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

use super::hashing::{Hashed, Hashing, Job, StoredSide};
use super::mirror::content_of;
use super::stamps::Stamps;
use crate::content::attributes::Kind;
use crate::put::content::HashedFile;
use crate::put::keys::id_for_key;
use crate::put::opening::{Draft, NotBegun};
use crate::put::requests::Commit;
use crate::put::source::LocalFile;
use crate::put::upload::Upload;
use crate::put::writer::{self, Writer};
use crate::report::{Outcome, Report};
use crate::transfer::cluster_keys::is_outdated_key;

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
    hashing: Arc<Hashing>,
    /// There is only one file, so no requests can be shared.
    is_alone: bool,
    /// The contents that the caller looks for, and that no local file has had so far.
    sought: Mutex<HashSet<blake3::Hash>>,
    /// The files whose key was outdated, for a second pass. `None` during that pass.
    outdated: Mutex<Option<Vec<LocalFile>>>,
    misleading_ids: Mutex<HashSet<String>>,
    report: Mutex<&'w mut Report>,
}

/// Stores files, and adds the outcome or the failure of each to the report. It fails only after a panic.
///
/// Returns those of the `sought` contents that none of the files has.
pub(super) async fn store_all(
    writer: &Writer,
    files: Vec<LocalFile>,
    stored: StoredSide,
    stamps: Stamps,
    mut sought: HashSet<blake3::Hash>,
    report: &mut Report,
) -> Result<HashSet<blake3::Hash>, ClientError> {
    let may_skip = !writer.options.has_metadata();
    let set_unchanged_aside = move || {
        let is_unchanged = |file: &LocalFile| may_skip && stamps.is_unchanged(file, &stored.healthy);
        let (unchanged, others): (Vec<_>, Vec<_>) = files.into_iter().partition(is_unchanged);
        (unchanged, others, stored, stamps)
    };
    let (unchanged, files, stored, stamps) = blocking(set_unchanged_aside).await?;
    for file in unchanged {
        if let Some(stored) = file.id.as_ref().and_then(|id| stored.healthy.get(id)) {
            sought.remove(&stored.content);
        }
        writer.transfer.advance(file.size);
        report.add(file.id.unwrap_or_default(), file.size, Outcome::Unchanged);
    }

    let hashing = Arc::new(Hashing {
        options: writer.options.clone(),
        stored,
        stamps,
    });
    let pipeline = Pipeline {
        writer,
        hashing: Arc::clone(&hashing),
        is_alone: files.len() == 1,
        sought: Mutex::new(sought),
        outdated: Mutex::new(Some(Vec::new())),
        misleading_ids: Mutex::default(),
        report: Mutex::new(report),
    };
    if writer.options.dry_run {
        let (hashed, to_rehearse) = mpsc::channel(BATCH);
        tokio::join!(biased; pipeline.hash_all(files, hashed), pipeline.rehearse_all(to_rehearse));
        return Ok(pipeline.sought.into_inner());
    }
    pipeline.run(files).await;
    let outdated = pipeline.outdated.lock().take();
    pipeline.run(outdated.unwrap_or_default()).await;

    let notice = blocking(move || hashing.stamps.save()).await?;
    pipeline.report.lock().notices.extend(notice);
    Ok(pipeline.sought.into_inner())
}

impl<'w> Pipeline<'w> {
    async fn run(&self, files: Vec<LocalFile>) {
        let (hashed, to_begin) = mpsc::channel(BATCH);
        let (begun, to_send) = mpsc::channel(BATCH);
        let (sent, to_commit) = mpsc::channel(BATCH);
        let hashing = self.hash_all(files, hashed);
        let beginning = self.begin_all(to_begin, begun);
        let sending = self.send_all(to_send, sent);
        let committing = self.commit_all(to_commit);
        tokio::join!(biased; hashing, beginning, sending, committing);
    }

    async fn hash_all(&self, files: Vec<LocalFile>, next: Sender<Draft>) {
        let next = &next;
        let hash_group = |group| async move {
            for hashed in self.hash(group).await {
                let Hashed { file, variants, .. } = hashed;
                for variant in variants.iter().chain([&file]) {
                    self.sought.lock().remove(&content_of(variant));
                }
                if hashed.has_misleading_id {
                    self.misleading_ids.lock().insert(file.id.clone());
                }
                if let Err(error) = self.hashing.stored.private_content.check(&file, &variants) {
                    self.record_failure(&file.path, error);
                } else if let Some(draft) = self.draft_unless_stored(file) {
                    pass_on(next, draft).await;
                }
            }
        };
        stream::iter(groups(files))
            .for_each_concurrent(GROUPS_AT_ONCE, hash_group)
            .await;
    }

    /// Returns the files that could be read, and records the failures of the others.
    async fn hash(&self, files: Vec<LocalFile>) -> Vec<Hashed> {
        let mut paths = Vec::new();
        let mut jobs = Vec::new();
        for file in files {
            paths.push(file.path.clone());
            jobs.push(self.job_for(file).await);
        }
        let hashing = Arc::clone(&self.hashing);
        let read_all = move || {
            let read = |job: Result<Job, ClientError>| hashing.read(&job?);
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

    async fn job_for(&self, file: LocalFile) -> Result<Job, ClientError> {
        let mut limits = self.writer.limits();
        if let (Some(id), Some(common)) = (&file.id, limits) {
            let max_length = common.max_file_id_length.unsigned_abs();
            if id.len() as u64 > max_length {
                return Err(ClientError::Refused(format!(
                    "its id would have {} bytes, but the limit is {max_length}",
                    id.len()
                )));
            }
            if file.size >= LARGE_FILE {
                limits = Some(writer::limits(&self.writer.transfer, id).await?);
            }
        }
        let key = self.writer.key_of(id_for_key(file.id.as_deref()));
        Ok(Job { file, key, limits })
    }

    /// Returns `None`, and records that, if a write would change nothing.
    fn draft_unless_stored(&self, file: HashedFile) -> Option<Draft> {
        if self.hashing.is_stored(&file) {
            self.writer.transfer.advance(file.size);
            self.record(file, Outcome::Unchanged);
            return None;
        }
        let stored = self.hashing.stored.healthy.get(&file.id);
        let trusts_copies = stored.is_some_and(|stored| stored.has_content_of(&file));
        Some(Draft {
            trusts_copies,
            ..Draft::new(file)
        })
    }

    async fn rehearse_all(&self, hashed: Receiver<Draft>) {
        let rehearse = |draft: Draft| async move {
            match self.rehearse(&draft.file).await {
                Ok(outcome) => self.record(draft.file, outcome),
                Err(error) => self.record_failure(&draft.file.path, error),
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
            let lacks_own_key = self.writer.own_key().is_none() && file.kind() == Kind::File;
            transfer
                .rehearse_write(&file.id, file.size, lacks_own_key)
                .await?;
        }
        Ok(outcome)
    }

    async fn begin_all(&self, mut hashed: Receiver<Draft>, next: Sender<Upload<'w>>) {
        let mut waiting = Vec::new();
        while !waiting.is_empty() || hashed.recv_many(&mut waiting, BATCH).await > 0 {
            let count = self.writer.fitting(waiting.iter().map(|draft| &draft.file));
            for result in self.begin_batch(waiting.drain(..count).collect()).await {
                match result {
                    Ok(upload) => pass_on(&next, upload).await,
                    Err(failure) => {
                        let NotBegun { file, error } = *failure;
                        self.give_up_or_defer(&file, error).await;
                    }
                }
            }
        }
    }

    async fn begin_batch(&self, drafts: Vec<Draft>) -> Vec<Result<Upload<'w>, Box<NotBegun>>> {
        if let Some(limits) = self.writer.limits().filter(|_| !self.is_alone) {
            return self.writer.begin_all(drafts, limits).await;
        }
        let mut results = Vec::new();
        for mut draft in drafts {
            draft.wants_vouchers = true;
            results.push(Box::pin(self.writer.begin(draft)).await);
        }
        results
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
            let count = self.writer.fitting(waiting.iter().map(|upload| &upload.file));
            let batch: Vec<_> = waiting.drain(..count).collect();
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

    /// Records a failure. The upload stays, so that the next call can resume it, unless that would be refused or differ.
    async fn fail(&self, upload: Upload<'w>, error: ClientError) {
        if matches!(
            error,
            ClientError::Refused(_) | ClientError::FileRefused { .. } | ClientError::Changed { .. }
        ) {
            upload.abort().await;
        }
        self.give_up_or_defer(&upload.file, error).await;
    }

    async fn give_up_or_defer(&self, file: &HashedFile, error: ClientError) {
        match self.defer(file, &error).await {
            Ok(true) => {}
            Ok(false) => self.record_failure(&file.path, error),
            Err(error) => self.record_failure(&file.path, error),
        }
    }

    /// Keeps a file for the second pass if its key was outdated, and there is a new one. Returns true then.
    async fn defer(&self, file: &HashedFile, error: &ClientError) -> Result<bool, ClientError> {
        if !is_outdated_key(error) || self.outdated.lock().is_none() {
            return Ok(false);
        }
        let local = file.to_local();
        let id = id_for_key(local.id.as_deref());
        let has_new_key = Box::pin(self.writer.renew_key(id, file.key.as_ref())).await?;
        if has_new_key && let Some(outdated) = &mut *self.outdated.lock() {
            outdated.push(local);
        }
        Ok(has_new_key)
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
        report.has_misleading_id |= self.misleading_ids.lock().contains(&file.id);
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
