//! `coordinator file`: stores, reads, registers, shows, lists, moves, copies, deletes and restores files.

mod add;
mod copy;
mod exclude_file;
mod in_place;
mod input;
mod list;
mod producer;
mod purge;
pub(crate) mod report;
pub(crate) mod rotate;
mod schedule;
pub(crate) mod transfer;

use std::collections::BTreeMap;
use std::time::Duration;

use clap::{Args, Subcommand};
use zephyrfs_client::{Moment, Outcome, RestoreOptions};
use zephyrfs_proto::coordinator::AbortUploadRequest;
use zephyrfs_proto::rest::{GetFileInfoResponse, Success};

use crate::arguments::{ClientArgs, Target, WriteArgs};
use crate::display;
use crate::exit::CliError;
use crate::session::Session;
use crate::table::{self, Align};
use crate::values;

/// Store, read, show, list, move, copy, delete and restore files
#[derive(Debug, Args)]
pub(crate) struct FileCommand {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    #[command(subcommand)]
    pub(crate) action: FileAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum FileAction {
    /// Store local files or folders on storage nodes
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
    /// List a folder, all files, deleted files or unfinished uploads
    List(list::FileListArgs),
    /// Rename a file or a folder. Content is transferred only if it needs the key of another top-level folder
    Move(copy::CopyArgs),
    /// Copy a file or a folder. Content is transferred only if it needs the key of another top-level folder
    Copy(copy::CopyArgs),
    /// Delete a file or a folder; it can be restored for a while
    Delete {
        /// File id
        #[arg(value_parser = values::id)]
        id: String,
        /// Delete the folder with this id, and everything in it
        #[arg(short, long, conflicts_with = "idempotency_key")]
        recursive: bool,
        /// Change nothing, and show what would be deleted
        #[arg(long, requires = "recursive")]
        dry_run: bool,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// Restore deleted or replaced files, or return a folder to an earlier moment
    Restore(RestoreArgs),
    /// Discard the deleted and replaced versions of a file or a folder for good; needs an operator
    Purge(purge::PurgeArgs),
    /// Abort an unfinished upload now instead of letting it expire
    Abort {
        /// File id
        #[arg(value_parser = values::id)]
        id: String,
        /// Id of the upload, from `file list --uploads` [default: all of this file]
        #[arg(value_parser = values::id)]
        upload: Option<String>,
    },
}

/// Options of `file restore`.
#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// Id of a file or folder
    #[arg(value_parser = values::id)]
    id: String,
    /// Version of the file, from `file list --deleted` [default: the latest]
    #[arg(long, value_parser = values::id, conflicts_with = "within")]
    version: Option<String>,
    /// Undo only the deletions and replacements within this period before now, such as 10m
    #[arg(long, value_name = "DURATION", value_parser = values::with_unit)]
    within: Option<Duration>,
    /// Produce the files of this moment, replacing current ones: an age such as 10m, a local time such as 14:30, 'yesterday 14:30' or '2030-01-31 14:30', or RFC 3339. A day alone means its start
    #[arg(long, value_name = "TIME", value_parser = values::moment, conflicts_with_all = ["version", "within"])]
    at: Option<Moment>,
    /// With --at, also delete the files that did not exist then
    #[arg(long, requires = "at", conflicts_with_all = ["version", "within"])]
    delete: bool,
    /// Do not ask before most of a folder is deleted
    #[arg(long)]
    yes: bool,
    /// In a folder, also replace existing files
    #[arg(long)]
    overwrite: bool,
    /// Change nothing, and show what would be restored
    #[arg(long)]
    dry_run: bool,
}

impl FileAction {
    /// Returns true if the command transfers content.
    pub(crate) const fn is_transfer(&self) -> bool {
        matches!(self, Self::Put(_) | Self::Get(_))
    }

    /// Returns the argument that names something stored.
    const fn stored_path(&mut self) -> Option<&mut String> {
        match self {
            Self::Put(_) | Self::Add(_) => None,
            Self::List(args) => args.prefix.as_mut(),
            Self::Move(args) | Self::Copy(args) => Some(&mut args.source),
            Self::Get(transfer::GetArgs { id, .. })
            | Self::Restore(RestoreArgs { id, .. })
            | Self::Show { id }
            | Self::Delete { id, .. }
            | Self::Purge(purge::PurgeArgs { id, .. })
            | Self::Abort { id, .. } => Some(id),
        }
    }

    /// Runs the subcommand.
    ///
    /// # Errors
    /// Any [`CliError`].
    pub(crate) async fn run(mut self, session: &mut Session<'_>) -> Result<(), CliError> {
        self.complete_paths(&session.args);
        session
            .following_cluster(async |session| Box::pin(self.execute(session)).await)
            .await
    }

    /// Makes stored paths relative to the folder of the user who has signed in.
    fn complete_paths(&mut self, target: &Target) {
        match self {
            Self::Put(args) => args.complete(target),
            Self::List(args) => args.complete(target),
            Self::Move(args) | Self::Copy(args) => target.complete(&mut args.target),
            Self::Add(add::AddArgs { id: Some(id), .. }) => target.complete(id),
            _ => {}
        }
        if let Some(path) = self.stored_path() {
            target.complete(path);
        }
    }

    async fn execute(mut self, session: &mut Session<'_>) -> Result<(), CliError> {
        if let Some(path) = self.stored_path() {
            session.resolve(path).await?;
        }
        match self {
            Self::Move(args) => copy::run(args, true, session).await,
            Self::Copy(args) => copy::run(args, false, session).await,
            Self::Put(args) => match args.every {
                Some(every) if !args.dry_run => schedule::put(args, every, session).await,
                _ => transfer::put(args, session).await,
            },
            Self::Get(args) => transfer::get(args, session).await,
            Self::Add(args) => add::run(args, session).await,
            Self::Show { id } => session.show(session.api().file_info(&id), render_file).await,
            Self::List(args) => list::run(args, session).await,
            Self::Restore(args) => restore(args, session).await,
            Self::Purge(args) => purge::run(args, session).await,
            Self::Abort { id, upload: None } => {
                let aborted = session
                    .catalogue()?
                    .abort_uploads(&id)
                    .await
                    .map_err(CliError::of_transfer)?;
                session
                    .output
                    .result(&serde_json::json!({"aborted": aborted}), |_| {
                        format!("Aborted uploads: {aborted}\n")
                    })
            }
            Self::Abort {
                id,
                upload: Some(upload),
            } => {
                let request = AbortUploadRequest {
                    file_id: id,
                    upload_id: upload,
                };
                let render = |aborted: Success| {
                    display::outcome(aborted.message, || "the upload has ended".to_owned())
                };
                session
                    .show(session.api().abort_upload_once(&request), render)
                    .await
            }
            Self::Delete {
                id,
                recursive: true,
                dry_run,
                ..
            } => {
                let report = session.catalogue()?.delete_folder(&id, dry_run).await?;
                report::print(session, report::DELETE, &id, dry_run, report)
            }
            Self::Delete { id, write, .. } => {
                let render =
                    |deleted: Success| display::outcome(deleted.message, || format!("{id} was deleted"));
                if id.ends_with('/') && is_folder(&id, session).await? {
                    return Err(CliError::Local(needs_recursive(&id)));
                }
                let deletion = session.api().delete_file(&id).with_key(write.key());
                let deleted = session.show(deletion, render).await;
                if matches!(deleted, Err(CliError::NotFound(_)))
                    && matches!(is_folder(&format!("{id}/"), session).await, Ok(true))
                {
                    session.output.note(&needs_recursive(&id));
                }
                deleted
            }
        }
    }
}

async fn is_folder(prefix: &str, session: &Session<'_>) -> Result<bool, CliError> {
    Ok(session.catalogue()?.list(prefix, 0).await?.is_truncated)
}

fn needs_recursive(id: &str) -> String {
    format!("{} is a folder; add -r to delete it", display::escaped(id))
}

async fn restore(args: RestoreArgs, session: &mut Session<'_>) -> Result<(), CliError> {
    let mut options = RestoreOptions::default();
    options.within = args.within;
    options.at = args.at;
    options.delete = args.delete;
    let id = if args.id == "/" && options.at.is_some() {
        ""
    } else {
        &args.id
    };
    options.version = args.version;
    options.overwrite = args.overwrite;
    options.dry_run = args.dry_run;
    let mut report = session
        .catalogue()?
        .with_confirmation(move |folder, doomed, stored| {
            args.yes || transfer::confirm_deletion(folder, doomed, stored)
        })
        .restore(id, &options)
        .await?;
    if report.with(Outcome::Skipped).next().is_some() {
        report.notices.push(
            "files whose names are in use were skipped; add --overwrite to restore their earlier content. \
             Where a file has become a folder or vice versa, delete the current one first"
                .to_owned(),
        );
    }
    report::print(session, report::RESTORE, &args.id, args.dry_run, report)
}

fn render_file(response: GetFileInfoResponse) -> String {
    let file = response.file_info.unwrap_or_default();
    let mut fields = vec![
        ("File", display::text(&file.file_id)),
        ("Name", display::text(&file.file_name)),
        ("Size", display::size(file.file_size)),
        ("Hash", display::text(&file.file_hash)),
        ("Owner", display::text(&file.owner_node_id)),
        ("Created", display::time(file.created_at)),
        ("Chunks", file.chunks.len().to_string()),
    ];
    if let Some(attributes) = &file.attributes {
        fields.push(("Kind", display::text(&attributes.kind)));
        fields.push(("Mode", format!("{:04o}", attributes.mode)));
        fields.push(("Modified", display::time(attributes.modified_at)));
        if !attributes.link_target.is_empty() {
            fields.push(("Target", display::text(&attributes.link_target)));
        }
    }
    if file.written_at > file.created_at {
        fields.push(("Written", display::time(file.written_at)));
    }
    if !file.content_type.is_empty() {
        fields.push(("Type", display::text(&file.content_type)));
    }
    fields.extend(
        BTreeMap::from_iter(&file.metadata)
            .into_iter()
            .map(|(name, value)| ("Metadata", display::text(&format!("{name}={value}")))),
    );
    let mut text = table::fields(fields);
    if !file.chunks.is_empty() {
        text.push('\n');
        text.push_str(&chunk_table(file.chunks.iter().map(|chunk| ChunkRow {
            index: chunk.index.into(),
            id: &chunk.chunk_id,
            size: chunk.size,
            nodes: &chunk.stored_at_nodes,
            shards: &chunk.shards,
        })));
    }
    text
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
    /// The shard on each of them, if any has one.
    shards: &'c [String],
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
        let shards = chunk.shards.iter().filter(|shard| !shard.is_empty()).count();
        let copies = match chunk.nodes.len().saturating_sub(shards) {
            whole if shards == 0 => whole.to_string(),
            0 => format!("{shards} shards"),
            whole => format!("{whole} + {shards} shards"),
        };
        vec![
            chunk.index.to_string(),
            display::text(chunk.id),
            display::size(chunk.size),
            copies,
            display::holders(chunk.nodes, chunk.shards),
        ]
    };
    table::rows(&header, chunks.into_iter().map(row))
}
