//! Budgets for history: the room that the versions of a folder may take.

use super::cluster::DEFAULT_RETENTION;
use super::{FileRow, Policies, PolicyRow, PolicySettings};
use crate::id::{FileId, RequestId, Stage};
use crate::rejection::Rejection;
use crate::units::{ByteSize, Millis};

/// The room for the history below a prefix, and its use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistoryBudget<'p> {
    /// Prefix of the policy, or [`Policies::SHARED_BUDGET`].
    pub prefix: &'p str,
    /// Size of the versions.
    pub history: ByteSize,
    /// Size of the versions, and of the current files if they have a quota.
    pub used: ByteSize,
    /// Maximum of `used`.
    pub limit: ByteSize,
    has_quota: bool,
}

/// Bytes that a write adds below one budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Growth {
    /// Of current files and versions together.
    pub(crate) total: ByteSize,
    /// Of versions.
    pub(crate) history: ByteSize,
}

impl HistoryBudget<'_> {
    /// Returns true if versions fill the budget so far that writes may soon be refused.
    pub fn is_nearly_full(&self) -> bool {
        self.history > ByteSize::ZERO && self.used.get() > self.limit.get() / 10 * 9
    }
}

impl PolicySettings {
    /// Returns the room for versions besides the quota; `None` if they count for the budget of a shorter prefix.
    pub fn own_budget(&self) -> Option<ByteSize> {
        self.history_budget.or(self.quota)
    }
}

impl Policies {
    /// Key of the row that counts all history outside of the policies' budgets. It covers no file, because ids contain no
    /// control characters. The leader creates it, and history is counted from then on.
    pub const SHARED_BUDGET: &str = "\u{1}";

    /// Returns true if versions are measured and counted.
    pub fn counts_history(&self) -> bool {
        self.0.contains_key(Self::SHARED_BUDGET)
    }

    /// Returns the rows that count the history of an id: the longest prefix first, and the one with its budget last.
    fn counting_rows(&self, id: &str) -> Vec<(&String, &PolicyRow)> {
        let Some(shared) = self.0.get_key_value(Self::SHARED_BUDGET) else {
            return Vec::new();
        };
        let mut rows = Vec::new();
        for (prefix, row) in self.above(id).chain([shared]) {
            rows.push((prefix, row));
            if row.settings.own_budget().is_some() {
                break;
            }
        }
        rows
    }

    /// Returns the value of [`AppliedPolicies::history_in`](super::AppliedPolicies::history_in) for a file in any stage.
    pub(super) fn history_counters(&self, file: &FileId) -> Vec<RequestId> {
        if file.stage() != Stage::Deleted {
            return Vec::new();
        }
        let rows = self.counting_rows(file.parts().0);
        rows.into_iter().map(|(_, row)| row.id).collect()
    }

    /// Returns the prefix of the budget of a file in any stage.
    pub fn budget_prefix(&self, file: &FileId) -> Option<&str> {
        let (prefix, _) = self.counting_rows(file.parts().0).pop()?;
        Some(prefix)
    }

    /// Returns true if a file will count as history for as long as a version, so that their common chunks need not count yet.
    ///
    /// Commands load only the policies of their own files and budgets, and not the configured retention.
    pub(crate) fn counts_later(&self, file: &FileId, version: &FileId, is_loaded: bool) -> bool {
        let is_known = is_loaded || self.budget_prefix(file) == self.budget_prefix(version);
        let retention = |id: &FileId| self.keep_deleted(id, DEFAULT_RETENTION);
        is_known && retention(file) >= retention(version)
    }

    /// Returns the budget of the policy with exactly this prefix.
    pub fn budget(&self, prefix: &str) -> Option<HistoryBudget<'_>> {
        let (prefix, row) = self.0.get_key_value(prefix)?;
        let room = row.settings.own_budget()?;
        let history = ByteSize::new(row.history_bytes);
        let quota = row.settings.quota;
        let files = quota.map_or(ByteSize::ZERO, |_| self.usage(prefix).1);
        Some(HistoryBudget {
            prefix,
            history,
            used: history.plus(files),
            limit: room.plus(quota.unwrap_or(ByteSize::ZERO)),
            has_quota: quota.is_some(),
        })
    }

    /// Returns the budgets that have versions. Each version counts for one of them.
    pub fn used_budgets(&self) -> impl Iterator<Item = HistoryBudget<'_>> {
        let used = self.0.iter().filter(|(_, row)| row.history_bytes > 0);
        used.filter_map(|(prefix, _)| self.budget(prefix))
    }

    /// Checks that the budget of a file has room for a write.
    pub(crate) fn check_budget(&self, file: &FileId, growth: Growth) -> Result<(), Rejection> {
        let keeps_versions = self.keep_deleted(file, Millis::new(1)).get() > 0;
        if growth.total == ByteSize::ZERO || !keeps_versions {
            return Ok(());
        }
        let Some(budget) = self.budget_prefix(file).and_then(|prefix| self.budget(prefix)) else {
            return Ok(());
        };
        // Without a quota, a new file adds nothing. It still needs a budget that is not exceeded, because deleting it is never refused.
        let added = if budget.has_quota {
            growth.total
        } else {
            growth.history
        };
        if budget.used.plus(added) <= budget.limit {
            return Ok(());
        }
        let files = budget.used.minus(budget.history);
        Err(Rejection::HistoryFull {
            prefix: (budget.prefix != Self::SHARED_BUDGET).then(|| budget.prefix.to_owned()),
            history: budget.history,
            room: budget.limit.minus(files),
            growth: added,
        })
    }

    /// Adds a version to the history of the policies that it names, or subtracts it.
    pub(crate) fn count_history(&mut self, version: &FileRow, sign: i64) {
        let Some(bytes) = version.provenance.history_bytes else {
            return;
        };
        let rows = self.0.values_mut();
        for row in rows.filter(|row| version.policies.history_in.contains(&row.id)) {
            row.history_bytes = row.history_bytes.wrapping_add_signed(bytes.to_wire() * sign);
        }
    }
}
