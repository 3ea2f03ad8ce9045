//! Reads files from storage nodes.

mod content;
mod destination;
mod download;
mod durable_names;
mod fetch;
mod folder;
mod listed;
mod marks;
mod partial;
mod place;
mod received;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::future;
use zephyrfs_runtime::panics::blocking;
use zephyrfs_runtime::shared_syncs::Batches;

use super::attributes::Kind;
use super::{Files, Transfer, TransferError, no_file};
use content::Content;
use destination::Destination;
use durable_names::Parents;
pub(super) use partial::is_partial;
use received::ReceivedFile;

/// Options for reading files.
#[derive(Debug, Clone, Copy, Default)]
pub struct GetOptions {
    /// Replace local files with other content, also if the caller did not name them and no earlier call wrote that content. In a folder, also change the modes of
    /// existing files.
    pub overwrite: bool,
    /// Do not take an id of 64 hex digits for the hash of the content.
    pub opaque_id: bool,
}

/// Files that were written.
#[derive(Debug)]
pub struct ReadFiles {
    /// The local file or folder.
    pub path: PathBuf,
    /// Number of files and links.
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
    batches: Arc<Batches<ReceivedFile>>,
}

impl Files {
    /// Writes a file, or all files whose ids start with `id/`, to a local file, folder, pipe or device.
    ///
    /// # Errors
    /// Any [`TransferError`]; for a folder `Incomplete`, after all files were tried.
    pub async fn get(&self, id: &str, to: &Path, options: &GetOptions) -> Result<ReadFiles, TransferError> {
        let downloads = Downloads::new(self, *options);
        let is_hash = blake3::Hash::from_hex(id).is_ok() && !options.opaque_id;
        let found = downloads.transfer.file(id).await?;
        let Some(file) = found.filter(|file| !is_hash || Kind::of(file.attributes.as_ref()) == Kind::File)
        else {
            // Anybody could store a folder or a link under the hash of a file that is gone, and nothing in it could be checked.
            if is_hash {
                return Err(TransferError::NotFound(format!(
                    "there is no file {id}; for a folder with this name, add a slash"
                )));
            }
            return downloads.read_folder(id, to).await;
        };
        let kind = Kind::of(file.attributes.as_ref());
        if kind == Kind::Folder {
            return downloads.read_folder(id, to).await;
        }
        let mut destination = Destination::of_file(to, &file.file_name, id, file.attributes.is_some())?;
        destination.may_replace |= options.overwrite;
        let read = ReadFiles {
            path: destination.path(),
            files: 1,
            size: file.file_size.unsigned_abs(),
            is_stdout: destination.stdout().is_some(),
        };
        downloads.transfer.start(read.size);
        match file.attributes {
            Some(stored) if kind == Kind::Link => {
                blocking(move || destination.create_link(&file.file_id, &stored)).await??
            }
            _ => downloads.read(file, destination).await?,
        }
        if read.is_stdout {
            return Ok(read);
        }
        let path = read.path.clone();
        blocking(move || {
            let mut parents = Parents::default();
            parents.add(&path);
            // The user may have named a link to the file.
            if kind == Kind::File
                && let Ok(target) = path.canonicalize()
            {
                parents.add(&target);
            }
            parents.sync()
        })
        .await??;
        Ok(read)
    }

    /// Returns the verified content of a file. An id of 64 hex digits must be its BLAKE3 or SHA-256 hash.
    ///
    /// # Errors
    /// `NotFound`, `ChunkUnavailable`, `IdMismatch`, `Unsupported` or `Client`.
    pub async fn get_bytes(&self, id: &str) -> Result<Vec<u8>, TransferError> {
        let downloads = Downloads::new(self, GetOptions::default());
        let file = downloads.transfer.file(id).await?.ok_or_else(|| no_file(id))?;
        if Kind::of(file.attributes.as_ref()) != Kind::File {
            return Err(TransferError::Unsupported(format!(
                "{id} is a folder or a link, and has no content"
            )));
        }
        let content = Content::of(file, false)?;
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
            batches: Arc::default(),
        }
    }
}
