//! Deletes surplus copies.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::copies::{NewTask, can_be_verified, delete_copies, has_counterpart, is_readable, proven_strength};
use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::gate::copies::may_trim;
use crate::id::{ChunkId, NodeId, RequestId};
use crate::response::Response;
use crate::row::{ChunkRow, CopyState, TaskReason};
use crate::units::{Millis, Timestamp};
use crate::view::{ReadSet, View};

/// Creates tasks to delete copies of referenced chunks that have enough others, if no node can verify these.
///
/// A copy is only deleted if the target number of other copies is certainly stored on nodes in service. This is checked for each
/// copy separately, and copies that the same command deletes do not count. So a proposer that is wrong, late or no
/// longer the leader cannot delete a copy that is needed.
///
/// A command that is applied too late does nothing. A new leader at first treats all nodes as active, including those
/// that fell silent since the command was proposed to the previous leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrimCopies {
    /// Copies to delete.
    pub copies: Vec<TrimPlan>,
    /// Target number of copies per chunk.
    pub wanted: u32,
    /// The command does nothing at or after this time.
    pub not_after: Timestamp,
    /// Time that the nodes have.
    pub time: Millis,
}

/// A copy to delete.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrimPlan {
    /// Id of the chunk.
    pub chunk: ChunkId,
    /// Node that deletes its copy.
    pub node: NodeId,
    /// Reason for the task.
    pub reason: TaskReason,
}

impl TrimCopies {
    pub(super) fn reads(&self) -> ReadSet {
        ReadSet {
            chunks: self
                .copies
                .iter()
                .flat_map(|copy| [copy.chunk.clone(), copy.chunk.counterpart()])
                .collect(),
            copy_nodes: true,
            cluster: true,
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, id: RequestId, view: &View, context: &Context) -> Effects {
        let mut changed: BTreeMap<&ChunkId, ChunkRow> = BTreeMap::new();
        let mut mutations = Vec::new();
        let mut seen = BTreeSet::new();
        let is_in_time = |_: &&TrimPlan| context.now < self.not_after;
        for TrimPlan { chunk, node, reason } in self.copies.iter().filter(is_in_time) {
            let Some(known) = view
                .referenced_chunk(chunk)
                .filter(|_| seen.insert((chunk, node)))
            else {
                continue;
            };
            let row = changed.get(chunk).unwrap_or(known);
            // The node may have the other content of the chunk.
            let is_uncertain = context.requires_proof() && has_counterpart(chunk, node, view);
            if is_uncertain || !self.can_spare(row, node, view, context) {
                continue;
            }
            // If the deletion is cancelled, the reason shows that this copy never arrived.
            let is_unconfirmed = context.tracks_copies() && row.state_on(node) != Some(CopyState::Stored);
            let new_task = NewTask {
                request: id,
                reason: if is_unconfirmed {
                    TaskReason::Unconfirmed
                } else {
                    *reason
                },
                time: self.time,
                context,
            };
            let mut row = row.clone();
            // This replaces a task to fetch the copy, if there is one.
            delete_copies(
                chunk,
                &mut row,
                |candidate| candidate == node,
                &new_task,
                &mut mutations,
            );
            changed.insert(chunk, row);
        }
        let trimmed = mutations.len() as u64;
        mutations.extend(
            changed
                .into_iter()
                .map(|(id, row)| Mutation::PutChunk(id.clone(), row)),
        );
        Effects {
            mutations,
            response: Response::CopiesTrimmed { trimmed },
        }
    }

    /// Returns true if the node has a copy and can get the task, and enough other copies are available.
    fn can_spare(&self, row: &ChunkRow, node: &NodeId, view: &View, context: &Context) -> bool {
        let others = proven_strength(row, Some(node), view, context);
        row.state_on(node)
            .is_some_and(|state| state != CopyState::Deleting)
            && !can_be_verified(row, view, context)
            && is_readable(node, view)
            && may_trim(row, view, context)
            && others >= row.wanted(self.wanted as usize).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::{TrimCopies, TrimPlan};
    use crate::command::LocationChange::{Add, Remove};
    use crate::command::{Command, UpdateChunkLocations};
    use crate::response::Response;
    use crate::row::{CopyState, TaskKind, TaskReason};
    use crate::testing::{
        DRAIN, NewFile, TASK_TIME, World, delete, locations, mark_inactive, set_state, unregister,
    };
    use crate::units::{Millis, Timestamp};

    /// Returns a state with a chunk that is stored on `n1` to `n4`.
    fn world() -> World {
        let mut world = World::with_nodes(["n1", "n2", "n3", "n4"]);
        let file = NewFile::new("f", ["a"])
            .on(["n1", "n2", "n3", "n4"])
            .with(|file| file.wanted = 4);
        world.apply(file).unwrap();
        world
            .apply(locations("a", Add, ["n1", "n2", "n3", "n4"]))
            .unwrap();
        world
    }

    fn trim<const N: usize>(world: &mut World, nodes: [&str; N], wanted: u32) -> u64 {
        let not_after = world.now().plus(Millis::new(1));
        trim_before(world, not_after, nodes, wanted)
    }

    fn trim_before<const N: usize>(
        world: &mut World,
        not_after: Timestamp,
        nodes: [&str; N],
        wanted: u32,
    ) -> u64 {
        let copies = nodes.map(|node| TrimPlan {
            chunk: "a".into(),
            node: node.into(),
            reason: TaskReason::Surplus,
        });
        let command = Command::TrimCopies(TrimCopies {
            copies: copies.to_vec(),
            wanted,
            not_after,
            time: TASK_TIME,
        });
        match world.apply(command).unwrap() {
            Response::CopiesTrimmed { trimmed } => trimmed,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn one_command_never_deletes_more_than_the_surplus() {
        let mut world = world();
        assert_eq!(trim(&mut world, ["n1", "n1", "n2", "n3", "n4"], 3), 1);
        assert_eq!(world.task("n1", "a").unwrap().kind, TaskKind::Delete);
        assert_eq!(world.task("n1", "a").unwrap().reason, TaskReason::Surplus);
        assert_eq!(trim(&mut world, ["n1", "n2"], 3), 0, "only three copies are left");
        world.apply(locations("a", Remove, ["n1"])).unwrap();
        assert_eq!(world.replicas("a"), ["n2", "n3", "n4"]);
    }

    #[test]
    fn command_that_is_applied_too_late_deletes_nothing() {
        let mut world = world();
        let now = world.now();
        assert_eq!(trim_before(&mut world, now, ["n1"], 3), 0);
        assert_eq!(trim_before(&mut world, now.plus(Millis::new(1)), ["n1"], 3), 1);
    }

    #[test]
    fn last_copy_is_kept_even_with_a_target_of_zero() {
        let mut world = world();
        assert_eq!(trim(&mut world, ["n1", "n2", "n3", "n4"], 0), 3);
    }

    #[test]
    fn unavailable_copies_do_not_count_as_others() {
        for command in [mark_inactive(["n4"]), unregister("n4"), set_state("n4", DRAIN)] {
            let mut world = world();
            world.apply(command).unwrap();
            assert_eq!(trim(&mut world, ["n1"], 3), 0);
        }
        let mut world = world();
        world.apply(set_state("n4", DRAIN)).unwrap();
        assert_eq!(trim(&mut world, ["n4"], 3), 1, "the three others are enough");
        let state = |node: &str| world.chunk("a").unwrap().copy_on(&node.into()).unwrap().state;
        assert_eq!(
            (state("n4"), state("n1")),
            (CopyState::Deleting, CopyState::Stored)
        );
    }

    #[test]
    fn copies_of_silent_nodes_and_of_unreferenced_chunks_are_not_trimmed() {
        let mut world = world();
        world.apply(mark_inactive(["n1"])).unwrap();
        assert_eq!(trim(&mut world, ["n1"], 2), 0);
        world.apply(delete("f")).unwrap();
        assert_eq!(trim(&mut world, ["n2"], 1), 0);
    }

    #[test]
    fn assigned_copy_can_be_trimmed() {
        let mut world = world();
        world.apply(locations("a", Remove, ["n4"])).unwrap();
        world.apply(crate::testing::assign("a", "n4")).unwrap();
        assert_eq!(world.task("n4", "a"), None, "three copies are enough");
        world.apply(locations("a", Remove, ["n3"])).unwrap();
        world.apply(crate::testing::assign("a", "n4")).unwrap();
        assert_eq!(trim(&mut world, ["n4"], 3), 0, "the copy is needed");
        let more = Command::UpdateChunkLocations(UpdateChunkLocations {
            chunk: "a".into(),
            nodes: vec!["n3".into()],
            change: Add,
            max_copies: 4,
            hash: None,
        });
        world.apply(more).unwrap();
        assert_eq!(trim(&mut world, ["n4"], 3), 1);
        assert_eq!(world.task("n4", "a").unwrap().kind, TaskKind::Delete);
    }
}
