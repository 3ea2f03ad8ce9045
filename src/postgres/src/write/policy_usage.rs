//! Writes policies. Every file below one changes its usage, so writers add their differences instead of replacing the row.

use zephyrfs_core::row::{Policies, PolicyRow};

use super::plan::{Rows, deleted, written};
use crate::error::StoreError;
use crate::load::Loaded;
use crate::row_versions::{Lock, Versioned};
use crate::statement::{Statement, WriteMode};
use crate::tables::policies::{self, AddedHistory, AddedUsage};

pub(super) fn write_policies(
    statement: &mut Statement,
    rows: &Rows<'_, String, PolicyRow>,
    loaded: &Loaded,
) -> Result<(), StoreError> {
    if rows.is_empty() {
        return Ok(());
    }
    let (before, mut after) = (&loaded.view.policies, loaded.view.policies.clone());
    let updated = written(rows, &before.0, WriteMode::Update);
    after
        .0
        .extend(updated.iter().map(|&(prefix, row)| (prefix.clone(), row.clone())));
    let (mut replaced, mut additions) = (Vec::new(), Vec::new());
    let mut history_additions = Vec::new();
    // A file that moves out of an inner quota uses up the outer one, although the row of that stays the same.
    let is_affected = |outer: &str| {
        updated.iter().any(|(prefix, _)| {
            prefix
                .trim_start_matches('/')
                .starts_with(outer.trim_start_matches('/'))
        })
    };
    for ((prefix, old), new) in before.0.iter().zip(after.0.values()) {
        // An inner prefix may have another Unicode form.
        if !(old.ignores_form || is_affected(prefix)) || rows.get(prefix) == Some(&None) {
            continue;
        }
        let added = loaded.added_usage.get(prefix).copied().unwrap_or_default();
        let mut row = new.clone();
        let [was, is] = [before, &after].map(|policies| i128::from(policies.usage(prefix).1.get()));
        if (new.files, new.bytes, is) != (old.files, old.bytes, was) {
            (row.files, row.bytes) = (old.files, old.bytes);

            let quota = new.settings.quota.map(|quota| i128::from(quota.get()));
            // Others may use the same room meanwhile. The rules let only files that exist already exceed a quota.
            let limit = quota
                .filter(|quota| was < is && is <= *quota)
                .map(|quota| added.charged + quota - was);
            let more = AddedUsage {
                files: new.files.wrapping_sub(old.files).cast_signed(),
                bytes: i128::from(new.bytes) - i128::from(old.bytes),
                charged: is - was,
                history: AddedHistory::default(),
            };
            additions.push((prefix.as_str(), more, limit));
        }
        if let Some((more, limit)) = history_addition(prefix, (before, &after), added.history) {
            row.history_bytes = old.history_bytes;
            history_additions.push((prefix.as_str(), more, limit));
        }
        if row != *old {
            added.count(&mut row, -1);
            replaced.push((prefix, row));
        }
    }
    loaded.versions.check(
        statement,
        Versioned::Policies,
        Lock::Exclusive,
        rows.keys()
            .map(String::as_str)
            .chain(additions.iter().map(|(prefix, ..)| *prefix))
            .chain(history_additions.iter().map(|(prefix, ..)| *prefix)),
    )?;
    policies::put(
        statement,
        &written(rows, &before.0, WriteMode::Insert),
        WriteMode::Insert,
    )?;
    let replaced: Vec<_> = replaced.iter().map(|(prefix, row)| (*prefix, row)).collect();
    policies::put(statement, &replaced, WriteMode::Update)?;
    policies::add_usage(statement, &additions)?;
    policies::add_history(statement, &history_additions)?;
    policies::delete(statement, &deleted(rows, &before.0))
}

/// Returns what a write adds to the history of a policy and to the use of its budget, and the limit for that use.
fn history_addition(
    prefix: &str,
    (before, after): (&Policies, &Policies),
    loaded: AddedHistory,
) -> Option<(AddedHistory, Option<i128>)> {
    if !before.counts_history() {
        return None;
    }
    let history = |policies: &Policies| Some(i128::from(policies.0.get(prefix)?.history_bytes));
    let used = |policies: &Policies| {
        policies
            .budget(prefix)
            .map_or(0, |budget| i128::from(budget.used.get()))
    };
    let was = used(before);
    let is = used(after);
    let more = AddedHistory {
        bytes: history(after)? - history(before)?,
        charged: is - was,
    };
    // As with quotas, others may use the same room meanwhile, and what exceeds the limit is exempt from it.
    let limit = after
        .budget(prefix)
        .map(|budget| i128::from(budget.limit.get()))
        .filter(|limit| was < is && is <= *limit)
        .map(|limit| loaded.charged + limit - was);
    (more.bytes != 0 || more.charged != 0).then_some((more, limit))
}
