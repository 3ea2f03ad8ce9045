//! `coordinator file purge`: discards versions for good.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use zephyrfs_client::Outcome;
use zephyrfs_proto::coordinator::{PurgeVersionsRequest, PurgeVersionsResponse};

use super::report;
use crate::exit::CliError;
use crate::session::Session;
use crate::{display, question, values};

/// The coordinator works on a folder for a part of each request's time.
const FOLDER_TIMEOUT: Duration = Duration::from_secs(30);

/// A message names this many of the other files and folders that lose history.
const NAMES_SHOWN: usize = 10;

/// Options of `file purge`.
#[derive(Debug, Args)]
pub(crate) struct PurgeArgs {
    /// Id of a file, or of a folder with a final slash; / for all files
    #[arg(value_parser = values::id)]
    pub(super) id: String,
    /// The id is a folder, even without a final slash
    #[arg(short, long)]
    recursive: bool,
    /// Erase the current files of the folder too
    #[arg(long)]
    delete: bool,
    /// Change nothing, and count the versions
    #[arg(long)]
    dry_run: bool,
    /// Do not ask before a folder is purged, or the history of another name
    #[arg(long)]
    yes: bool,
    /// Also purge versions that have only a governance lock
    #[arg(long)]
    bypass_governance: bool,
}

/// What the purge of a folder destroys.
#[derive(Debug, Default, Serialize)]
struct PurgedFolder {
    versions: i64,
    /// Size of the versions as history.
    bytes: i64,
    /// Current files, links and folders.
    deleted: usize,
    deleted_bytes: u64,
    /// Files and folders with other names that lose history.
    other_names: BTreeSet<String>,
    /// Versions that stay.
    #[serde(skip_serializing_if = "Option::is_none")]
    locked_versions: Option<i64>,
}

/// Runs the command.
///
/// # Errors
/// `Rejected` without a confirmation; `NotFound` if there is nothing to purge; any [`CliError`] of a request.
pub(super) async fn run(args: PurgeArgs, session: &mut Session<'_>) -> Result<(), CliError> {
    let is_folder = args.recursive || args.id.is_empty() || args.id.ends_with('/');
    if is_folder {
        return purge_folder(&args, session).await;
    }
    if args.delete {
        return Err(CliError::Local(
            "--delete needs a folder, with a final slash; for a file, run `coordinator file delete` first"
                .to_owned(),
        ));
    }
    purge_file(args, session).await
}

async fn purge_file(
    PurgeArgs {
        id,
        dry_run,
        yes,
        bypass_governance,
        ..
    }: PurgeArgs,
    session: &mut Session<'_>,
) -> Result<(), CliError> {
    let name = display::text(&id);
    let render = |purged: PurgeVersionsResponse| {
        let verb = if dry_run { "Would purge" } else { "Purged" };
        let mut text = format!("{verb} {} of {name}\n", versions(purged.versions));
        text += &shared_history(&purged.other_names);
        if purged.has_current {
            text.push_str("The current file stays. To remove it too, delete it and purge again.\n");
        }
        text
    };
    let request = |dry_run| PurgeVersionsRequest {
        file_id: id.clone(),
        dry_run,
        bypass_governance,
        ..PurgeVersionsRequest::default()
    };
    let trial = request(true);
    let planned = match session.send(session.api().purge_versions(&trial)).await {
        Ok(response) => response.read()?,
        // The purge itself reports that.
        Err(CliError::NotFound(_)) => PurgeVersionsResponse::default(),
        Err(error) => return Err(error),
    };
    if !dry_run && !yes && !planned.other_names.is_empty() {
        let plan = format!("{} of {name}", versions(planned.versions));
        confirm(&plan, &shared_history(&planned.other_names))?;
    }
    let request = request(dry_run);
    let purged = session.show(session.api().purge_versions(&request), render).await;
    if matches!(purged, Err(CliError::NotFound(_))) {
        session.output.note("to purge a folder, add a final slash");
    }
    purged?;
    require_unlocked(planned.locked_versions, bypass_governance)
}

/// A script must not take a folder for erased while versions are left.
fn require_unlocked(locked: Option<i64>, bypass_governance: bool) -> Result<(), CliError> {
    let Some(count) = locked else { return Ok(()) };
    let advice = if bypass_governance {
        "a compliance lock must run out, and a legal hold must be lifted first"
    } else {
        "wait until they end, or add --bypass-governance for governance locks"
    };
    Err(CliError::Rejected(format!(
        "locks keep {}; {advice}",
        versions(count)
    )))
}

async fn purge_folder(args: &PurgeArgs, session: &mut Session<'_>) -> Result<(), CliError> {
    session.set_default_timeout(FOLDER_TIMEOUT);
    let folder = format!("{}/", args.id.strip_suffix('/').unwrap_or(&args.id));
    let name = display::escaped(&folder);
    if args.delete && folder == "/" {
        return Err(CliError::Local(
            "--delete would erase all files of the cluster; name a folder".to_owned(),
        ));
    }
    let mut planned = purge_versions(&folder, true, args, session).await?;
    if args.delete {
        match session
            .catalogue()?
            .delete_folder(&folder, true)
            .await
            .map_err(CliError::from)
        {
            Ok(report) => {
                planned.deleted = report.with(Outcome::Deleted).count();
                planned.deleted_bytes = report.with(Outcome::Deleted).map(|change| change.size).sum();
            }
            Err(CliError::NotFound(_)) => {}
            Err(error) => return Err(error),
        }
    }
    // A typo must not look like an erased folder.
    if planned.versions == 0 && planned.deleted == 0 {
        require_unlocked(planned.locked_versions, args.bypass_governance)?;
        return Err(CliError::NotFound(format!(
            "{name} has no versions to purge; see `coordinator file list --deleted`"
        )));
    }
    let shared = shared_history(&planned.other_names);
    let plan = planned.describe(&name);
    let remainder = if args.delete { "" } else { "Current files stay.\n" };
    if args.dry_run {
        session
            .output
            .result(&planned, |_| format!("Would purge {plan}\n{shared}{remainder}"))?;
        return require_unlocked(planned.locked_versions, args.bypass_governance);
    }
    if !args.yes {
        confirm(&plan, &shared)?;
    }
    if planned.deleted > 0 {
        let deletion = session.catalogue()?.delete_folder(&folder, false).await?;
        if !deletion.failures.is_empty() {
            session
                .output
                .note("no version was purged, because some files are left");
            return report::print(session, report::DELETE, &folder, false, deletion);
        }
    }
    let purged = PurgedFolder {
        deleted: planned.deleted,
        deleted_bytes: planned.deleted_bytes,
        ..purge_versions(&folder, false, args, session).await?
    };
    let size = display::size(purged.bytes);
    session.output.result(&purged, |purged| {
        let deleted = match purged.deleted {
            0 => String::new(),
            count => format!("Deleted current entries: {count}\n"),
        };
        format!(
            "{deleted}Purged {} ({size}) of {name}\n{}{remainder}",
            versions(purged.versions),
            shared_history(&purged.other_names)
        )
    })?;
    require_unlocked(purged.locked_versions, args.bypass_governance)
}

/// Asks before anything is destroyed. `shared` is the result of [`shared_history`].
fn confirm(plan: &str, shared: &str) -> Result<(), CliError> {
    let loss = format!("would destroy {plan} for good.\n{shared}");
    if question::confirm(&format!("This {loss}Continue?")) {
        return Ok(());
    }
    Err(CliError::Rejected(format!(
        "this {loss}Nothing was changed. To confirm, add --yes"
    )))
}

/// Returns a line that names the other files and folders that lose history, if there are any. The names must be sorted.
fn shared_history<'n>(names: impl IntoIterator<Item = &'n String>) -> String {
    let mut names: Vec<&str> = names.into_iter().map(String::as_str).collect();
    // A folder stands for everything in it.
    names.dedup_by(|name, folder| folder.ends_with('/') && name.starts_with(*folder));
    if names.is_empty() {
        return String::new();
    }
    let more = names.split_off(names.len().min(NAMES_SHOWN)).len();
    let mut list = display::escaped(&names.join(", "));
    if more > 0 {
        list = format!("{list} and {more} more");
    }
    format!("Because of renames, that includes history of {list}.\n")
}

/// Purges or counts all pages of a folder's versions.
async fn purge_versions(
    folder: &str,
    dry_run: bool,
    args: &PurgeArgs,
    session: &mut Session<'_>,
) -> Result<PurgedFolder, CliError> {
    let mut total = PurgedFolder::default();
    let mut request = PurgeVersionsRequest {
        file_id: folder.to_owned(),
        dry_run,
        recursive: true,
        page_token: None,
        bypass_governance: args.bypass_governance,
    };
    loop {
        let page = session
            .send(session.api().purge_versions(&request))
            .await?
            .read()?;
        total.versions = total.versions.saturating_add(page.versions);
        total.bytes = total.bytes.saturating_add(page.bytes);
        total.other_names.extend(page.other_names);
        if let Some(count) = page.locked_versions {
            total.locked_versions = Some(count.saturating_add(total.locked_versions.unwrap_or(0)));
        }
        if page.next_page_token.is_none() {
            return Ok(total);
        }
        if page.next_page_token == request.page_token {
            return Err(CliError::Local(
                "the purge is incomplete: a page refers to itself".to_owned(),
            ));
        }
        request.page_token = page.next_page_token;
    }
}

impl PurgedFolder {
    fn describe(&self, folder: &str) -> String {
        let history = format!("{} ({})", versions(self.versions), display::size(self.bytes));
        if self.deleted == 0 {
            return format!("{history} of {folder}");
        }
        let size = display::size(self.deleted_bytes.cast_signed());
        let noun = if self.deleted == 1 { "entry" } else { "entries" };
        format!(
            "{history} and {} current {noun} ({size}) of {folder}",
            self.deleted
        )
    }
}

fn versions(count: i64) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} version{plural}")
}

#[cfg(test)]
mod tests {
    use super::shared_history;

    #[test]
    fn long_list_of_other_names_ends_with_a_count() {
        let mut names = vec!["a/".to_owned(), "a/inside".to_owned()];
        names.extend((10..30).map(|number| format!("b{number}")));
        let line = shared_history(&names);
        assert!(
            line.contains("of a/, b10,") && line.ends_with("b18 and 11 more.\n"),
            "{line}"
        );
    }
}
