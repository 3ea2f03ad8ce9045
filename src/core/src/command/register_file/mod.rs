//! Registers a file or replaces its content.

mod command;
mod overwrite;
mod replicas;
#[cfg(test)]
mod tests;
mod upload;

use std::collections::BTreeSet;

pub use command::{ChunkPlan, RegisterFile, Repeat};
pub use upload::BeginUpload;

use super::copies::{COUNTED_STATES, NewTask, delete_copies, strength_in};
use super::draft::{self, Draft};
use super::editions::Editions;
use super::{Author, budgets, release};
use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::gate::versions::overwrites_own_chunk;
use crate::id::{ChunkId, ContentHash, FileId, NodeId, RequestId};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{AppliedPolicies, ChunkRow, CopyState, FileChunk, FileRow, NodeRow, Provenance, TaskReason};
use crate::view::{ReadSet, View};

/// A chunk with more copies than this cannot change its content: copies of the old content stay in its row until they
/// are deleted.
const MAX_REPLICAS_PER_CHUNK: usize = 64;

impl RegisterFile {
    pub(super) fn reads(&self) -> ReadSet {
        ReadSet {
            nodes: self.nodes.iter().chain(&self.owner).cloned().collect(),
            files: vec![self.file.clone()],
            file_chunks: vec![(self.file.clone(), usize::MAX)],
            file_policies: vec![self.file.clone()],
            chunks: self.chunk_ids(),
            sharers: Some(vec![self.file.clone()]),
            copy_nodes: true,
            ..ReadSet::default()
        }
    }

    fn chunk_ids(&self) -> Vec<ChunkId> {
        let current = self.chunks.iter().map(|chunk| chunk.id.clone());
        let overwritten = self.chunks.iter().filter(|_| self.overwrites);
        current
            .chain(overwritten.map(|chunk| chunk.id.previous()))
            .collect()
    }

    pub(super) fn decide(&self, id: RequestId, view: &View, context: &Context) -> Result<Effects, Rejection> {
        let mut effects = self.decide_content(id, view, context)?;
        replicas::add_absent_owner(self, view, context, &mut effects.mutations);
        let replaced = view.files.get(&self.file).filter(|old| {
            self.leaves_intact(old, &effects.mutations, view, context)
                && draft::is_kept(&self.file, old, self.keep_for, (view, context))
        });
        if replaced.is_none() && !Draft::is_needed(&self.file, view) && !budgets::may_refuse(self, view) {
            return Ok(effects);
        }
        let mut draft = Draft::new(view, context);
        draft.apply(effects.mutations);
        if let Some(old) = replaced {
            draft.keep_version(id, &self.file, old);
        }
        draft.finish(effects.response)
    }

    /// Returns true if the mutations replace a file and leave its chunks intact. Nodes keep only one content under the id of a chunk.
    fn leaves_intact(&self, old: &FileRow, mutations: &[Mutation], view: &View, context: &Context) -> bool {
        let written = mutations.iter().find_map(|mutation| match mutation {
            Mutation::PutFile(_, new) => Some(new),
            _ => None,
        });
        let Some(new) = written else { return false };
        if !context.has_gate() {
            return !self.overwrites && (new.chunks != old.chunks || new.kind() != old.kind());
        }
        !new.has_same_content(old) && !overwrites_own_chunk(old, mutations, view, context)
    }

    fn decide_content(&self, id: RequestId, view: &View, context: &Context) -> Result<Effects, Rejection> {
        let listed = self.listed_chunks()?;
        let known = view.files.get(&self.file);
        let same = known.filter(|known| self.is_same_content(known, &listed, view, context));
        match same {
            None => {
                self.author.check(&self.file, known)?;
                check_replaced(&self.file, self.replaces.as_ref(), known, context)?;
                self.register(id, known, None, listed, view, context)
            }
            Some(same) if self.can_be_uploaded(view, context) || !self.author.may_change(same) => {
                Ok(self.register_again(same, view, context))
            }
            // All nodes are gone and no client has uploaded the file anywhere: choose other nodes, if there are any.
            Some(same) => {
                let placed = self.register(id, known, Some(same), listed, view, context);
                placed.or_else(|_| Ok(self.register_again(same, view, context)))
            }
        }
    }

    /// Registers the file on the chosen nodes. `same` is the existing file if its content stays the same.
    fn register(
        &self,
        id: RequestId,
        known: Option<&FileRow>,
        same: Option<&FileRow>,
        listed: Vec<FileChunk>,
        view: &View,
        context: &Context,
    ) -> Result<Effects, Rejection> {
        let mut mutations = Vec::with_capacity(self.chunks.len() + 2);
        let mut placements = Vec::with_capacity(self.chunks.len());
        let deletion = NewTask {
            request: id,
            reason: TaskReason::Replaced,
            time: self.task_time,
            context,
        };
        let mut released = Vec::new();
        for plan in &self.chunks {
            let known = view.chunks.get(&plan.id);
            let overwritten = known.filter(|known| !context.has_content(known, &plan.hash, plan.size));
            if let Some(old) = overwritten.filter(|_| context.requires_proof()) {
                let row = self.overwrite(
                    plan,
                    old,
                    (view, context),
                    &deletion,
                    &mut released,
                    &mut mutations,
                )?;
                placements.push(replicas::placement(plan, &row, view));
                mutations.push(Mutation::PutChunk(plan.id.clone(), row));
                continue;
            }
            let mut row = match known {
                Some(chunk) => self.add_reference(plan, chunk, view, context, &mut mutations)?,
                None => self.new_chunk(plan, context),
            };
            if known.is_some_and(|known| !known.is_referenced()) {
                delete_drained_copies(&plan.id, &mut row, view, &deletion, &mut mutations);
            }
            replicas::assign(self, plan, &mut row, None, (view, context), &mut mutations)?;
            if let Some(old) = overwritten {
                overwrite::delete_old_copies(&plan.id, old, &mut row, &deletion, &mut mutations);
            }
            placements.push(replicas::placement(plan, &row, view));
            if known != Some(&row) {
                mutations.push(Mutation::PutChunk(plan.id.clone(), row));
            }
        }
        let mut file = FileRow {
            metadata: same.and_then(|known| known.metadata.clone()),
            name: self.name.clone(),
            size: self.size,
            // The same hash in capitals would not be the same for readers.
            hash: same
                .filter(|_| context.has_gate())
                .map_or(&self.hash, |known| &known.hash)
                .clone(),
            owner: self.owner.clone(),
            created_at: same.map_or(context.now, |known| known.created_at),
            chunks: listed.into(),
            attributes: same.and_then(|known| known.attributes.clone()),
            policies: AppliedPolicies::default(),
            provenance: same.map_or_else(
                || self.provenance(view, context),
                |known| known.provenance.clone(),
            ),
        };
        if let Some(same) = same.filter(|_| context.has_gate()) {
            file.inherit_retention(same);
        }
        if context.records_history() && same.is_none() {
            file.provenance.named_since = known.map(FileRow::named_since);
            Editions::of(&self.file, &view.policies, context).begin(id, &mut file, known, None)?;
        }
        if context.requires_proof() {
            release::begin_after_upload(
                id,
                (&self.file, known),
                &file.chunks,
                released,
                view,
                context,
                &mut mutations,
            );
        } else if let Some(known) = known {
            release::begin(
                id,
                &self.file,
                &known.chunks,
                &file.chunks,
                view,
                context,
                &mut mutations,
            );
        }
        mutations.push(Mutation::PutFile(self.file.clone(), file));
        Ok(Effects {
            mutations,
            response: Response::FileRegistered {
                placements,
                wanted: self.wanted,
                is_replaced: context.records_provenance() && known.is_some() && same.is_none(),
            },
        })
    }

    /// Returns what the author says about the chunks. Only under an id that is a hash must authors agree on the content.
    fn provenance(&self, view: &View, context: &Context) -> Provenance {
        let differs = |plan: &&ChunkPlan| {
            context.records_provenance()
                && plan.id.as_str() == plan.hash.as_str()
                && view.chunks.get(&plan.id).is_some_and(|row| row.size != plan.size)
        };
        let sizes = self.chunks.iter().filter(differs);
        Provenance {
            is_unproven: self.author != Author::Trusted && !self.chunks.is_empty(),
            sizes: sizes.map(|plan| (plan.id.clone(), plan.size)).collect(),
            ..Provenance::default()
        }
    }

    /// Returns the chunks of the file in their order.
    ///
    /// # Errors
    /// [`Rejection::DuplicateChunk`].
    pub fn listed_chunks(&self) -> Result<Vec<FileChunk>, Rejection> {
        let duplicate = |id: &ChunkId| Rejection::DuplicateChunk { chunk: id.clone() };
        let mut ids = BTreeSet::new();
        let mut last_index = None;
        let mut listed = Vec::with_capacity(self.chunks.len() + self.repeats.len());
        for ChunkPlan { id, index, .. } in &self.chunks {
            if !ids.insert(id) || last_index.is_some_and(|last| *index <= last) {
                return Err(duplicate(id));
            }
            last_index = Some(*index);
            listed.push(FileChunk {
                id: id.clone(),
                index: *index,
            });
        }
        for Repeat { chunk, index } in &self.repeats {
            let Some(first) = self.chunks.get(*chunk as usize) else {
                continue;
            };
            if *index <= first.index {
                return Err(duplicate(&first.id));
            }
            listed.push(FileChunk {
                id: first.id.clone(),
                index: *index,
            });
        }
        listed.sort_by_key(|chunk| chunk.index);
        match listed.windows(2).find(|pair| pair[0].index == pair[1].index) {
            Some(pair) => Err(duplicate(&pair[1].id)),
            None => Ok(listed),
        }
    }

    /// Returns true if the file is already registered with this content and these chunks.
    fn is_same_content(&self, known: &FileRow, listed: &[FileChunk], view: &View, context: &Context) -> bool {
        let has_content = |plan: &ChunkPlan| {
            let chunk = view.chunks.get(&plan.id);
            chunk.is_some_and(|chunk| context.has_content(chunk, &plan.hash, plan.size))
        };
        context.is_same_hash(&known.hash, &self.hash)
            && known.size == self.size
            && *known.chunks == *listed
            && self.chunks.iter().all(has_content)
    }

    /// Returns true if each chunk has a node to which a client can upload it. Older versions also kept the nodes of a chunk
    /// whose stored copies are all unavailable; so its owner could not restore it.
    fn can_be_uploaded(&self, view: &View, context: &Context) -> bool {
        self.chunks.iter().all(|plan| {
            view.chunks.get(&plan.id).is_some_and(|chunk| {
                (!context.requires_proof() && strength_in(chunk, &[CopyState::Stored], view, |_| true) > 0)
                    || strength_in(chunk, &COUNTED_STATES, view, NodeRow::serves_reads) > 0
            })
        })
    }

    /// Returns the response for a file that is already registered. Updates its name and owner.
    fn register_again(&self, known: &FileRow, view: &View, context: &Context) -> Effects {
        let placements = self
            .chunks
            .iter()
            .filter_map(|plan| {
                let chunk = view.chunks.get(&plan.id)?;
                Some(replicas::placement(plan, chunk, view))
            })
            .collect();
        let mut renamed = FileRow {
            name: self.name.clone(),
            owner: self.owner.clone(),
            ..known.clone()
        };
        if context.has_gate() {
            renamed.inherit_retention(known);
        }
        // Elsewhere a repeated registration writes nothing: nodes send all their files at each start.
        if view.policies.expire_after(&self.file).is_some() {
            renamed.provenance.rewritten_at = Some(context.now);
        }
        let mutations = if renamed == *known || !self.author.may_change(known) {
            Vec::new()
        } else {
            vec![Mutation::PutFile(self.file.clone(), renamed)]
        };
        Effects {
            mutations,
            response: Response::FileRegistered {
                placements,
                wanted: self.wanted,
                is_replaced: false,
            },
        }
    }

    fn new_chunk(&self, plan: &ChunkPlan, context: &Context) -> ChunkRow {
        ChunkRow {
            hash: plan.hash.clone(),
            size: plan.size,
            created_at: context.now,
            home: Some(self.file.clone()),
            index: plan.index,
            sharers: 0,
            unreferenced_since: None,
            replicas: Vec::new(),
            is_lost: false,
            needs: Vec::new(),
            other_sizes: Vec::new(),
            codings: Vec::new(),
        }
    }

    /// Returns the row of a known chunk after this file references it.
    fn add_reference(
        &self,
        plan: &ChunkPlan,
        chunk: &ChunkRow,
        view: &View,
        context: &Context,
        mutations: &mut Vec<Mutation>,
    ) -> Result<ChunkRow, Rejection> {
        let is_home = chunk.home.as_ref() == Some(&self.file);
        let mut held = chunk.clone();
        if !context.has_content(chunk, &plan.hash, plan.size) {
            // No other file references the old content, so the chunk can be replaced together with the file. All
            // existing copies have the old content, so none of them counts.
            let is_exclusive = (is_home && chunk.sharers == 0) || !chunk.is_referenced();
            if !is_exclusive {
                return Err(conflict(plan, chunk));
            }
            // Every change of the content may leave copies to delete. Limit their number.
            if chunk.replicas.len() > MAX_REPLICAS_PER_CHUNK {
                return Err(Rejection::ChunkBeingDeleted {
                    chunk: plan.id.clone(),
                });
            }
            held.hash = plan.hash.clone();
            held.size = plan.size;
            held.replicas
                .retain(|replica| replica.state == CopyState::Deleting);
        }
        if context.checks_uploads() {
            // Nothing relies on the size that an abandoned upload declared, or that one node reported.
            let is_abandoned = !chunk.is_referenced() && !chunk.was_stored();
            if is_abandoned || chunk.is_unknown() && !held.is_agreed_size(held.size) {
                held.resize(plan.size);
            }
        } else if context.tracks_copies() && chunk.is_unknown() {
            // The node may have reported a truncated copy.
            held.size = plan.size;
        }
        draft::add_reference((&plan.id, &mut held), (&self.file, plan.index), view, mutations);
        Ok(held)
    }
}

/// Checks that a file is the version that the client knows. Another client may have replaced it.
///
/// # Errors
/// [`Rejection::FileChanged`].
pub fn check_replaced(
    file: &FileId,
    replaces: Option<&ContentHash>,
    known: Option<&FileRow>,
    context: &Context,
) -> Result<(), Rejection> {
    let Some(expected) = replaces else {
        return Ok(());
    };
    let is_expected = match known {
        Some(known) => context.is_expected_hash(&known.hash, expected),
        None => expected.as_str().is_empty(),
    };
    if is_expected {
        return Ok(());
    }
    Err(Rejection::FileChanged {
        file: file.clone(),
        hash: known.map(|known| known.hash.clone()),
    })
}

/// Deletes copies on drained nodes when an unreferenced chunk is referenced again: these nodes may be switched off at
/// any time.
fn delete_drained_copies(
    id: &ChunkId,
    row: &mut ChunkRow,
    view: &View,
    deletion: &NewTask<'_>,
    mutations: &mut Vec<Mutation>,
) {
    let is_drained = |node: &NodeId| view.nodes.get(node).is_some_and(|node| node.is_drained());
    delete_copies(id, row, is_drained, deletion, mutations);
}

fn conflict(plan: &ChunkPlan, chunk: &ChunkRow) -> Rejection {
    let known = if chunk.hash == plan.hash {
        format!("size {}, not {}", chunk.size, plan.size)
    } else {
        format!("hash {}, not {}", chunk.hash, plan.hash)
    };
    Rejection::ChunkConflict {
        chunk: plan.id.clone(),
        known,
    }
}
