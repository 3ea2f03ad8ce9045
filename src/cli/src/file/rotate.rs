//! `coordinator key rotate`. It transfers files, and shares their progress bar and their report of failures.

use clap::Args;
use serde::Serialize;
use serde_json::{Value, json};
use zephyrfs_client::{Change, Outcome, Report, RotateOptions};

use super::report;
use super::transfer::{show_on, transfer_bar};
use crate::arguments::ClientArgs;
use crate::display;
use crate::exit::CliError;
use crate::key::{KeyArgs, StoredPath};
use crate::session::Session;

/// Options of `key rotate`.
#[derive(Debug, Args)]
pub(crate) struct RotateArgs {
    #[command(flatten)]
    path: StoredPath,
    #[command(flatten)]
    keys: KeyArgs,
    /// With a key: also encrypt the files that have no own key, whose readers then need it. Without: also those whose policy makes encryption optional
    #[arg(long, requires = "path")]
    include_plain: bool,
    /// Change nothing, and show what would happen
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// Result of the command.
#[derive(Serialize)]
struct Summary<'r> {
    id: &'r str,
    /// Id of the new key.
    key_id: &'r str,
    /// Number and size of the files that got the key.
    files: usize,
    size: u64,
    sent: u64,
    /// Files that already had it.
    unchanged: usize,
    /// Files that stay plain.
    skipped: usize,
    failed: usize,
    dry_run: bool,
    changes: Vec<&'r Change>,
    failures: Vec<Value>,
}

impl<'r> Summary<'r> {
    fn new(id: &'r str, key_id: &'r str, dry_run: bool, report: &'r Report) -> Self {
        let changes: Vec<_> = report.with(Outcome::Replaced).collect();
        let failures = report.failures.iter();
        Self {
            id,
            key_id,
            files: changes.len(),
            size: changes.iter().map(|file| file.size).fold(0, u64::saturating_add),
            sent: report.sent,
            unchanged: report.with(Outcome::Unchanged).count(),
            skipped: report.with(Outcome::Skipped).count(),
            failed: report.failures.len(),
            dry_run,
            changes,
            failures: failures
                .map(|(name, error)| json!({"name": name, "error": error.to_string()}))
                .collect(),
        }
    }

    fn render(&self) -> String {
        let mut text = String::new();
        let mut verb = "Encrypted";
        if self.dry_run {
            verb = "Would encrypt";
            let line = |file: &&Change| format!("replaced {}\n", display::text(&file.id));
            text.extend(self.changes.iter().map(line));
        }
        format!(
            "{text}{verb} {} with the key {} ({} already had it, {} left plain, {} failed)\n",
            report::sum_up(self.id, self.files, self.size),
            self.key_id,
            self.unchanged,
            self.skipped,
            self.failed
        )
    }
}

pub(crate) async fn run(args: RotateArgs, session: &mut Session<'_>) -> Result<(), CliError> {
    let path = args.path.resolve(session).await?;
    let keys = args.keys.read()?;
    let mut options = RotateOptions::default();
    options.include_plain = args.include_plain;
    options.dry_run = args.dry_run;
    if keys.is_empty() {
        return super::in_place::run(&path, &options, session).await;
    }
    let key_id = keys.first().map(|key| key.id().to_owned()).unwrap_or_default();

    let bar = transfer_bar();
    let files = session.files()?.with_encryption(keys);
    let files = files.with_progress(show_on(bar.clone()));
    let result = Box::pin(files.rotate_key(&path, &options)).await;
    bar.finish_and_clear();
    let report = result?;

    let id = if path.is_empty() { "/" } else { &path };
    let summary = Summary::new(id, &key_id, args.dry_run, &report);
    let printed = session.output.result(&summary, Summary::render);
    // A closed pipe must not hide failures.
    if summary.failed == 0 {
        printed?;
    }
    if summary.files > 0 && !args.dry_run {
        session.output.note(
            "kept versions stay as they were stored; keep each old key until `coordinator key files` shows that it is not needed",
        );
    }
    let total = summary.files + summary.failed;
    let missed = "encrypted with the new key; after fixing the causes above, repeat the command";
    report::fail(session, report.failures, total, missed)
}
