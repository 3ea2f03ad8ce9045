//! Decides the commands of a batch in turn. Each one sees what those before it have changed.

use zephyrfs_core::id::FileId;
use zephyrfs_core::{Context, Effects, Envelope, ReadSet, Rejection, View, decide};

use super::claims::{Claim, RowKey};
use super::queued_command::QueuedCommand;
use crate::load::{apply, view_for};

pub(super) enum Decision {
    Made(Result<Effects, Rejection>),
    /// A file has more chunks than a batch loads.
    TooLarge,
    /// The command needs these rows. Another batch has some of them, or they have to be loaded again.
    Later(Vec<RowKey>),
}

/// Returns the rows that a command is known to use before anything is loaded.
pub(super) fn named_rows(reads: &ReadSet) -> Vec<RowKey> {
    let files = reads
        .files
        .iter()
        .chain(reads.file_chunks.iter().map(|(file, _)| file));
    let chunks = reads
        .chunks
        .iter()
        .filter(|id| !id.is_previous())
        .map(|id| id.as_str());
    files
        .map(FileId::as_str)
        .chain(chunks)
        .chain(reads.requests.iter().map(String::as_str))
        .map(RowKey::of)
        .collect()
}

/// Also removes the files and chunks that no decision has used from `loaded`, because the write would lock them.
pub(super) fn decide_all(
    batch: &[QueuedCommand],
    loaded: &mut View,
    context: &Context,
    claim: &mut Claim,
) -> Vec<Decision> {
    let (mut current, mut used) = (loaded.clone(), View::default());
    let decide_next = |QueuedCommand { proposal, reads, .. }: &QueuedCommand| {
        let view = view_for(&current, reads);
        let is_cut = |(file, limit): &(FileId, usize)| {
            view.files.get(file).is_some_and(|row| row.chunks.len() > *limit)
        };
        if reads.file_chunks.iter().any(is_cut) {
            return Decision::TooLarge;
        }
        let mut rows = named_rows(reads);
        rows.extend(view.chunks.keys().map(|id| RowKey::of(id.as_str())));
        if !has_first_sharers(reads, &view, &current, loaded) || !claim.try_add(&rows) {
            return Decision::Later(rows);
        }
        let envelope = Envelope {
            proposed_at: context.now,
            proposal: proposal.clone(),
        };
        let decision = decide(&envelope, &view, context);
        if let Ok(effects) = &decision {
            apply(&mut current, &effects.mutations);
        }
        used.files.extend(view.files);
        used.chunks.extend(view.chunks);
        Decision::Made(decision)
    };
    let decisions = batch.iter().map(decide_next).collect();
    loaded.files.retain(|id, _| used.files.contains_key(id));
    loaded.chunks.retain(|id, _| used.chunks.contains_key(id));
    decisions
}

/// Returns false if an earlier command has removed the first sharer of a chunk, and the next one may not be loaded.
fn has_first_sharers(reads: &ReadSet, view: &View, current: &View, loaded: &View) -> bool {
    reads.sharers.is_none()
        || view.chunks.iter().all(|(id, row)| {
            let Some((stored, _)) = loaded.first_sharer(id) else {
                return true;
            };
            let known = current
                .sharers
                .range((id.clone(), FileId::from(""))..)
                .take_while(|((chunk, _), _)| chunk == id);
            current.first_sharer(id).is_some_and(|(first, _)| first <= stored)
                || known.count() == row.sharers as usize
        })
}
