//! Stores files on storage nodes.
//!
//! New files are registered first, because that selects the nodes. A file that has other content keeps it until the new
//! content is stored: its chunks belong to a temporary file until then.

mod local_files;
mod registration;
mod upload;

use std::path::PathBuf;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use serde::Serialize;

use super::{Files, MAX_CHUNK, Transfer, TransferError};
pub use local_files::LocalFiles;
use local_files::{HashedFile, LocalFile};
use registration::Registered;

/// Files that are hashed ahead of their transfer.
const HASHED_AHEAD: usize = 4;

/// Files that are registered together.
const BATCH: usize = 256;

/// Batches that are registered at the same time.
const BATCHES: usize = 2;

/// Files that are uploaded at the same time.
const UPLOADS: usize = 64;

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

/// State that the uploads of one call share.
struct Uploads {
    transfer: Transfer,
    durability: usize,
    sent: AtomicU64,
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

    /// Stores a file or a folder. Repeating the call after an error is safe.
    ///
    /// # Errors
    /// Any [`TransferError`]; for a folder `Incomplete`, after all files were tried.
    pub async fn put(&self, local: LocalFiles, options: &PutOptions) -> Result<StoredFiles, TransferError> {
        if options.durability == 0 || !matches!(options.chunk_size, None | Some(1..=MAX_CHUNK)) {
            let rule = "the durability must be at least 1, and the chunk size 1 byte to 32 MiB";
            return Err(TransferError::Invalid(rule.to_owned()));
        }
        let uploads = Uploads {
            transfer: Transfer::new(self),
            durability: options.durability,
            sent: AtomicU64::new(0),
        };
        uploads
            .transfer
            .start(local.files.iter().map(|file| file.size).sum());
        let (total, mut stored, mut failures) = (local.files.len(), Vec::new(), Vec::new());
        let mut results = uploads.store(local.files, options.chunk_size);
        while let Some((path, result)) = results.next().await {
            match result {
                Ok(file) => stored.push(file),
                Err(error) if local.folder.is_none() => return Err(error),
                Err(error) => failures.push((path.display().to_string(), error)),
            }
        }
        drop(results);
        if !failures.is_empty() {
            return Err(TransferError::Incomplete { total, failures });
        }
        Ok(StoredFiles {
            files: stored.len(),
            size: stored.iter().map(|file| file.size).sum(),
            has_misleading_id: matches!(&stored[..], [file]
                if blake3::Hash::from_hex(&file.id).is_ok() && !file.id.eq_ignore_ascii_case(&file.hash)),
            id: local
                .folder
                .or(stored.pop().map(|file| file.id))
                .unwrap_or_default(),
            sent: uploads.sent.into_inner(),
        })
    }
}

/// A file that was stored.
struct StoredFile {
    hash: String,
    id: String,
    size: u64,
}

type Outcome = (PathBuf, Result<StoredFile, TransferError>);

impl Uploads {
    /// Hashes, registers and uploads files. The steps of different files overlap.
    fn store(&self, files: Vec<LocalFile>, chunk_size: Option<u64>) -> BoxStream<'_, Outcome> {
        stream::iter(files)
            .map(move |file| async move {
                let path = file.path.clone();
                (path, local_files::hash(file, chunk_size).await)
            })
            .buffered(HASHED_AHEAD)
            .ready_chunks(BATCH)
            .map(|batch| self.register(batch))
            .buffered(BATCHES)
            .flat_map(stream::iter)
            .map(move |(path, registered)| async move {
                let result = match registered {
                    Ok((file, registered)) => self.upload(file, registered).await,
                    Err(error) => Err(error),
                };
                (path, result)
            })
            .buffer_unordered(UPLOADS)
            .boxed()
    }

    /// Registers files together. Those that could not be read keep their errors.
    async fn register(
        &self,
        batch: Vec<(PathBuf, Result<HashedFile, TransferError>)>,
    ) -> Vec<(PathBuf, Result<(HashedFile, Registered), TransferError>)> {
        let (mut files, mut results) = (Vec::new(), Vec::new());
        for (path, hashed) in batch {
            match hashed {
                Ok(file) => files.push(file),
                Err(error) => results.push((path, Err(error))),
            }
        }
        let registered = registration::register(&self.transfer, files).await;
        results.extend(registered.into_iter().map(|(file, result)| {
            let path = file.path.clone();
            (path, result.map(|registered| (file, registered)))
        }));
        results
    }

    async fn upload(&self, file: HashedFile, registered: Registered) -> Result<StoredFile, TransferError> {
        match registered {
            Registered::Placed(placements) => self.upload_chunks(&file, placements).await?,
            Registered::HasOtherContent => self.replace(&file).await?,
        }
        Ok(StoredFile {
            size: file.size,
            id: file.id,
            hash: file.hash,
        })
    }

    /// Uploads new content as a temporary file, so that the old content stays readable until the new one is stored.
    async fn replace(&self, file: &HashedFile) -> Result<(), TransferError> {
        let (transfer, temporary) = (&self.transfer, file.temporary());
        let replaced = registration::current_hash(transfer, &file.id).await?;
        let placements = registration::register_alone(transfer, &temporary, None).await?;
        let since = registration::registered_at(transfer, &temporary).await?;
        if since.is_some() {
            self.upload_chunks(file, placements).await?;
            // Only the temporary file protects the chunks. If it was gone for a while, some may have been deleted.
            if registration::registered_at(transfer, &temporary).await? == since {
                if registration::is_unreadable(transfer, &temporary.id).await? {
                    return Err(TransferError::Rejected(format!(
                        "file {} was not replaced: new chunks became unreadable during the upload; try again",
                        file.id
                    )));
                }
                registration::register_alone(transfer, file, Some(&replaced)).await?;
                return registration::delete(transfer, &temporary.id).await;
            }
        }
        // Another command may have registered the same content.
        if registration::current_hash(transfer, &file.id).await? == file.hash {
            let placements = registration::register_alone(transfer, file, Some(&file.hash)).await?;
            return self.upload_chunks(file, placements).await;
        }
        Err(TransferError::Rejected(format!(
            "file {} was not replaced: another command is replacing it too, or has deleted the temporary file {}; try again",
            file.id, temporary.id
        )))
    }
}
