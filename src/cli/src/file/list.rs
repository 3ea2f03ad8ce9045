//! `coordinator file list`.

use clap::Args;
use zephyrfs_client::Listing;
use zephyrfs_proto::coordinator::{DeletedFile, FileSummary, UploadSummary};

use crate::arguments::ListArgs;
use crate::exit::CliError;
use crate::session::Session;
use crate::table::{self, Align};
use crate::{display, list, values};

/// Options of `file list`.
#[derive(Debug, Args)]
pub(crate) struct FileListArgs {
    /// Folder or id prefix; / for the top folder [default: all files, without folders and links]
    #[arg(value_parser = values::prefix)]
    prefix: Option<String>,
    /// List everything below the prefix instead of summarizing its folders
    #[arg(short, long)]
    recursive: bool,
    /// List the deleted and replaced files that can be restored
    #[arg(long, conflicts_with = "uploads")]
    deleted: bool,
    /// List unfinished uploads
    #[arg(long)]
    uploads: bool,
    #[command(flatten)]
    list: ListArgs,
}

pub(super) async fn run(args: FileListArgs, session: &mut Session<'_>) -> Result<(), CliError> {
    let FileListArgs {
        prefix,
        recursive,
        deleted,
        uploads,
        list: paging,
    } = args;
    let prefix = prefix.map(|prefix| if prefix == "/" { String::new() } else { prefix });
    let filter = prefix.clone().map(|prefix| ("prefix", prefix));
    match prefix {
        _ if deleted => list::print(session, &["deleted-files"], filter, paging, render_deleted).await,
        _ if uploads => list::print(session, &["uploads"], filter, paging, render_uploads).await,
        Some(prefix) if !recursive => list_folder(prefix, paging, session).await,
        _ => {
            let all_kinds = recursive.then(|| ("all_kinds", "true".to_owned()));
            list::print(
                session,
                &["files"],
                filter.into_iter().chain(all_kinds),
                paging,
                render_list,
            )
            .await
        }
    }
}

async fn list_folder(prefix: String, paging: ListArgs, session: &mut Session<'_>) -> Result<(), CliError> {
    if paging.page_token.is_some() {
        return Err(CliError::Local(
            "a folder has no pages; add --recursive, or use a higher --limit".to_owned(),
        ));
    }
    let (files, limit) = (session.catalogue()?, paging.limit as usize);
    let mut listing = Listing::default();
    if !prefix.is_empty() && !prefix.ends_with('/') {
        listing = files.list(&format!("{prefix}/"), limit).await?;
    }
    if listing.files.is_empty() && listing.folders.is_empty() {
        listing = files.list(&prefix, limit).await?;
    }
    session.output.result(&listing, render_folder)?;
    if listing.is_truncated {
        session.output.note("more items available: increase --limit");
    }
    Ok(())
}

fn render_folder(listing: &Listing) -> String {
    let header = [
        ("FILE", Align::Left),
        ("SIZE", Align::Right),
        ("FILES", Align::Right),
        ("MODIFIED", Align::Left),
    ];
    let folders = listing.folders.iter().map(|folder| {
        let size = display::size(folder.size.try_into().unwrap_or(i64::MAX));
        vec![
            display::text(&folder.prefix),
            size,
            folder.files.to_string(),
            display::text(""),
        ]
    });
    let files = listing.files.iter().map(|file| {
        let name = match file
            .attributes
            .as_ref()
            .filter(|attributes| !attributes.link_target.is_empty())
        {
            Some(link) => format!("{} -> {}", file.file_id, link.link_target),
            None => file.file_id.clone(),
        };
        let modified = file
            .attributes
            .as_ref()
            .map_or(file.created_at, |attributes| attributes.modified_at);
        vec![
            display::text(&name),
            display::size(file.file_size),
            display::text(""),
            display::time(modified),
        ]
    });
    table::rows(&header, folders.chain(files))
}

fn render_deleted(versions: Vec<DeletedFile>) -> String {
    let rows = versions.into_iter().map(|deleted| {
        (
            deleted.file.unwrap_or_default(),
            deleted.deleted_at,
            deleted.expires_at,
            deleted.version,
        )
    });
    render_staged(["DELETED", "VERSION"], rows)
}

fn render_uploads(uploads: Vec<UploadSummary>) -> String {
    let rows = uploads.into_iter().map(|upload| {
        let file = upload.file.unwrap_or_default();
        let begun = file.created_at;
        (file, begun, upload.expires_at, upload.upload_id)
    });
    render_staged(["BEGUN", "UPLOAD"], rows)
}

fn render_staged(
    [since, token]: [&str; 2],
    rows: impl Iterator<Item = (FileSummary, i64, i64, String)>,
) -> String {
    let header = [
        ("FILE", Align::Left),
        ("SIZE", Align::Right),
        (since, Align::Left),
        ("EXPIRES", Align::Left),
        (token, Align::Left),
    ];
    let rows = rows.map(|(file, since, expires, token)| {
        vec![
            display::text(&file.file_id),
            display::size(file.file_size),
            display::time(since),
            display::time(expires),
            display::text(&token),
        ]
    });
    table::rows(&header, rows)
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
