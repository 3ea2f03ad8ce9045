//! Decides when a node may delete a copy or a shard. Whether enough others are left is a question of [proof](crate::copies).

use std::cell::LazyCell;

use super::Mandate;
use crate::command::Command;
use crate::context::Context;
use crate::effects::Mutation;
use crate::rejection::Rejection;
use crate::row::{ChunkRow, ClusterRow, TaskKind, TaskReason};
use crate::units::Timestamp;
use crate::view::View;

/// The reason why no copy of a chunk may be deleted now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protection {
    /// The cluster was recovered, and no operator has ended the hold.
    Hold,
    /// The chunk is unknown, and no operator has approved its deletion.
    Unapproved,
    /// Its grace period is not over, or no leader has watched all of it.
    Grace,
    /// A recovery from the newest surviving backup may need it.
    Backup,
}

/// Returns the reason why no copy or shard of a chunk may be deleted now; `None` if one may. Garbage must have been unreferenced since
/// before `grace_began`.
pub fn protection(
    chunk: &ChunkRow,
    cluster: Option<&ClusterRow>,
    grace_began: Timestamp,
    now: Timestamp,
) -> Option<Protection> {
    let is_watched = |cluster: &ClusterRow| cluster.is_supervised_since_before(grace_began, now);
    if cluster.is_some_and(|cluster| cluster.is_on_hold) {
        Some(Protection::Hold)
    } else if chunk.is_referenced() {
        None
    } else if cluster.map_or(chunk.is_unknown(), |cluster| !cluster.may_delete(chunk)) {
        Some(Protection::Unapproved)
    } else if !chunk.is_unreferenced_since_before(grace_began) || !cluster.is_none_or(is_watched) {
        Some(Protection::Grace)
    } else if cluster.is_some_and(|cluster| cluster.backup_may_need(chunk)) {
        Some(Protection::Backup)
    } else {
        None
    }
}

/// Returns true if a decision may give up a surplus copy or shard of a chunk. The view must have the cluster's row.
pub(crate) fn may_trim(chunk: &ChunkRow, view: &View, context: &Context) -> bool {
    !context.has_gate() || protection(chunk, view.cluster.as_ref(), Timestamp::EPOCH, context.now).is_none()
}

/// Checks each deletion that the mutations order.
pub(super) fn check(
    command: &Command,
    mandate: Mandate,
    mutations: &[Mutation],
    view: &View,
    context: &Context,
) -> Result<(), Rejection> {
    // A row that was not loaded must not pass for a cluster without a hold.
    let knows_cluster = LazyCell::new(|| command.reads().cluster);
    let grace_began = match mandate {
        Mandate::Garbage(grace_began) => grace_began,
        _ => Timestamp::EPOCH,
    };
    for mutation in mutations {
        let Mutation::PutTask(node, chunk, task) = mutation else {
            continue;
        };
        // Replaced copies have other content than their chunk, or are on a node that may be switched off already.
        if task.kind != TaskKind::Delete || task.reason == TaskReason::Replaced {
            continue;
        }
        let known = view.tasks.get(&(node.clone(), chunk.clone()));
        if known.is_some_and(|known| known.kind == TaskKind::Delete) {
            continue;
        }
        let is_free = |row| protection(row, view.cluster.as_ref(), grace_began, context.now).is_none();
        if !*knows_cluster || !view.chunks.get(chunk).is_some_and(is_free) {
            return Err(Rejection::Protected {
                subject: format!("chunk {}", chunk.public()),
            });
        }
    }
    Ok(())
}
