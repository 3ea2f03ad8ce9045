//! `coordinator file put`: stores files on storage nodes.
//!
//! New files are registered first, because that selects the nodes. A file that has other content keeps it until the new
//! content is stored: its chunks belong to a temporary file until then.

mod local_files;
mod registration;
mod upload;

use std::path::PathBuf;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};

use bytesize::ByteSize;
use clap::Args;
use futures::{StreamExt as _, stream};
use indicatif::ProgressBar;
use serde::Serialize;

use super::network::{MAX_CHUNK, Network};
use super::progress::transfer_bar;
use crate::display;
use crate::exit::CliError;
use crate::session::Session;
use crate::values;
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

/// Failures that are shown.
const MAX_SHOWN: usize = 10;

/// Options of `file put`.
#[derive(Debug, Args)]
pub(crate) struct PutArgs {
    /// Local file or folder
    path: PathBuf,
    /// File id [default: BLAKE3 hash of the content]; for a folder, start of the ids of its files [default: its name]
    #[arg(long, value_parser = values::id)]
    id: Option<String>,
    /// Number of nodes that must have each chunk before the command succeeds. The coordinator completes the other copies
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=10))]
    durability: u8,
    /// Size of each chunk except the last, at most 32MiB [default: 4MiB, or more for very large files]
    #[arg(long, value_name = "SIZE", value_parser = chunk_size)]
    chunk_size: Option<ByteSize>,
}

fn chunk_size(text: &str) -> Result<ByteSize, String> {
    values::size(text).and_then(|size| match size.as_u64() {
        ..=MAX_CHUNK => Ok(size),
        _ => Err("it must be at most 32MiB".to_owned()),
    })
}

/// Result of the command.
#[derive(Debug, Serialize)]
struct StoredFiles {
    /// Id of the file, or start of the ids in a folder.
    id: String,
    files: u64,
    size: u64,
    /// Bytes that were sent to storage nodes; less than `size` times the number of copies if they had some of the chunks.
    sent: u64,
}

/// What the uploads of one command share.
struct Uploads {
    network: Network,
    durability: usize,
    bar: ProgressBar,
    sent: AtomicU64,
}

/// Stores a file or a folder.
///
/// # Errors
/// The first failure, after all files were tried.
pub(super) async fn run(args: PutArgs, session: &mut Session<'_>) -> Result<(), CliError> {
    let PutArgs {
        path,
        id,
        durability,
        chunk_size,
    } = args;
    let found = local_files::find(&path, id.as_deref())?;
    for skipped in found.skipped.iter().take(MAX_SHOWN) {
        session
            .output
            .note(&format!("skipped {}: not a regular file", skipped.display()));
    }
    let bar = transfer_bar();
    bar.set_length(found.files.iter().map(|file| file.size).sum());
    let uploads = Uploads {
        network: Network::new(session.clients()?),
        durability: usize::from(durability),
        bar,
        sent: AtomicU64::new(0),
    };
    let (mut stored, mut failures) = (Vec::new(), Vec::new());
    {
        let mut results = pin!(uploads.store(found.files, chunk_size));
        while let Some((name, result)) = results.next().await {
            match result {
                Ok(file) => stored.push(file),
                Err(error) => failures.push((name, error)),
            }
        }
    }
    uploads.bar.finish_and_clear();
    let sent = uploads.sent.into_inner();
    let count = failures.len();
    if count > 0 && found.folder.is_some() {
        for (name, error) in failures.iter().take(MAX_SHOWN) {
            session.output.note(&format!("{}: {error}", name.display()));
        }
        session.output.note(&format!(
            "{count} of {} files were not stored; repeat the command to store the rest",
            count + stored.len()
        ));
    }
    if let Some((_, error)) = failures.into_iter().next() {
        return Err(error);
    }
    if let [file] = &stored[..]
        && blake3::Hash::from_hex(&file.id).is_ok()
        && !file.id.eq_ignore_ascii_case(&file.hash)
    {
        session.output.note(
            "the id looks like a hash; unless it is the content's SHA-256, `file get` needs --opaque-id",
        );
    }
    let result = StoredFiles {
        files: stored.len() as u64,
        size: stored.iter().map(|file| file.size).sum(),
        id: match found.folder {
            Some(folder) => folder,
            None => stored.pop().map(|file| file.id).unwrap_or_default(),
        },
        sent,
    };
    session.output.result(&result, render)
}

fn render(stored: &StoredFiles) -> String {
    let size = |bytes: u64| display::size(i64::try_from(bytes).unwrap_or(i64::MAX));
    let StoredFiles { id, files, .. } = stored;
    let what = if *files == 1 {
        "1 file".to_owned()
    } else {
        format!("{files} files")
    };
    format!(
        "Stored {}: {what}, {}; {} were sent\n",
        display::text(id),
        size(stored.size),
        size(stored.sent)
    )
}

/// A file that was stored.
struct StoredFile {
    hash: String,
    id: String,
    size: u64,
}

type Outcome = (PathBuf, Result<StoredFile, CliError>);

impl Uploads {
    /// Hashes, registers and uploads files. The steps of different files overlap.
    fn store(
        &self,
        files: Vec<LocalFile>,
        chunk_size: Option<ByteSize>,
    ) -> impl futures::Stream<Item = Outcome> {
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
    }

    /// Registers files together. Those that could not be read keep their errors.
    async fn register(
        &self,
        batch: Vec<(PathBuf, Result<HashedFile, CliError>)>,
    ) -> Vec<(PathBuf, Result<(HashedFile, Registered), CliError>)> {
        let (mut files, mut results) = (Vec::new(), Vec::new());
        for (path, hashed) in batch {
            match hashed {
                Ok(file) => files.push(file),
                Err(error) => results.push((path, Err(error))),
            }
        }
        let registered = registration::register(&self.network, files).await;
        results.extend(registered.into_iter().map(|(file, result)| {
            let path = file.path.clone();
            (path, result.map(|registered| (file, registered)))
        }));
        results
    }

    async fn upload(&self, file: HashedFile, registered: Registered) -> Result<StoredFile, CliError> {
        match registered {
            Registered::Placed(placements) => self.upload_chunks(&file, placements).await?,
            Registered::HasOtherContent => {
                let replaced = registration::current_hash(&self.network, &file.id).await?;
                let temporary = file.temporary();
                let placements = registration::register_alone(&self.network, &temporary, None).await?;
                self.upload_chunks(&file, placements).await?;
                registration::register_alone(&self.network, &file, Some(&replaced)).await?;
                registration::delete(&self.network, &temporary.id).await?;
            }
        }
        Ok(StoredFile {
            size: file.size,
            id: file.id,
            hash: file.hash,
        })
    }

    fn count_sent(&self, bytes: u64) {
        self.sent.fetch_add(bytes, Ordering::Relaxed);
    }
}
