//! Records the changes of a write, for watchers and for the totals.

use zephyrfs_core::changed_rows::{RowKey, keys_to_log};
use zephyrfs_core::encoding::Version;
use zephyrfs_core::engine::TaskKey;
use zephyrfs_core::event::{Change, PreviousFile, Recorder};
use zephyrfs_core::{Mutation, Totals, View};

use super::ProposalMutations;
use crate::tables::events::Delta;
use crate::tables::usage::UsageDelta;

/// Changes of a write, for watchers, for the totals and for the usage of nodes.
pub(crate) struct ChangeRecord {
    pub(crate) changes: Vec<Change>,
    /// As [`NewEvent::keys`](crate::tables::events::NewEvent::keys).
    pub(super) keys: Option<Vec<RowKey>>,
    pub(crate) delta: Delta,
    pub(super) usage: UsageDelta,
}

impl ChangeRecord {
    /// Returns true if the write needs no event.
    pub(super) fn is_empty(&self) -> bool {
        self.changes.is_empty()
            && self.keys.as_ref().is_none_or(Vec::is_empty)
            && self.delta.iter().all(|delta| *delta == 0)
            && self.usage.is_empty()
    }
}

/// Initial value of the counts. It is in the middle of their range, so that they can go down.
const INITIAL_COUNT: u64 = 1 << 62;

/// Compares mutations with the rows that they replace.
pub(super) fn record(decided: &ProposalMutations<'_>, view: &View) -> ChangeRecord {
    let mutations = decided.mutations;
    let mut totals = Totals::from_counts([INITIAL_COUNT; Totals::COUNTS]);
    let mut recorder = Recorder::new(&mut totals);
    let old_task = |key: &TaskKey| view.tasks.get(key);
    for mutation in mutations {
        match mutation {
            Mutation::PutNode(id, row) => {
                let old = view.nodes.get(id).map(AsRef::as_ref);
                recorder.node_changed(id, old, row);
            }
            Mutation::PutFile(id, row) => {
                let old = view.files.get(id).map(|old| PreviousFile {
                    name: &old.name,
                    owner: old.owner.as_ref(),
                    has_same_content: old.has_same_content(row),
                });
                recorder.file_written(id, old, row);
            }
            Mutation::DeleteFile(id) => {
                if view.files.contains_key(id) {
                    recorder.file_deleted(id);
                }
            }
            Mutation::PutChunk(id, row) => recorder.chunk_written(id, view.chunks.get(id), row),
            Mutation::DeleteChunk(id) => {
                if let Some(old) = view.chunks.get(id) {
                    recorder.chunk_deleted(id, old);
                }
            }
            Mutation::PutTask(node, chunk, row) => {
                let old = old_task(&(node.clone(), chunk.clone()));
                recorder.task_changed((node, chunk), old, Some(row));
            }
            Mutation::DeleteTask(node, chunk) => {
                let old = old_task(&(node.clone(), chunk.clone()));
                recorder.task_changed((node, chunk), old, None);
            }
            Mutation::PutBeat(..)
            | Mutation::PutSharer(..)
            | Mutation::DeleteSharer(..)
            | Mutation::PutCluster(_)
            | Mutation::PutPolicy(..)
            | Mutation::DeletePolicy(_)
            | Mutation::PutRelease(..)
            | Mutation::DeleteRelease(..)
            | Mutation::PutRequest(..)
            | Mutation::PutNamed(..)
            | Mutation::DeleteNamed(..)
            | Mutation::DeleteRequest(..) => {}
        }
    }
    let changes = recorder.into_changes();
    let mut delta = [0; Totals::COUNTS];
    for (delta, count) in delta.iter_mut().zip(totals.to_counts()) {
        *delta = count.wrapping_sub(INITIAL_COUNT).cast_signed();
    }
    ChangeRecord {
        changes,
        keys: (decided.version >= Version::CHANGED_ROWS).then(|| keys_to_log(mutations, view)),
        delta,
        usage: UsageDelta::from_mutations(mutations, view),
    }
}
