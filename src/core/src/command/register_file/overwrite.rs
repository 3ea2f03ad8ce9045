//! Replaces the content of a chunk id without losing the old content.
//!
//! Nodes keep chunks by id, so a copy of the new content destroys the old one on the same node. The client may never upload
//! the new content. So the new copies go to other nodes if possible, and the old ones stay in the row
//! [`ChunkId::previous`](crate::id::ChunkId::previous) until the new version of the file is stored.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use super::{ChunkPlan, MAX_REPLICAS_PER_CHUNK, RegisterFile, conflict, replicas};
use crate::command::PAGE;
use crate::command::copies::{NewTask, delete_copies};
use crate::context::Context;
use crate::effects::Mutation;
use crate::id::{ChunkId, NodeId};
use crate::rejection::Rejection;
use crate::row::{ChunkCopy, ChunkRow, CopyState, FileChunk, FileRow};
use crate::view::View;

impl RegisterFile {
    /// Returns the row of a chunk with new content. If the old content has to be released later, adds it to `released`.
    pub(super) fn overwrite(
        &self,
        plan: &ChunkPlan,
        old: &ChunkRow,
        (view, context): (&View, &Context),
        deletion: &NewTask<'_>,
        released: &mut Vec<FileChunk>,
        mutations: &mut Vec<Mutation>,
    ) -> Result<ChunkRow, Rejection> {
        // No other file may reference the old content.
        let is_exclusive =
            !old.is_referenced() || (old.home.as_ref() == Some(&self.file) && old.sharers == 0);
        if !is_exclusive {
            return Err(conflict(plan, old));
        }
        if old.replicas.len() > MAX_REPLICAS_PER_CHUNK {
            let chunk = plan.id.clone();
            return Err(Rejection::ChunkBeingDeleted { chunk });
        }
        if !self.overwrites {
            // The previous content was not loaded, because the proposer did not know that the content changes.
            let chunk = plan.id.clone();
            return Err(Rejection::PlacementStale { chunk });
        }
        let previous_id = plan.id.previous();
        let earlier = view.chunks.get(&previous_id);
        let restored = earlier.filter(|earlier| context.has_content(earlier, &plan.hash, plan.size));
        let mut row = match restored {
            Some(earlier) => ChunkRow {
                created_at: earlier.created_at,
                ..self.new_chunk(plan, context)
            },
            None => self.new_chunk(plan, context),
        };
        row.replicas = merged(deleting(old), restored.into_iter().flat_map(live));
        confirm_deletions(&plan.id, old, deletion, mutations);
        let earlier_to_keep =
            earlier.filter(|earlier| restored.is_none() && self.needs_earlier(earlier, old, view));
        if let Some(earlier) = earlier_to_keep {
            replicas::assign(self, plan, &mut row, Some(earlier), (view, context), mutations)?;
            let old = without_copies_of(&plan.id, old, earlier, mutations);
            delete_old_copies(&plan.id, &old, &mut row, deletion, mutations);
            return Ok(row);
        }
        let mut previous = old_content(old, earlier, context);
        if let Some(earlier) = earlier {
            confirm_deletions(&previous_id, earlier, deletion, mutations);
        }
        replicas::assign(self, plan, &mut row, Some(&previous), (view, context), mutations)?;
        cancel_copying(&plan.id, old, mutations);
        if let Some(earlier) = earlier {
            if restored.is_some() {
                cancel_copying(&previous_id, earlier, mutations);
            } else {
                // Only one earlier content is kept.
                let has_newer = |node: &NodeId| row.copy_on(node).is_some();
                delete_earlier_copies(
                    &previous_id,
                    earlier,
                    &mut previous,
                    has_newer,
                    deletion,
                    mutations,
                );
            }
        }
        if previous.replicas.is_empty() {
            mutations.extend(earlier.map(|_| Mutation::DeleteChunk(previous_id)));
            return Ok(row);
        }
        if previous.is_referenced() {
            released.push(FileChunk {
                id: previous_id.clone(),
                index: previous.index,
            });
        }
        mutations.push(Mutation::PutChunk(previous_id, previous));
        Ok(row)
    }

    /// Returns true if the content before `old` has to be kept: a client stored it, but never all of the file that `old` is
    /// part of.
    fn needs_earlier(&self, earlier: &ChunkRow, old: &ChunkRow, view: &View) -> bool {
        let has_copies = earlier.stored_strength() > 0;
        let is_complete = view
            .files
            .get(&self.file)
            .is_some_and(|file| old.home.as_ref() == Some(&self.file) && self.was_stored(file, view));
        earlier.is_referenced() && has_copies && !is_complete
    }

    /// Returns true if nodes confirmed every chunk of a file, so a client was told that it is stored. Copies in doubt count: they
    /// must not be given up for older ones. Chunks after the first page are only checked if the command names them.
    fn was_stored(&self, file: &FileRow, view: &View) -> bool {
        let is_stored = |row: &ChunkRow| row.stored_strength() > 0;
        let named = LazyCell::new(|| self.chunks.iter().map(|plan| &plan.id).collect::<BTreeSet<_>>());
        file.chunks.iter().enumerate().all(|(position, chunk)| {
            view.chunks.get(&chunk.id).is_some_and(is_stored)
                || position >= PAGE && !named.contains(&chunk.id)
        })
    }
}

/// Returns the row that keeps the old content. A file references it until the new version is stored, unless no node ever
/// confirmed a copy. Deletions of earlier content remain in the row, because their tasks belong to its id.
fn old_content(old: &ChunkRow, earlier: Option<&ChunkRow>, context: &Context) -> ChunkRow {
    let was_stored = old.stored_strength() > 0;
    let home = old.home.clone().filter(|_| was_stored);
    ChunkRow {
        sharers: 0,
        unreferenced_since: match home {
            Some(_) => None,
            None => Some(old.unreferenced_since.unwrap_or(context.now)),
        },
        home,
        replicas: merged(earlier.into_iter().flat_map(deleting), live(old)),
        ..old.clone()
    }
}

/// Returns the row without the nodes that have `earlier` content of the same chunk. To delete their copy would delete that.
fn without_copies_of(
    id: &ChunkId,
    row: &ChunkRow,
    earlier: &ChunkRow,
    mutations: &mut Vec<Mutation>,
) -> ChunkRow {
    let mut rest = row.clone();
    rest.replicas.retain(|replica| {
        let is_kept = replica.state == CopyState::Deleting || earlier.copy_on(&replica.node).is_none();
        if !is_kept && replica.state.is_expected() {
            mutations.push(Mutation::DeleteTask(replica.node.clone(), id.clone()));
        }
        is_kept
    });
    rest
}

/// Makes sure that pending deletions are not cancelled: the row now has other content than the copies.
fn confirm_deletions(id: &ChunkId, row: &ChunkRow, deletion: &NewTask<'_>, mutations: &mut Vec<Mutation>) {
    mutations.extend(deleting(row).map(|replica| deletion.deletion(&replica.node, id, row.size)));
}

/// Deletes the tasks to copy a content that is no longer current.
fn cancel_copying(id: &ChunkId, row: &ChunkRow, mutations: &mut Vec<Mutation>) {
    let assigned = row.replicas.iter().filter(|replica| replica.state.is_expected());
    mutations.extend(assigned.map(|replica| Mutation::DeleteTask(replica.node.clone(), id.clone())));
}

/// Deletes the copies of `earlier` content, whose row now keeps `newer` content. A node that has or gets newer content
/// overwrites its copy.
fn delete_earlier_copies(
    id: &ChunkId,
    earlier: &ChunkRow,
    newer: &mut ChunkRow,
    has_newer: impl Fn(&NodeId) -> bool,
    deletion: &NewTask<'_>,
    mutations: &mut Vec<Mutation>,
) {
    let mut nodes = BTreeSet::new();
    for replica in live(earlier) {
        if newer.copy_on(&replica.node).is_none() && !has_newer(&replica.node) {
            newer.replicas.push(replica.clone());
            nodes.insert(&replica.node);
        } else if replica.state.is_expected() {
            mutations.push(Mutation::DeleteTask(replica.node.clone(), id.clone()));
        }
    }
    delete_copies(id, newer, |node| nodes.contains(node), deletion, mutations);
}

/// Returns the copies that are not being deleted.
fn live(row: &ChunkRow) -> impl Iterator<Item = &ChunkCopy> {
    row.replicas
        .iter()
        .filter(|replica| replica.state != CopyState::Deleting)
}

/// Returns the copies that are being deleted.
fn deleting(row: &ChunkRow) -> impl Iterator<Item = &ChunkCopy> {
    row.replicas
        .iter()
        .filter(|replica| replica.state == CopyState::Deleting)
}

/// Returns the first copies, and those of the others that are on further nodes.
fn merged<'a>(
    first: impl Iterator<Item = &'a ChunkCopy>,
    others: impl Iterator<Item = &'a ChunkCopy>,
) -> Vec<ChunkCopy> {
    let mut all: Vec<ChunkCopy> = first.cloned().collect();
    for replica in others {
        if all.iter().all(|known| known.node != replica.node) {
            let state = match replica.state {
                // Its task belongs to the id that the content leaves, and is cancelled.
                CopyState::Fetching => CopyState::Assigned,
                state => state,
            };
            let mut copy = ChunkCopy {
                form: replica.form.without_task(),
                ..replica.clone()
            };
            copy.set_state(state);
            all.push(copy);
        }
    }
    all
}

/// Creates tasks to delete copies of the old content, also on unregistered nodes: if they register again, their copy must
/// not count as the new content. A node that was chosen for the new content overwrites its copy,
/// so its old task is deleted.
pub(super) fn delete_old_copies(
    id: &ChunkId,
    old: &ChunkRow,
    row: &mut ChunkRow,
    new_task: &NewTask<'_>,
    mutations: &mut Vec<Mutation>,
) {
    let mut outdated = Vec::new();
    for replica in &old.replicas {
        match (replica.state, row.copy_on(&replica.node)) {
            (CopyState::Deleting, _) => {}
            (_, None) => outdated.push(ChunkCopy::clone(replica)),
            (CopyState::Assigned | CopyState::Fetching, Some(_)) => {
                mutations.push(Mutation::DeleteTask(replica.node.clone(), id.clone()));
            }
            (CopyState::Stored | CopyState::Missing, Some(_)) => {}
        }
    }
    let outdated_nodes: Vec<_> = outdated.iter().map(|replica| replica.node.clone()).collect();
    row.replicas.append(&mut outdated);
    let is_outdated = |node: &NodeId| outdated_nodes.contains(node);
    delete_copies(id, row, is_outdated, new_task, mutations);
}
