//! Records that nodes stored or deleted copies of a chunk.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::copies::{make_room, put_or_delete};
use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::id::{ChunkId, ContentHash, NodeId, is_hash};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{ChunkCopy, ChunkRow, CopyState, Form, NodeRow};
use crate::view::{ReadSet, View};

/// Records a report of nodes that they store a chunk now, or no longer.
///
/// Unreferenced chunks are updated too, since nodes usually delete their copies then. The report ends any task that the
/// nodes had for the chunk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateChunkLocations {
    /// Id of the chunk.
    pub chunk: ChunkId,
    /// Nodes that report.
    pub nodes: Vec<NodeId>,
    /// Content of the report.
    pub change: LocationChange,
    /// Maximum number of copies per chunk.
    pub max_copies: u32,
    /// Hash of the content that the nodes stored, if they named it.
    #[serde(default, rename = "hash@2")]
    pub hash: Option<ContentHash>,
}

/// Report of nodes about a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LocationChange {
    /// They store it.
    Add,
    /// They do not store it, or no longer.
    Remove,
}

/// Content of a chunk id that a report is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReportedContent {
    /// The current content.
    Current,
    /// The content before that.
    Previous,
    /// The node may have either.
    Unknown,
}

impl UpdateChunkLocations {
    pub(super) fn reads(&self) -> ReadSet {
        ReadSet {
            nodes: self.nodes.clone(),
            chunks: vec![self.chunk.clone(), self.chunk.previous()],
            copy_nodes: true,
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, view: &View, context: &Context) -> Result<Effects, Rejection> {
        let previous_id = self.chunk.previous();
        let previous = view.chunks.get(&previous_id).filter(|_| context.requires_proof());
        let current = view.chunks.get(&self.chunk);
        let Some(known) = current.or(previous) else {
            return Err(Rejection::ChunkNotFound {
                chunk: self.chunk.clone(),
            });
        };
        self.check_nodes(known, view)?;
        self.check_hash(current, previous, context)?;
        let nodes: BTreeSet<&NodeId> = self.nodes.iter().collect();
        let doubted = self.doubted_nodes(known, view, context);
        let mut mutations = Vec::new();
        for (id, node) in view.nodes.iter().filter(|(id, _)| doubted.contains(id)) {
            let mut node = NodeRow::clone(node);
            node.disk.needs_inventory = true;
            mutations.push(Mutation::PutNode(id.clone(), Box::new(node)));
        }
        let mut put = |id: &ChunkId, old: &ChunkRow, new: ChunkRow| {
            let ended = old
                .replicas
                .iter()
                .filter(|replica| may_have_task(replica) && new.copy_on(&replica.node) != Some(replica));
            mutations.extend(ended.map(|replica| Mutation::DeleteTask(replica.node.clone(), id.clone())));
            if new != *old {
                mutations.push(put_or_delete(id, new));
            }
        };
        match self.change {
            LocationChange::Remove => {
                let believed = &nodes - &doubted;
                if let Some(current) = current {
                    put(&self.chunk, current, without_copies_on(current, &believed));
                }
                if let Some(previous) = previous {
                    put(&previous_id, previous, without_copies_on(previous, &believed));
                }
            }
            LocationChange::Add => {
                let content = |node: &NodeId| self.content_on(node, current, previous, view, context);
                let on = |wanted| -> BTreeSet<&NodeId> {
                    nodes
                        .iter()
                        .copied()
                        .filter(|node| content(node) == wanted)
                        .collect()
                };
                let (new, old) = (on(ReportedContent::Current), on(ReportedContent::Previous));
                if let Some(current) = current {
                    let mut changed = self.with_copies_on(current, &new, view)?;
                    for node in on(ReportedContent::Unknown) {
                        expect_copy(&mut changed, node);
                    }
                    put(&self.chunk, current, changed);
                }
                if let Some(previous) = previous {
                    // A node keeps only one content of a chunk.
                    let changed = self.with_copies_on(&without_copies_on(previous, &new), &old, view)?;
                    put(&previous_id, previous, changed);
                }
            }
        }
        Ok(Effects {
            mutations,
            response: Response::ChunkLocationsUpdated,
        })
    }

    /// Returns the nodes whose loss of an uploaded chunk only an inventory can confirm. A `store` numbers its reports, so this one
    /// is not its own.
    fn doubted_nodes(&self, chunk: &ChunkRow, view: &View, context: &Context) -> BTreeSet<&NodeId> {
        if self.change != LocationChange::Remove || !is_hash(self.chunk.as_str()) || !context.has_gate() {
            return BTreeSet::new();
        }
        let numbers_reports =
            |node: &NodeRow| node.kind().verifies() && !node.incarnation().is_empty() && !node.is_removed();
        let is_doubted = |id: &&NodeId| {
            chunk
                .state_on(id)
                .is_some_and(|state| state != CopyState::Deleting)
                && view.nodes.get(*id).is_some_and(|node| numbers_reports(node))
        };
        self.nodes.iter().filter(is_doubted).collect()
    }

    fn check_nodes(&self, chunk: &ChunkRow, view: &View) -> Result<(), Rejection> {
        for id in &self.nodes {
            let node = view
                .nodes
                .get(id)
                .ok_or_else(|| Rejection::NodeNotFound { node: id.clone() })?;
            // An unregistered node may still delete its copies, but it cannot store new ones.
            if node.is_removed() && self.change == LocationChange::Add {
                return Err(Rejection::NodeRemoved { node: id.clone() });
            }
            // An operator may already have been told that the node is empty.
            if node.is_drained() && self.change == LocationChange::Add && chunk.is_referenced() {
                return Err(Rejection::NodeDrained { node: id.clone() });
            }
        }
        Ok(())
    }

    /// Rejects a report about content that the chunk never had.
    fn check_hash(
        &self,
        current: Option<&ChunkRow>,
        previous: Option<&ChunkRow>,
        context: &Context,
    ) -> Result<(), Rejection> {
        let Some(hash) = self.hash.as_ref().filter(|_| self.change == LocationChange::Add) else {
            return Ok(());
        };
        let mut known = current.into_iter().chain(previous);
        if known.any(|chunk| context.is_same_hash(&chunk.hash, hash)) {
            return Ok(());
        }
        let known = current.or(previous).map_or("", |chunk| chunk.hash.as_str());
        Err(Rejection::ChunkConflict {
            chunk: self.chunk.clone(),
            known: format!("hash {known}, not {hash}"),
        })
    }

    /// Returns the content that a node stored. Most nodes do not name it. They confirm each copy only once, so a node that
    /// had confirmed the previous content, and has not started again since, now has the current one.
    fn content_on(
        &self,
        node: &NodeId,
        current: Option<&ChunkRow>,
        previous: Option<&ChunkRow>,
        view: &View,
        context: &Context,
    ) -> ReportedContent {
        let (current, previous) = match (current, previous) {
            (Some(current), Some(previous)) => (current, previous),
            (Some(_), None) => return ReportedContent::Current,
            (None, _) => return ReportedContent::Previous,
        };
        if let Some(hash) = &self.hash {
            return if context.is_same_hash(&current.hash, hash) {
                ReportedContent::Current
            } else {
                ReportedContent::Previous
            };
        }
        let has_started = |node: &NodeId| {
            let node = view.nodes.get(node);
            node.is_none_or(|node| node.disk.since >= current.created_at)
        };
        match (current.copy_on(node), previous.copy_on(node)) {
            (Some(_), None) => ReportedContent::Current,
            (Some(_), Some(old)) if old.state == CopyState::Stored && !has_started(node) => {
                ReportedContent::Current
            }
            (None, Some(old)) if old.state == CopyState::Missing && !previous.is_referenced() => {
                ReportedContent::Unknown
            }
            (_, Some(_)) => ReportedContent::Previous,
            (None, None) => ReportedContent::Unknown,
        }
    }

    fn with_copies_on(
        &self,
        chunk: &ChunkRow,
        nodes: &BTreeSet<&NodeId>,
        view: &View,
    ) -> Result<ChunkRow, Rejection> {
        let mut changed = chunk.clone();
        for &node in nodes {
            if let Some(replica) = changed.replicas.iter_mut().find(|replica| replica.node == *node) {
                if replica.state == CopyState::Deleting {
                    return Err(Rejection::CopyBeingDeleted {
                        chunk: self.chunk.clone(),
                        node: node.clone(),
                    });
                }
                replica.set_state(CopyState::Stored);
                continue;
            }
            if !make_room(&mut changed, self.max_copies, view, drop) {
                return Err(Rejection::TooManyReplicas {
                    chunk: self.chunk.clone(),
                    limit: self.max_copies,
                });
            }
            changed.replicas.push(ChunkCopy {
                node: node.clone(),
                state: CopyState::Stored,
                form: Form::Whole,
                further: Default::default(),
            });
        }
        Ok(changed)
    }
}

/// Assigns a copy to a node that may have it. Repair tells the node to fetch it.
fn expect_copy(chunk: &mut ChunkRow, node: &NodeId) {
    if chunk.copy_on(node).is_none() {
        chunk.replicas.push(ChunkCopy {
            node: node.clone(),
            state: CopyState::Assigned,
            form: Form::Whole,
            further: Default::default(),
        });
    }
}

/// Returns true if the node may have a task for its copy.
const fn may_have_task(replica: &ChunkCopy) -> bool {
    match replica.state {
        CopyState::Assigned | CopyState::Fetching | CopyState::Deleting => true,
        CopyState::Stored | CopyState::Missing => false,
    }
}

fn without_copies_on(chunk: &ChunkRow, nodes: &BTreeSet<&NodeId>) -> ChunkRow {
    let mut changed = chunk.clone();
    changed.replicas.retain(|replica| !nodes.contains(&replica.node));
    changed
}

#[cfg(test)]
mod tests {
    use super::LocationChange::{Add, Remove};
    use crate::rejection::Rejection;
    use crate::row::CopyState;
    use crate::testing::{NewFile, World, delete, locations, register, unregister};

    fn world() -> World {
        let mut world = World::with_nodes(["n1", "n2", "n3", "n4"]);
        world.apply(NewFile::new("f", ["a"]).on(["n1", "n2"])).unwrap();
        world
    }

    #[test]
    fn assigned_copy_becomes_stored_and_further_copies_are_added() {
        let mut world = world();
        world.apply(locations("a", Add, ["n2", "n3", "n3"])).unwrap();
        let states: Vec<_> = world
            .chunk("a")
            .unwrap()
            .replicas
            .iter()
            .map(|replica| replica.state)
            .collect();
        assert_eq!(world.replicas("a"), ["n1", "n2", "n3"]);
        assert_eq!(
            states,
            [CopyState::Assigned, CopyState::Stored, CopyState::Stored]
        );
    }

    #[test]
    fn removing_a_copy_twice_is_the_same_as_once() {
        let mut world = world();
        for _ in 0..2 {
            world.apply(locations("a", Remove, ["n1"])).unwrap();
            assert_eq!(world.replicas("a"), ["n2"]);
        }
    }

    #[test]
    fn adding_copies_beyond_the_limit_is_rejected() {
        let mut world = world();
        let refused = world.apply(locations("a", Add, ["n3", "n4"]));
        assert_eq!(
            refused,
            Err(Rejection::TooManyReplicas {
                chunk: "a".into(),
                limit: 3
            })
        );
        world.apply(locations("a", Add, ["n3"])).unwrap();
    }

    #[test]
    fn at_the_limit_a_copy_on_an_unregistered_node_is_replaced() {
        let mut world = World::with_nodes(["n1", "n2", "n3", "n4"]);
        world
            .apply(NewFile::new("f", ["a"]).on(["n1", "n2", "n3"]))
            .unwrap();
        world.apply(unregister("n2")).unwrap();
        world.apply(locations("a", Add, ["n4"])).unwrap();
        assert_eq!(world.replicas("a"), ["n1", "n3", "n4"]);
    }

    #[test]
    fn removing_unregistered_copies_does_not_bypass_the_limit() {
        let mut world = World::with_nodes(["n1", "n2", "n3", "n4", "n5"]);
        let file = NewFile::new("f", ["a"]).on(["n1", "n2", "n3", "n4"]);
        world.apply(file.with(|file| file.wanted = 4)).unwrap();
        world.apply(unregister("n1")).unwrap();
        let refused = world.apply(locations("a", Add, ["n5"]));
        assert!(matches!(
            refused,
            Err(Rejection::TooManyReplicas { limit: 3, .. })
        ));
    }

    #[test]
    fn last_stored_copy_is_kept_even_on_an_unregistered_node() {
        let mut world = World::with_nodes(["n1", "n2", "n3", "n4", "n5"]);
        world
            .apply(NewFile::new("f", ["a"]).on(["n1", "n2", "n3"]))
            .unwrap();
        world.apply(locations("a", Add, ["n2"])).unwrap();
        world.apply(unregister("n2")).unwrap();
        world.apply(locations("a", Add, ["n4"])).unwrap();
        assert_eq!(world.replicas("a"), ["n1", "n2", "n3", "n4"]);
        world.apply(unregister("n1")).unwrap();
        world.apply(locations("a", Add, ["n5"])).unwrap();
        assert_eq!(
            world.replicas("a"),
            ["n3", "n4", "n5"],
            "n4 has stored a copy too"
        );
    }

    #[test]
    fn copy_beyond_a_lowered_limit_can_still_be_confirmed() {
        let mut world = World::with_nodes(["n1", "n2", "n3", "n4"]);
        let file = NewFile::new("f", ["a"]).on(["n1", "n2", "n3", "n4"]);
        world.apply(file.with(|file| file.wanted = 4)).unwrap();
        world.apply(locations("a", Add, ["n4"])).unwrap();
        assert_eq!(world.chunk("a").unwrap().replicas[3].state, CopyState::Stored);
    }

    #[test]
    fn unknown_chunks_and_nodes_are_rejected() {
        let mut world = world();
        let unknown = world.apply(locations("b", Add, ["n1"]));
        assert_eq!(unknown, Err(Rejection::ChunkNotFound { chunk: "b".into() }));
        let unknown = world.apply(locations("a", Remove, ["n1", "n9"]));
        assert_eq!(unknown, Err(Rejection::NodeNotFound { node: "n9".into() }));
    }

    #[test]
    fn unregistered_node_can_remove_a_copy_but_not_add_one() {
        let mut world = world();
        world.apply(unregister("n1")).unwrap();
        let refused = world.apply(locations("a", Add, ["n1"]));
        assert_eq!(refused, Err(Rejection::NodeRemoved { node: "n1".into() }));
        world.apply(locations("a", Remove, ["n1"])).unwrap();
        assert_eq!(world.replicas("a"), ["n2"]);
        world.apply(register("n1")).unwrap();
        world.apply(locations("a", Add, ["n1"])).unwrap();
    }

    #[test]
    fn unreferenced_chunk_is_deleted_with_its_last_copy() {
        let mut world = world();
        world.apply(locations("a", Remove, ["n1", "n2"])).unwrap();
        assert!(world.chunk("a").is_some(), "a file still references it");
        world.apply(locations("a", Add, ["n1", "n2"])).unwrap();
        world.apply(delete("f")).unwrap();
        world.apply(locations("a", Remove, ["n1"])).unwrap();
        assert_eq!(world.replicas("a"), ["n2"]);
        world.apply(locations("a", Remove, ["n2"])).unwrap();
        assert_eq!(world.chunk("a"), None);
    }
}
