//! Records changes and updates totals while a store writes rows.

use super::{Change, ChunkChanged, FileChanged, FileContent, NodeChanged, TaskChanged};
use crate::id::{ChunkId, FileId, NodeId, Stage};
use crate::row::{ChunkRow, DesiredState, FileRow, NodeRow, TaskRow};
use crate::totals::Totals;

/// Collects the changes that the mutations of one command cause. Every store calls it for each row that it writes, with
/// the previous row.
#[derive(Debug)]
pub struct Recorder<'t> {
    totals: &'t mut Totals,
    changes: Vec<Change>,
}

/// Previous state of a file that is overwritten.
#[derive(Debug, Clone, Copy)]
pub struct PreviousFile<'a> {
    /// Previous name.
    pub name: &'a str,
    /// Previous owner.
    pub owner: Option<&'a NodeId>,
    /// The hash, the size and the chunks stay the same.
    pub has_same_content: bool,
}

impl<'t> Recorder<'t> {
    /// Creates a recorder that updates `totals`.
    pub const fn new(totals: &'t mut Totals) -> Self {
        Self {
            totals,
            changes: Vec::new(),
        }
    }

    /// Returns the changes, ordered by kind and then by the time of writing.
    pub fn into_changes(mut self) -> Vec<Change> {
        self.changes.sort_by_key(Change::kind);
        self.changes
    }

    /// Records that a node was written; `old` is the previous row, if any.
    pub fn node_changed(&mut self, id: &NodeId, old: Option<&NodeRow>, new: &NodeRow) {
        self.totals.node_changed(old, new);
        let mut record = |change| self.changes.push(Change::Node(id.clone(), change));
        let Some(old) = old.filter(|old| !old.is_removed()) else {
            if !new.is_removed() {
                record(NodeChanged::Registered { status: new.status() });
            }
            return;
        };
        if let DesiredState::Removed { reason, .. } = &new.desired {
            record(NodeChanged::Unregistered {
                reason: reason.clone(),
            });
            return;
        }
        let (from, to) = (old.status(), new.status());
        if from != to {
            record(NodeChanged::Status { from, to });
        }
        let is_same_registration = old.addresses == new.addresses
            && old.capacity == new.capacity
            && old.capabilities == new.capabilities
            && old.routing == new.routing
            && old.knowledge == new.knowledge
            && old.terms.allowance() == new.terms.allowance();
        // Only the rules need the other fields.
        let is_same = || {
            old.registered_at == new.registered_at
                && old.desired == new.desired
                && old.observed == new.observed
                && old.contact == new.contact
        };
        if !is_same_registration || (from == to && !is_same()) {
            record(NodeChanged::Updated);
        }
    }

    /// Records that a file was written; `old` is the previous state, if any.
    pub fn file_written(&mut self, id: &FileId, old: Option<PreviousFile<'_>>, new: &FileRow) {
        if !id.is_current() {
            return;
        }
        self.totals.file_changed(old.is_some(), true);
        let content = || FileContent {
            name: new.name.clone(),
            size: new.size,
            chunks: new.chunks.len(),
        };
        let change = match old {
            None => FileChanged::Registered(content()),
            Some(old) if !old.has_same_content => FileChanged::Replaced(content()),
            Some(old) if old.name == new.name && old.owner == new.owner.as_ref() => return,
            Some(_) => FileChanged::Updated {
                name: new.name.clone(),
            },
        };
        self.changes.push(Change::File(id.clone(), change));
    }

    /// Records that an existing file was deleted.
    pub fn file_deleted(&mut self, id: &FileId) {
        if !id.is_current() {
            return;
        }
        self.totals.file_changed(true, false);
        self.changes.push(Change::File(id.clone(), FileChanged::Deleted));
    }

    /// Records that a chunk was written; `old` is the previous row, if any.
    pub fn chunk_written(&mut self, id: &ChunkId, old: Option<&ChunkRow>, new: &ChunkRow) {
        self.totals.chunk_changed(old, Some(new));
        let mut record = |change| self.changes.push(Change::Chunk(id.clone(), change));
        let Some(old) = old else {
            record(ChunkChanged::Created {
                file: new.home.clone(),
                size: new.size,
                replicas: new.replicas.as_slice().into(),
            });
            if new.has_policy() {
                record(ChunkChanged::Reassess);
            }
            return;
        };
        if !old.same_content(&new.hash, new.size) {
            record(ChunkChanged::Replaced { size: new.size });
        }
        let is_visible = |row: &ChunkRow| row.stage().is_some_and(|stage| stage != Stage::Deleted);
        match &new.home {
            Some(file) if is_visible(new) && !is_visible(old) => {
                record(ChunkChanged::Held { file: file.clone() })
            }
            None if old.is_referenced() => record(ChunkChanged::Released),
            Some(_) | None => {}
        }
        if old.replicas != new.replicas {
            record(ChunkChanged::Replicas {
                replicas: new.replicas.as_slice().into(),
            });
        }
        let has_policy = old != new && (old.has_policy() || new.has_policy());
        if new.is_referenced() && (has_policy || old.is_referenced() && old.home != new.home) {
            record(ChunkChanged::Reassess);
        }
    }

    /// Records that an existing chunk was deleted.
    pub fn chunk_deleted(&mut self, id: &ChunkId, old: &ChunkRow) {
        self.totals.chunk_changed(Some(old), None);
        self.changes
            .push(Change::Chunk(id.clone(), ChunkChanged::Deleted));
    }

    /// Records that a task was written or deleted.
    pub fn task_changed(
        &mut self,
        (node, chunk): (&NodeId, &ChunkId),
        old: Option<&TaskRow>,
        new: Option<&TaskRow>,
    ) {
        self.totals
            .task_changed(old.map(|old| old.kind), new.map(|new| new.kind));
        let mut record = |change| {
            self.changes
                .push(Change::Task(node.clone(), chunk.clone(), change));
        };
        let is_same = old.map(|old| old.id) == new.map(|new| new.id);
        if let Some(old) = old.filter(|_| !is_same) {
            record(TaskChanged::Ended {
                id: old.id,
                kind: old.kind,
            });
        }
        match new {
            Some(new) if !is_same => record(TaskChanged::Made {
                id: new.id,
                kind: new.kind,
                reason: new.reason,
                deadline: new.deadline,
            }),
            Some(new) if old != Some(new) => record(TaskChanged::Renewed {
                id: new.id,
                kind: new.kind,
                attempt: new.attempt,
                deadline: new.deadline,
            }),
            Some(_) | None => {}
        }
    }
}
