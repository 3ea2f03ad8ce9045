//! Writes stored files and folders to local paths.

mod destination;
mod download;
mod durable_names;
mod folder;
mod listed;
mod marks;
pub(crate) mod partial;
mod place;
mod received;
mod spelling;
mod to_file;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::future::BoxFuture;
use zephyrfs_api_client::{ClientError, Moment};
use zephyrfs_proto::coordinator::FileRecord;
use zephyrfs_runtime::panics::blocking;
use zephyrfs_runtime::shared_syncs::Batches;

use crate::catalog::history::is_gone;
use crate::content::attributes::Kind;
use crate::get::reader::{ChunkOwner, Reader};
use crate::transfer::Transfer;
use crate::transfer::files::Files;
use destination::Destination;
use durable_names::Parents;
use received::ReceivedFile;
use spelling::ClaimedPaths;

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
    reader: Reader,
    options: GetOptions,
    /// `None` for the current files.
    moment: Option<Moment>,
    /// Small files that wait to be synced together.
    batches: Arc<Batches<ReceivedFile>>,
    /// The local files that this call has filled, or is filling.
    paths: ClaimedPaths,
}

impl Files {
    /// Writes a file, or all files whose ids start with `id/`, to a local file, folder, pipe or device.
    ///
    /// # Errors
    /// Any [`ClientError`]; for a folder `Incomplete`, after all files were tried.
    #[inline(never)]
    pub fn get<'a>(
        &self,
        id: &'a str,
        to: &'a Path,
        options: &GetOptions,
    ) -> BoxFuture<'a, Result<ReadFiles, ClientError>> {
        Box::pin(Self::download(Downloads::new(self, *options, None), id, to))
    }

    /// Like [`Self::get`], for an earlier version or moment. Nothing is restored.
    ///
    /// # Errors
    /// As [`Self::get`]; `Client` if the history does not reach back that far, or `Incomplete` if only that of a part does not.
    #[inline(never)]
    pub fn get_at<'a>(
        &self,
        id: &'a str,
        moment: &Moment,
        to: &'a Path,
        options: &GetOptions,
    ) -> BoxFuture<'a, Result<ReadFiles, ClientError>> {
        let downloads = Downloads::new(self, *options, Some(moment.clone()));
        Box::pin(Self::download(downloads, id, to))
    }

    async fn download(mut downloads: Downloads, id: &str, to: &Path) -> Result<ReadFiles, ClientError> {
        let options = downloads.options;
        let is_hash = blake3::Hash::from_hex(id).is_ok() && !options.opaque_id;
        let found = match downloads
            .transfer()
            .file_to_read(id, downloads.moment.as_ref())
            .await
        {
            // A folder's policy does not cover a file with its name.
            Err(error) if is_gone(&error) && !is_hash => {
                return match downloads.read_folder(id, to).await {
                    Err(ClientError::NotFound(_)) => Err(error),
                    read => read,
                };
            }
            Ok(None) if matches!(downloads.moment, Some(Moment::Version(_))) => {
                return Err(ClientError::NotFound(format!("there is no such version of {id}")));
            }
            found => found?,
        };
        let kind = found.as_ref().map(|file| Kind::of(file.attributes.as_ref()));
        // Anybody could store a folder or a link under the hash of a file that is gone, and nothing in it could be checked.
        if is_hash && kind != Some(Kind::File) {
            return Err(ClientError::NotFound(format!(
                "there is no file {id}; for a folder with this name, add a slash"
            )));
        }
        match found {
            Some(file) if kind != Some(Kind::Folder) => downloads.read_single(id, file, to).await,
            _ => downloads.read_folder(id, to).await,
        }
    }
}

impl Downloads {
    fn new(files: &Files, options: GetOptions, moment: Option<Moment>) -> Self {
        Self {
            reader: Reader::new(files, ChunkOwner::at(moment.as_ref())),
            options,
            moment,
            batches: Arc::default(),
            paths: ClaimedPaths::default(),
        }
    }

    fn transfer(&self) -> &Transfer {
        &self.reader.transfer
    }

    async fn file(&self, id: &str) -> Result<Option<FileRecord>, ClientError> {
        self.transfer().file_at(id, self.moment.as_ref()).await
    }

    /// Writes a file or link that the caller has named, and makes its name durable.
    async fn read_single(&self, id: &str, file: FileRecord, to: &Path) -> Result<ReadFiles, ClientError> {
        let kind = Kind::of(file.attributes.as_ref());
        let mut destination = Destination::of_file(to, &file.file_name, id, file.attributes.is_some())?;
        destination.may_replace |= self.options.overwrite;
        let read = ReadFiles {
            path: destination.path(),
            files: 1,
            size: file.file_size.unsigned_abs(),
            is_stdout: destination.stdout().is_some(),
        };
        self.transfer().start(read.size);
        match file.attributes {
            Some(stored) if kind == Kind::Link => {
                blocking(move || destination.create_link(&file.file_id, &stored)).await??
            }
            _ => self.write_file(file, destination).await?,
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
}
