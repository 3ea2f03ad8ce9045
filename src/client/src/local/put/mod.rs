//! Stores local files and folders.

pub(crate) mod exclusions;
mod hashing;
pub(crate) mod local_files;
mod mirror;
mod named;
mod other_keys;
mod pipe;
mod pipeline;
mod private_content;
mod stamps;
mod unmounted;

use std::collections::HashSet;
use std::io::ErrorKind;
use std::path::Path;

use bytes::Bytes;
use futures::future::BoxFuture;
use serde::Serialize;
use zephyrfs_api_client::ClientError;
use zephyrfs_runtime::panics::blocking;

use crate::catalog::folders::count_files;
use crate::content::attributes::Kind;
use crate::put::keys::id_for_key;
use crate::put::options::StoreOptions;
use crate::put::writer::Writer;
use crate::report::{Outcome, Report};
use crate::transfer::files::Files;
use hashing::StoredSide;
use local_files::{LocalFiles, LocalFolder};
use mirror::Comparison;
use stamps::Stamps;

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
    #[inline(never)]
    pub fn store<'a>(
        &'a self,
        local: LocalFiles,
        options: &'a StoreOptions,
    ) -> BoxFuture<'a, Result<Report, ClientError>> {
        Box::pin(self.upload(local, options))
    }

    async fn upload(&self, mut local: LocalFiles, options: &StoreOptions) -> Result<Report, ClientError> {
        let mut writer = Writer::new(self, options)?;
        Box::pin(prepare(&writer, &local)).await?;
        writer.rules = named::rules_of_files(&writer, &local);
        if writer.limits().is_some() {
            named::check_all(&writer, &mut local).await?;
        }
        let transfer = &writer.transfer;
        let mut stamps = Stamps::new(&writer, &local.folders);
        let load = move || {
            stamps.load();
            stamps
        };
        let stamps = blocking(load).await?;
        let Comparison {
            mut extra,
            emptied,
            healthy,
            other_keys,
            private_content,
            clashes,
            notices,
        } = mirror::compare(&writer, &mut local, &stamps).await?;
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
        let mut sought = HashSet::new();
        for folder in emptied.values() {
            sought.extend(folder.contents.iter().copied());
        }
        let stored = StoredSide {
            healthy,
            private_content,
            other_keys,
        };
        let storing = pipeline::store_all(&writer, local.files, stored, stamps, sought, &mut report);
        let missing = Box::pin(storing).await?;
        let unconfirmed = unmounted::confirm(
            emptied,
            &missing,
            options.max_delete,
            &mut extra,
            &mut report.notices,
        );
        writer.sum_up(&mut report);
        named::settle_refusals(&writer, &mut report)?;

        let mut failures = report.failures.iter();
        if failures.all(|(path, error)| has_vanished(path.as_ref(), error, &local.folders)) {
            transfer.delete_all(extra, options.dry_run, &mut report).await;
        } else if !extra.is_empty() {
            let notice = "nothing was deleted, because some files failed";
            report.notices.push(notice.to_owned());
        }
        // These say nothing about the local files, so they do not prevent the deletions.
        report.failures.extend(clashes);
        report.failures.extend(unconfirmed);
        Ok(report.sorted())
    }
}

/// Gets the keys for the files, and the limits unless the first begin brings them.
async fn prepare(writer: &Writer, local: &LocalFiles) -> Result<(), ClientError> {
    let with_content = local.files.iter().filter(|file| file.kind() == Kind::File);
    let ids: Vec<_> = with_content.map(|file| id_for_key(file.id.as_deref())).collect();
    if named::is_one_small_file(local, &writer.options) {
        return writer.fetch_keys(&ids).await;
    }
    tokio::try_join!(biased; writer.fetch_limits(None), writer.fetch_keys(&ids))?;
    Ok(())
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
