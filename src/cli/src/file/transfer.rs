//! `coordinator file put` and `file get`.

use std::io;
use std::path::{Path, PathBuf};

use bytesize::ByteSize;
use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;
use zephyrfs_client::{
    ClientError, Exclusions, Files, Forwarding, GetOptions, LocalFiles, MAX_CHUNK, Moment, Outcome, Report,
    StoreOptions, escape,
};
use zephyrfs_runtime::size::parse_rate;

use super::input::Input;
use super::{exclude_file, report};
use crate::arguments::Target;
use crate::exit::CliError;
use crate::key::KeyArgs;
use crate::mirror::Period;
use crate::session::Session;
use crate::{display, question, values};

/// Path that stands for the standard input or output.
pub(super) const STANDARD: &str = "-";

/// Maximum number of patterns that are reported as matching nothing.
const MAX_UNUSED_SHOWN: usize = 10;

/// Options of `file put`.
#[derive(Debug, Args)]
pub(crate) struct PutArgs {
    /// Local files or folders; - for standard input. With --run, a program and its arguments
    #[arg(required = true, value_name = "PATH")]
    pub(super) paths: Vec<PathBuf>,
    /// Run the command after --, and store its output only if it succeeds: --id db.sql --run -- pg_dump mydb
    #[arg(long, conflicts_with_all = ["exclude", "exclude_from", "delete"])]
    pub(super) run: bool,
    /// File id [default: a hash of the content]; for a folder, the id prefix of its files [default: its name]
    #[arg(long, value_parser = values::id)]
    pub(super) id: Option<String>,
    /// Destination folder, such as docs/; the paths keep their names. For a single path, a value without the slash is its id [default: your own folder after `coordinator login`]
    #[arg(long, value_name = "FOLDER", value_parser = stored_path, conflicts_with = "id")]
    pub(super) to: Option<String>,
    /// Exclude paths that match a pattern, such as '*.tmp', cache/ or /notes.txt; can be repeated
    #[arg(long, value_name = "PATTERN")]
    pub(super) exclude: Vec<String>,
    /// Read patterns for --exclude from a file, one on each line; # starts a comment line. Can be repeated
    #[arg(long, value_name = "FILE")]
    pub(super) exclude_from: Vec<PathBuf>,
    /// Mirror folders: delete stored files that are not in them. Never deletes excluded files, and deletes nothing after a failure
    #[arg(long)]
    pub(super) delete: bool,
    /// Repeat this for one folder on a schedule; needs `coordinator login`. --max-delete and the --allow options apply only to the first run
    #[arg(long, value_name = "PERIOD", conflicts_with = "run")]
    pub(super) every: Option<Period>,
    /// Confirm up to this many deletions, and change nothing if there are more [default: keep the files of subfolders that have become empty, and delete most of a folder only after asking on a terminal]
    #[arg(long, value_name = "N", requires = "delete")]
    pub(super) max_delete: Option<usize>,
    /// Read all local files, even those that look unchanged, and have the nodes read their copies
    #[arg(long)]
    pub(super) verify: bool,
    #[command(flatten)]
    pub(super) keys: KeyArgs,
    /// Let empty standard input, or empty output of --run, replace a file that has content
    #[arg(long)]
    pub(super) allow_empty: bool,
    /// Without --encryption-key, also replace files that have such a key, or store others beside them
    #[arg(long)]
    pub(super) allow_unencrypted: bool,
    /// Store files even among some that need a key which this command lacks
    #[arg(long)]
    pub(super) allow_other_key: bool,
    /// Store public files even if the stored folder has their content only in private ones
    #[arg(long)]
    pub(super) allow_weaker_policy: bool,
    /// Media type to store with each file, such as image/png
    #[arg(long, value_name = "TYPE")]
    pub(super) content_type: Option<String>,
    /// Value to store with each file; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = named_value)]
    pub(super) metadata: Vec<(String, String)>,
    /// Change nothing, and show what would happen
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Number of nodes that must have each chunk before its file appears. The coordinator completes the other copies [default:
    /// 2, or 1 if a policy asks for one copy]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=10))]
    pub(super) durability: Option<u8>,
    /// Size of each chunk except the last, at most 1GiB [default: 4MiB, or more for very large files]
    #[arg(long, value_name = "SIZE", value_parser = chunk_size)]
    pub(super) chunk_size: Option<ByteSize>,
    /// End chunks where the content has a certain pattern, so that a changed file sends little more than its changes.
    /// --chunk-size then limits the largest chunk
    #[arg(long)]
    pub(super) content_defined_chunks: bool,
    /// Send each chunk once, and have the nodes forward it to each other: always, never, or auto if this machine's uplink is
    /// slower than theirs
    #[arg(
        long,
        value_name = "WHEN",
        env = "COORDINATOR_FORWARDING",
        default_value = "auto"
    )]
    pub(super) forwarding: Forwarding,
    /// Maximum rate at which to send, such as 500kB/s or 4Mbit/s [default: no limit]
    #[arg(long, value_name = "RATE", value_parser = parse_rate)]
    pub(super) limit_rate: Option<u64>,
}

impl PutArgs {
    /// Makes the destination relative to the folder of the user who has signed in.
    pub(super) fn complete(&mut self, target: &Target) {
        match self.id.as_mut().or(self.to.as_mut()) {
            Some(path) => target.complete(path),
            None => self.to.clone_from(&target.folder),
        }
    }

    /// Returns the origin of the content, if that is a single stream.
    fn input(&self) -> Option<Input<'_>> {
        if self.run {
            Some(Input::Command(&self.paths))
        } else if self.paths == [Path::new(STANDARD)] {
            Some(Input::Standard)
        } else {
            None
        }
    }

    /// Returns the value of --id or --to.
    fn target(&self) -> Option<&str> {
        self.id.as_deref().or(self.to.as_deref())
    }

    pub(super) fn exclusions(&self, session: &mut Session<'_>) -> Result<Exclusions, CliError> {
        let standard = PathBuf::from(STANDARD);
        if self.paths.contains(&standard) && self.exclude_from.contains(&standard) {
            return Err(CliError::Local(
                "standard input cannot have both the content and the patterns of --exclude-from".to_owned(),
            ));
        }
        let mut patterns = self.exclude.clone();
        for file in &self.exclude_from {
            let found = exclude_file::read(file)?;
            if found.is_empty() {
                let notice = format!("--exclude-from {} has no patterns", file.display());
                session.output.note(&display::escaped(&notice));
            }
            patterns.extend(found);
        }
        Ok(Exclusions::new(patterns)?)
    }

    fn store_options(&self) -> StoreOptions {
        let mut options = StoreOptions::default();
        options.durability = self.durability.map(usize::from);
        options.chunk_size = self.chunk_size.map(|size| size.as_u64());
        options.content_defined_chunks = self.content_defined_chunks;
        options.mirror = self.delete;
        options.dry_run = self.dry_run;
        options.keep_encrypted = !self.allow_unencrypted;
        options.allow_other_key = self.allow_other_key;
        options.allow_weaker_policy = self.allow_weaker_policy;
        options.max_delete = self.max_delete;
        options.allow_empty = self.allow_empty;
        options.verify = self.verify;
        options.cache = StoreOptions::default_cache();
        options.content_type.clone_from(&self.content_type);
        options.metadata = self.metadata.iter().cloned().collect();
        options
    }
}

/// Parses a path that `get` can restore as part of a folder. A slash alone is the top folder.
pub(super) fn stored_path(text: &str) -> Result<String, String> {
    let path = text.strip_prefix('/').unwrap_or(text);
    let mut names = path.strip_suffix('/').unwrap_or(path).split('/');
    if text != "/" && names.any(|name| matches!(name, "" | "." | "..")) {
        return Err("its names must not be empty, `.` or `..`".to_owned());
    }
    values::prefix(path).map(|_| text.to_owned())
}

fn named_value(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("write it as NAME=VALUE")?;
    Ok((name.to_ascii_lowercase(), value.to_owned()))
}

fn chunk_size(text: &str) -> Result<ByteSize, String> {
    values::size(text).and_then(|size| match size.as_u64() {
        ..=MAX_CHUNK => Ok(size),
        _ => Err("it must be at most 1GiB".to_owned()),
    })
}

/// Options of `file get`.
#[derive(Debug, Args)]
pub(crate) struct GetArgs {
    /// File id, or the id prefix of a folder
    #[arg(value_parser = values::id)]
    pub(super) id: String,
    /// Read the files of this moment: an age such as 10m, a local time such as 14:30, 'yesterday 14:30' or '2030-01-31 14:30', or RFC 3339. A day alone means its start
    #[arg(long, value_name = "TIME", value_parser = values::moment)]
    at: Option<Moment>,
    /// Read this version, from `file list --deleted`, without restoring it
    #[arg(long, value_parser = values::id, conflicts_with = "at")]
    version: Option<String>,
    /// Local file, folder, pipe or device; - for standard output. In an existing folder, the file keeps its name [default: its name, in the current folder]
    #[arg(long, value_name = "PATH")]
    to: Option<PathBuf>,
    /// Overwrite local files whose content differs, even if this command does not name them; in a folder, also change modes
    #[arg(long)]
    overwrite: bool,
    /// Do not treat an id of 64 hex digits as the content hash
    #[arg(long)]
    opaque_id: bool,
    #[command(flatten)]
    keys: KeyArgs,
    /// With --encryption-key, also read files that are plain or have a key of the cluster
    #[arg(long)]
    allow_unencrypted: bool,
    /// Zone of this machine; chunks are read from the nearest working node
    #[arg(long, env = "COORDINATOR_ZONE")]
    zone: Option<String>,
    /// Maximum rate at which to receive, such as 2MB/s or 16Mbit/s [default: no limit]
    #[arg(long, value_name = "RATE", value_parser = parse_rate)]
    limit_rate: Option<u64>,
}

/// Result of `file get`.
#[derive(Serialize)]
struct Written {
    path: String,
    files: usize,
    size: u64,
}

/// Replaces the destination by the id that it means.
pub(super) async fn resolve(args: &mut PutArgs, session: &mut Session<'_>) -> Result<(), CliError> {
    if let Some(to) = &mut args.to {
        session.resolve_target(to).await?;
    }
    if let Some(id) = &mut args.id {
        session.has_twin(id, id).await?;
        session.respell(id).await?;
    }
    Ok(())
}

pub(crate) async fn put(mut args: PutArgs, session: &mut Session<'_>) -> Result<(), CliError> {
    resolve(&mut args, session).await?;
    let exclusions = args.exclusions(session)?;
    let (id, mut report) = match args.input() {
        Some(input) => put_input(input, &args, session).await?,
        None => put_paths(&args, &exclusions, session).await?,
    };
    if report.has_misleading_id {
        report.notices.push(
            "the id looks like a hash; unless it is the content's SHA-256, `file get` needs --opaque-id"
                .to_owned(),
        );
    }
    if args.id.is_none() && args.to.is_none() && !args.dry_run {
        // The user cannot guess these ids.
        for (path, id) in report.hashed.clone() {
            let name = path.file_name().map_or_else(String::new, escape);
            report.notices.push(format!(
                "to read it back: coordinator file get {id} --to {}",
                quoted(&name)
            ));
        }
    }
    if report
        .with(Outcome::Replaced)
        .chain(report.with(Outcome::Deleted))
        .next()
        .is_some()
        && !args.dry_run
    {
        report
            .notices
            .push("`coordinator file list --deleted` shows what can be restored, and until when".to_owned());
    }
    let wording = if args.delete { report::MIRROR } else { report::PUT };
    report::print(session, wording, &id, args.dry_run, report)
}

/// Stores standard input or the output of a command. Returns the id for the summary, and the report.
async fn put_input(
    input: Input<'_>,
    args: &PutArgs,
    session: &Session<'_>,
) -> Result<(String, Report), CliError> {
    if args.target().is_some_and(|id| id.is_empty() || id.ends_with('/')) {
        return Err(unnamed_input().into());
    }
    if args.delete {
        return Err(nothing_to_mirror());
    }
    let mut options = args.store_options();
    options.refuse_name_of_folder = args.id.is_some();
    options.refuse_name_clash = args.id.is_none();
    let store = async |files: Files| -> Result<Report, CliError> {
        let files = files
            .with_forwarding(args.forwarding)
            .with_rate_limit(args.limit_rate)
            .with_unencrypted(args.allow_unencrypted);
        let Some(id) = args.target() else {
            let local = spool(input).await?;
            return Ok(files.store(local, &options).await?);
        };
        let storing = input.read(async |content| Box::pin(files.put_stream(id, content, &options)).await);
        Ok(storing.await??)
    };
    let report = Box::pin(with_bar(session, &args.keys, store)).await??;
    let stored_id = report.changes.first().map(|file| file.id.as_str());
    let id = stored_id.or(args.target()).unwrap_or(STANDARD);
    Ok((id.to_owned(), report))
}

/// Stores local files and folders. Returns the id for the summary, and the report.
async fn put_paths(
    args: &PutArgs,
    exclusions: &Exclusions,
    session: &mut Session<'_>,
) -> Result<(String, Report), CliError> {
    let local = find(args, exclusions).await?;
    note_unused(exclusions, session);
    let folders: Vec<String> = local.folders().map(str::to_owned).collect();
    if args.delete && folders.is_empty() {
        return Err(nothing_to_mirror());
    }
    let mut options = args.store_options();
    options.refuse_name_of_folder = args.id.as_ref().is_some_and(|id| !id.ends_with('/'));
    let store = async |files: Files| {
        let files = files
            .with_unencrypted(args.allow_unencrypted)
            .with_confirmation(confirm_deletion)
            .with_forwarding(args.forwarding)
            .with_rate_limit(args.limit_rate);
        files.store(local, &options).await
    };
    let report = with_bar(session, &args.keys, store).await??;
    let id = match (&args.paths[..], &folders[..], &report.changes[..]) {
        ([_], [folder], _) => folder.clone(),
        ([_], [], [file]) => file.id.clone(),
        _ => args
            .target()
            .map_or_else(|| format!("{} paths", args.paths.len()), str::to_owned),
    };
    Ok((id, report))
}

fn unnamed_input() -> ClientError {
    ClientError::Invalid(
        "standard input and the output of --run have no name; specify the full id".to_owned(),
    )
}

fn nothing_to_mirror() -> CliError {
    CliError::Local("--delete mirrors folders, but none of the paths is one".to_owned())
}

/// Reads all input into a temporary file.
async fn spool(input: Input<'_>) -> Result<LocalFiles, CliError> {
    let spooling = input.read(async |content| LocalFiles::from_async_reader(content, None).await);
    Ok(spooling.await??)
}

fn note_unused(exclusions: &Exclusions, session: &mut Session<'_>) {
    let mut unused = exclusions.unused();
    for pattern in unused.by_ref().take(MAX_UNUSED_SHOWN) {
        session.output.note(&format!(
            "--exclude {} matches nothing; write paths as they are below the stored folder",
            display::escaped(pattern)
        ));
    }
    let hidden = unused.count();
    if hidden > 0 {
        session
            .output
            .note(&format!("{hidden} more patterns match nothing"));
    }
}

/// Asks before most of a folder is deleted.
pub(super) fn confirm_deletion(folder: &str, doomed: usize, stored: usize) -> bool {
    let folder = display::escaped(folder);
    question::confirm(&format!(
        "Delete {doomed} of the {stored} stored files in {folder}?"
    ))
}

/// Finds the local files, and gives them their ids.
pub(super) async fn find(args: &PutArgs, exclusions: &Exclusions) -> Result<LocalFiles, CliError> {
    let is_single = args.paths.len() == 1;
    if args.id.is_some() && !is_single {
        return Err(CliError::Local(
            "--id names a single path; use --to for several".to_owned(),
        ));
    }
    let find_one = |path: &Path| {
        let folder = match (&args.id, &args.to) {
            (Some(id), _) if id.ends_with('/') && !path.is_dir() => Some(id.clone()),
            (_, Some(to)) if to.is_empty() || to.ends_with('/') => Some(to.clone()),
            (_, Some(to)) if !is_single => Some(format!("{to}/")),
            _ => None,
        };
        match folder {
            Some(_) if path == Path::new(STANDARD) => Err(unnamed_input()),
            Some(folder) => LocalFiles::find_for(path, &folder, exclusions),
            None => LocalFiles::find_except(path, args.target(), exclusions),
        }
    };
    if let [path] = &args.paths[..] {
        let found = find_one(path)?;
        return Ok(if args.id.is_some() {
            found.with_literal_id()
        } else {
            found
        });
    }
    // The shell has probably chosen them.
    let is_included = |path: &&PathBuf| {
        let name = path.file_name().map_or_else(String::new, escape);
        !exclusions.contains(&if path.is_dir() && !name.is_empty() {
            name + "/"
        } else {
            name
        })
    };
    let mut all = Vec::new();
    for path in args.paths.iter().filter(is_included) {
        let found = if path == Path::new(STANDARD) && args.target().is_none() {
            Ok(spool(Input::Standard).await?)
        } else {
            find_one(path)
        };
        all.push((path.clone(), found));
    }
    Ok(LocalFiles::combine(all)?)
}

/// Quotes a name for a shell.
pub(crate) fn quoted(name: &str) -> String {
    let name = if name.starts_with('-') {
        format!("./{name}")
    } else {
        name.to_owned()
    };
    if name
        .chars()
        .all(|letter| letter.is_alphanumeric() || "._-/+".contains(letter))
    {
        return name;
    }
    format!("'{}'", name.replace('\'', "'\\''"))
}

/// Returns the destination of a `file get` without --to. The user has not named it, so it replaces no file.
fn default_destination(id: &str, overwrite: bool) -> Result<PathBuf, CliError> {
    let Some(name) = Path::new(id).file_name() else {
        return Err(CliError::local("name the destination with --to"));
    };
    let path = Path::new(".").join(name);
    if !overwrite && !path.is_dir() && path.symlink_metadata().is_ok() {
        return Err(ClientError::Exists(path).into());
    }
    Ok(path)
}

pub(super) async fn get(args: GetArgs, session: &mut Session<'_>) -> Result<(), CliError> {
    let destination = match args.to {
        Some(to) => to,
        None => default_destination(&args.id, args.overwrite)?,
    };
    let options = GetOptions {
        overwrite: args.overwrite,
        opaque_id: args.opaque_id,
    };
    let to = if destination == Path::new(STANDARD) {
        Path::new("/dev/stdout")
    } else {
        &destination
    };
    args.keys.protect(&destination)?;
    let moment = args.at.or(args.version.map(Moment::Version));
    let read = async |files: Files| {
        let mut files = files
            .with_unencrypted(args.allow_unencrypted)
            .with_zone(args.zone)
            .with_rate_limit(args.limit_rate);
        // The bar would overwrite the content on a terminal, or the output of the next program.
        if destination == Path::new(STANDARD) {
            files = files.with_progress(|_, _| {});
        }
        match &moment {
            Some(moment) => files.get_at(&args.id, moment, to, &options).await,
            None => files.get(&args.id, to, &options).await,
        }
    };
    let read = match with_bar(session, &args.keys, read).await? {
        Err(ClientError::Incomplete { total, failures }) => {
            report::print_failures(session, &failures)?;
            return report::fail(session, failures, total, "written");
        }
        // The reader has seen enough, as `head` does.
        Err(ClientError::Io { source, .. })
            if source.kind() == io::ErrorKind::BrokenPipe && to != destination =>
        {
            return Err(source.into());
        }
        read => read?,
    };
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
        format!(
            "Wrote {}\n",
            report::sum_up(&written.path, written.files, written.size)
        )
    })
}

/// Runs a transfer with a progress bar.
async fn with_bar<T>(
    session: &Session<'_>,
    keys: &KeyArgs,
    transfer: impl AsyncFnOnce(Files) -> T,
) -> Result<T, CliError> {
    let files = session.files()?.with_encryption(keys.read()?);
    let bar = transfer_bar();
    let result = transfer(files.with_progress(show_on(bar.clone()))).await;
    bar.finish_and_clear();
    Ok(result)
}

pub(crate) fn size(bytes: u64) -> String {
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

#[cfg(test)]
mod tests {
    use super::{CliError, ClientError};

    #[test]
    fn too_many_chunks_name_the_option() {
        let path = "file".into();
        let min_chunk_size = 5;
        let text = CliError::from(ClientError::TooManyChunks { path, min_chunk_size }).to_string();
        assert!(text.contains("--chunk-size of at least 5 B"), "{text}");
    }
}
