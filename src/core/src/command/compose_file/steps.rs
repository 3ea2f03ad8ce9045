//! Lets one decision do the work of several commands. A rejection of any of them records nothing.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::effects::{Effects, Mutation};
use crate::id::{ChunkId, FileId, NodeId};
use crate::view::View;

/// The commands that a composition treats as if they had come just before it.
pub(super) struct Steps<'v> {
    before: &'v View,
    /// The rows after these commands.
    pub(super) view: View,
    mutations: Vec<Mutation>,
}

/// The rows that these commands can change.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Chunk(ChunkId),
    File(FileId),
    Node(NodeId),
    Policy(String),
    Sharer(ChunkId, FileId),
    Task(NodeId, ChunkId),
}

impl Key {
    fn of(mutation: &Mutation) -> Option<Self> {
        match mutation {
            Mutation::PutChunk(id, _) | Mutation::DeleteChunk(id) => Some(Self::Chunk(id.clone())),
            Mutation::PutFile(id, _) | Mutation::DeleteFile(id) => Some(Self::File(id.clone())),
            Mutation::PutNode(id, _) => Some(Self::Node(id.clone())),
            Mutation::PutPolicy(prefix, _) | Mutation::DeletePolicy(prefix) => {
                Some(Self::Policy(prefix.clone()))
            }
            Mutation::PutSharer(chunk, file, _) | Mutation::DeleteSharer(chunk, file) => {
                Some(Self::Sharer(chunk.clone(), file.clone()))
            }
            Mutation::PutTask(node, chunk, _) | Mutation::DeleteTask(node, chunk) => {
                Some(Self::Task(node.clone(), chunk.clone()))
            }
            _ => None,
        }
    }
}

impl<'v> Steps<'v> {
    pub(super) fn new(before: &'v View) -> Self {
        Self {
            before,
            view: before.clone(),
            mutations: Vec::new(),
        }
    }

    pub(super) fn apply(&mut self, step: Effects) {
        let view = &mut self.view;
        for mutation in &step.mutations {
            match mutation.clone() {
                Mutation::PutChunk(id, row) => drop(view.chunks.insert(id, row)),
                Mutation::DeleteChunk(id) => drop(view.chunks.remove(&id)),
                Mutation::PutFile(id, row) => drop(view.files.insert(id, row)),
                Mutation::PutNode(id, row) => drop(view.nodes.insert(id, Arc::from(row))),
                Mutation::PutPolicy(prefix, row) => drop(view.policies.0.insert(prefix, row)),
                Mutation::PutSharer(chunk, file, index) => drop(view.sharers.insert((chunk, file), index)),
                Mutation::DeleteSharer(chunk, file) => drop(view.sharers.remove(&(chunk, file))),
                _ => {}
            }
        }
        self.mutations.extend(step.mutations);
    }

    /// Adds the mutations of the earlier commands to those of the last one.
    pub(super) fn finish(self, mut last: Effects) -> Effects {
        // Each row may have only one mutation, and the last one contains the earlier ones.
        let mut written: BTreeSet<Key> = last.mutations.iter().filter_map(Key::of).collect();
        let is_last = |mutation: &Mutation| Key::of(mutation).is_none_or(|key| written.insert(key));
        last.mutations
            .extend(self.mutations.into_iter().rev().filter(is_last));
        // The rows of an upload that has begun in this decision were never stored.
        last.mutations.retain(|mutation| match mutation {
            Mutation::DeleteFile(id) => self.before.files.contains_key(id),
            Mutation::DeleteSharer(chunk, file) => {
                self.before.sharers.contains_key(&(chunk.clone(), file.clone()))
            }
            _ => true,
        });
        last
    }
}
