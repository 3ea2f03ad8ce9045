//! Measures versions, and checks writes against the budgets for history.

use std::collections::BTreeSet;

use super::RegisterFile;
use crate::id::{ChunkId, FileId, Stage};
use crate::rejection::Rejection;
use crate::row::{Fate, FileRow, Growth, Policies, content_size};
use crate::units::ByteSize;
use crate::view::View;

/// Records the bytes with which a changed version counts as history.
pub(super) fn measure(id: &FileId, before: &View, after: &mut View) {
    if id.stage() != Stage::Deleted || !after.policies.counts_history() {
        return;
    }
    let Some(row) = after.files.get(id) else {
        return;
    };
    let is_restored = |row: &FileRow| row.provenance.fate == Fate::Restored;
    let bytes = match before.files.get(id) {
        None => released_bytes(id, row, after),
        // The current file has its chunks again.
        Some(old) if is_restored(row) && !is_restored(old) => ByteSize::ZERO,
        Some(_) if row.provenance.history_bytes.is_some() => return,
        // It is older than the counters. Each chunk has one home, which is a version only if no current file needs it.
        Some(_) => bytes_of(row, after, |_, home| home == Some(id)),
    };
    if let Some(row) = after.files.get_mut(id) {
        row.provenance.history_bytes = Some(bytes);
    }
}

/// Returns the size of the chunks of a new version that no current file has, or only one that keeps its versions for less time.
fn released_bytes(id: &FileId, version: &FileRow, view: &View) -> ByteSize {
    let name = id.public();
    // The home of a moved file's chunks may be an unrelated file with equal content.
    let new_name = version.provenance.moved_to.iter();
    let new_name = new_name.filter(|file| view.policies.counts_later(file, id, true));
    let successors = new_name.chain([&name]).filter_map(|file| view.files.get(file));
    let continued: BTreeSet<&ChunkId> = successors
        .flat_map(|row| row.chunks.iter())
        .map(|chunk| &chunk.id)
        .collect();
    bytes_of(version, view, |chunk, home| {
        // A registration releases the chunks of its predecessor later, so the file itself may still be their home.
        let other = home.filter(|home| home.is_current() && **home != name);
        let is_in_other_file = other.is_some_and(|other| {
            view.policies
                .counts_later(other, id, view.files.contains_key(other))
        });
        !is_in_other_file && !continued.contains(chunk)
    })
}

/// Returns the size of the content in some chunks of a file. `counts` gets the id and the home of each.
fn bytes_of(row: &FileRow, view: &View, counts: impl Fn(&ChunkId, Option<&FileId>) -> bool) -> ByteSize {
    row.distinct_chunks()
        .filter_map(|chunk| view.chunks.get_key_value(&chunk.id))
        .filter(|(id, chunk)| counts(id, chunk.home.as_ref()))
        .map(|(id, chunk)| content_size(row.hash.as_str(), row.size_of(id, chunk)))
        .fold(ByteSize::ZERO, ByteSize::plus)
}

/// Checks the budget of each current file that a decision has given new content. The versions must be measured.
pub(super) fn check_writes(changed: &[FileId], before: &View, after: &View) -> Result<(), Rejection> {
    let policies = &before.policies;
    let has_new_content = |id: &&FileId| {
        let old = before.files.get(*id);
        let is_new = |new: &FileRow| old.is_none_or(|old| !old.has_same_content(new));
        id.is_current() && after.files.get(*id).is_some_and(is_new)
    };
    for written in changed.iter().filter(has_new_content) {
        let budget = policies.budget_prefix(written);
        let size_in = |view: &View, stage: Stage| {
            changed
                .iter()
                .filter(|id| id.stage() == stage && policies.budget_prefix(id) == budget)
                .filter_map(|id| view.files.get(id))
                .map(FileRow::history_size)
                .fold(ByteSize::ZERO, ByteSize::plus)
        };
        let history = size_in(after, Stage::Deleted).minus(size_in(before, Stage::Deleted));
        let total = size_in(after, Stage::Current)
            .plus(history)
            .minus(size_in(before, Stage::Current));
        policies.check_budget(written, Growth { total, history })?;
    }
    Ok(())
}

/// Returns true if the shared budget may refuse a registration that keeps no version and concerns no policy.
///
/// The files of storage nodes are exempt, because their versions end soon.
pub(super) fn may_refuse(registration: &RegisterFile, view: &View) -> bool {
    let shared = view.policies.budget(Policies::SHARED_BUDGET);
    registration.owner.is_none() && shared.is_some_and(|budget| budget.used > budget.limit)
}

/// Checks an upload before its chunks are sent, because those of a refused commit would take room too.
pub(super) fn check_upload(upload: &RegisterFile, view: &View) -> Result<(), Rejection> {
    if !view.policies.counts_history() {
        return Ok(());
    }
    let file = upload.file.public();
    let current = view.files.get(&file);
    let listed = current.map_or(&[][..], |row| &row.chunks);
    let known: BTreeSet<&ChunkId> = listed.iter().map(|chunk| &chunk.id).collect();
    let mut shared = ByteSize::ZERO;
    let mut added = ByteSize::ZERO;
    for chunk in &upload.chunks {
        let size = content_size(upload.hash.as_str(), chunk.size);
        if known.contains(&chunk.id) {
            shared = shared.plus(size);
        } else {
            added = added.plus(size);
        }
    }
    let replaced = current.map_or(ByteSize::ZERO, |row| row.size.minus(shared));
    let growth = if view.policies.keep_deleted(&file, upload.keep_for).get() > 0 {
        // The upload may be one part of a file, whose other parts keep the rest of the current chunks.
        Growth {
            total: added,
            history: replaced.min(added),
        }
    } else {
        Growth {
            total: added.minus(replaced),
            history: ByteSize::ZERO,
        }
    };
    view.policies.check_budget(&file, growth)
}

#[cfg(test)]
mod tests;
