//! `coordinator key rotate` without an own key: it encrypts with the keys of the cluster.

use serde::Serialize;
use serde_json::{Value, json};
use zephyrfs_client::{Change, InPlaceReport, Outcome, Report, RotateOptions};

use super::report;
use super::transfer::{show_on, transfer_bar};
use crate::display;
use crate::exit::CliError;
use crate::session::Session;

/// Result of the command.
#[derive(Serialize)]
struct Summary<'r> {
    id: &'r str,
    /// Number and size of the current files that got a key.
    files: usize,
    size: u64,
    /// The same for versions.
    versions: usize,
    versions_size: u64,
    sent: u64,
    /// Files and versions that already had their key.
    unchanged: usize,
    /// Those that stay plain.
    skipped: usize,
    failed: usize,
    dry_run: bool,
    changes: Vec<&'r Change>,
    changed_versions: Vec<&'r Change>,
    failures: Vec<Value>,
}

impl<'r> Summary<'r> {
    fn new(id: &'r str, dry_run: bool, InPlaceReport { files, versions, .. }: &'r InPlaceReport) -> Self {
        let encrypted = |report: &'r Report| Vec::from_iter(report.with(Outcome::Replaced));
        let size = |changes: &[&Change]| changes.iter().map(|file| file.size).fold(0, u64::saturating_add);
        let count = |outcome| files.with(outcome).chain(versions.with(outcome)).count();
        let (changes, changed_versions) = (encrypted(files), encrypted(versions));
        let failures = files.failures.iter().chain(&versions.failures);
        let failures =
            Vec::from_iter(failures.map(|(name, error)| json!({"name": name, "error": error.to_string()})));
        Self {
            id,
            files: changes.len(),
            size: size(&changes),
            versions: changed_versions.len(),
            versions_size: size(&changed_versions),
            sent: files.sent,
            unchanged: count(Outcome::Unchanged),
            skipped: count(Outcome::Skipped),
            failed: failures.len(),
            dry_run,
            changes,
            changed_versions,
            failures,
        }
    }

    fn render(&self) -> String {
        let mut text = String::new();
        let mut verb = "Encrypted";
        if self.dry_run {
            verb = "Would encrypt";
            for (kind, changes) in [("file", &self.changes), ("version", &self.changed_versions)] {
                text.extend(
                    changes
                        .iter()
                        .map(|file| format!("{kind} {}\n", display::text(&file.id))),
                );
            }
        }
        let noun = if self.versions == 1 { "version" } else { "versions" };
        format!(
            "{text}{verb} {}, and {} {noun}, with the keys of the cluster ({} already had them, {} left plain, {} failed)\n",
            report::sum_up(self.id, self.files, self.size),
            self.versions,
            self.unchanged,
            self.skipped,
            self.failed
        )
    }
}

pub(super) async fn run(
    path: &str,
    options: &RotateOptions,
    session: &mut Session<'_>,
) -> Result<(), CliError> {
    let bar = transfer_bar();
    let files = session.files()?.with_progress(show_on(bar.clone()));
    let result = Box::pin(files.encrypt_in_place(path, options)).await;
    bar.finish_and_clear();
    let report = result?;

    let id = if path.is_empty() { "/" } else { path };
    let summary = Summary::new(id, options.dry_run, &report);
    let printed = session.output.result(&summary, Summary::render);
    // A closed pipe must not hide failures.
    if summary.failed == 0 {
        printed?;
    }
    let encrypted = summary.files + summary.versions;
    if encrypted > 0 && !options.dry_run {
        session.output.note(
            "nodes delete the old chunks after coordinator.gc_grace and the next backup; copies that their owners have made stay readable",
        );
    }
    if summary.skipped > 0 {
        session.output.note(
            "a policy makes encryption optional for the plain files; to encrypt them, name their folder and add --include-plain",
        );
    }
    let total = encrypted + summary.failed;
    let mut failures = report.files.failures;
    failures.extend(report.versions.failures);
    let missed = "encrypted; after fixing the causes above, repeat the command";
    report::fail(session, failures, total, missed)
}
