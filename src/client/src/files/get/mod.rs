//! Reads files from storage nodes.

mod content;
mod destination;
mod download;
mod partial;

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use futures::{StreamExt as _, future, stream};
use parking_lot::Mutex;
use zephyrfs_proto::coordinator::FileSummary;

use super::{Files, Transfer, TransferError, no_file};
use crate::Request;
use content::Content;
use destination::Destination;

/// Files that are read at the same time.
const DOWNLOADS: usize = 32;

/// Options for reading files.
#[derive(Debug, Clone, Copy, Default)]
pub struct GetOptions {
    /// Replace local files with other content, also if the caller did not name them.
    pub overwrite: bool,
    /// Do not take an id of 64 hex digits for the hash of the content.
    pub opaque_id: bool,
}

/// Files that were written.
#[derive(Debug)]
pub struct ReadFiles {
    /// The local file or folder.
    pub path: PathBuf,
    /// Number of files.
    pub files: usize,
    /// Bytes.
    pub size: u64,
    /// The path is this process's standard output.
    pub is_stdout: bool,
}

/// State that the downloads of one call share.
struct Downloads {
    transfer: Transfer,
    options: GetOptions,
    /// Ids of nodes that did not answer. They are asked last.
    unreachable: Mutex<HashSet<String>>,
}

impl Files {
    /// Writes a file, or all files whose ids start with `id/`, to a local file, folder, pipe or device.
    ///
    /// # Errors
    /// Any [`TransferError`]; for a folder `Incomplete`, after all files were tried.
    pub async fn get(&self, id: &str, to: &Path, options: &GetOptions) -> Result<ReadFiles, TransferError> {
        let downloads = Downloads::new(self, *options);
        let Some(file) = downloads.transfer.file(id).await? else {
            // Anybody could store a folder under the hash of a file that is gone, and nothing in it could be checked.
            if blake3::Hash::from_hex(id).is_ok() && !options.opaque_id {
                return Err(TransferError::NotFound(format!(
                    "there is no file {id}; for a folder with this name, add a slash"
                )));
            }
            return downloads.read_folder(id, to).await;
        };
        let destination = Destination::of_file(to, &file.file_name, id)?;
        let read = ReadFiles {
            path: destination.path(),
            files: 1,
            size: file.file_size.unsigned_abs(),
            is_stdout: destination.stdout().is_some(),
        };
        downloads.transfer.start(read.size);
        downloads.read(file, destination).await?;
        Ok(read)
    }

    /// Returns the verified content of a file. An id of 64 hex digits must be its BLAKE3 or SHA-256 hash.
    ///
    /// # Errors
    /// `NotFound`, `ChunkUnavailable`, `IdMismatch`, `Unsupported` or `Client`.
    pub async fn get_bytes(&self, id: &str) -> Result<Vec<u8>, TransferError> {
        let downloads = Downloads::new(self, GetOptions::default());
        let content = Content::of(
            downloads.transfer.file(id).await?.ok_or_else(|| no_file(id))?,
            false,
        )?;
        downloads.transfer.start(content.size);
        let mut bytes = Vec::new();
        let append = |chunk: Vec<u8>| {
            bytes.extend(chunk);
            future::ok(())
        };
        downloads.read_in_order(&content, append).await?;
        Ok(bytes)
    }
}

impl Downloads {
    fn new(files: &Files, options: GetOptions) -> Self {
        Self {
            transfer: Transfer::new(files),
            options,
            unreachable: Mutex::default(),
        }
    }

    async fn read_folder(&self, folder: &str, to: &Path) -> Result<ReadFiles, TransferError> {
        let list = Request::get(["files"]).query("prefix", format!("{}/", folder.trim_end_matches('/')));
        let files = self
            .transfer
            .list(list, |file: FileSummary| {
                Some((file.file_id, file.file_size.unsigned_abs()))
            })
            .await?;
        if files.is_empty() {
            return Err(TransferError::NotFound(format!(
                "there is no file or folder {folder}"
            )));
        }
        let (total, size) = (files.len(), files.iter().map(|(_, size)| size).sum());
        self.transfer.start(size);
        // A stored file could have the name of an incomplete one. Random names cannot collide.
        let may_resume = !files
            .iter()
            .any(|(id, _)| id.to_lowercase().contains(partial::PREFIX));
        let reading = stream::iter(files).map(|(id, _)| async move {
            let read = async {
                let mut destination = Destination::in_folder(to, folder, &id)?;
                destination.may_resume = may_resume;
                let found = self.transfer.file(&id).await?;
                let found = found
                    .ok_or_else(|| TransferError::NotFound("it was deleted in the meantime".to_owned()))?;
                self.read(found, destination).await
            };
            read.await.err().map(|error| (id, error))
        });
        let failures = reading.buffer_unordered(DOWNLOADS).filter_map(future::ready);
        let failures: Vec<_> = failures.collect().await;
        if !failures.is_empty() {
            return Err(TransferError::Incomplete { total, failures });
        }
        Ok(ReadFiles {
            path: to.to_owned(),
            files: total,
            size,
            is_stdout: false,
        })
    }
}
