//! `coordinator file put` and `file get`.

use std::path::PathBuf;

use bytesize::ByteSize;
use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;
use zephyrfs_client::{Files, GetOptions, LocalFiles, MAX_CHUNK, PutOptions, TransferError};

use crate::exit::CliError;
use crate::session::Session;
use crate::{display, values};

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

/// Result of `file get`.
#[derive(Serialize)]
struct Written {
    path: String,
    files: usize,
    size: u64,
}

pub(super) async fn put(args: PutArgs, session: &mut Session<'_>) -> Result<(), CliError> {
    let local = LocalFiles::find(&args.path, args.id.as_deref())?;
    for skipped in local.skipped.iter().take(MAX_SHOWN) {
        session
            .output
            .note(&format!("skipped {}: not a regular file", skipped.display()));
    }
    let options = PutOptions {
        durability: args.durability.into(),
        chunk_size: args.chunk_size.map(|size| size.as_u64()),
    };
    let missed = "stored; once the causes above are gone, repeat the command to store the rest";
    let stored = run(session, missed, async |files| files.put(local, &options).await).await?;
    if stored.has_misleading_id {
        session.output.note(
            "the id looks like a hash; unless it is the content's SHA-256, `file get` needs --opaque-id",
        );
    }
    session.output.result(&stored, |stored| {
        let what = summary(&stored.id, stored.files, stored.size);
        format!("Stored {what}; {} were sent\n", size(stored.sent))
    })
}

pub(super) async fn get(args: GetArgs, session: &mut Session<'_>) -> Result<(), CliError> {
    let options = GetOptions {
        overwrite: args.overwrite,
        opaque_id: args.opaque_id,
    };
    let get = async |files: Files| files.get(&args.id, &args.to, &options).await;
    let read = run(session, "written", get).await?;
    if read.is_stdout {
        // A summary would become part of the content.
        return Ok(());
    }
    let written = Written {
        path: read.path.display().to_string(),
        files: read.files,
        size: read.size,
    };
    session.output.result(&written, |written| {
        format!("Wrote {}\n", summary(&written.path, written.files, written.size))
    })
}

/// Runs a transfer with a progress bar. Lists the failures in a folder and returns the first one.
async fn run<T>(
    session: &mut Session<'_>,
    missed: &str,
    transfer: impl AsyncFnOnce(Files) -> Result<T, TransferError>,
) -> Result<T, CliError> {
    let (client, nodes) = session.clients()?;
    let bar = transfer_bar();
    let result = transfer(Files::new(client, nodes).with_progress(show_on(bar.clone()))).await;
    bar.finish_and_clear();
    let Err(TransferError::Incomplete { total, failures }) = result else {
        return Ok(result?);
    };
    let summary = format!("{} of {total} files were not {missed}", failures.len());
    let mut first = None;
    for (name, error) in failures.into_iter().take(MAX_SHOWN) {
        let error = CliError::from(error);
        session.output.note(&format!("{}: {error}", display::text(&name)));
        first.get_or_insert(error);
    }
    session.output.note(&summary);
    Err(first.unwrap_or(CliError::Rejected(summary)))
}

fn summary(name: &str, files: usize, bytes: u64) -> String {
    let plural = if files == 1 { "" } else { "s" };
    format!("{}: {files} file{plural}, {}", display::text(name), size(bytes))
}

fn size(bytes: u64) -> String {
    ByteSize::b(bytes).display().iec().to_string()
}

/// Returns a bar for bytes. It is shown only if stderr is a terminal.
pub(super) fn transfer_bar() -> ProgressBar {
    let bar = ProgressBar::new(0);
    if let Ok(style) =
        ProgressStyle::with_template("{bar:40} {bytes} of {total_bytes}, {bytes_per_sec}, {eta} left")
    {
        bar.set_style(style);
    }
    bar
}

pub(super) fn show_on(bar: ProgressBar) -> impl Fn(u64, u64) {
    move |done, total| {
        bar.set_length(total);
        bar.set_position(done);
    }
}

impl From<TransferError> for CliError {
    fn from(error: TransferError) -> Self {
        use TransferError as E;

        let advice = match &error {
            E::TooFewCopies { failures, .. } if failures.is_empty() => ", or use a lower --durability",
            E::ChunkUnavailable {
                chunk_id, failures, ..
            } if failures.is_empty() => &format!("; see `coordinator why chunk {chunk_id}`"),
            E::IdMismatch(_) => {
                ". Store it again, or add --opaque-id if the id is not a BLAKE3 or SHA-256 hash"
            }
            E::TooManyChunks { min_chunk_size, .. } => {
                &format!("; use a --chunk-size of at least {}", size(*min_chunk_size))
            }
            E::Exists(_) => "; add --overwrite to replace it",
            E::UnnamedFolder(_) => "; choose one with --id",
            E::UnnamedFile(_) => "; add one to --to",
            _ => "",
        };
        let text = display::escaped(&format!("{error}{advice}"));
        match error {
            E::Client(error) => error.into(),
            E::NotFound(_) => Self::NotFound(text),
            E::Rejected(_)
            | E::Unsupported(_)
            | E::TooFewCopies { .. }
            | E::ChunkUnavailable { .. }
            | E::IdMismatch(_) => Self::Rejected(text),
            _ => Self::Local(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{CliError, TransferError};

    #[test]
    fn too_many_chunks_name_the_option() {
        let (path, min_chunk_size) = ("file".into(), 5);
        let text = CliError::from(TransferError::TooManyChunks { path, min_chunk_size }).to_string();
        assert!(text.contains("--chunk-size of at least 5 B"), "{text}");
    }
}
