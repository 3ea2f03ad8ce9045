//! Deletes copies of chunks that have been unreferenced for long.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::copies::{NewTask, delete_copies, has_counterpart, is_readable, is_unregistered, put_or_delete};
use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::gate::copies::protection;
use crate::id::{ChunkId, NodeId, RequestId};
use crate::response::Response;
use crate::row::{ChunkRow, CopyState, TaskReason};
use crate::units::{Millis, Timestamp};
use crate::view::{ReadSet, View};

/// Creates tasks to delete copies of unreferenced chunks. Copies on unregistered nodes are removed at once. A chunk is
/// deleted with its last copy.
///
/// A silent node keeps its copy until it is back: it cannot get the task now, and a file may reference the chunk again
/// before that. The other copies no longer count, even if a file references the chunk again, because a node may delete
/// its copy at any time. The decision checks all conditions again, so it does no harm if the proposer names a chunk
/// that is needed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteCopies {
    /// Copies to delete, by chunk and node.
    pub copies: Vec<(ChunkId, NodeId)>,
    /// Only chunks that have been unreferenced since before this time are affected.
    pub unreferenced_since: Timestamp,
    /// Time that the nodes have.
    pub time: Millis,
}

impl DeleteCopies {
    pub(super) fn reads(&self) -> ReadSet {
        ReadSet {
            chunks: self
                .copies
                .iter()
                .flat_map(|(chunk, _)| [chunk.clone(), chunk.counterpart()])
                .collect(),
            copy_nodes: true,
            cluster: true,
            ..ReadSet::default()
        }
    }

    /// Returns true if the copy of an unreferenced chunk on a node can be removed from its row without a task: the node was
    /// unregistered, or it has newer content of the same chunk.
    pub fn can_forget(chunk: &ChunkId, node: &NodeId, view: &View) -> bool {
        let current = view
            .chunks
            .get(&chunk.counterpart())
            .filter(|_| chunk.is_previous());
        match current {
            // The node may never fetch the newer content.
            Some(current) => current
                .state_on(node)
                .is_some_and(|state| state != CopyState::Fetching),
            None => is_unregistered(node, view),
        }
    }

    fn is_due(&self, row: &ChunkRow, view: &View, context: &Context) -> bool {
        let cluster = view.cluster.as_ref().filter(|_| context.requires_proof());
        !row.is_referenced() && protection(row, cluster, self.unreferenced_since, context.now).is_none()
    }

    pub(super) fn decide(&self, id: RequestId, view: &View, context: &Context) -> Effects {
        let new_task = NewTask {
            request: id,
            reason: TaskReason::Unreferenced,
            time: self.time,
            context,
        };
        let mut named: BTreeMap<&ChunkId, BTreeSet<&NodeId>> = BTreeMap::new();
        for (chunk, node) in &self.copies {
            named.entry(chunk).or_default().insert(node);
        }
        let mut mutations = Vec::new();
        for (id, nodes) in named {
            let Some(known) = view.chunks.get(id).filter(|row| self.is_due(row, view, context)) else {
                continue;
            };
            let mut row = known.clone();
            row.replicas.retain(|replica| {
                let node = &replica.node;
                let is_forgettable = if context.requires_proof() {
                    // A node that returns must not confirm the current content with a copy of the previous one.
                    Self::can_forget(id, node, view)
                } else {
                    is_unregistered(node, view)
                };
                let forgotten =
                    replica.state != CopyState::Deleting && nodes.contains(node) && is_forgettable;
                if forgotten {
                    mutations.push(Mutation::DeleteTask(replica.node.clone(), id.clone()));
                }
                !forgotten
            });
            let is_current = |node: &NodeId| context.requires_proof() && has_counterpart(id, node, view);
            let is_foreign = |node: &NodeId| {
                view.nodes
                    .get(node)
                    .is_some_and(|node| node.disk.may_be_foreign(known.created_at))
            };
            let can_delete = |node: &NodeId| {
                nodes.contains(node) && !is_foreign(node) && is_readable(node, view) && !is_current(node)
            };
            delete_copies(id, &mut row, can_delete, &new_task, &mut mutations);
            if row != *known {
                mutations.push(put_or_delete(id, row));
            }
        }
        let each = || mutations.iter();
        let response = Response::CopiesDeleted {
            started: each().filter(|one| matches!(one, Mutation::PutTask(..))).count() as u64,
            forgotten: each()
                .filter(|one| matches!(one, Mutation::DeleteChunk(_)))
                .count() as u64,
        };
        Effects { mutations, response }
    }
}

#[cfg(test)]
mod tests {
    use crate::command::LocationChange::{Add, Remove};
    use crate::rejection::Rejection;
    use crate::response::Response;
    use crate::row::TaskKind;
    use crate::testing::{
        NewFile, World, assign, delete, delete_copies, locations, mark_inactive, register, unregister,
    };
    use crate::units::{Millis, Timestamp};

    const FOREVER: Timestamp = Timestamp::from_millis(u64::MAX);

    fn deleted(started: u64, forgotten: u64) -> Result<Response, Rejection> {
        Ok(Response::CopiesDeleted { started, forgotten })
    }

    /// Returns a state with an unreferenced chunk that is stored on `n1` and assigned to `n2`.
    fn world() -> World {
        let mut world = World::with_nodes(["n1", "n2", "n3"]);
        world.apply(NewFile::new("f", ["a"]).on(["n1", "n2"])).unwrap();
        world.apply(locations("a", Add, ["n1"])).unwrap();
        world.apply(delete("f")).unwrap();
        world
    }

    #[test]
    fn every_copy_gets_one_delete_task_and_the_chunk_goes_with_the_last_copy() {
        let mut world = world();
        assert_eq!(
            world.apply(delete_copies(&["a", "a", "never"], FOREVER)),
            deleted(2, 0)
        );
        assert_eq!(world.apply(delete_copies(&["a"], FOREVER)), deleted(0, 0));
        for node in ["n1", "n2"] {
            assert_eq!(world.task(node, "a").unwrap().kind, TaskKind::Delete);
        }
        world.apply(locations("a", Remove, ["n1"])).unwrap();
        assert_eq!(world.task("n1", "a"), None);
        world.apply(locations("a", Remove, ["n2"])).unwrap();
        assert_eq!(world.chunk("a"), None);
    }

    #[test]
    fn grace_period_starts_again_after_nobody_supervised_the_cluster() {
        let mut world = world();
        let grace = Millis::new(5_000);
        let delete_after_grace = |world: &mut World| {
            let since = world.now().minus(grace);
            world.apply(delete_copies(&["a"], since))
        };
        world.supervise();
        world.advance(Millis::new(3_600_000));
        assert_eq!(
            delete_after_grace(&mut world),
            deleted(0, 0),
            "the cluster was down"
        );
        world.supervise();
        world.advance(grace);
        assert_eq!(delete_after_grace(&mut world), deleted(0, 0));
        world.advance(Millis::new(1));
        assert_eq!(delete_after_grace(&mut world), deleted(2, 0));
    }

    #[test]
    fn chunk_is_kept_during_its_grace_period_and_while_referenced() {
        let mut world = world();
        let since = world.now();
        assert_eq!(world.apply(delete_copies(&["a"], since)), deleted(0, 0));
        world.apply(NewFile::new("g", ["a"]).on(["n1"])).unwrap();
        assert_eq!(world.apply(delete_copies(&["a"], FOREVER)), deleted(0, 0));
        world.apply(delete("g")).unwrap();
        let later = since.plus(Millis::new(1));
        assert_eq!(world.apply(delete_copies(&["a"], later)), deleted(2, 0));
    }

    #[test]
    fn copies_on_unregistered_nodes_are_removed_at_once() {
        let mut world = world();
        for node in ["n1", "n2"] {
            world.apply(unregister(node)).unwrap();
        }
        assert_eq!(world.apply(delete_copies(&["a"], FOREVER)), deleted(0, 1));
        assert_eq!(world.chunk("a"), None);
    }

    #[test]
    fn silent_node_gets_its_delete_task_after_it_returns() {
        let mut world = world();
        world.apply(mark_inactive(["n1"])).unwrap();
        assert_eq!(world.apply(delete_copies(&["a"], FOREVER)), deleted(1, 0));
        assert_eq!(world.task("n1", "a"), None);
        world.apply(register("n1")).unwrap();
        assert_eq!(world.apply(delete_copies(&["a"], FOREVER)), deleted(1, 0));
        assert!(world.task("n1", "a").is_some());
    }

    #[test]
    fn copies_being_deleted_do_not_count_for_a_new_file() {
        let mut world = world();
        world.apply(delete_copies(&["a"], FOREVER)).unwrap();
        let refused = world.apply(NewFile::new("g", ["a"]).on(["n1", "n2"]));
        assert_eq!(refused, Err(Rejection::ChunkBeingDeleted { chunk: "a".into() }));
        let placed = world
            .apply(NewFile::new("g", ["a"]).on(["n1", "n2", "n3"]))
            .unwrap();
        let Response::FileRegistered { placements, .. } = placed else {
            panic!("{placed:?}");
        };
        assert_eq!(placements[0].nodes, ["n3".into()]);
        let refused = world.apply(locations("a", Add, ["n1"]));
        assert_eq!(
            refused,
            Err(Rejection::CopyBeingDeleted {
                chunk: "a".into(),
                node: "n1".into()
            })
        );
        world.apply(locations("a", Remove, ["n1", "n2"])).unwrap();
        assert_eq!(world.replicas("a"), ["n3"]);
        world.apply(locations("a", Add, ["n3"])).unwrap();
        let copied = world.apply(assign("a", "n1"));
        assert_eq!(copied, Ok(Response::TasksStarted { started: 1 }));
    }

    #[test]
    fn copy_task_of_unreferenced_chunk_becomes_a_delete_task() {
        let mut world = World::with_nodes(["n1", "n2"]);
        world.apply(NewFile::new("f", ["a"]).on(["n1"])).unwrap();
        world.apply(assign("a", "n2")).unwrap();
        world.apply(delete("f")).unwrap();
        assert_eq!(world.apply(delete_copies(&["a"], FOREVER)), deleted(2, 0));
        assert_eq!(world.task("n2", "a").unwrap().kind, TaskKind::Delete);
    }

    #[test]
    fn node_that_registers_again_still_has_its_delete_task() {
        let mut world = world();
        world.apply(delete_copies(&["a"], FOREVER)).unwrap();
        world.apply(unregister("n1")).unwrap();
        world.apply(register("n1")).unwrap();
        assert_eq!(
            world.apply(delete_copies(&["a"], FOREVER)),
            deleted(0, 0),
            "the node may still carry out the old task"
        );
        assert!(world.task("n1", "a").is_some());
    }
}
