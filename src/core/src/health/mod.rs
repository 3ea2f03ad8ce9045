//! Decides what "healthy" means: the answers of `coordinator status`, and the conditions that need an operator.
//!
//! The service collects the [`Facts`], and [`diagnose`] judges them. Its results are typed; `text` has their sentences.
//! [`replica_problems`] judges the coordinator's own replicas, which needs neither a leader nor the list of nodes.

mod answer;
mod backups;
mod directory;
mod facts;
mod files;
mod forecast;
mod history;
mod keys;
mod mass_changes;
pub mod messages;
mod nodes;
mod plain;
mod problem;
mod replicas;
#[cfg(test)]
mod tests;
mod text;
mod tickets;
mod uploads;
mod watched;

pub use answer::{Answer, Answers, Caveat, Grade};
pub use backups::{BackupFacts, SurvivingBackup, Unconfirmed};
pub use facts::{Counts, Facts, HealthSettings};
pub use files::{CanRead, Doubt, MayFail};
pub use forecast::{Month, add_space_sample, daily_growth};
pub use history::HistoryFacts;
pub use keys::{KeyFacts, encryption_needs_consent};
pub use mass_changes::{MassChange, Suspects, VersionSurvey, subfolder_of};
pub use nodes::{is_nearly_full, nodes_too_old};
pub use plain::{PlainContent, PlainFacts};
pub use problem::{Details, ExpiringCertificate, Problem, ProblemKind, Severity};
pub use replicas::{ReplicaFacts, ReplicaProblem, replica_problems};
pub use text::describe_links;
pub use text::first_names;
pub(crate) use text::span;
pub use tickets::{condition_by_tickets, nodes_without_tickets};
pub use uploads::{CanStore, Prospect, Space};
pub use watched::WatchFacts;

/// The health of the stored data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Diagnosis {
    /// Conditions that need an operator, the most urgent first. `status`, the status page, metrics and alerts all show this list.
    pub problems: Vec<Problem>,
    /// The answers of `status`.
    pub answers: Answers,
}

/// Returns all problems, and the answers that follow from the same facts.
///
/// The answers come from the leader's counts and from placement, so a fault shows in them even if no problem names its cause.
pub fn diagnose(facts: &Facts<'_>) -> Diagnosis {
    let nodes = nodes::assess(facts);
    let mut files = files::assess(facts, &nodes.doubted);
    if files.can_read == CanRead::Yes && history::has_unreadable_versions(facts) {
        files.can_read = CanRead::OnlyCurrentFiles;
    }
    let uploads = uploads::assess(facts);
    let backup = backups::surviving(facts);

    let mut problems = cluster_problems(facts);
    problems.extend(nodes.problems);
    problems.extend(files::problems(facts));
    problems.extend(history::problems(facts, uploads.problem.as_ref()));
    problems.extend(facts.plain.problems());
    problems.extend(uploads.problem);
    problems.extend(uploads.forecasts);
    problems.extend(facts.watched.problems());
    problems.extend(backups::problems(facts, &backup));
    problems.extend(directory::problems(facts));
    problems.extend(keys::problem(facts.keys));
    problems.retain(|problem| problem.count > 0);
    problems.sort_by_key(|problem| problem.kind);

    let answers = Answers {
        read: Answer {
            caveat: Caveat::on(files.can_read.grade(), facts.nodes),
            finding: files.can_read,
        },
        store: Answer {
            caveat: Caveat::on(uploads.can_store.grade(), facts.nodes),
            finding: uploads.can_store,
        },
        may_fail: files.may_fail,
        room: uploads.room,
        backup,
    };
    Diagnosis { problems, answers }
}

/// Returns the problems that belong to no node or file.
fn cluster_problems(facts: &Facts<'_>) -> Vec<Problem> {
    let mut problems = Vec::new();
    if let Some(reason) = facts.database_problem {
        let details = Details::Database(reason.to_owned());
        problems.push(Problem::single(ProblemKind::DatabaseRefusesWrites, details));
    }
    problems.push(Problem {
        kind: ProblemKind::ReplicaDiskFull,
        count: facts.full_disks.replicas.len() as u64,
        details: Details::Replicas(facts.full_disks.replicas.clone()),
    });
    if facts.cluster.is_some_and(|cluster| cluster.repair.is_paused) {
        problems.push(Problem::single(ProblemKind::RepairPaused, Details::None));
    }
    problems.push(Problem {
        kind: ProblemKind::WidePrefixes,
        count: facts.wide_prefixes.len() as u64,
        details: Details::Prefixes(facts.wide_prefixes.to_vec()),
    });
    if facts.is_ahead_of_clock {
        problems.push(Problem::single(ProblemKind::TimeAhead, Details::None));
    }
    if facts.replicas_differ {
        problems.push(Problem::single(ProblemKind::ReplicasDiffer, Details::None));
    }
    problems.push(Problem::of_chunks(
        ProblemKind::UnknownChunks,
        facts.unknown_chunks,
    ));
    problems
}
