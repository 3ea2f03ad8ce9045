//! Cancels tasks that nodes do not complete.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::TaskRef;
use super::copies::put_or_delete;
use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::id::{ChunkId, NodeId};
use crate::response::Response;
use crate::row::{ChunkRow, CopyState, DesiredState, Form, TaskKind};
use crate::units::Millis;
use crate::view::{ReadSet, View};

/// Cancels tasks, so that other nodes can get them.
///
/// A task to copy a chunk to a registered node is cancelled only after its deadline: the copy is no longer expected. A
/// task to delete a copy stays until the node has completed it or has been unregistered for [`UNREGISTERED_TASK_LIFETIME`]. Before
/// that the node may register again, get a new copy, and delete that one when it carries out the old task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbandonTasks {
    /// Tasks to cancel. Tasks that have ended or were replaced are skipped.
    pub tasks: Vec<TaskRef>,
}

/// A node that has been unregistered for this long no longer carries out its old tasks.
pub const UNREGISTERED_TASK_LIFETIME: Millis = Millis::from_seconds(600);

/// Returns the time since a node was unregistered: `None` for a registered node, the maximum for an unknown one.
fn unregistered_for(node: &NodeId, view: &View, context: &Context) -> Option<Millis> {
    match view.nodes.get(node).map(|node| &node.desired) {
        Some(DesiredState::Removed { at, .. }) => Some(context.now.since(*at)),
        Some(DesiredState::InService | DesiredState::Maintenance { .. } | DesiredState::Draining(_)) => None,
        None => Some(Millis::new(u64::MAX)),
    }
}

impl AbandonTasks {
    pub(super) fn reads(&self) -> ReadSet {
        let each = || self.tasks.iter();
        ReadSet {
            nodes: each().map(|task| task.node.clone()).collect(),
            chunks: each().map(|task| task.chunk.clone()).collect(),
            tasks: each().map(TaskRef::key).collect(),
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, view: &View, context: &Context) -> Effects {
        let mut changed: BTreeMap<&ChunkId, ChunkRow> = BTreeMap::new();
        let mut mutations = Vec::new();
        for name in self.tasks.iter().collect::<BTreeSet<_>>() {
            let Some(task) = name.find(view) else {
                continue;
            };
            let unregistered_for = unregistered_for(&name.node, view, context);
            let due = match task.kind {
                TaskKind::Replicate | TaskKind::Verify => {
                    task.deadline <= context.now || unregistered_for.is_some()
                }
                TaskKind::Delete => unregistered_for.is_some_and(|span| span >= UNREGISTERED_TASK_LIFETIME),
            };
            if !due {
                continue;
            }
            mutations.push(Mutation::DeleteTask(name.node.clone(), name.chunk.clone()));
            let Some(known) = view
                .chunks
                .get(&name.chunk)
                .filter(|_| task.kind != TaskKind::Verify)
            else {
                continue;
            };
            let row = changed.entry(&name.chunk).or_insert_with(|| known.clone());
            // Failures to fetch a chunk that may never have existed are remembered, so that repair gives up.
            let may_be_there = view
                .nodes
                .get(&name.node)
                .is_some_and(|node| node.disk_fault().is_some());
            if row.state_on(&name.node) == Some(CopyState::Fetching)
                && row.is_referenced()
                && unregistered_for.is_none()
                && (may_be_there || !row.was_stored() || matches!(row.form_on(&name.node), Form::Refuted(_)))
            {
                row.set_state(&name.node, CopyState::Missing);
            } else {
                row.replicas
                    .retain(|replica| replica.node != name.node || replica.state == CopyState::Stored);
                if let Some(form) = row.copy_on(&name.node).map(|copy| copy.form.without_task()) {
                    row.set_copy(&name.node, CopyState::Stored, form);
                }
            }
        }
        let abandoned = mutations.len() as u64;
        mutations.extend(changed.into_iter().map(|(id, row)| put_or_delete(id, row)));
        Effects {
            mutations,
            response: Response::TasksAbandoned { abandoned },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{AbandonTasks, UNREGISTERED_TASK_LIFETIME};
    use crate::command::{Command, TaskRef};
    use crate::response::Response;
    use crate::testing::{NewFile, TASK_TIME, World, assign, delete, delete_copies, unregister};
    use crate::units::Timestamp;

    fn abandon(world: &mut World, node: &str) -> bool {
        let id = world.task(node, "a").unwrap().id;
        let (node, chunk) = (node.into(), "a".into());
        let tasks = vec![TaskRef { node, chunk, id }];
        match world
            .apply(Command::AbandonTasks(AbandonTasks { tasks }))
            .unwrap()
        {
            Response::TasksAbandoned { abandoned } => abandoned == 1,
            other => panic!("{other:?}"),
        }
    }

    fn world() -> World {
        let mut world = World::with_nodes(["n1", "n2"]);
        world.apply(NewFile::new("f", ["a"]).on(["n1"])).unwrap();
        world.apply(assign("a", "n2")).unwrap();
        world
    }

    #[test]
    fn copy_task_is_cancelled_only_after_its_deadline() {
        let mut world = world();
        assert!(!abandon(&mut world, "n2"));
        world.advance(TASK_TIME);
        assert!(abandon(&mut world, "n2"));
        assert!(world.chunk("a").unwrap().nodes_stored_first().eq([&"n1".into()]));
        assert_eq!(world.task("n2", "a"), None);
    }

    #[test]
    fn copy_task_of_unregistered_node_is_cancelled_at_once() {
        let mut world = world();
        world.apply(unregister("n2")).unwrap();
        assert!(abandon(&mut world, "n2"));
    }

    #[test]
    fn delete_task_is_cancelled_only_long_after_its_node_was_unregistered() {
        let mut world = world();
        world.apply(delete("f")).unwrap();
        let forever = Timestamp::from_millis(u64::MAX);
        world.apply(delete_copies(&["a"], forever)).unwrap();
        world.advance(TASK_TIME);
        assert!(!abandon(&mut world, "n1"));
        for node in ["n1", "n2"] {
            world.apply(unregister(node)).unwrap();
            assert!(
                !abandon(&mut world, node),
                "the node may come back and delete the copy then"
            );
        }
        world.advance(UNREGISTERED_TASK_LIFETIME);
        for node in ["n1", "n2"] {
            assert!(abandon(&mut world, node));
        }
        assert_eq!(world.chunk("a"), None);
    }
}
