//! Ends deletions whose proof is outdated.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::TaskRef;
use crate::effects::{Effects, Mutation};
use crate::response::Response;
use crate::row::{CopyState, Form, NodeRow, TaskKind};
use crate::view::{ReadSet, View};

/// Ends deletions that nodes are no longer told. They may have happened, so the copies are missing until an inventory lists them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokeDeletions {
    /// Deletions. Tasks that have ended or were replaced are skipped.
    pub tasks: Vec<TaskRef>,
    /// Ask the nodes for an inventory. False if one is beginning.
    pub needs_inventory: bool,
}

impl RevokeDeletions {
    pub(super) fn reads(&self) -> ReadSet {
        let each = || self.tasks.iter();
        ReadSet {
            nodes: each().map(|task| task.node.clone()).collect(),
            chunks: each().map(|task| task.chunk.clone()).collect(),
            tasks: each().map(TaskRef::key).collect(),
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, view: &View) -> Effects {
        let (mut mutations, mut chunks, mut nodes) = (Vec::new(), BTreeMap::new(), BTreeSet::new());
        for name in self.tasks.iter().collect::<BTreeSet<_>>() {
            let is_deletion = name.find(view).is_some_and(|task| task.kind == TaskKind::Delete);
            if let Some(known) = view.chunks.get(&name.chunk).filter(|_| is_deletion) {
                let row = chunks.entry(name.chunk.clone()).or_insert_with(|| known.clone());
                match row.form_on(&name.node) {
                    // A cut leaves the shard in any case.
                    Form::Cutting(shard) => row.set_copy(&name.node, CopyState::Stored, Form::Shard(shard)),
                    _ => row.set_state(&name.node, CopyState::Missing),
                }
                nodes.insert(&name.node);
                mutations.push(Mutation::DeleteTask(name.node.clone(), name.chunk.clone()));
            }
        }
        let abandoned = mutations.len() as u64;
        mutations.extend(chunks.into_iter().map(|(id, row)| Mutation::PutChunk(id, row)));
        for (id, node) in view
            .nodes
            .iter()
            .filter(|(id, _)| self.needs_inventory && nodes.contains(id))
        {
            let mut row = NodeRow::clone(node);
            row.disk.needs_inventory = node.kind().sends_inventories();
            mutations.push(Mutation::PutNode(id.clone(), Box::new(row)));
        }
        Effects {
            mutations,
            response: Response::TasksAbandoned { abandoned },
        }
    }
}
