//! One form for the problems of the data and those of the replicas.

use std::collections::BTreeSet;

use super::relations;
use super::text::one_line;
use crate::health::{Details, MassChange, Problem, ProblemKind, ReplicaProblem, Severity};
use crate::row::{Incident, News, Phase};
use crate::units::Timestamp;

/// A problem with its words, and the subjects that are followed one by one.
#[derive(Debug, Clone)]
pub struct Finding {
    pub(super) kind: &'static str,
    pub(super) severity: Severity,
    pub(super) title: String,
    summary: String,
    advice: String,
    /// A problem without subjects has the empty one.
    pub(super) subjects: BTreeSet<String>,
}

impl Finding {
    /// Returns the finding for a receiver, which need not be told that it fails itself.
    #[must_use]
    pub fn for_receiver(mut self, id: &str) -> Self {
        if self.kind == ProblemKind::ReceiversFailing.as_str() {
            self.subjects.remove(id);
        }
        self
    }

    /// Returns false for the notices that end without an operator.
    pub(super) fn is_sent(&self) -> bool {
        self.severity < Severity::Notice || relations::is_event(self.kind)
    }

    pub(super) fn includes(&self, incident: &Incident) -> bool {
        !incident.is_over && incident.kind == self.kind && self.subjects.contains(&incident.subject)
    }

    pub(super) fn news(&self, phase: Phase, at: Timestamp) -> News {
        News {
            at,
            phase,
            kind: self.kind.to_owned(),
            // An event is a notice in `status`, because no one can end it. It still needs a look.
            severity: self.severity.min(Severity::Warning),
            title: one_line(&self.title),
            summary: one_line(&self.summary),
            advice: one_line(&self.advice),
        }
    }
}

impl From<&Problem> for Finding {
    fn from(problem: &Problem) -> Self {
        Self {
            kind: problem.kind.as_str(),
            severity: problem.kind.severity(),
            title: problem.kind.title().to_owned(),
            summary: problem.summary(),
            advice: problem.kind.advice().to_owned(),
            subjects: subjects_of(problem),
        }
    }
}

impl From<&ReplicaProblem> for Finding {
    fn from(problem: &ReplicaProblem) -> Self {
        let (title, subjects) = match problem {
            ReplicaProblem::Silent { names, .. } => {
                let names = names.iter().cloned().collect();
                ("Replicas do not respond".to_owned(), names)
            }
            _ => (problem.summary(), [String::new()].into()),
        };
        Self {
            kind: problem.kind(),
            severity: problem.severity(),
            title,
            summary: problem.summary(),
            advice: problem.advice(),
            subjects,
        }
    }
}

fn subjects_of(problem: &Problem) -> BTreeSet<String> {
    // These name the nodes of a common cause, and the list changes while the cause stays.
    let is_of_network = matches!(
        problem.kind,
        ProblemKind::RepairStopped
            | ProblemKind::BackupsFailing
            | ProblemKind::UploadsFailDuringSleep
            | ProblemKind::TrafficRunsOut
    );
    match &problem.details {
        Details::Nodes(nodes) if !is_of_network => nodes.iter().map(ToString::to_string).collect(),
        Details::Replicas(names) => names.iter().cloned().collect(),
        Details::Mirrors(mirrors) => mirrors.iter().map(|mirror| mirror.folder.clone()).collect(),
        Details::MassChanges(changes) => {
            // Another moment is another change, and the command of the last message may no longer undo it.
            let subject = |change: &MassChange| format!("{} {}", change.folder, change.moment());
            changes.iter().map(subject).collect()
        }
        Details::Receivers(receivers) => receivers.iter().map(|(id, _)| id.clone()).collect(),
        Details::Folders(folders) if problem.kind == ProblemKind::HistoryBudgetFull => {
            folders.iter().map(|(folder, _)| folder.clone()).collect()
        }
        _ => [String::new()].into(),
    }
}
