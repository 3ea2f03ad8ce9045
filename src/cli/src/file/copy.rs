//! `coordinator file copy` and `file move`.

use clap::Args;
use zephyrfs_client::CopyOptions;

use super::report;
use super::transfer::stored_path;
use crate::exit::CliError;
use crate::session::Session;
use crate::values;

/// Options of both commands.
#[derive(Debug, Args)]
pub(crate) struct CopyArgs {
    /// Id of a file or folder
    #[arg(value_parser = values::id)]
    pub(super) source: String,
    /// Its new id. If only this ends with a slash, such as archive/, the source keeps its name in that folder
    #[arg(value_parser = stored_path)]
    pub(super) target: String,
    /// The source may be a folder; repeat the command to complete an interrupted one
    #[arg(short, long)]
    recursive: bool,
    /// Replace existing files; they can be restored for a while
    #[arg(long)]
    overwrite: bool,
    /// First give the target the policies of the source, including the protection that it inherits; for operators
    #[arg(long)]
    with_policies: bool,
    /// Continue even if files become public, or if the target's policies protect moved files less
    #[arg(long)]
    allow_weaker_policy: bool,
    /// Change nothing, and show what would happen
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(args: CopyArgs, moves: bool, session: &mut Session<'_>) -> Result<(), CliError> {
    let files = session.files()?;
    let mut options = CopyOptions::default();
    options.recursive = args.recursive;
    options.overwrite = args.overwrite;
    options.with_policies = args.with_policies;
    options.allow_weaker_policy = args.allow_weaker_policy;
    options.dry_run = args.dry_run;
    let mut target = args.target.clone();
    // An id that is stored with a leading slash can keep one.
    if !args.source.starts_with('/') {
        session.resolve_target(&mut target).await?;
        // A move to its own look-alike corrects the spelling of a name.
        let is_respelling = target.trim_end_matches('/') == args.source.trim_end_matches('/');
        if is_respelling && !target.is_ascii() {
            args.target.trim_start_matches('/').clone_into(&mut target);
        }
    }
    let (wording, report) = if moves {
        (report::MOVE, files.rename(&args.source, &target, &options).await)
    } else {
        (report::COPY, files.copy(&args.source, &target, &options).await)
    };
    let report = report.map_err(CliError::of_transfer)?;
    report::print(session, wording, &args.target, args.dry_run, report)
}
