//! Assigns the copies of a new file's chunk to the chosen nodes that are still valid.

use std::collections::BTreeSet;

use super::{ChunkPlan, MAX_REPLICAS_PER_CHUNK, RegisterFile};
use crate::command::Author;
use crate::command::copies::{COUNTED_STATES, is_readable, make_room, strength_in};
use crate::context::Context;
use crate::effects::Mutation;
use crate::id::{ChunkId, NodeId};
use crate::rejection::Rejection;
use crate::response::Placement;
use crate::row::{ChunkCopy, ChunkRow, CopyState, NodeRow};
use crate::view::View;

/// Assigns the chunk to chosen nodes until its target number of copies is on available nodes.
///
/// # Errors
/// A [`Rejection`] if the chunk would have no available node, so that a client could not upload it anywhere.
pub(super) fn assign(
    command: &RegisterFile,
    plan: &ChunkPlan,
    row: &mut ChunkRow,
    old: Option<&ChunkRow>,
    (view, context): (&View, &Context),
    mutations: &mut Vec<Mutation>,
) -> Result<(), Rejection> {
    assign_up_to(
        command,
        (plan, command.wanted as usize),
        row,
        old,
        (view, context),
        mutations,
    )
}

/// Like [`assign`], with another target number.
pub(super) fn assign_up_to(
    command: &RegisterFile,
    (plan, wanted): (&ChunkPlan, usize),
    row: &mut ChunkRow,
    old: Option<&ChunkRow>,
    (view, context): (&View, &Context),
    mutations: &mut Vec<Mutation>,
) -> Result<(), Rejection> {
    let (targets, last_resort) = by_old_copies(command, plan, old, (view, context));
    let mut available = strength_in(row, &COUNTED_STATES, view, NodeRow::serves_reads);
    let mut at_limit = false;
    let mut deleting = false;
    for id in targets.iter().chain(&last_resort) {
        if available >= wanted || (available > 0 && last_resort == Some(*id)) {
            break;
        }
        let accepts_copies = view.nodes.get(id).is_some_and(|node| node.accepts_copies());
        let replica = row.copy_on(id);
        let is_deleting = |row: &ChunkRow| {
            let replica = row.copy_on(id);
            replica.is_some_and(|replica| replica.state == CopyState::Deleting)
        };
        let must_delete = is_deleting(row) || old.is_some_and(is_deleting);
        deleting |= must_delete;
        if !accepts_copies || must_delete || replica.is_some_and(|replica| replica.state.counts()) {
            continue;
        }
        let on_removed = |node| mutations.push(Mutation::DeleteTask(node, plan.id.clone()));
        at_limit = !make_room(row, command.max_copies, view, on_removed);
        // Unavailable copies must not keep the owner from restoring the chunk.
        let is_lost = context.requires_proof() && available == 0;
        if at_limit && !is_lost {
            break;
        }
        row.set_state(id, CopyState::Assigned);
        available += 1;
    }
    if available > 0 {
        return Ok(());
    }
    Err(if plan.targets.is_empty() {
        Rejection::NoRoom {
            chunk: plan.id.clone(),
            size: plan.size,
        }
    } else if at_limit {
        Rejection::TooManyReplicas {
            chunk: plan.id.clone(),
            limit: command.max_copies,
        }
    } else if deleting {
        Rejection::ChunkBeingDeleted {
            chunk: plan.id.clone(),
        }
    } else {
        Rejection::PlacementStale {
            chunk: plan.id.clone(),
        }
    })
}

/// Records the owner as a holder of the chunks if it is out of service or unregistered, and opens its drain again. A node that confirms
/// nothing stores a file before it registers it, and may keep the only copy. Clients are not sent to it.
pub(super) fn add_absent_owner(
    command: &RegisterFile,
    view: &View,
    context: &Context,
    mutations: &mut Vec<Mutation>,
) {
    let Some((id, owner)) = command.owner.as_ref().and_then(|id| view.nodes.get_key_value(id)) else {
        return;
    };
    if !context.protects_unconfirmed_copies() || owner.accepts_copies() || owner.kind().confirms_uploads() {
        return;
    }
    let add = |row: &mut ChunkRow| {
        // As a holder, a node could read any chunk that it names.
        let may_claim =
            !matches!(command.author, Author::Node(..)) || row.nodes_in(CopyState::Stored).next().is_none();
        let is_new = row.state_on(id).is_none_or(|state| state == CopyState::Missing);
        let is_added = may_claim && is_new && row.replicas.len() < MAX_REPLICAS_PER_CHUNK;
        if is_added {
            row.set_state(id, CopyState::Assigned);
        }
        is_added
    };
    let mut unwritten: BTreeSet<&ChunkId> = command.chunks.iter().map(|plan| &plan.id).collect();
    let mut is_holder = false;
    for mutation in mutations.iter_mut() {
        if let Mutation::PutChunk(chunk, row) = mutation
            && unwritten.remove(&*chunk)
        {
            is_holder |= add(row);
        }
    }
    for (chunk, row) in unwritten
        .into_iter()
        .filter_map(|chunk| view.chunks.get_key_value(chunk))
    {
        let mut row = row.clone();
        if add(&mut row) {
            mutations.push(Mutation::PutChunk(chunk.clone(), row));
            is_holder = true;
        }
    }
    let reopened = owner.with_open_drain().filter(|_| is_holder);
    mutations.extend(reopened.map(|row| Mutation::PutNode(id.clone(), Box::new(row))));
}

/// Returns the chosen nodes, those without a copy of the `old` content first. If the others would overwrite all stored
/// copies of it, one of them is returned separately: it must only be used if there is no other node.
fn by_old_copies<'c>(
    command: &'c RegisterFile,
    plan: &ChunkPlan,
    old: Option<&ChunkRow>,
    (view, context): (&View, &Context),
) -> (Vec<&'c NodeId>, Option<&'c NodeId>) {
    let chosen = plan
        .targets
        .iter()
        .filter_map(|&target| command.nodes.get(target as usize));
    let Some(old) = old else {
        return (chosen.collect(), None);
    };
    let state = |node: &NodeId| old.copy_on(node).map(|replica| replica.state);
    let (mut targets, mut used): (Vec<_>, Vec<_>) = chosen.partition(|node| state(node).is_none());
    // A copy on a node that has restarted may be gone with its disk.
    let is_certain = |node: &NodeId| {
        let is_proven = |row: &NodeRow| row.disk.proves_copy(old.created_at);
        state(node) == Some(CopyState::Stored)
            && (!context.tracks_copies() || view.nodes.get(node).is_some_and(|row| is_proven(row)))
    };
    let remains = |replica: &ChunkCopy| {
        is_certain(&replica.node) && !used.contains(&&replica.node) && is_readable(&replica.node, view)
    };
    let last_resort = if old.replicas.iter().any(remains) {
        None
    } else {
        let stored = used
            .iter()
            .rposition(|node| state(node) == Some(CopyState::Stored));
        // Before a node has confirmed the old content, any of them may have it.
        used.iter()
            .rposition(|node| is_certain(node))
            .or(stored)
            .or(used.len().checked_sub(1))
            .map(|position| used.remove(position))
    };
    targets.append(&mut used);
    (targets, last_resort)
}

/// Returns the nodes of a chunk for the client, the same ones as a lookup of the chunk would return.
pub(super) fn placement(plan: &ChunkPlan, row: &ChunkRow, view: &View) -> Placement {
    let copies = |replica: &&ChunkCopy| replica.state.counts();
    let nodes = row.replicas.iter().filter(copies).map(|replica| &replica.node);
    Placement {
        chunk: plan.id.clone(),
        nodes: nodes.filter(|id| is_readable(id, view)).cloned().collect(),
    }
}
