//! Stores files on storage nodes.
//!
//! Each file is hashed, begun as an upload, sent and committed. The steps of different files overlap.

mod content;
mod exclusions;
mod local_files;
mod mirror;
mod protocol;
mod registration;
mod segments;
mod streams;
mod upload;
mod writer;

use std::collections::{BTreeMap, HashMap};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use zephyrfs_cipher::EncryptionKey;
use zephyrfs_proto::coordinator::UploadLimits;
use zephyrfs_runtime::panics::blocking;

use super::attributes::Kind;
use super::folders::count_files;
use super::keys::content_size;
use super::names::unescape;
use super::{Files, MAX_CHUNK, Outcome, Report, Transfer, TransferError};
use content::HashedFile;
pub use exclusions::Exclusions;
pub use local_files::LocalFiles;
use local_files::{LocalFile, Source};
use mirror::{Comparison, Healthy};
use protocol::{Commit, Plan, RETRY_DELAY};
pub(super) use protocol::{limits, require_compositions};
pub use streams::Ending;
pub use writer::Writer;

/// Groups of files that are hashed at the same time.
const HASHED: usize = 4;
/// Files and bytes in a group. A change of threads costs as much as hashing a small file.
const GROUP: (usize, u64) = (64, 1 << 20);

/// Files that wait between two steps. Those that wait are begun or committed together.
const BATCH: usize = 128;

/// Time for which complete files wait for others, to share a request and a sync of the coordinator's log.
const COMMIT_DELAY: Duration = Duration::from_millis(50);

/// Files that are uploaded at the same time. More would be faster, but a few clients would take all connections of a node.
const UPLOADS: usize = 64;

/// Further commits of a file, if the coordinator does not count the copies that nodes have confirmed.
const COMMITS: usize = 4;

/// The quota of a file of this size is checked before the file is read.
const LARGE_FILE: u64 = 256 << 20;

/// Options for storing files.
#[derive(Debug, Clone)]
pub struct PutOptions {
    /// Number of nodes that must have each chunk before the call succeeds; by default 2. The coordinator completes the
    /// other copies.
    pub durability: usize,
    /// Bytes per chunk, at most [`MAX_CHUNK`]; by default 4 MiB, or more for very large files.
    pub chunk_size: Option<u64>,
}

impl Default for PutOptions {
    fn default() -> Self {
        Self {
            durability: 2,
            chunk_size: None,
        }
    }
}

/// Files that were stored.
#[derive(Debug, Serialize)]
pub struct StoredFiles {
    /// Id of the file, or start of the ids in a folder.
    pub id: String,
    /// Number of files.
    pub files: usize,
    /// Bytes.
    pub size: u64,
    /// Bytes that were sent to storage nodes; less than `size` times the number of copies if they had some of the chunks.
    pub sent: u64,
    /// The id looks like a hash, but is not the content's BLAKE3 hash. Unless it is the SHA-256 hash, reading needs
    /// [`crate::GetOptions::opaque_id`].
    #[serde(skip)]
    pub has_misleading_id: bool,
}

/// Options of [`Files::store`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct StoreOptions {
    /// As in [`PutOptions`]. By default 2, or 1 if the policy of a file asks for only one copy.
    pub durability: Option<usize>,
    /// As in [`PutOptions`].
    pub chunk_size: Option<u64>,
    /// Delete the stored files that the local folders lack, unless they are excluded or anything fails.
    pub mirror: bool,
    /// Change nothing, and report what would happen.
    pub dry_run: bool,
    /// Refuse a mirror that would delete more files and links than this.
    pub max_delete: Option<usize>,
    /// Let the nodes read their copies of unchanged files in a folder, even if the coordinator lists them as healthy.
    pub verify: bool,
    /// Without a key, change nothing if an encrypted file would be replaced.
    pub keep_encrypted: bool,
    /// Media type of the files.
    pub content_type: Option<String>,
    /// Values to store with each file.
    pub metadata: BTreeMap<String, String>,
}

impl StoreOptions {
    fn has_metadata(&self) -> bool {
        self.content_type.is_some() || !self.metadata.is_empty()
    }
}

/// State that the uploads of one call share.
struct Uploads {
    transfer: Transfer,
    limits: UploadLimits,
    options: StoreOptions,
    /// The cluster is new enough.
    has_uploads: bool,
    /// Durability; 0 for the default.
    copies: u32,
    sent: AtomicU64,
    report: Mutex<Report>,
}

impl Files {
    /// Stores content from memory, or replaces the file with this id.
    ///
    /// # Errors
    /// As [`Self::put`].
    pub async fn put_bytes(
        &self,
        id: &str,
        content: Bytes,
        options: &PutOptions,
    ) -> Result<StoredFiles, TransferError> {
        self.put(LocalFiles::in_memory(id, content), options).await
    }

    /// Like [`Self::store`], with a short result.
    ///
    /// # Errors
    /// Any [`TransferError`]; for a folder `Incomplete`, after all files were tried.
    pub async fn put(&self, local: LocalFiles, options: &PutOptions) -> Result<StoredFiles, TransferError> {
        let options = StoreOptions {
            durability: Some(options.durability),
            chunk_size: options.chunk_size,
            ..StoreOptions::default()
        };
        let folder = local.folders().next().map(str::to_owned);
        let mut report = self.store(local, &options).await?;
        let (files, size) = report.stored();
        match report.failures.len() {
            0 => Ok(StoredFiles {
                id: folder
                    .or(report.changes.pop().map(|change| change.id))
                    .unwrap_or_default(),
                files,
                size,
                sent: report.sent,
                has_misleading_id: report.has_misleading_id,
            }),
            1 if folder.is_none() => Err(report.failures.remove(0).1),
            failed => Err(TransferError::Incomplete {
                total: files + failed,
                failures: report.failures,
            }),
        }
    }

    /// Stores files and folders. Each file appears, or replaces its predecessor, only once it is complete. Repeating the call is
    /// safe, and sends only what is missing.
    ///
    /// # Errors
    /// `Invalid` or `Client` if nothing was tried. The report has the failures of single files.
    pub async fn store(
        &self,
        mut local: LocalFiles,
        options: &StoreOptions,
    ) -> Result<Report, TransferError> {
        let mut uploads = Uploads::new(self, options, None).await?;
        let Comparison { extra, healthy } =
            mirror::compare(&uploads.transfer, &mut local, &uploads.options).await?;
        let mut report = Report {
            failures: local.failures,
            ..Report::default()
        };
        let doomed = count_files(&extra);
        if let Some(max) = options.max_delete.filter(|max| doomed > *max) {
            let refusal = format!("the mirror would delete {doomed} files, more than the limit of {max}");
            if !options.dry_run {
                return Err(TransferError::Rejected(refusal + "; nothing was changed"));
            }
            report.notices.push(refusal);
        }
        for path in local.skipped {
            report.add(path.display().to_string(), 0, Outcome::Skipped);
        }
        if !uploads.has_uploads {
            let notice = "the cluster is not upgraded yet: links, empty folders, times and modes are not stored, and replaced files cannot be restored";
            report.notices.push(notice.to_owned());
            for link in local.files.iter().filter(|file| file.kind() == Kind::Link) {
                report.add(link.path.display().to_string(), 0, Outcome::Skipped);
            }
            local.files.retain(|file| file.kind() == Kind::File);
        }
        uploads
            .transfer
            .start(local.files.iter().map(|file| file.size).sum());
        uploads.report = Mutex::new(report);
        uploads.store(local.files, &healthy).await;
        let mut report = uploads.report.into_inner();
        report.sent = uploads.sent.load(Ordering::Relaxed);
        // Its stored version stays, and says nothing about the other files.
        let has_vanished = |(path, error): &(String, TransferError)| {
            matches!(error, TransferError::Io { source, .. } if source.kind() == ErrorKind::NotFound)
                && local.folders.iter().any(|folder| {
                    Path::new(path)
                        .parent()
                        .is_some_and(|parent| parent.starts_with(&folder.path))
                })
        };
        if report.failures.iter().all(has_vanished) {
            uploads
                .transfer
                .delete_all(extra, options.dry_run, &mut report)
                .await;
        } else if !extra.is_empty() {
            report
                .notices
                .push("nothing was deleted, because some files failed".to_owned());
        }
        Ok(report.sorted())
    }
}

impl Uploads {
    /// With an id, the limits include its quota.
    async fn new(files: &Files, options: &StoreOptions, id: Option<&str>) -> Result<Self, TransferError> {
        if options.durability == Some(0) || !matches!(options.chunk_size, None | Some(1..=MAX_CHUNK)) {
            let rule = "the durability must be at least 1, and the chunk size 1 byte to 1 GiB";
            return Err(TransferError::Invalid(rule.to_owned()));
        }
        let transfer = Transfer::new(files);
        let limits = limits(&transfer, id).await?;
        let (key, mut options) = (files.keys.for_writing(), options.clone());
        options.keep_encrypted &= key.is_none() && limits.is_some_and(|limits| limits.can_compose);
        if key.is_some() {
            require_compositions(limits.as_ref(), "encrypted files")?;
        }
        options.chunk_size = options
            .chunk_size
            .map(|size| size.min(content_size(key, MAX_CHUNK)));
        if options.has_metadata() {
            require_compositions(limits.as_ref(), "content types and metadata")?;
        }
        Ok(Self {
            transfer,
            has_uploads: limits.is_some(),
            limits: limits.unwrap_or(registration::LIMITS),
            copies: options
                .durability
                .map_or(0, |copies| u32::try_from(copies).unwrap_or(u32::MAX)),
            options,
            sent: AtomicU64::new(0),
            report: Mutex::default(),
        })
    }

    /// The steps are joined by channels. In a chain of streams, a step would not be polled while the next one is busy, and its
    /// requests would time out.
    async fn store(&self, files: Vec<LocalFile>, healthy: &HashMap<String, Healthy>) {
        let options = &self.options;
        let (hashed, to_begin) = mpsc::channel(BATCH);
        let hashing = async move {
            let hashed = &hashed;
            let hash = |group| async move {
                for mut file in self.hash(group).await {
                    let stored = healthy
                        .get(&file.id)
                        .filter(|stored| stored.has_content_of(&file));
                    file.is_stored = stored.is_some();
                    if stored.is_none_or(|stored| stored.needs_write(&file)) || options.has_metadata() {
                        pass_on(hashed, file).await;
                    } else {
                        self.transfer.advance(file.size);
                        self.record(file, Ok(Outcome::Unchanged));
                    }
                }
            };
            stream::iter(groups(files))
                .for_each_concurrent(HASHED, hash)
                .await;
        };
        if options.dry_run || !self.has_uploads {
            tokio::join!(biased; hashing, self.store_singly(to_begin, options.dry_run));
            return;
        }
        let ((begun, to_send), (sent, to_commit)) = (mpsc::channel(BATCH), mpsc::channel(BATCH));
        tokio::join!(biased; hashing, self.begin_all(to_begin, begun), self.send_all(to_send, sent), self.commit_all(to_commit));
    }

    async fn store_singly(&self, hashed: mpsc::Receiver<HashedFile>, is_dry_run: bool) {
        let store = |file: HashedFile| async move {
            let result = if is_dry_run {
                self.compare(&file).await
            } else {
                self.store_by_registration(&file).await
            };
            self.record(file, result);
        };
        ReceiverStream::new(hashed)
            .for_each_concurrent(UPLOADS, store)
            .await;
    }

    /// Returns the files that could be read, and records the failures of the others.
    async fn hash(&self, files: Vec<LocalFile>) -> Vec<HashedFile> {
        let (mut paths, mut sized) = (Vec::new(), Vec::new());
        for file in files {
            paths.push(file.path.clone());
            sized.push((self.chunk_size(&file).await, file));
        }
        let key = self.key().cloned();
        let read = move || {
            Vec::from_iter(
                sized
                    .into_iter()
                    .map(|(size, file)| HashedFile::read(file, size?, key.as_ref())),
            )
        };
        let (mut results, mut hashed) = (blocking(read).await.into_iter().flatten(), Vec::new());
        for path in paths {
            match results.next().unwrap_or(Err(TransferError::Aborted)) {
                Ok(file) => hashed.push(file),
                Err(error) => self
                    .report
                    .lock()
                    .failures
                    .push((path.display().to_string(), error)),
            }
        }
        hashed
    }

    /// Returns the size of the chunks of a file, unless the coordinator would refuse it.
    async fn chunk_size(&self, file: &LocalFile) -> Result<u64, TransferError> {
        let (length, max) = (
            file.id.as_ref().map_or(0, String::len),
            self.limits.max_file_id_length,
        );
        if length as u64 > max.unsigned_abs() {
            return Err(TransferError::Rejected(format!(
                "its id would have {length} bytes, but the limit is {max}"
            )));
        }
        if !self.has_uploads
            && matches!(file.source, Source::FileSystem(_))
            && file.id.as_deref().is_some_and(|id| unescape(id) != id)
        {
            return Err(TransferError::Rejected(
                "its name cannot be stored until the cluster is upgraded".to_owned(),
            ));
        }
        let mut limits = self.limits;
        if file.size >= LARGE_FILE && self.has_uploads && file.id.is_some() {
            limits = protocol::limits(&self.transfer, file.id.as_deref())
                .await?
                .unwrap_or(limits);
        }
        content::chunk_size_for(file, self.options.chunk_size, &limits)
    }

    /// Returns what an upload would do.
    async fn compare(&self, file: &HashedFile) -> Result<Outcome, TransferError> {
        self.transfer.advance(file.size);
        let outcome = match self.transfer.file(&file.id).await? {
            None => Outcome::New,
            Some(known)
                if known.file_hash != file.hash || Kind::of(known.attributes.as_ref()) != file.kind() =>
            {
                Outcome::Replaced
            }
            Some(known) if self.has_uploads && known.attributes != file.attributes => Outcome::Updated,
            Some(_) => Outcome::Unchanged,
        };
        if self.limits.can_compose && matches!(outcome, Outcome::New | Outcome::Replaced) {
            let is_plain = self.key().is_none() && file.kind() == Kind::File;
            self.transfer
                .rehearse_write(&file.id, file.size, is_plain)
                .await?;
        }
        Ok(outcome)
    }

    fn key(&self) -> Option<&EncryptionKey> {
        self.transfer.files.keys.for_writing()
    }

    fn avoided(&self) -> Vec<String> {
        self.transfer
            .suspects
            .all()
            .into_iter()
            .map(|(id, _)| id)
            .collect()
    }

    async fn begin_all(
        &self,
        mut hashed: mpsc::Receiver<HashedFile>,
        begun: mpsc::Sender<(HashedFile, Plan)>,
    ) {
        let mut waiting = Vec::new();
        while !waiting.is_empty() || hashed.recv_many(&mut waiting, BATCH).await > 0 {
            let files: Vec<HashedFile> = waiting.drain(..self.fitting(waiting.iter())).collect();
            let avoid = self.avoided();
            let plans = self.begin(&files.iter().collect::<Vec<_>>(), &avoid).await;
            for (file, plan) in files.into_iter().zip(plans) {
                match plan {
                    Ok(plan) => pass_on(&begun, (file, plan)).await,
                    Err(error) => self.record(file, Err(error)),
                }
            }
        }
    }

    async fn send_all(
        &self,
        begun: mpsc::Receiver<(HashedFile, Plan)>,
        sent: mpsc::Sender<(HashedFile, String)>,
    ) {
        let sent = &sent;
        let send = |(file, plan): (HashedFile, Plan)| async move {
            let upload_id = plan.upload_id.clone();
            match self.send_file(&file, plan).await {
                Ok(upload_id) => pass_on(sent, (file, upload_id)).await,
                Err(error) => {
                    if matches!(error, TransferError::Rejected(_) | TransferError::Changed { .. }) {
                        self.abort(&file.id, upload_id).await;
                    }
                    self.record(file, Err(error));
                }
            }
        };
        ReceiverStream::new(begun)
            .for_each_concurrent(UPLOADS, send)
            .await;
    }

    async fn commit_all(&self, mut sent: mpsc::Receiver<(HashedFile, String)>) {
        let mut waiting: Vec<(HashedFile, String)> = Vec::new();
        while !waiting.is_empty() || sent.recv_many(&mut waiting, BATCH).await > 0 {
            fill_batch(&mut sent, &mut waiting).await;
            let count = self.fitting(waiting.iter().map(|(file, _)| file));
            let files: Vec<_> = waiting.drain(..count).collect();
            let uploads: Vec<_> = files.iter().map(|(file, id)| (file, id.as_str())).collect();
            let commits = self.commit(&uploads).await;
            let finish = |((file, upload_id), commit): ((HashedFile, String), Result<_, _>)| async move {
                // "Upload not found" can mean that an earlier commit succeeded and its response was lost.
                let may_be_stored = commit.is_ok();
                let mut result = self.finish(&file, commit).await;
                // Its chunks become garbage, which a prompt retry can still use.
                if matches!(
                    result,
                    Err(TransferError::Rejected(_) | TransferError::Changed { .. })
                ) {
                    self.abort(&file.id, upload_id).await;
                }
                if may_be_stored {
                    result = result.map_err(TransferError::after_unknown_outcome);
                }
                self.record(file, result);
            };
            stream::iter(files.into_iter().zip(commits))
                .for_each_concurrent(UPLOADS, finish)
                .await;
        }
    }

    /// Continues an upload whose commit lacked copies, or that has ended in the meantime.
    async fn finish(
        &self,
        file: &HashedFile,
        mut commit: Result<Commit, TransferError>,
    ) -> Result<Outcome, TransferError> {
        let mut attempts = 0;
        loop {
            match commit? {
                Commit::Done(outcome) => return Ok(outcome),
                Commit::Lacking(reason) | Commit::Ended(reason) if attempts == COMMITS => {
                    return Err(TransferError::Rejected(format!(
                        "{reason}; check for draining or failing nodes, then store the file again"
                    )));
                }
                Commit::Lacking(_) if attempts > 0 => sleep(RETRY_DELAY).await,
                Commit::Lacking(_) => {}
                Commit::Ended(_) => self.set_apart(file),
            }
            attempts += 1;
            let upload_id = self.send_again(file).await?;
            commit = self
                .commit(&[(file, &upload_id)])
                .await
                .pop()
                .ok_or(TransferError::Aborted)?;
        }
    }

    /// Sends the copies that a commit has lacked. Returns the id of the upload.
    async fn send_again(&self, file: &HashedFile) -> Result<String, TransferError> {
        let plan = self.begin_alone(file, &[]).await?;
        let lacking = plan
            .chunks
            .iter()
            .filter(|chunk| chunk.stored.len() < plan.copies);
        for node in lacking.flat_map(|chunk| &chunk.assigned) {
            self.transfer.suspects.blame(
                node,
                format!("{node}: it has not reported its copy to the coordinator"),
            );
        }
        self.send_file(file, plan).await
    }

    fn record(&self, file: HashedFile, result: Result<Outcome, TransferError>) {
        let mut report = self.report.lock();
        match result {
            Ok(_) if file.kind() == Kind::Folder => {}
            Ok(outcome) => {
                report.has_misleading_id |= self.key().is_none()
                    && blake3::Hash::from_hex(&file.id).is_ok()
                    && !file.id.eq_ignore_ascii_case(&file.hash);
                if file.id == file.hash {
                    report.hashed.push((file.path, file.hash));
                }
                report.add(file.id, file.size, outcome);
            }
            Err(error) => report.failures.push((file.path.display().to_string(), error)),
        }
    }
}

fn groups(files: Vec<LocalFile>) -> impl Iterator<Item = Vec<LocalFile>> {
    let mut files = files.into_iter().peekable();
    std::iter::from_fn(move || {
        let mut group = vec![files.next()?];
        let mut size = group[0].size;
        while group.len() < GROUP.0
            && let Some(file) = files.next_if(|file| size.saturating_add(file.size) <= GROUP.1)
        {
            size += file.size;
            group.push(file);
        }
        Some(group)
    })
}

async fn pass_on<T>(next: &mpsc::Sender<T>, item: T) {
    // Each step reads until the previous one has ended.
    let _never_closed = next.send(item).await;
}

/// Adds items until the batch is full, the previous step has ended, or [`COMMIT_DELAY`] has passed.
async fn fill_batch<T>(items: &mut mpsc::Receiver<T>, batch: &mut Vec<T>) {
    let deadline = Instant::now() + COMMIT_DELAY;
    while batch.len() < BATCH
        && let Ok(Some(item)) = timeout_at(deadline, items.recv()).await
    {
        batch.push(item);
    }
}
