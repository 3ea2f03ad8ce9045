//! `coordinator file`: stores, reads, registers, shows, lists and deletes files.

mod add;
mod transfer;

use clap::{Args, Subcommand};
use zephyrfs_proto::coordinator::FileSummary;
use zephyrfs_proto::rest::{GetFileInfoResponse, Success};

use crate::arguments::{ClientArgs, ListArgs, WriteArgs};
use crate::display;
use crate::exit::CliError;
use crate::list;
use crate::session::Session;
use crate::table::{self, Align};
use crate::values;

/// Store, read, show, list and delete files
#[derive(Debug, Args)]
pub(crate) struct FileCommand {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    #[command(subcommand)]
    pub(crate) action: FileAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum FileAction {
    /// Store a local file or folder on storage nodes
    Put(transfer::PutArgs),
    /// Read a file or folder back from storage nodes
    Get(transfer::GetArgs),
    /// Register a local file without storing it, and print the nodes for each chunk
    ///
    /// This is for clients that send the chunks themselves. `file put` stores the file.
    Add(add::AddArgs),
    /// Show a file, its chunks and their nodes
    Show {
        /// File id
        #[arg(value_parser = values::id)]
        id: String,
    },
    /// List files, sorted by id
    List(ListArgs),
    /// Delete a file; chunks that no other file uses are removed later
    Delete {
        /// File id
        #[arg(value_parser = values::id)]
        id: String,
        #[command(flatten)]
        write: WriteArgs,
    },
}

impl FileAction {
    /// Returns true if the command transfers content.
    pub(crate) const fn is_transfer(&self) -> bool {
        matches!(self, Self::Put(_) | Self::Get(_))
    }

    /// Runs the subcommand.
    ///
    /// # Errors
    /// Any [`CliError`].
    pub(crate) async fn run(self, session: &mut Session<'_>) -> Result<(), CliError> {
        match self {
            Self::Put(args) => transfer::put(args, session).await,
            Self::Get(args) => transfer::get(args, session).await,
            Self::Add(args) => add::run(args, session).await,
            Self::Show { id } => session.show(&["files", &id], render_file).await,
            Self::List(args) => list::print(session, &["files"], None, args, render_list).await,
            Self::Delete { id, write } => {
                let render =
                    |deleted: Success| display::outcome(deleted.message, || format!("{id} was deleted"));
                session
                    .delete(&["files", &id], write.retry_safety(), render)
                    .await
            }
        }
    }
}

fn render_file(response: GetFileInfoResponse) -> String {
    let file = response.file_info.unwrap_or_default();
    let mut text = table::fields([
        ("File", display::text(&file.file_id)),
        ("Name", display::text(&file.file_name)),
        ("Size", display::size(file.file_size)),
        ("Hash", display::text(&file.file_hash)),
        ("Owner", display::text(&file.owner_node_id)),
        ("Created", display::time(file.created_at)),
        ("Chunks", file.chunks.len().to_string()),
    ]);
    if !file.chunks.is_empty() {
        text.push('\n');
        text.push_str(&chunk_table(file.chunks.iter().map(|chunk| ChunkRow {
            index: chunk.index.into(),
            id: &chunk.chunk_id,
            size: chunk.size,
            nodes: &chunk.stored_at_nodes,
        })));
    }
    text
}

fn render_list(files: Vec<FileSummary>) -> String {
    let header = [
        ("FILE", Align::Left),
        ("SIZE", Align::Right),
        ("CHUNKS", Align::Right),
        ("CREATED", Align::Left),
        ("NAME", Align::Left),
    ];
    let row = |file: FileSummary| {
        vec![
            display::text(&file.file_id),
            display::size(file.file_size),
            file.chunk_count.to_string(),
            display::time(file.created_at),
            display::text(&file.file_name),
        ]
    };
    table::rows(&header, files.into_iter().map(row))
}

/// Row of the table of a file's chunks.
struct ChunkRow<'c> {
    /// Position in the file.
    index: i64,
    id: &'c str,
    /// Bytes.
    size: i64,
    /// Nodes that store the chunk or are assigned to it.
    nodes: &'c [String],
}

fn chunk_table<'c>(chunks: impl IntoIterator<Item = ChunkRow<'c>>) -> String {
    let header = [
        ("INDEX", Align::Right),
        ("CHUNK", Align::Left),
        ("SIZE", Align::Right),
        ("COPIES", Align::Right),
        ("NODES", Align::Left),
    ];
    let row = |chunk: ChunkRow<'_>| {
        let nodes: Vec<_> = chunk.nodes.iter().map(|node| display::escaped(node)).collect();
        vec![
            chunk.index.to_string(),
            display::text(chunk.id),
            display::size(chunk.size),
            chunk.nodes.len().to_string(),
            display::text(&nodes.join(", ")),
        ]
    };
    table::rows(&header, chunks.into_iter().map(row))
}
