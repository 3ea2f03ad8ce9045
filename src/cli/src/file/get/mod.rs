//! `coordinator file get`: reads files from storage nodes.

mod content;
mod destination;
mod download;
mod partial;

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::pin::pin;

use clap::Args;
use futures::{StreamExt as _, stream};
use indicatif::ProgressBar;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use zephyrfs_client::{ClientError, Request, StatusCode};

use super::network::Network;
use super::progress::transfer_bar;
use crate::display;
use crate::exit::CliError;
use crate::session::Session;
use crate::values;
use content::FileInfo;
use destination::Destination;

/// Files that are read at the same time.
const DOWNLOADS: usize = 32;

/// Failures that are shown.
const MAX_SHOWN: usize = 10;

/// Options of `file get`.
#[derive(Debug, Args)]
pub(crate) struct GetArgs {
    /// File id, or the common start of the ids of a folder
    #[arg(value_parser = values::id)]
    id: String,
    /// Local file, folder, pipe or device. In an existing folder, the file keeps its name
    #[arg(long, value_name = "PATH")]
    to: PathBuf,
    /// Replace local files with other content, also if this command does not name them
    #[arg(long)]
    overwrite: bool,
    /// Do not take an id of 64 hex digits for the hash of the content
    #[arg(long)]
    opaque_id: bool,
}

#[derive(Deserialize)]
struct FileResponse {
    file_info: FileInfo,
}

#[derive(Deserialize)]
struct FilePage {
    items: Vec<FileItem>,
    next_page_token: Option<String>,
}

#[derive(Deserialize)]
struct FileItem {
    file_id: String,
    file_size: u64,
}

/// Result of the command.
#[derive(Debug, Serialize)]
struct ReadFiles {
    path: String,
    files: u64,
    size: u64,
}

/// What the downloads of one command share.
struct Downloads {
    network: Network,
    bar: ProgressBar,
    overwrite: bool,
    opaque_id: bool,
    /// Ids of nodes that did not answer. They are asked last.
    unreachable: Mutex<HashSet<String>>,
}

/// Reads a file or a folder.
///
/// # Errors
/// The first failure, after all files were tried.
pub(super) async fn run(args: GetArgs, session: &mut Session<'_>) -> Result<(), CliError> {
    let GetArgs {
        id,
        to,
        overwrite,
        opaque_id,
    } = args;
    let downloads = Downloads {
        network: Network::new(session.clients()?),
        bar: transfer_bar(),
        overwrite,
        opaque_id,
        unreachable: Mutex::default(),
    };
    let result = match downloads.find(&id).await? {
        Some(file) => {
            let destination = Destination::of_file(&to, &file.file_name, &id)?;
            let (path, is_stdout) = (destination.path(), destination.stdout().is_some());
            downloads.bar.set_length(file.file_size);
            let size = file.file_size;
            downloads.read(file, destination).await?;
            if is_stdout {
                // A summary would become part of the content.
                downloads.bar.finish_and_clear();
                return Ok(());
            }
            ReadFiles {
                path: path.display().to_string(),
                files: 1,
                size,
            }
        }
        None => {
            let files = downloads.list(&id).await?;
            if files.is_empty() {
                return Err(CliError::NotFound(format!("there is no file or folder {id}")));
            }
            let (files, size, failures) = downloads.read_folder(&id, files, &to).await;
            for (id, error) in failures.iter().take(MAX_SHOWN) {
                session.output.note(&format!("{}: {error}", display::text(id)));
            }
            let failed = failures.len() as u64;
            if let Some((_, error)) = failures.into_iter().next() {
                session
                    .output
                    .note(&format!("{failed} of {} files were not written", failed + files));
                return Err(error);
            }
            ReadFiles {
                path: to.display().to_string(),
                files,
                size,
            }
        }
    };
    downloads.bar.finish_and_clear();
    session.output.result(&result, render)
}

fn render(read: &ReadFiles) -> String {
    let what = if read.files == 1 {
        "1 file".to_owned()
    } else {
        format!("{} files", read.files)
    };
    let size = display::size(i64::try_from(read.size).unwrap_or(i64::MAX));
    format!("Wrote {}: {what}, {size}\n", display::text(&read.path))
}

impl Downloads {
    /// Returns a file; `None` if it does not exist.
    async fn find(&self, id: &str) -> Result<Option<FileInfo>, CliError> {
        let found = self.look_up::<FileResponse>(&Request::get(["files", id])).await?;
        Ok(found.map(|found| found.file_info))
    }

    async fn look_up<T: DeserializeOwned>(&self, request: &Request<'_>) -> Result<Option<T>, CliError> {
        match self.network.ask(request).await {
            Ok(response) => Ok(Some(response.read()?)),
            Err(ClientError::Rejected {
                status: StatusCode::NOT_FOUND,
                ..
            }) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the files of a folder.
    async fn list(&self, folder: &str) -> Result<Vec<FileItem>, CliError> {
        let prefix = format!("{}/", folder.trim_end_matches('/'));
        let mut files = Vec::new();
        let mut token: Option<String> = None;
        loop {
            let mut request = Request::get(["files"])
                .query("limit", "1000")
                .query("prefix", &*prefix);
            if let Some(token) = token {
                request = request.query("page_token", token);
            }
            let page: FilePage = self.network.ask(&request).await?.read()?;
            files.extend(page.items);
            token = page.next_page_token.filter(|token| !token.is_empty());
            if token.is_none() {
                return Ok(files);
            }
        }
    }

    /// Reads the files of a folder. Returns their number and size, and the failures.
    async fn read_folder(
        &self,
        folder: &str,
        files: Vec<FileItem>,
        to: &Path,
    ) -> (u64, u64, Vec<(String, CliError)>) {
        self.bar.set_length(files.iter().map(|file| file.file_size).sum());
        // A stored file could have the name of an incomplete one. Random names cannot collide.
        let may_resume = !files
            .iter()
            .any(|file| file.file_id.to_lowercase().contains(partial::PREFIX));
        let reading = stream::iter(files).map(|file| async move {
            let read = async {
                let mut destination = Destination::in_folder(to, folder, &file.file_id)?;
                destination.may_resume = may_resume;
                let found = self.find(&file.file_id).await?;
                let found =
                    found.ok_or_else(|| CliError::NotFound("it was deleted in the meantime".to_owned()))?;
                self.read(found, destination).await
            };
            (read.await, file)
        });
        let mut reading = pin!(reading.buffer_unordered(DOWNLOADS));
        let (mut count, mut size, mut failures) = (0, 0, Vec::new());
        while let Some((result, file)) = reading.next().await {
            match result {
                Ok(()) => {
                    count += 1;
                    size += file.file_size;
                }
                Err(error) => failures.push((file.file_id, error)),
            }
        }
        (count, size, failures)
    }
}
