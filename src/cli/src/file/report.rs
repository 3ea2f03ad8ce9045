//! Output of the commands that change many files.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::Serialize;
use serde_json::{Value, json};
use zephyrfs_client::{Change, ClientError, Outcome, Report};

use super::transfer::size;
use crate::display;
use crate::exit::CliError;
use crate::output::Format;
use crate::session::Session;

/// Files that are named for each outcome. A dry run names all.
const MAX_SHOWN: usize = 10;

/// How a command reports.
#[derive(Clone, Copy)]
pub(super) struct Wording {
    done: &'static str,
    planned: &'static str,
    /// What the failed files were not.
    missed: &'static str,
    /// Outcomes that are counted even if no file has them.
    usual: &'static [Outcome],
}

pub(super) const PUT: Wording = Wording {
    done: "Stored",
    planned: "Would store",
    missed: "stored; after fixing the causes above, repeat the command to store the rest",
    usual: &[
        Outcome::New,
        Outcome::Replaced,
        Outcome::Unchanged,
        Outcome::Skipped,
    ],
};
pub(super) const MIRROR: Wording = Wording {
    missed: "stored or deleted; after fixing the causes above, repeat the command",
    ..PUT
};
pub(super) const DELETE: Wording = Wording {
    done: "Deleted",
    planned: "Would delete",
    missed: "deleted",
    usual: &[Outcome::Deleted],
};
pub(super) const RESTORE: Wording = Wording {
    done: "Restored",
    planned: "Would restore",
    missed: "restored",
    usual: &[Outcome::New],
};

pub(super) const MOVE: Wording = Wording {
    done: "Moved to",
    planned: "Would move to",
    missed: "moved; after fixing the causes above, repeat the command",
    ..RESTORE
};
pub(super) const COPY: Wording = Wording {
    done: "Copied to",
    planned: "Would copy to",
    missed: "copied; after fixing the causes above, repeat the command",
    ..RESTORE
};

const OUTCOMES: [(Outcome, &str); 6] = [
    (Outcome::New, "new"),
    (Outcome::Replaced, "replaced"),
    (Outcome::Updated, "updated"),
    (Outcome::Unchanged, "unchanged"),
    (Outcome::Deleted, "deleted"),
    (Outcome::Skipped, "skipped"),
];

/// The result as JSON.
#[derive(Serialize)]
struct Summary<'r> {
    id: &'r str,
    files: usize,
    size: u64,
    sent: u64,
    /// The fewest copies of a chunk that was uploaded, and the number that it should have.
    #[serde(skip_serializing_if = "Option::is_none")]
    copies: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    wanted_copies: Option<usize>,
    #[serde(flatten)]
    counts: BTreeMap<&'static str, usize>,
    failed: usize,
    dry_run: bool,
    /// All but the unchanged files.
    changes: Vec<&'r Change>,
    failures: Vec<Value>,
}

fn describe(failures: &[(String, ClientError)]) -> Vec<Value> {
    failures
        .iter()
        .map(|(name, error)| json!({"name": name, "error": error.to_string()}))
        .collect()
}

/// Names all failures in JSON output.
pub(super) fn print_failures(
    session: &mut Session<'_>,
    failures: &[(String, ClientError)],
) -> Result<(), CliError> {
    match session.output.result(
        &json!({"failed": failures.len(), "failures": describe(failures)}),
        |_| String::new(),
    ) {
        Err(error) if error.is_closed_pipe() => Ok(()),
        printed => printed,
    }
}

/// Prints a report about a file or folder. Fails as [`fail`] does.
pub(super) fn print(
    session: &mut Session<'_>,
    wording: Wording,
    id: &str,
    dry_run: bool,
    report: Report,
) -> Result<(), CliError> {
    let (files, size) = match wording.usual {
        [Outcome::Deleted] => (
            report.changes.len(),
            report
                .changes
                .iter()
                .fold(0, |sum, file| file.size.saturating_add(sum)),
        ),
        _ => report.stored(),
    };
    let summary = Summary {
        id,
        files,
        size,
        sent: report.sent,
        copies: report.copies.map(|count| count.made),
        wanted_copies: report.copies.map(|count| count.wanted),
        counts: OUTCOMES
            .into_iter()
            .map(|(outcome, name)| (name, report.with(outcome).count()))
            .collect(),
        failed: report.failures.len(),
        failures: describe(&report.failures),
        dry_run,
        changes: report
            .changes
            .iter()
            .filter(|change| change.outcome != Outcome::Unchanged)
            .collect(),
    };
    // The error of a single file says it all.
    let is_single_failure = report.changes.is_empty() && summary.failed == 1;
    if !is_single_failure || session.output.format() == Format::Json {
        let printed = session
            .output
            .result(&summary, |summary| render(summary, wording, &report));
        // A closed pipe must not hide failures.
        if summary.failed == 0 {
            printed?;
        }
    }
    for notice in &report.notices {
        session.output.note(&display::escaped(notice));
    }
    let total = files + report.failures.len();
    fail(session, report.failures, total, wording.missed)
}

fn render(summary: &Summary<'_>, wording: Wording, report: &Report) -> String {
    let mut text = String::new();
    let mut counts = Vec::new();
    for (outcome, name) in OUTCOMES {
        let count = report.with(outcome).count();
        if count > 0 || wording.usual.contains(&outcome) {
            counts.push(format!("{count} {name}"));
        }
        let shown = match outcome {
            Outcome::Unchanged => 0,
            _ if summary.dry_run => count,
            Outcome::New | Outcome::Updated => 0,
            _ => MAX_SHOWN,
        };
        // Writing to a string cannot fail.
        for change in report.with(outcome).take(shown) {
            let _ = writeln!(text, "{name:>8} {}", display::text(&change.id));
        }
        if count > shown && shown > 0 {
            let _ = writeln!(text, "{name:>8} and {} more", count - shown);
        }
    }
    let verb = if summary.dry_run {
        wording.planned
    } else {
        wording.done
    };
    let _ = write!(
        text,
        "{verb} {} ({}, {} failed)",
        sum_up(summary.id, summary.files, summary.size),
        counts.join(", "),
        summary.failed
    );
    if wording.done == PUT.done && !summary.dry_run {
        let _ = write!(text, "; {} were sent", size(summary.sent));
    }
    if let Some(count) = report
        .copies
        .filter(|count| count.is_short() && summary.files > 0)
    {
        let _ = write!(
            text,
            "\nMade only {} of {} copies, because nodes are missing or slow. Repair adds the rest when it can.",
            count.made, count.wanted
        );
    }
    text + "\n"
}

pub(super) fn sum_up(name: &str, files: usize, bytes: u64) -> String {
    let plural = if files == 1 { "" } else { "s" };
    format!("{}: {files} file{plural}, {}", display::text(name), size(bytes))
}

/// Prints the failures among `total` files, and returns their summary. The error of a single file is only returned.
pub(crate) fn fail(
    session: &mut Session<'_>,
    mut failures: Vec<(String, ClientError)>,
    total: usize,
    missed: &str,
) -> Result<(), CliError> {
    // The first failure decides the exit code, and other codes would deny that these files may have changed.
    let is_unknown = |error: &ClientError| matches!(error, ClientError::UnknownOutcome { .. });
    failures.sort_by_key(|(_, error)| !is_unknown(error));
    let unknown = failures.partition_point(|(_, error)| is_unknown(error));
    let failed = failures.len();
    let total = total.max(failed);
    let mut first_code = None;
    for (name, error) in failures.into_iter().take(MAX_SHOWN) {
        let error = CliError::of_transfer(error);
        if total == 1 {
            return Err(error);
        }
        first_code.get_or_insert(error.code());
        let name = display::text(&name);
        let message = error.to_string();
        if mentions(&message, &name) {
            session.output.note(&message);
        } else {
            session.output.note(&format!("{name}: {message}"));
        }
    }
    let Some(code) = first_code else {
        return Ok(());
    };
    if failed > MAX_SHOWN {
        let hidden = failed - MAX_SHOWN;
        session.output.note(&format!(
            "{hidden} more failed; the JSON output (-o json) lists all failures"
        ));
    }
    let mut counts = Vec::new();
    if unknown > 0 {
        counts.push(format!("{unknown} of {total} files may or may not have changed"));
    }
    if failed > unknown {
        counts.push(format!("{} of {total} files were not {missed}", failed - unknown));
    }
    Err(CliError::Incomplete {
        summary: counts.join(", and "),
        code,
    })
}

/// Returns true if a message is about this file, and not merely contains its name, as "a" in "not a folder" or in "data".
fn mentions(message: &str, name: &str) -> bool {
    let is_first_word = message
        .strip_prefix(name)
        .is_some_and(|rest| rest.starts_with([' ', ':']));
    is_first_word || message.contains(&format!(" {name}: "))
}
