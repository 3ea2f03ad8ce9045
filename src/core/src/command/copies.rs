//! Helpers for commands that change copies of chunks and their tasks.

use std::collections::BTreeSet;

use super::PAGE;
use crate::context::Context;
use crate::copies::drains_verifiable_copy;
use crate::effects::Mutation;
use crate::id::{ChunkId, NodeId, RequestId, TaskId};
use crate::row::{
    ChunkCopy, ChunkRow, CopyState, DiskEvidence, FileRow, NodeRow, TaskKind, TaskReason, TaskRow,
};
use crate::units::{ByteSize, Millis};
use crate::view::View;

/// States of copies that count towards the target.
pub(super) const COUNTED_STATES: [CopyState; 3] =
    [CopyState::Assigned, CopyState::Fetching, CopyState::Stored];

/// Returns true if clients can read chunks from the node.
pub(super) fn is_readable(id: &NodeId, view: &View) -> bool {
    view.nodes.get(id).is_some_and(|node| node.serves_reads())
}

/// Returns true if the node was unregistered or is unknown. Its copies do not count.
pub(super) fn is_unregistered(id: &NodeId, view: &View) -> bool {
    view.nodes.get(id).is_none_or(|node| node.is_removed())
}

/// Returns the strength of the copies in one of these states on nodes that match `filter`.
pub(super) fn strength_in(
    chunk: &ChunkRow,
    states: &[CopyState],
    view: &View,
    filter: impl Fn(&NodeRow) -> bool,
) -> usize {
    chunk.strength(|copy| {
        states.contains(&copy.state) && view.nodes.get(&copy.node).is_some_and(|node| filter(node))
    })
}

/// Returns true if a node may have a chunk although no current confirmation says so: it confirms nothing or may run under a new id,
/// or it has not listed its disks since the state was imported or restored.
pub(super) fn may_exist_unconfirmed(row: &ChunkRow, view: &View, context: &Context) -> bool {
    let may_exist = |replica: &&ChunkCopy| match replica.state {
        CopyState::Assigned | CopyState::Stored => true,
        // The task may only ask for a confirmation.
        CopyState::Fetching => !row.was_stored(),
        CopyState::Missing | CopyState::Deleting => false,
    };
    let mut nodes = row
        .replicas
        .iter()
        .filter(may_exist)
        .filter_map(|replica| view.nodes.get(&replica.node));
    context.protects_unconfirmed_copies()
        && nodes.any(|node| !node.kind().keeps_its_id() || node.disk.evidence == DiskEvidence::Restored)
}

/// Makes room for one more copy. Returns false if `limit` copies are on registered nodes. Copies on unregistered nodes
/// do not count and are removed if necessary, except the last stored one, since its node may come back; the chunk may
/// exceed the limit then. `on_removed` is called with the node of each removed copy.
pub(super) fn make_room(
    row: &mut ChunkRow,
    limit: u32,
    view: &View,
    mut on_removed: impl FnMut(NodeId),
) -> bool {
    let limit = limit as usize;
    let takes_room = |copy: &&ChunkCopy| copy.state.counts() && !is_unregistered(&copy.node, view);
    if row.replicas.iter().filter(takes_room).count() >= limit {
        return false;
    }
    while row.copies() >= limit {
        let is_dispensable = |node: &NodeId| {
            row.strength(|other| {
                other.state == CopyState::Stored
                    && other.node != *node
                    && view.nodes.contains_key(&other.node)
            }) > 0
        };
        let is_removable = |replica: &ChunkCopy| match replica.state {
            CopyState::Assigned | CopyState::Fetching => is_unregistered(&replica.node, view),
            CopyState::Stored => is_unregistered(&replica.node, view) && is_dispensable(&replica.node),
            CopyState::Deleting | CopyState::Missing => false,
        };
        let Some(removable) = row.replicas.iter().position(is_removable) else {
            break;
        };
        on_removed(row.replicas.remove(removable).node);
    }
    true
}

/// Returns the strength of the copies that count towards the target: stored ones on nodes that are available or expected
/// back, and assigned ones on nodes that accept them. A copy on the node `except` does not count.
pub(super) fn strength_towards_target(
    row: &ChunkRow,
    view: &View,
    except: Option<&NodeId>,
    context: &Context,
) -> usize {
    let counts = counts_towards_target(row, view, context);
    row.planned_strength(|copy| counts(copy) && except != Some(&copy.node))
}

/// Returns the test for such a copy.
pub(super) fn counts_towards_target<'v>(
    row: &ChunkRow,
    view: &'v View,
    context: &Context,
) -> impl Fn(&ChunkCopy) -> bool + use<'v> {
    let only_http = context.tracks_copies() && drains_verifiable_copy(row, view);
    move |replica: &ChunkCopy| {
        let node = view
            .nodes
            .get(&replica.node)
            .filter(|node| !only_http || node.kind().can_be_verified());
        node.is_some_and(|node| match replica.state {
            CopyState::Stored => node.keeps_copies(),
            CopyState::Assigned | CopyState::Fetching => node.accepts_copies() && !node.is_unreachable(),
            CopyState::Deleting | CopyState::Missing => false,
        })
    }
}

/// Returns the strength of the copies that justify the deletion of others. A copy on the node `except` does not count.
pub(super) fn proven_strength(
    row: &ChunkRow,
    except: Option<&NodeId>,
    view: &View,
    context: &Context,
) -> usize {
    row.strength(|copy| {
        let node = view.nodes.get(&copy.node).filter(|_| except != Some(&copy.node));
        copy.state == CopyState::Stored && node.is_some_and(|node| is_proven_on(node, row, context))
    })
}

/// Returns true if a stored copy on the node justifies the deletion of others.
fn is_proven_on(node: &NodeRow, row: &ChunkRow, context: &Context) -> bool {
    if context.requires_proof() {
        node.proves_copy(row.created_at)
    } else {
        node.has_available_copies()
    }
}

/// Returns true if a stored copy on the node can be read, and is not in doubt.
pub(super) fn is_confirmed_on(node: &NodeRow, row: &ChunkRow) -> bool {
    node.serves_reads()
        && !node.disk.has_lost_copy(row.created_at)
        && !node.disk.has_restored_copy(row.created_at)
}

/// Returns true if an upload must not rely on the node. Its operator may have been told that it is empty before the chunk arrived.
pub(super) fn is_leaving(node: &NodeRow, context: &Context) -> bool {
    context.uploads_avoid_drains() && node.drain().is_some()
}

/// Returns true if every chunk of a file is certainly stored. Chunks after the first page are only checked if they are
/// loaded.
pub(super) fn is_stored(file: &FileRow, view: &View, context: &Context) -> bool {
    file.chunks.iter().enumerate().all(|(position, chunk)| {
        let row = view.chunks.get(&chunk.id);
        row.map_or(position >= PAGE, |row| {
            proven_strength(row, None, view, context) > 0
        })
    })
}

/// Returns true if the node has, or may get, other content of the same chunk.
pub(super) fn has_counterpart(chunk: &ChunkId, node: &NodeId, view: &View) -> bool {
    view.chunks
        .get(&chunk.counterpart())
        .is_some_and(|row| row.copy_on(node).is_some())
}

/// Creates tasks to delete the copies on all nodes that match `filter`. Copies that are already being deleted stay as
/// they are.
pub(super) fn delete_copies(
    id: &ChunkId,
    row: &mut ChunkRow,
    filter: impl Fn(&NodeId) -> bool,
    new_task: &NewTask<'_>,
    mutations: &mut Vec<Mutation>,
) {
    let size = row.size;
    for replica in &mut row.replicas {
        if replica.state != CopyState::Deleting && filter(&replica.node) {
            replica.set_state(CopyState::Deleting);
            mutations.push(new_task.deletion(&replica.node, id, size));
        }
    }
}

/// Common properties of the tasks that a command creates.
pub(super) struct NewTask<'a> {
    pub(super) request: RequestId,
    pub(super) reason: TaskReason,
    pub(super) time: Millis,
    pub(super) context: &'a Context,
}

impl NewTask<'_> {
    /// Creates a task to delete a copy.
    pub(super) fn deletion(&self, node: &NodeId, chunk: &ChunkId, size: ByteSize) -> Mutation {
        self.of(TaskKind::Delete, (node, chunk, size), None)
    }

    /// Creates a task to copy a chunk to a node, preferably from `source`.
    pub(super) fn copy(
        &self,
        node: &NodeId,
        chunk: &ChunkId,
        size: ByteSize,
        source: Option<NodeId>,
    ) -> Mutation {
        self.of(TaskKind::Replicate, (node, chunk, size), source)
    }

    /// Creates a task. Its id is derived from the ids of the proposal, the node and the chunk.
    pub(super) fn of(
        &self,
        kind: TaskKind,
        (node, chunk, size): (&NodeId, &ChunkId, ByteSize),
        source: Option<NodeId>,
    ) -> Mutation {
        let mut hasher = blake3::Hasher::new();
        hasher.update(self.request.as_bytes());
        hasher.update(&(node.as_str().len() as u64).to_le_bytes());
        hasher.update(node.as_str().as_bytes());
        hasher.update(chunk.as_str().as_bytes());
        let mut id = [0; 16];
        hasher.finalize_xof().fill(&mut id);
        let is_verified = source.is_some();
        let row = TaskRow {
            id: TaskId::from_bytes(id),
            kind,
            reason: self.reason,
            created_at: self.context.now,
            deadline: self.context.now.plus(if self.context.requires_proof() {
                TaskRow::time_for(kind, size, self.time)
            } else {
                self.time
            }),
            attempt: 1,
            source,
            size,
            // A copy of replaced content must not count again.
            is_planned: self.context.requires_proof()
                && kind == TaskKind::Delete
                && self.reason != TaskReason::Replaced
                && !is_verified,
        };
        Mutation::PutTask(node.clone(), chunk.clone(), row)
    }
}

/// Writes a chunk, or deletes it if neither a file nor a node has it.
pub(super) fn put_or_delete(id: &ChunkId, row: ChunkRow) -> Mutation {
    if row.replicas.is_empty() && !row.is_referenced() {
        Mutation::DeleteChunk(id.clone())
    } else {
        Mutation::PutChunk(id.clone(), row)
    }
}

/// Returns true if a node with a copy can verify the others. Then only a verification justifies a deletion.
pub(super) fn can_be_verified(row: &ChunkRow, view: &View, context: &Context) -> bool {
    let mut nodes = row
        .replicas
        .iter()
        .filter(|replica| matches!(replica.state, CopyState::Stored | CopyState::Deleting))
        .filter_map(|replica| view.nodes.get(&replica.node));
    context.tracks_copies() && nodes.any(|node| node.kind().verifies() && node.serves_reads())
}

/// Ends the tasks that were to change the form of a copy, wherever the copy has changed or gone, so that no command can forget it.
pub(super) fn end_changes_of_form(mutations: &mut Vec<Mutation>, view: &View) {
    let mut ended = BTreeSet::new();
    for mutation in mutations.iter() {
        let (id, new) = match mutation {
            Mutation::PutChunk(id, row) => (id, Some(row)),
            Mutation::DeleteChunk(id) => (id, None),
            _ => continue,
        };
        let old = view.chunks.get(id).into_iter().flat_map(|row| &row.replicas);
        let has_ended = |copy: &&ChunkCopy| {
            copy.form.is_changing() && new.and_then(|row| row.copy_on(&copy.node)) != Some(copy)
        };
        ended.extend(old.filter(has_ended).map(|copy| (copy.node.clone(), id.clone())));
    }
    if ended.is_empty() {
        return;
    }
    for mutation in mutations.iter() {
        if let Mutation::PutTask(node, chunk, _) | Mutation::DeleteTask(node, chunk) = mutation {
            ended.remove(&(node.clone(), chunk.clone()));
        }
    }
    mutations.extend(
        ended
            .into_iter()
            .map(|(node, chunk)| Mutation::DeleteTask(node, chunk)),
    );
}

/// Sets [`ChunkRow::is_lost`] in all written chunks, so that no command can forget it.
pub(super) fn remember_losses(mutations: &mut [Mutation], view: &View) {
    for mutation in mutations {
        if let Mutation::PutChunk(id, row) = mutation {
            let was_stored = || {
                view.referenced_chunk(id)
                    .is_some_and(|old| old.hash == row.hash && old.was_stored())
            };
            row.is_lost = row.is_referenced() && row.stored_strength() == 0 && (row.is_lost || was_stored());
        }
    }
}
