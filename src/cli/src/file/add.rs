//! `coordinator file add`: splits a local file into chunks, registers it, and prints the nodes for each chunk.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use bytesize::ByteSize;
use clap::Args;
use serde::Serialize;
use zephyrfs_client::chunking::{self, Chunk, ChunkedFile};
use zephyrfs_proto::rest::{ChunkMetadata, RegisterFileRequest, RegisterFileResponse, WholeNumber};

use super::transfer::{show_on, transfer_bar};
use super::{ChunkRow, chunk_table};
use crate::arguments::WriteArgs;
use crate::display;
use crate::exit::CliError;
use crate::session::Session;
use crate::table;
use crate::values;

/// With more chunks, the request may exceed the default size limit of the coordinator.
const MANY_CHUNKS: usize = 10_000;

/// Options of `file add`.
#[derive(Debug, Args)]
pub(crate) struct AddArgs {
    /// Local file to register
    path: PathBuf,
    /// File id [default: BLAKE3 hash of the content]
    #[arg(long, value_parser = values::id)]
    pub(super) id: Option<String>,
    /// File name [default: name of the local file]
    #[arg(long)]
    name: Option<String>,
    /// Size of each chunk except the last
    #[arg(long, value_name = "SIZE", default_value = "4MiB", value_parser = values::size)]
    chunk_size: ByteSize,
    /// Storage node that owns the file
    #[arg(long, value_name = "NODE", value_parser = values::id)]
    owner: Option<String>,
    /// Print what would be registered, without contacting a coordinator
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    write: WriteArgs,
}

/// Result of the command, printed as JSON or as a table.
#[derive(Debug, Serialize)]
struct AddedFile {
    file_id: String,
    file_name: String,
    file_size: u64,
    file_hash: String,
    chunks: Vec<AddedChunk>,
}

#[derive(Debug, Serialize)]
struct AddedChunk {
    chunk_id: String,
    hash: String,
    index: usize,
    size: u64,
    nodes: Vec<String>,
}

/// Registers a local file.
///
/// # Errors
/// `Local` if the file cannot be read or changes while it is read; otherwise any [`CliError`] of a write.
pub(super) async fn run(args: AddArgs, session: &mut Session<'_>) -> Result<(), CliError> {
    let name = match args.name {
        Some(name) => name,
        None => local_name(&args.path)?,
    };
    let content = read_with_progress(&args.path, args.chunk_size)?;
    let mut file = describe_file(content, args.id, name);
    if !args.dry_run {
        let request = registration(&file, args.owner.as_deref().unwrap_or_default());
        let call = session.api().register_file(&request).with_key(args.write.key());
        let response = session
            .send(call)
            .await
            .map_err(|error| add_chunk_size_hint(error, file.chunks.len()))?
            .read()?;
        if let Some(shortage) = record_placements(&mut file, response) {
            session.output.note(&shortage);
        }
    }
    session.output.result(&file, render)
}

fn local_name(path: &Path) -> Result<String, CliError> {
    let name = path.file_name().and_then(|name| name.to_str());
    name.map(str::to_owned).ok_or_else(|| {
        CliError::Local(format!(
            "{} has no valid UTF-8 file name; set one with --name",
            path.display()
        ))
    })
}

/// Reads the file and shows a progress bar if stderr is a terminal.
fn read_with_progress(path: &Path, chunk_size: ByteSize) -> Result<ChunkedFile, CliError> {
    let bar = transfer_bar();
    let content = chunking::read(path, chunk_size.as_u64(), show_on(bar.clone()));
    bar.finish_and_clear();
    Ok(content?)
}

fn describe_file(content: ChunkedFile, id: Option<String>, name: String) -> AddedFile {
    let ChunkedFile { size, hash, chunks } = content;
    let describe_chunk = |(index, chunk): (usize, Chunk)| AddedChunk {
        chunk_id: chunk.id.to_string(),
        hash: chunk.hash.to_string(),
        index,
        size: chunk.size,
        nodes: Vec::new(),
    };
    AddedFile {
        file_id: id.unwrap_or_else(|| hash.to_string()),
        file_name: name,
        file_size: size,
        file_hash: hash.to_string(),
        chunks: chunks.into_iter().enumerate().map(describe_chunk).collect(),
    }
}

fn registration(file: &AddedFile, owner: &str) -> RegisterFileRequest {
    let chunk = |chunk: &AddedChunk| ChunkMetadata::at(chunk.index, &chunk.chunk_id, &chunk.hash, chunk.size);
    RegisterFileRequest {
        file_id: file.file_id.clone(),
        file_name: file.file_name.clone(),
        file_size: WholeNumber(file.file_size.cast_signed()),
        file_hash: file.file_hash.clone(),
        chunks: file.chunks.iter().map(chunk).collect(),
        owner_node_id: Some(owner.to_owned()),
        ..RegisterFileRequest::default()
    }
}

/// Adds advice to a rejection that may be caused by the number of chunks.
fn add_chunk_size_hint(error: CliError, chunks: usize) -> CliError {
    match error {
        CliError::Rejected(text) if chunks > MANY_CHUNKS => CliError::Rejected(format!(
            "{text}; the file has {chunks} chunks, a larger --chunk-size reduces their number"
        )),
        error => error,
    }
}

/// Copies the nodes of each chunk into `file`. Returns a warning if some chunks have fewer nodes than desired.
fn record_placements(file: &mut AddedFile, response: RegisterFileResponse) -> Option<String> {
    let desired = response
        .chunk_placements
        .iter()
        .map(|placement| placement.replication_factor);
    let desired = desired.max().unwrap_or_default();
    let placements = response.chunk_placements.into_iter();
    let mut nodes: HashMap<_, _> = placements
        .map(|placement| (placement.chunk_id, placement.target_nodes))
        .collect();
    for chunk in &mut file.chunks {
        chunk.nodes = nodes.remove(&chunk.chunk_id).unwrap_or_default();
    }
    let has_too_few =
        |chunk: &&AddedChunk| i32::try_from(chunk.nodes.len()).is_ok_and(|count| count < desired);
    match file.chunks.iter().filter(has_too_few).count() {
        0 => None,
        count => Some(format!(
            "{count} of {} chunks have fewer than {desired} copies; the rest is placed when more nodes are available",
            file.chunks.len()
        )),
    }
}

fn render(file: &AddedFile) -> String {
    let signed = |size: u64| i64::try_from(size).unwrap_or(i64::MAX);
    let mut text = table::fields([
        ("File", display::text(&file.file_id)),
        ("Name", display::text(&file.file_name)),
        ("Size", display::size(signed(file.file_size))),
        ("Hash", file.file_hash.clone()),
        ("Chunks", file.chunks.len().to_string()),
    ]);
    if !file.chunks.is_empty() {
        text.push('\n');
        text.push_str(&chunk_table(file.chunks.iter().map(|chunk| ChunkRow {
            index: i64::try_from(chunk.index).unwrap_or(i64::MAX),
            id: &chunk.chunk_id,
            size: signed(chunk.size),
            nodes: &chunk.nodes,
            shards: &[],
        })));
    }
    text
}
