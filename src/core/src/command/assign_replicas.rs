//! Assigns further copies of chunks to nodes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::copies::{
    COUNTED_STATES, NewTask, counts_towards_target, is_readable, strength_in, strength_towards_target,
};
use crate::context::Context;
use crate::copies::Layout;
use crate::effects::{Effects, Mutation};
use crate::id::{ChunkId, NodeId, RequestId};
use crate::placement::steady_copies;
use crate::response::Response;
use crate::row::{ChunkCopy, ChunkRow, CopyState, Form, NodeRow, Shard, TaskReason};
use crate::units::Millis;
use crate::view::{ReadSet, View};

/// Creates tasks to copy under-replicated chunks.
///
/// The proposer chooses the nodes and the time. The decision checks each copy separately, and skips it if the chunk has
/// enough copies, there is no source, or the target accepts no copies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignReplicas {
    /// Copies to make.
    pub copies: Vec<CopyPlan>,
    /// Target number of copies per chunk.
    pub wanted: u32,
    /// Time that the nodes have.
    pub time: Millis,
}

/// A copy to make.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyPlan {
    /// Chunk to copy.
    pub chunk: ChunkId,
    /// Node that stores the new copy.
    pub target: NodeId,
    /// Reason for the task.
    pub reason: TaskReason,
    /// Preferred source.
    pub source: Option<NodeId>,
    /// Node whose copy the new one replaces, when a chunk moves to a better place. The old copy does not count towards
    /// the target. It is deleted later, once the new one is stored.
    pub replaces: Option<NodeId>,
    /// Number of data shards, if the copy is to be a shard. The decision chooses its index. If the target has a stored copy, the task
    /// changes its form.
    #[serde(default, rename = "data_shards@16")]
    pub data_shards: Option<u8>,
}

impl AssignReplicas {
    pub(super) fn reads(&self) -> ReadSet {
        let each = || self.copies.iter();
        ReadSet {
            nodes: each().map(|copy| copy.target.clone()).collect(),
            chunks: each()
                .flat_map(|copy| [copy.chunk.clone(), copy.chunk.counterpart()])
                .collect(),
            tasks: each()
                .flat_map(|copy| {
                    [copy.chunk.clone(), copy.chunk.counterpart()].map(|chunk| (copy.target.clone(), chunk))
                })
                .collect(),
            copy_nodes: true,
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, id: RequestId, view: &View, context: &Context) -> Effects {
        let mut changed: BTreeMap<&ChunkId, ChunkRow> = BTreeMap::new();
        let mut assigned: BTreeSet<(&NodeId, &ChunkId)> = BTreeSet::new();
        let mut tasks = Vec::new();
        for copy in &self.copies {
            let CopyPlan {
                chunk,
                target,
                reason,
                source,
                replaces: _,
                data_shards: _,
            } = copy;
            let Some(known) = view.referenced_chunk(chunk) else {
                continue;
            };
            let has_task = view.tasks.contains_key(&(target.clone(), chunk.clone()));
            let accepts_copies = view.nodes.get(target).is_some_and(|node| node.accepts_copies());
            let counterpart = chunk.counterpart();
            let would_overwrite = context.requires_proof()
                && (overwrites_other_content(chunk, target, view)
                    || assigned.contains(&(target, &counterpart)));
            if has_task || !accepts_copies || would_overwrite || assigned.contains(&(target, chunk)) {
                continue;
            }
            let row = changed.get(chunk).unwrap_or(known);
            if context.tracks_copies()
                && overwrites_last_copy(row, target, view.referenced_chunk(&counterpart), view)
            {
                continue;
            }
            if let Some(row) = self.with_copy(row, copy, view, context) {
                let new_task = NewTask {
                    request: id,
                    reason: *reason,
                    time: self.time,
                    context,
                };
                tasks.push(new_task.copy(target, chunk, row.size, source.clone()));
                assigned.insert((target, chunk));
                changed.insert(chunk, row);
            }
        }
        let started = assigned.len() as u64;
        let mut mutations: Vec<_> = changed
            .into_iter()
            .filter(|(id, row)| view.chunks.get(*id) != Some(row))
            .map(|(id, row)| Mutation::PutChunk(id.clone(), row))
            .collect();
        mutations.append(&mut tasks);
        Effects {
            mutations,
            response: Response::TasksStarted { started },
        }
    }

    /// Returns the chunk with a copy assigned to the target, or `None` if it needs no copy or there is no source.
    /// Copies that do not count take no room: a chunk may exceed its target until they count again or are removed.
    fn with_copy(&self, row: &ChunkRow, copy: &CopyPlan, view: &View, context: &Context) -> Option<ChunkRow> {
        let target = &copy.target;
        let is_needed = match row.state_on(target) {
            // A client should have uploaded this copy but did not. Only a confirmed copy can be the source.
            Some(CopyState::Assigned | CopyState::Fetching) => {
                has_source(row, target, &[CopyState::Stored], view)
            }
            Some(CopyState::Stored) => return self.with_other_form(row, copy, view, context),
            Some(CopyState::Deleting) => false,
            Some(CopyState::Missing) | None if copy.reason == TaskReason::Coding => {
                self.serves_conversion(row, copy, view, context)
                    && has_source(row, target, &[CopyState::Stored], view)
            }
            Some(CopyState::Missing) | None if copy.reason == TaskReason::Extra => {
                let is_steady = |node: &NodeRow| node.keeps_copies() && !node.terms.may_sleep();
                strength_in(row, &COUNTED_STATES, view, is_steady)
                    < steady_copies(row.wanted(self.wanted as usize))
                    && has_source(row, target, &[CopyState::Stored], view)
            }
            Some(CopyState::Missing) | None => {
                let sources = [CopyState::Stored, CopyState::Assigned, CopyState::Missing];
                strength_towards_target(row, view, copy.replaces.as_ref(), context)
                    < row.wanted(self.wanted as usize)
                    && has_source(row, target, &sources, view)
            }
        };
        let mut row = is_needed.then(|| row.clone())?;
        let form = match (row.copy_on(target), copy.data_shards) {
            (Some(known), _) if known.state.is_expected() => known.form,
            // Until the node has made this very shard again, its inventories name the false one.
            (Some(known), data) if matches!(known.form, Form::Refuted(_)) => {
                Some(known.form).filter(|form| form.shard().map(|shard| shard.data) == data)?
            }
            (_, Some(data)) => Form::Shard(next_shard(&row, target, data, view, context)?),
            (_, None) => Form::Whole,
        };
        let state = if context.tracks_copies() {
            CopyState::Fetching
        } else {
            CopyState::Assigned
        };
        row.set_copy(target, state, form);
        Some(row)
    }

    /// Returns the chunk in which the stored copy on the target changes its form, or `None` if it has no reason to. No such change
    /// lowers the strength.
    fn with_other_form(
        &self,
        row: &ChunkRow,
        copy: &CopyPlan,
        view: &View,
        context: &Context,
    ) -> Option<ChunkRow> {
        let form = match (row.form_on(&copy.target), copy.data_shards) {
            (Form::Whole | Form::Split(_), Some(data)) => {
                Form::Splitting(next_shard(row, &copy.target, data, view, context)?)
            }
            (Form::Split(shard), None) => Form::Tidying(shard),
            (Form::Shard(shard), None) if self.lacks_whole_copies(row, view, context) => Form::Growing(shard),
            _ => return None,
        };
        let mut row = row.clone();
        row.set_copy(&copy.target, CopyState::Stored, form);
        Some(row)
    }

    /// Returns true if a copy on a further node brings a chunk closer to its shards, or back to whole copies.
    fn serves_conversion(&self, row: &ChunkRow, copy: &CopyPlan, view: &View, context: &Context) -> bool {
        let Some(data) = copy.data_shards else {
            return self.lacks_whole_copies(row, view, context);
        };
        let counts = counts_towards_target(row, view, context);
        let holders = row.replicas.iter().filter(|copy| counts(copy)).count();
        holders < Layout::new(row.wanted(self.wanted as usize), data).nodes()
    }

    fn lacks_whole_copies(&self, row: &ChunkRow, view: &View, context: &Context) -> bool {
        let counts = counts_towards_target(row, view, context);
        let whole = row.planned_strength(|copy| counts(copy) && copy.planned_shard().is_none());
        whole < row.wanted(self.wanted as usize)
    }
}

/// Returns the shard that a node is to make; `None` if it cannot, or if the chunk's files no longer ask for such shards.
fn next_shard(row: &ChunkRow, target: &NodeId, data: u8, view: &View, context: &Context) -> Option<Shard> {
    let is_able = view.nodes.get(target).is_some_and(|node| node.handles_shards());
    if !is_able || data != row.data_shards() {
        return None;
    }
    // The missing shard may return, and a node never replaces its only one with another.
    let is_free = |shard: &Shard| {
        let mut others = row.replicas.iter().filter(|other| other.node != *target);
        shard.data == data && others.all(|other| other.form.named_shard() != Some(*shard))
    };
    let former = row.form_on(target).shard().filter(is_free);
    former.or_else(|| row.free_shard(data, counts_towards_target(row, view, context)))
}

/// Returns true if a new copy would overwrite other content of the chunk that is needed: the current content, the last
/// copy of the previous one, or one that the target is fetching.
fn overwrites_other_content(chunk: &ChunkId, target: &NodeId, view: &View) -> bool {
    let Some(other) = view.chunks.get(&chunk.counterpart()) else {
        return false;
    };
    let is_fetching = view.tasks.contains_key(&(target.clone(), chunk.counterpart()));
    if is_fetching || chunk.is_previous() && other.copy_on(target).is_some() {
        return true;
    }
    let is_elsewhere = |replica: &ChunkCopy| replica.state == CopyState::Stored && replica.node != *target;
    match other.copy_on(target).map(|replica| replica.state) {
        None => false,
        // The deletion would hit the new copy.
        Some(CopyState::Deleting) => true,
        Some(_) => !other.replicas.iter().any(is_elsewhere),
    }
}

/// Returns true if other nodes than the target can provide the chunk.
fn has_source(row: &ChunkRow, target: &NodeId, states: &[CopyState], view: &View) -> bool {
    row.strength(|copy| copy.node != *target && states.contains(&copy.state) && is_readable(&copy.node, view))
        > 0
}

/// Returns true if every other copy of the `other` content is in doubt, or about to be overwritten too.
fn overwrites_last_copy(row: &ChunkRow, target: &NodeId, other: Option<&ChunkRow>, view: &View) -> bool {
    other.is_some_and(|other| {
        other.copy_on(target).is_some()
            && other.nodes_in(CopyState::Stored).all(|node| {
                node == target
                    || row.copy_on(node).is_some()
                    || view
                        .nodes
                        .get(node)
                        .is_none_or(|node| !node.proves_copy(other.created_at))
            })
    })
}

#[cfg(test)]
mod tests {
    use crate::command::LocationChange::Add;
    use crate::response::Response;
    use crate::row::{CopyState, TaskKind};
    use crate::testing::{NewFile, World, assign, delete, locations, mark_inactive, set_state, unregister};

    /// Returns a state with a chunk on `n1` and `n2`. Only `n1` has confirmed its copy; `n3` and `n4` have none.
    fn world() -> World {
        let mut world = World::with_nodes(["n1", "n2", "n3", "n4"]);
        world.apply(NewFile::new("f", ["a"]).on(["n1", "n2"])).unwrap();
        world.apply(locations("a", Add, ["n1"])).unwrap();
        world
    }

    fn started(world: &mut World, chunk: &str, target: &str) -> bool {
        match world.apply(assign(chunk, target)).unwrap() {
            Response::TasksStarted { started } => started == 1,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn missing_copy_gets_a_task_until_it_is_stored() {
        let mut world = world();
        assert!(started(&mut world, "a", "n3"));
        assert_eq!(world.replicas("a"), ["n1", "n2", "n3"]);
        let task = world.task("n3", "a").unwrap();
        assert_eq!((task.kind, task.attempt), (TaskKind::Replicate, 1));
        assert!(task.deadline > task.created_at);
        assert!(!started(&mut world, "a", "n3"), "the node already has the task");
        assert!(!started(&mut world, "a", "n4"), "there are enough copies");
        world.apply(locations("a", Add, ["n3"])).unwrap();
        assert_eq!(world.task("n3", "a"), None);
        assert_eq!(world.chunk("a").unwrap().replicas[2].state, CopyState::Stored);
    }

    #[test]
    fn copy_that_no_client_uploaded_is_fetched_from_a_stored_one() {
        let mut world = World::with_nodes(["n1", "n2"]);
        world.apply(NewFile::new("f", ["a"]).on(["n1", "n2"])).unwrap();
        assert!(!started(&mut world, "a", "n2"), "no copy is confirmed");
        world.apply(locations("a", Add, ["n1"])).unwrap();
        assert!(!started(&mut world, "a", "n1"), "the copy is stored");
        assert!(started(&mut world, "a", "n2"));
        assert_eq!(world.replicas("a"), ["n1", "n2"]);
    }

    #[test]
    fn copies_on_unregistered_silent_or_draining_nodes_do_not_count() {
        for command in [
            unregister("n2"),
            mark_inactive(["n2"]),
            set_state("n2", crate::testing::DRAIN),
        ] {
            let mut world = World::with_nodes(["n1", "n2", "n3", "n4"]);
            world
                .apply(NewFile::new("f", ["a"]).on(["n1", "n2", "n3"]))
                .unwrap();
            world.apply(locations("a", Add, ["n1", "n2", "n3"])).unwrap();
            assert!(!started(&mut world, "a", "n4"));
            world.apply(command).unwrap();
            assert!(started(&mut world, "a", "n4"));
        }
    }

    #[test]
    fn no_copy_is_assigned_without_a_source_or_to_a_node_that_accepts_none() {
        let mut world = world();
        world.apply(mark_inactive(["n1", "n2"])).unwrap();
        assert!(!started(&mut world, "a", "n3"));
        let mut world = self::world();
        world.apply(set_state("n3", crate::testing::DRAIN)).unwrap();
        assert!(!started(&mut world, "a", "n3"));
        assert!(!started(&mut world, "b", "n4"), "no such chunk");
        world.apply(delete("f")).unwrap();
        assert!(!started(&mut world, "a", "n4"), "no file references it");
    }
}
