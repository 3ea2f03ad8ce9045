//! Starts or cancels planned deletions just before nodes are told.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::TaskRef;
use super::copies::{can_be_verified, proven_strength, put_or_delete};
use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::id::ChunkId;
use crate::response::Response;
use crate::row::{ChunkRow, CopyState, NodeRow, TaskReason, TaskRow};
use crate::view::{ReadSet, View};

/// Checks planned deletions again. The copies of a chunk may have been lost since the deletion was planned, or a file may
/// reference the chunk again. In these cases the copy counts again, and the node is no longer drained. Otherwise the node
/// may be told to delete it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartDeletions {
    /// Tasks to delete a copy. Tasks that have ended or were replaced are skipped.
    pub tasks: Vec<TaskRef>,
    /// Target number of copies per chunk.
    pub wanted: u32,
}

impl StartDeletions {
    pub(super) fn reads(&self) -> ReadSet {
        ReadSet {
            tasks: self.tasks.iter().map(TaskRef::key).collect(),
            chunks: self.tasks.iter().map(|task| task.chunk.clone()).collect(),
            copy_nodes: true,
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, view: &View, context: &Context) -> Effects {
        let mut changed: BTreeMap<&ChunkId, ChunkRow> = BTreeMap::new();
        let mut keeping = BTreeSet::new();
        let mut mutations = Vec::new();
        let (mut started, mut cancelled) = (0, 0);
        for name in self.tasks.iter().collect::<BTreeSet<_>>() {
            let Some(task) = name.find(view).filter(|task| task.is_planned) else {
                continue;
            };
            let Some(known) = view.chunks.get(&name.chunk) else {
                continue;
            };
            let row = changed.get(&name.chunk).unwrap_or(known);
            // Copies that are being deleted do not count.
            let is_spare = !row.is_referenced()
                || !can_be_verified(row, view, context)
                    && proven_strength(row, None, view, context) >= row.wanted(self.wanted as usize).max(1);
            if is_spare {
                started += 1;
                let told = TaskRow {
                    is_planned: false,
                    ..task
                };
                mutations.push(Mutation::PutTask(name.node.clone(), name.chunk.clone(), told));
                continue;
            }
            cancelled += 1;
            keeping.insert(&name.node);
            let row = changed.entry(&name.chunk).or_insert_with(|| known.clone());
            // The deletion may have been planned for a copy that never arrived.
            match view
                .nodes
                .get(&name.node)
                .filter(|node| context.tracks_copies() && node.kind().verifies())
            {
                Some(_) => row.set_state(&name.node, CopyState::Missing),
                None if context.tracks_copies() && task.reason == TaskReason::Unconfirmed => {
                    row.set_state(&name.node, CopyState::Missing)
                }
                None if context.tracks_copies() && task.reason == TaskReason::Unreferenced => {
                    row.set_state(&name.node, CopyState::Assigned)
                }
                None => row.set_state(&name.node, CopyState::Stored),
            }
            mutations.push(Mutation::DeleteTask(name.node.clone(), name.chunk.clone()));
        }
        mutations.extend(changed.into_iter().map(|(id, row)| put_or_delete(id, row)));
        if context.reopens_drains() {
            let nodes = keeping
                .into_iter()
                .filter_map(|id| Some((id, view.nodes.get(id)?)));
            mutations.extend(nodes.filter_map(|(id, node)| {
                let mut row = node.with_open_drain().unwrap_or_else(|| NodeRow::clone(node));
                row.disk.needs_inventory |= context.tracks_copies() && node.kind().verifies();
                (row != **node).then(|| Mutation::PutNode(id.clone(), Box::new(row)))
            }));
        }
        Effects {
            mutations,
            response: Response::DeletionsStarted { started, cancelled },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::StartDeletions;
    use crate::command::LocationChange::Add;
    use crate::command::{Command, FinishDrains, TaskRef, TrimCopies, TrimPlan};
    use crate::response::Response;
    use crate::row::CopyState::{Deleting, Stored};
    use crate::row::{NodeStatus, TaskReason};
    use crate::testing::{DRAIN, NewFile, TASK_TIME, World, locations, mark_inactive, set_state};
    use crate::units::{Millis, Timestamp};

    /// Returns a state with three copies of which the one on `n1` will be deleted.
    fn world() -> World {
        let mut world = World::with_nodes(["n1", "n2", "n3"]);
        world
            .apply(NewFile::new("f", ["a"]).on(["n1", "n2", "n3"]))
            .unwrap();
        world.apply(locations("a", Add, ["n1", "n2", "n3"])).unwrap();
        world.advance(Millis::new(1));
        let trim = TrimCopies {
            copies: vec![TrimPlan {
                chunk: "a".into(),
                node: "n1".into(),
                reason: TaskReason::Surplus,
            }],
            wanted: 2,
            not_after: Timestamp::from_millis(u64::MAX),
            time: TASK_TIME,
        };
        world.apply(Command::TrimCopies(trim)).unwrap();
        assert!(world.task("n1", "a").unwrap().is_planned);
        world
    }

    fn start(world: &mut World) -> (u64, u64) {
        let task = TaskRef {
            node: "n1".into(),
            chunk: "a".into(),
            id: world.task("n1", "a").unwrap().id,
        };
        let tasks = vec![task];
        match world.apply(Command::StartDeletions(StartDeletions { tasks, wanted: 2 })) {
            Ok(Response::DeletionsStarted { started, cancelled }) => (started, cancelled),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn deletion_starts_while_there_are_enough_other_copies() {
        let mut world = world();
        assert_eq!(start(&mut world), (1, 0));
        assert!(!world.task("n1", "a").unwrap().is_planned);
        assert_eq!(start(&mut world), (0, 0), "the node may have been told");
        let row = world.chunk("a").unwrap();
        assert_eq!(row.copy_on(&"n1".into()).unwrap().state, Deleting);
    }

    #[test]
    fn deletion_is_cancelled_if_other_copies_were_lost() {
        let mut world = world();
        world.apply(mark_inactive(["n2"])).unwrap();
        assert_eq!(start(&mut world), (0, 1));
        assert_eq!(world.task("n1", "a"), None);
        let row = world.chunk("a").unwrap();
        assert_eq!(row.copy_on(&"n1".into()).unwrap().state, Stored);
    }

    #[test]
    fn drained_node_that_keeps_a_copy_is_draining_again() {
        let mut world = world();
        world.apply(set_state("n1", DRAIN)).unwrap();
        let nodes = vec!["n1".into()];
        world
            .apply(Command::FinishDrains(FinishDrains { nodes }))
            .unwrap();
        assert!(world.node("n1").is_drained());
        world.apply(mark_inactive(["n2"])).unwrap();
        assert_eq!(start(&mut world), (0, 1));
        assert!(!world.node("n1").is_drained());
        assert_eq!(world.node("n1").status(), NodeStatus::Draining);
    }
}
