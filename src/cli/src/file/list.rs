//! `coordinator file list`.

use clap::Args;
use zephyrfs_client::{ListOptions, Listing, Moment};
use zephyrfs_proto::coordinator::{DeletedFile, FileSummary, UploadSummary};

use crate::arguments::{ListArgs, Target};
use crate::exit::CliError;
use crate::session::Session;
use crate::table::{self, Align};
use crate::{display, list, values};

/// Options of `file list`.
#[derive(Debug, Args)]
pub(crate) struct FileListArgs {
    /// Folder or id prefix; / for the top folder [default: your own folder after `coordinator login`, or else all files, without folders and links]
    #[arg(value_parser = values::prefix)]
    pub(super) prefix: Option<String>,
    /// List everything below the prefix instead of summarizing its folders
    #[arg(short, long)]
    recursive: bool,
    /// List the deleted and replaced files that can be restored
    #[arg(long, conflicts_with = "uploads")]
    deleted: bool,
    /// List unfinished uploads
    #[arg(long)]
    uploads: bool,
    /// List the files of this moment: an age such as 10m, a local time such as 14:30, 'yesterday 14:30' or '2030-01-31 14:30', or RFC 3339. A day alone means its start
    #[arg(long, value_name = "TIME", value_parser = values::moment, conflicts_with_all = ["deleted", "uploads", "page_token"])]
    at: Option<Moment>,
    /// List only what sorts after this id
    #[arg(long, value_name = "ID", value_parser = values::prefix, conflicts_with_all = ["deleted", "uploads", "page_token"])]
    start_after: Option<String>,
    /// Do not add up the files of folders; faster for very large ones
    #[arg(long)]
    no_sizes: bool,
    #[command(flatten)]
    list: ListArgs,
}

impl FileListArgs {
    /// Makes the list begin in the folder of the user who has signed in.
    pub(super) fn complete(&mut self, target: &Target) {
        if self.prefix.is_none() {
            self.prefix.clone_from(&target.folder);
        }
        if let Some(id) = &mut self.start_after {
            target.complete(id);
        }
    }
}

pub(super) async fn run(args: FileListArgs, session: &mut Session<'_>) -> Result<(), CliError> {
    let FileListArgs {
        prefix,
        recursive,
        deleted,
        uploads,
        at,
        start_after,
        no_sizes,
        list: paging,
    } = args;
    let is_folder = prefix.is_some() && !recursive || at.is_some() || start_after.is_some();
    let mut options = ListOptions::default();
    options.at = at;
    options.start_after = start_after.unwrap_or_default();
    options.recursive = recursive || prefix.is_none();
    options.without_sizes = no_sizes;
    options.skip_unknown = true;
    session.resolve(&mut options.start_after).await?;
    let prefix = prefix.filter(|prefix| prefix != "/").unwrap_or_default();
    let api = session.api();
    if deleted {
        list::print(session, api.all_versions(&prefix), paging, render_deleted).await
    } else if uploads {
        list::print(session, api.uploads(&prefix), paging, render_uploads).await
    } else if is_folder {
        list_folder(prefix, &options, paging, session).await
    } else if recursive {
        list::print(session, api.entries(&prefix), paging, render_list).await
    } else {
        list::print(session, api.files(&prefix), paging, render_list).await
    }
}

async fn list_folder(
    prefix: String,
    options: &ListOptions,
    paging: ListArgs,
    session: &mut Session<'_>,
) -> Result<(), CliError> {
    if paging.page_token.is_some() {
        return Err(CliError::Local(
            "a folder has no pages; use --start-after, --recursive or a higher --limit".to_owned(),
        ));
    }
    let files = session.catalogue()?;
    let limit = paging.limit as usize;
    let mut listing = Listing::default();
    if !prefix.is_empty() && !prefix.ends_with('/') {
        listing = files.list_with(&format!("{prefix}/"), limit, options).await?;
    }
    if listing.last().is_none()
        && listing.unknown.is_empty()
        && (prefix.is_empty() || !options.start_after.starts_with(&format!("{prefix}/")))
    {
        listing = files.list_with(&prefix, limit, options).await?;
    }
    session
        .output
        .result(&listing, |listing| render_folder(listing, !options.without_sizes))?;
    if listing.is_truncated
        && let Some(last) = listing.last()
    {
        session.output.note(&format!(
            "more items available: increase --limit, or continue with --start-after {}",
            display::escaped(&super::transfer::quoted(last))
        ));
    }
    let reasons: Vec<_> = listing
        .unknown
        .iter()
        .map(|unknown| display::escaped(&unknown.reason))
        .collect();
    for reason in &reasons {
        session.output.note(reason);
    }
    if reasons.is_empty() {
        return Ok(());
    }
    Err(CliError::Rejected("the list is incomplete".to_owned()))
}

fn render_folder(listing: &Listing, with_sizes: bool) -> String {
    let header = [
        ("FILE", Align::Left),
        ("SIZE", Align::Right),
        ("FILES", Align::Right),
        ("MODIFIED", Align::Left),
    ];
    let folders = listing.folders.iter().map(|folder| {
        let size = display::size(folder.size.try_into().unwrap_or(i64::MAX));
        let [size, files] =
            [size, folder.files.to_string()].map(|text| if with_sizes { text } else { display::text("") });
        vec![display::text(&folder.prefix), size, files, display::text("")]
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

/// A deleted version or an unfinished upload. Times are in Unix seconds.
struct StagedRow {
    file: FileSummary,
    since: i64,
    expires_at: i64,
    /// The version, or the id of the upload.
    token: String,
}

fn render_deleted(versions: Vec<DeletedFile>) -> String {
    let rows = versions.into_iter().map(|deleted| {
        let mut token = deleted.version;
        if deleted.is_updated {
            token.push_str(" (earlier attributes)");
        }
        if !deleted.earlier_id.is_empty() {
            token = format!("{token} (as {})", deleted.earlier_id);
        }
        StagedRow {
            file: deleted.file.unwrap_or_default(),
            since: deleted.deleted_at,
            expires_at: deleted.expires_at,
            token,
        }
    });
    render_staged("DELETED", "VERSION", rows)
}

fn render_uploads(uploads: Vec<UploadSummary>) -> String {
    let rows = uploads.into_iter().map(|upload| {
        let file = upload.file.unwrap_or_default();
        StagedRow {
            since: file.created_at,
            file,
            expires_at: upload.expires_at,
            token: upload.upload_id,
        }
    });
    render_staged("BEGUN", "UPLOAD", rows)
}

fn render_staged(since_heading: &str, token_heading: &str, rows: impl Iterator<Item = StagedRow>) -> String {
    let header = [
        ("FILE", Align::Left),
        ("SIZE", Align::Right),
        (since_heading, Align::Left),
        ("EXPIRES", Align::Left),
        (token_heading, Align::Left),
    ];
    let rows = rows.map(|row| {
        vec![
            display::text(&row.file.file_id),
            display::size(row.file.file_size),
            display::time(row.since),
            display::expiry(row.expires_at),
            display::text(&row.token),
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
