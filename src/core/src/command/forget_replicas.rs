//! Removes copies that are no longer expected from their chunks.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::copies::{can_be_verified, is_unregistered, proven_strength};
use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::id::{ChunkId, NodeId};
use crate::response::Response;
use crate::row::{ChunkRow, CopyState};
use crate::units::Timestamp;
use crate::view::{ReadSet, View};

/// Removes lost copies from a chunk that has enough others. Lost are copies on unregistered nodes, copies on nodes that
/// fell silent while they were draining, and assigned or missing copies without a task.
///
/// Until then they keep their place, because the node may register again with its disk intact, or the client may still
/// upload the copy. The chunk has enough others if its target number of copies is certainly stored on nodes in service.
///
/// A command that is applied too late does nothing. A new leader at first treats all nodes as active, including those
/// that fell silent since the command was proposed to the previous leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetReplicas {
    /// Copies to remove, by chunk and node.
    pub replicas: Vec<(ChunkId, NodeId)>,
    /// Target number of copies per chunk.
    pub wanted: u32,
    /// The command does nothing at or after this time.
    pub not_after: Timestamp,
}

impl ForgetReplicas {
    pub(super) fn reads(&self) -> ReadSet {
        ReadSet {
            chunks: self
                .replicas
                .iter()
                .flat_map(|(chunk, _)| [chunk.clone(), chunk.counterpart()])
                .collect(),
            tasks: self
                .replicas
                .iter()
                .map(|(chunk, node)| (node.clone(), chunk.clone()))
                .collect(),
            copy_nodes: true,
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, view: &View, context: &Context) -> Effects {
        let mut changed: BTreeMap<ChunkId, ChunkRow> = BTreeMap::new();
        let mut mutations = Vec::new();
        let is_in_time = |_: &&(ChunkId, NodeId)| context.now < self.not_after;
        for (chunk, node) in self.replicas.iter().filter(is_in_time).collect::<BTreeSet<_>>() {
            let Some(known) = view.referenced_chunk(chunk) else {
                continue;
            };
            let has_task = || view.tasks.contains_key(&(node.clone(), chunk.clone()));
            let is_forgettable = match known.copy_on(node).map(|replica| replica.state) {
                Some(CopyState::Stored) => {
                    is_unregistered(node, view)
                        || is_lost_to_drain(node, view) && !can_be_verified(known, view, context)
                }
                Some(CopyState::Assigned | CopyState::Fetching | CopyState::Missing) => {
                    is_unregistered(node, view) || !has_task()
                }
                Some(CopyState::Deleting) | None => false,
            };
            let stored = proven_strength(known, Some(node), view, context);
            if is_forgettable && stored >= known.wanted(self.wanted as usize).max(1) {
                let row = changed.entry(chunk.clone()).or_insert_with(|| known.clone());
                row.replicas.retain(|replica| replica.node != *node);
                mutations.push(Mutation::DeleteTask(node.clone(), chunk.clone()));
                if let Some(garbage) = earlier_content(chunk, node, view).filter(|_| context.tracks_copies())
                {
                    let row = changed.entry(chunk.previous()).or_insert_with(|| garbage.clone());
                    row.set_state(node, CopyState::Missing);
                }
            }
        }
        let forgotten = mutations.len() as u64;
        mutations.extend(changed.into_iter().map(|(id, row)| Mutation::PutChunk(id, row)));
        Effects {
            mutations,
            response: Response::ReplicasForgotten { forgotten },
        }
    }
}

/// Returns the garbage row of an overwritten chunk if it has to name the node: an upload that never came was to overwrite a
/// still earlier content there, and no inventory would find that.
fn earlier_content<'v>(chunk: &ChunkId, node: &NodeId, view: &'v View) -> Option<&'v ChunkRow> {
    let is_unlisted = view
        .nodes
        .get(node)
        .is_some_and(|row| !row.is_removed() && !row.kind().sends_inventories());
    let is_expected = view.chunks.get(chunk)?.state_on(node)?.is_expected();
    let previous = view
        .chunks
        .get(&chunk.counterpart())
        .filter(|_| !chunk.is_previous())?;
    (is_unlisted && is_expected && !previous.is_referenced() && previous.copy_on(node).is_none())
        .then_some(previous)
}

/// Returns true if the node fell silent while it was draining: it cannot be told to delete its copy, and it is not
/// expected back.
fn is_lost_to_drain(node: &NodeId, view: &View) -> bool {
    view.nodes
        .get(node)
        .is_some_and(|node| node.drain().is_some() && !node.serves_reads())
}

#[cfg(test)]
mod tests {
    use super::ForgetReplicas;
    use crate::command::Command;
    use crate::command::LocationChange::Add;
    use crate::response::Response;
    use crate::testing::{DRAIN, NewFile, World, locations, mark_inactive, set_state, unregister};
    use crate::units::{Millis, Timestamp};

    fn forget(world: &mut World, node: &str) -> u64 {
        let not_after = world.now().plus(Millis::new(1));
        forget_before(world, not_after, node)
    }

    fn forget_before(world: &mut World, not_after: Timestamp, node: &str) -> u64 {
        let command = Command::ForgetReplicas(ForgetReplicas {
            replicas: vec![("a".into(), node.into()), ("never".into(), node.into())],
            wanted: 2,
            not_after,
        });
        match world.apply(command).unwrap() {
            Response::ReplicasForgotten { forgotten } => forgotten,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn copy_on_unregistered_node_is_removed_once_enough_others_are_available() {
        let mut world = World::with_nodes(["n1", "n2", "n3"]);
        world
            .apply(NewFile::new("f", ["a"]).on(["n1", "n2", "n3"]))
            .unwrap();
        world.apply(locations("a", Add, ["n1", "n3"])).unwrap();
        assert_eq!(forget(&mut world, "n1"), 0, "the node is registered");
        world.apply(unregister("n1")).unwrap();
        assert_eq!(forget(&mut world, "n1"), 0, "only one other copy is stored");
        world.apply(locations("a", Add, ["n2"])).unwrap();
        let now = world.now();
        assert_eq!(forget_before(&mut world, now, "n1"), 0, "the command is too late");
        world.apply(mark_inactive(["n3"])).unwrap();
        assert_eq!(
            forget(&mut world, "n1"),
            0,
            "one of the other two nodes is silent"
        );
        world.apply(crate::testing::register("n3")).unwrap();
        assert_eq!(forget(&mut world, "n1"), 0, "it may have another disk");
        world.report_chunks("n3", 1);
        assert_eq!(forget(&mut world, "n1"), 1);
        assert_eq!(world.replicas("a"), ["n2", "n3"]);
    }

    #[test]
    fn copy_that_was_never_uploaded_is_removed_unless_it_has_a_task() {
        let mut world = World::with_nodes(["n1", "n2", "n3"]);
        world
            .apply(NewFile::new("f", ["a"]).on(["n1", "n2", "n3"]))
            .unwrap();
        world.apply(locations("a", Add, ["n1"])).unwrap();
        world.apply(crate::testing::assign("a", "n3")).unwrap();
        assert_eq!(forget(&mut world, "n3"), 0, "only one copy is stored");
        world.apply(locations("a", Add, ["n2"])).unwrap();
        assert_eq!(forget(&mut world, "n3"), 0, "the copy has a task");
        let mut world = World::with_nodes(["n1", "n2", "n3"]);
        world
            .apply(NewFile::new("f", ["a"]).on(["n1", "n2", "n3"]))
            .unwrap();
        world.apply(locations("a", Add, ["n1", "n2"])).unwrap();
        assert_eq!(forget(&mut world, "n3"), 1);
        assert_eq!(world.replicas("a"), ["n1", "n2"]);
    }

    #[test]
    fn copy_on_a_node_that_fell_silent_while_draining_is_removed() {
        let mut world = World::with_nodes(["n1", "n2", "n3"]);
        world
            .apply(NewFile::new("f", ["a"]).on(["n1", "n2", "n3"]))
            .unwrap();
        world.apply(locations("a", Add, ["n1", "n2", "n3"])).unwrap();
        world.apply(set_state("n1", DRAIN)).unwrap();
        assert_eq!(
            forget(&mut world, "n1"),
            0,
            "the node can still get a delete task"
        );
        world.apply(mark_inactive(["n1"])).unwrap();
        assert_eq!(forget(&mut world, "n1"), 1);
        assert_eq!(world.replicas("a"), ["n2", "n3"]);
    }
}
