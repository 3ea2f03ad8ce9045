//! Stores files on storage nodes. `DESIGN.md` follows one upload through these modules.

mod chunker;
mod content;
mod exclusions;
mod local_files;
mod mirror;
mod parts;
mod pipe;
mod pipeline;
mod renewal;
mod requests;
mod retry;
mod rotation;
mod sender;
mod small;
mod stream;
mod upload;
mod writer;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use serde::Serialize;

use super::folders::count_files;
use super::{Files, Outcome, Report};
use crate::ClientError;
pub use chunker::{MAX_BODY_FILE, Schedule};
pub use exclusions::Exclusions;
pub use local_files::LocalFiles;
use local_files::{LocalFile, LocalFolder};
use mirror::Comparison;
pub use renewal::renewal_interval;
pub use rotation::RotateOptions;
pub use small::MAX_SMALL_FILE;
pub use stream::{Condition, Ending, Product, Segment, StoredStream, StreamSource, StreamWriter};
use writer::Writer;
pub(super) use writer::limits;

/// Options for storing files.
#[derive(Debug, Clone)]
pub struct PutOptions {
    /// Number of nodes that must have each chunk before the call succeeds; by default 2. The coordinator completes the
    /// other copies.
    pub durability: usize,
    /// Bytes per chunk, at most [`MAX_CHUNK`](crate::MAX_CHUNK); by default 4 MiB, or more for very large files.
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
    /// End chunks where the content has a certain pattern, so that a file with an insertion shares most chunks with its
    /// earlier version. The chunk size is then that of the largest chunk, and must be 4 KiB to 32 MiB.
    pub content_defined_chunks: bool,
    /// Delete the stored files that the local folders lack, unless they are excluded or anything fails.
    pub mirror: bool,
    /// Change nothing, and report what would happen.
    pub dry_run: bool,
    /// Refuse a mirror that would delete more files and links than this.
    pub max_delete: Option<usize>,
    /// Let the nodes read their copies of unchanged files in a folder, even if the coordinator lists them as healthy.
    pub verify: bool,
    /// Without a key, change nothing if an encrypted file would be replaced, or if a mirror would exchange it for plain ones.
    /// Also report a notice if new files join encrypted ones whose key is missing.
    pub keep_encrypted: bool,
    /// Change nothing if a single file would get the name of a stored folder, even if its id is [literal](LocalFiles::with_literal_id).
    pub refuse_name_of_folder: bool,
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
    ) -> Result<StoredFiles, ClientError> {
        self.put(LocalFiles::in_memory(id, content), options).await
    }

    /// Like [`Self::store`], with a short result.
    ///
    /// # Errors
    /// Any [`ClientError`]; for a folder `Incomplete`, after all files were tried.
    pub async fn put(&self, local: LocalFiles, options: &PutOptions) -> Result<StoredFiles, ClientError> {
        let options = StoreOptions {
            durability: Some(options.durability),
            chunk_size: options.chunk_size,
            ..StoreOptions::default()
        };
        let folder = local.folders().next().map(str::to_owned);
        let mut report = self.store(local, &options).await?;
        let (files, size) = report.stored();
        match report.failures.len() {
            0 => {
                let last_file = report.changes.pop().map(|change| change.id);
                Ok(StoredFiles {
                    id: folder.or(last_file).unwrap_or_default(),
                    files,
                    size,
                    sent: report.sent,
                    has_misleading_id: report.has_misleading_id,
                })
            }
            1 if folder.is_none() => {
                let (_path, error) = report.failures.remove(0);
                Err(error)
            }
            failed => Err(ClientError::Incomplete {
                total: files + failed,
                failures: report.failures,
            }),
        }
    }

    /// Stores files and folders. Each file appears, or replaces its predecessor, only once it is complete. Repeating the call is
    /// safe, and sends only what is missing.
    ///
    /// # Errors
    /// `Invalid` or the error of a request if nothing was tried. The report has the failures of single files.
    pub async fn store(&self, mut local: LocalFiles, options: &StoreOptions) -> Result<Report, ClientError> {
        if let Some(report) = Box::pin(self.store_small(&local, options)).await? {
            return Ok(report);
        }
        if options.refuse_name_of_folder
            && let [LocalFile { id: Some(id), .. }] = &local.files[..]
            && local.folders.is_empty()
        {
            self.refuse_name_of_folder(id).await?;
        }
        let writer = Writer::new(self, options, None).await?;
        let transfer = &writer.transfer;
        let Comparison {
            extra,
            healthy,
            clashes,
            notices,
        } = mirror::compare(&writer, &mut local).await?;
        let mut report = Report {
            failures: std::mem::take(&mut local.failures),
            notices,
            ..Report::default()
        };
        check_deletions(count_files(&extra), options, &mut report)?;
        for path in &local.skipped {
            report.add(path.display().to_string(), 0, Outcome::Skipped);
        }

        transfer.start(local.files.iter().map(|file| file.size).sum());
        Box::pin(pipeline::store_all(&writer, local.files, &healthy, &mut report)).await;
        report.sent = writer.sent.load(Ordering::Relaxed);

        let mut failures = report.failures.iter();
        if failures.all(|(path, error)| has_vanished(path.as_ref(), error, &local.folders)) {
            transfer.delete_all(extra, options.dry_run, &mut report).await;
        } else if !extra.is_empty() {
            let notice = "nothing was deleted, because some files failed";
            report.notices.push(notice.to_owned());
        }
        // These say nothing about the local files, so they do not prevent the deletions.
        report.failures.extend(clashes);
        Ok(report.sorted())
    }
}

/// Refuses a mirror that would delete too many files. A dry run only says so.
fn check_deletions(count: usize, options: &StoreOptions, report: &mut Report) -> Result<(), ClientError> {
    if let Some(max) = options.max_delete
        && count > max
    {
        let refusal = format!("the mirror would delete {count} files, more than the limit of {max}");
        if !options.dry_run {
            return Err(ClientError::Refused(refusal + "; nothing was changed"));
        }
        report.notices.push(refusal);
    }
    Ok(())
}

/// Returns true if a file of a folder was deleted after it had been found. Its stored version stays. Unlike other failures, this
/// says nothing about the other files, so a mirror may still delete.
fn has_vanished(path: &Path, error: &ClientError, folders: &[LocalFolder]) -> bool {
    let is_missing = matches!(error, ClientError::Io { source, .. } if source.kind() == ErrorKind::NotFound);
    let Some(parent) = path.parent() else {
        return false;
    };
    is_missing && folders.iter().any(|folder| parent.starts_with(&folder.path))
}
