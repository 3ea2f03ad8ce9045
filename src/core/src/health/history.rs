//! Health of the kept versions, and the room that they take.

use serde::{Deserialize, Serialize};

use super::{Details, Facts, Problem, ProblemKind};
use crate::copies::Condition;
use crate::row::Policies;
use crate::units::ByteSize;

/// The room that history takes. Replicas exchange it, so fields may only be added.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HistoryFacts {
    /// Size of all versions, without their copies.
    pub bytes: ByteSize,
    /// The first prefixes whose own budgets are nearly full, each with the size of its versions.
    pub full_budgets: Vec<(String, ByteSize)>,
    /// The budget that the folders without a quota share is nearly full.
    pub is_shared_budget_full: bool,
    /// That budget is exceeded, so even new files are refused.
    pub is_shared_budget_exceeded: bool,
    /// The folders with the most history, the largest first. They are only searched while room is short.
    pub largest: Vec<(String, ByteSize)>,
}

impl HistoryFacts {
    /// Maximum length of each list.
    pub const MAX_FOLDERS: usize = 5;

    /// Returns what the counters of the policies show.
    pub fn of(policies: &Policies) -> Self {
        let mut facts = Self::default();
        for budget in policies.used_budgets() {
            facts.bytes = facts.bytes.plus(budget.history);
            if budget.prefix == Policies::SHARED_BUDGET {
                facts.is_shared_budget_full = budget.is_nearly_full();
                facts.is_shared_budget_exceeded = budget.used > budget.limit;
            } else if budget.is_nearly_full() && facts.full_budgets.len() < Self::MAX_FOLDERS {
                facts
                    .full_budgets
                    .push((budget.prefix.to_owned(), budget.history));
            }
        }
        facts
    }
}

/// Returns true if some chunks of versions cannot be read.
pub(super) fn has_unreadable_versions(facts: &Facts<'_>) -> bool {
    facts.counts.is_some_and(|counts| {
        let mut conditions = counts.chunks.history_chunks.keys();
        conditions.any(|condition| condition.is_unreadable())
    })
}

/// Returns the problems of versions. `upload_problem` is that of new files.
pub(super) fn problems(facts: &Facts<'_>, upload_problem: Option<&Problem>) -> Vec<Problem> {
    let history = facts.history;
    let mut problems = Vec::new();
    if let Some(counts) = facts.counts {
        for (condition, kind) in [
            (Condition::Lost, ProblemKind::VersionsLost),
            (Condition::Unavailable, ProblemKind::VersionsUnavailable),
        ] {
            let versions = counts.chunks.versions.get(&condition).copied().unwrap_or(0);
            problems.push(Problem {
                kind,
                count: counts.chunks.history_chunks.get(&condition).copied().unwrap_or(0),
                details: Details::Chunks { files: 0, versions },
            });
        }
    }
    problems.push(Problem {
        kind: ProblemKind::HistoryBudgetFull,
        count: history.full_budgets.len() as u64,
        details: Details::Folders(history.full_budgets.clone()),
    });
    let largest = || Details::Folders(history.largest.clone());
    if history.is_shared_budget_full {
        problems.push(Problem::single(ProblemKind::SharedHistoryFull, largest()));
    }
    let lacks_space = upload_problem.is_some_and(|problem| problem.kind.is_lack_of_space());
    if lacks_space && history.bytes > ByteSize::ZERO {
        problems.push(Problem::single(ProblemKind::HistoryTakesSpace, largest()));
    }
    problems
}
