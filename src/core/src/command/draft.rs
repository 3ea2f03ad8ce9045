//! Decisions in several steps: each step sees the rows that the previous ones have written.
//!
//! Whatever the steps do to files, [`Draft::finish`] derives the consequences for policies from the difference.

use std::collections::BTreeMap;

use super::copies::may_exist_unconfirmed;
use super::editions::Editions;
use super::{budgets, release};
use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::id::{ChunkId, FileId, RequestId, Stage};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{AppliedPolicies, ChunkRow, Fate, FileChunk, FileRow, Standing, VersionId};
use crate::units::{ByteSize, Millis, Timestamp};
use crate::view::View;

/// The rows of a decision that is being made. The view must have the policies, and all chunks of the files that change.
pub(super) struct Draft<'v> {
    before: &'v View,
    pub(super) view: View,
    context: &'v Context,
    /// Mutations of rows that no step reads.
    others: Vec<Mutation>,
    /// The content comes from versions, so no budget for history applies.
    pub(super) is_restore: bool,
    /// The content only gets encrypted, so neither a budget nor a demand for an own key applies.
    pub(super) is_in_place: bool,
    /// A moved file that leaves its chunks behind. As with a deletion, no budget for history refuses its version.
    pub(super) origin: Option<FileId>,
}

impl<'v> Draft<'v> {
    pub(super) fn new(before: &'v View, context: &'v Context) -> Self {
        Self {
            before,
            view: before.clone(),
            context,
            others: Vec::new(),
            is_restore: false,
            is_in_place: false,
            origin: None,
        }
    }

    /// Returns true if a change of this file concerns a policy.
    pub(super) fn is_needed(file: &FileId, view: &View) -> bool {
        if view.files.get(file).is_some_and(|row| row.links_names(file)) {
            return true;
        }
        let had_policy = |row: &FileRow| row.policies != AppliedPolicies::default();
        view.policies.applied_to(file) != AppliedPolicies::default()
            || view.files.get(file).is_some_and(had_policy)
    }

    pub(super) fn apply(&mut self, mutations: Vec<Mutation>) {
        let view = &mut self.view;
        for mutation in mutations {
            match mutation {
                Mutation::PutFile(id, row) => drop(view.files.insert(id, row)),
                Mutation::DeleteFile(id) => drop(view.files.remove(&id)),
                Mutation::PutChunk(id, row) => drop(view.chunks.insert(id, row)),
                Mutation::DeleteChunk(id) => drop(view.chunks.remove(&id)),
                Mutation::PutSharer(chunk, file, index) => drop(view.sharers.insert((chunk, file), index)),
                Mutation::DeleteSharer(chunk, file) => drop(view.sharers.remove(&(chunk, file))),
                other => self.others.push(other),
            }
        }
    }

    /// Writes a file whose chunks exist, and lets them refer to it.
    pub(super) fn put_file(&mut self, file: &FileId, row: FileRow) {
        let mut mutations = Vec::new();
        for FileChunk { id, index } in row.distinct_chunks() {
            if let Some(mut chunk) = self.view.chunks.get(id).cloned() {
                add_reference((id, &mut chunk), (file, *index), &self.view, &mut mutations);
                mutations.push(Mutation::PutChunk(id.clone(), chunk));
            }
        }
        mutations.push(Mutation::PutFile(file.clone(), row));
        self.apply(mutations);
    }

    /// Releases the chunks of an earlier row of a file, except those that it has now. The grace period of chunks that no other
    /// file references counts from `since`.
    pub(super) fn release(&mut self, file: &FileId, earlier: &FileRow, since: Timestamp) {
        let still_held = self.view.files.get(file).map_or(&[][..], |row| &row.chunks);
        let cluster = self.view.cluster.as_ref();
        let context = Context {
            now: cluster.map_or(since, |cluster| cluster.grace_start(since, self.context.now)),
            ..*self.context
        };
        let mut mutations = Vec::new();
        release::release_page(
            file,
            &earlier.chunks,
            still_held,
            &self.view,
            &context,
            &mut mutations,
        );
        self.apply(mutations);
    }

    /// Deletes a file and releases all its chunks.
    pub(super) fn delete_file(&mut self, file: &FileId, since: Timestamp) {
        if let Some(row) = self.view.files.remove(file) {
            self.release(file, &row, since);
        }
    }

    /// Removes a current file, and keeps it as a deleted version if [`is_kept`] says so.
    pub(super) fn retire(&mut self, proposal: RequestId, file: &FileId, keep_for: Millis, fate: Fate) {
        let kept = self
            .view
            .files
            .get(file)
            .filter(|row| is_kept(file, row, keep_for, (self.before, self.context)));
        if let Some(mut row) = kept.cloned() {
            row.provenance.fate = fate;
            row.provenance.moved_to = self.new_name(file);
            self.keep_version(proposal, file, &row);
        }
        self.mark_deletion(proposal, file);
        self.delete_file(file, self.context.now);
    }

    /// Leaves the marker of a file's deletion, if its folder has versioning. Returns the id of the marker.
    pub(super) fn mark_deletion(&mut self, proposal: RequestId, file: &FileId) -> Option<VersionId> {
        let editions = Editions::of(file, &self.before.policies, self.context);
        let marker = editions.marker(proposal, self.before.files.get(file))?;
        let version = marker.version_id();
        self.put_file(&file.marker(self.context.now, proposal), marker);
        Some(version)
    }

    /// Returns the id to which this command has moved a file. A folder has a record of its own.
    fn new_name(&self, file: &FileId) -> Option<FileId> {
        let is_target = |(id, row): &(&FileId, &FileRow)| {
            let from = row.provenance.moved_from.as_ref();
            id.is_current() && from.is_some_and(|from| from.id == *file && from.at == self.context.now)
        };
        let (target, _) = self.view.files.iter().find(is_target)?;
        (!file.as_str().ends_with('/')).then(|| target.clone())
    }

    /// Leaves a trace of each moved file that ends without a version, because its earlier name may still have some.
    fn keep_links(&mut self) {
        let before = self.before;
        let now = self.context.now;
        for (file, old) in &before.files {
            if !file.is_current() || !old.links_names(file) {
                continue;
            }
            let has_link = |(id, row): (&FileId, &FileRow)| {
                row.provenance.moved_from == old.provenance.moved_from && id.parts().0 == file.as_str()
            };
            if self.view.files.iter().any(has_link) {
                continue;
            }
            // It has no duration, so it hides no other version.
            let mut trace = old.purged();
            trace.policies = AppliedPolicies::default();
            trace.provenance.restored_at = Some(now);
            trace.provenance.named_since = Some(old.named_since());
            trace.provenance.moved_to = self.new_name(file);
            self.put_file(&file.deleted(now, RequestId::from_bytes([0; 16])), trace);
        }
    }

    /// Keeps a file that is deleted or replaced as a deleted version.
    pub(super) fn keep_version(&mut self, proposal: RequestId, file: &FileId, row: &FileRow) {
        let mut version = row.clone();
        let editions = Editions::of(file, &self.before.policies, self.context);
        if row.standing() == Standing::Unlisted && editions.lists(row) {
            version.edition_mut().standing = Standing::Listed;
        }
        self.put_file(&file.deleted(self.context.now, proposal), version);
    }

    /// Applies the policies to the changed files, and returns all changes.
    ///
    /// # Errors
    /// If a file exceeds a quota or a budget for history.
    pub(super) fn finish(mut self, response: Response) -> Result<Effects, Rejection> {
        self.keep_links();
        let before = self.before;
        let changed: Vec<FileId> = differences(&before.files, &self.view.files)
            .map(|(id, _)| id.clone())
            .collect();
        // A chunk with new content has a new row, but the same files.
        for (id, row) in &mut self.view.chunks {
            if let Some(old) = before.chunks.get(id) {
                row.needs.clone_from(&old.needs);
                row.codings.clone_from(&old.codings);
            }
        }
        for id in &changed {
            // Older content can still be restored.
            let is_new = |row: &&FileRow| {
                id.stage() != Stage::Deleted
                    && !id.is_part()
                    && !self.is_in_place
                    && !row.provenance.is_restored
                    && before.files.get(id).is_none_or(|old| !old.has_same_content(row))
            };
            if let Some(row) = self.view.files.get(id).filter(is_new) {
                before.policies.check_encryption(id, row)?;
            }
            self.check_quota(id, &changed)?;
            budgets::measure(id, before, &mut self.view);
            self.apply_policies(id);
        }
        if !self.is_restore && !self.is_in_place && before.policies.counts_history() {
            let mut written = changed;
            if let Some(origin) = &self.origin {
                written.retain(|id| id.public() != *origin);
            }
            budgets::check_writes(&written, before, &self.view)?;
        }
        let view = &self.view;
        let mut mutations = self.others;
        mutations.extend(differences(&before.sharers, &view.sharers).map(|(key, index)| {
            let (chunk, file) = key.clone();
            match index {
                Some(index) => Mutation::PutSharer(chunk, file, *index),
                None => Mutation::DeleteSharer(chunk, file),
            }
        }));
        mutations.extend(
            differences(&before.files, &view.files).map(|(id, row)| match row {
                Some(row) => Mutation::PutFile(id.clone(), row.clone()),
                None => Mutation::DeleteFile(id.clone()),
            }),
        );
        mutations.extend(
            differences(&before.chunks, &view.chunks).map(|(id, row)| match row {
                Some(row) => Mutation::PutChunk(id.clone(), row.clone()),
                None => Mutation::DeleteChunk(id.clone()),
            }),
        );
        let policies = differences(&before.policies.0, &view.policies.0);
        mutations.extend(policies.map(|(prefix, row)| match row {
            Some(row) => Mutation::PutPolicy(prefix.clone(), row.clone()),
            None => Mutation::DeletePolicy(prefix.clone()),
        }));
        let cluster = self
            .view
            .cluster
            .filter(|row| before.cluster.as_ref() != Some(row));
        mutations.extend(cluster.map(|row| Mutation::PutCluster(Box::new(row))));
        Ok(Effects { mutations, response })
    }

    /// Checks the growth of a file. What leaves the same quota in this decision makes room for it.
    fn check_quota(&self, id: &FileId, changed: &[FileId]) -> Result<(), Rejection> {
        let View { files, policies, .. } = self.before;
        let size_before = |id| files.get(id).map_or(ByteSize::ZERO, |old| old.size);
        let Some(new) = self
            .view
            .files
            .get(id)
            .filter(|new| id.is_current() && new.size > size_before(id))
        else {
            return Ok(());
        };
        let leaves = |other: &&FileId| {
            other.is_current()
                && !self.view.files.contains_key(*other)
                && policies.quota_of(other) == policies.quota_of(id)
        };
        let freed = changed.iter().filter(leaves).chain([id]).map(size_before);
        policies.check_quota(id, freed.fold(new.size, ByteSize::minus))
    }

    /// Takes back what the old row of a file has added to the usage of policies and the needs of chunks, and adds the new one.
    fn apply_policies(&mut self, id: &FileId) {
        let View {
            files,
            chunks,
            policies,
            ..
        } = &mut self.view;
        let (old, mut new) = (self.before.files.get(id), files.get_mut(id));
        if let Some(new) = &mut new {
            let current = policies.applied_to(id);
            // Only loaded chunks can take other needs. The job that applies policies changes the rest.
            let is_unloaded = |chunk: &FileChunk| !chunks.contains_key(&chunk.id);
            let postponed =
                old.filter(|old| !old.policies.stores_like(&current) && new.chunks.iter().any(is_unloaded));
            new.policies = postponed.map_or(current, |old| old.policies.clone());
        }
        for (row, sign) in [(old, -1), (new.as_deref(), 1)] {
            let Some(row) = row else { continue };
            policies.count(&row.policies, row.size, sign);
            policies.count_history(row, sign);
            if row.policies.stores_like(&AppliedPolicies::default()) {
                continue;
            }
            for chunk in row.distinct_chunks() {
                if let Some(chunk) = chunks.get_mut(&chunk.id) {
                    chunk.count_policies(&row.policies, sign);
                }
            }
        }
    }
}

/// Returns true if a file that is deleted or replaced is kept: it has a lock, or the policy says so and it may once have had all
/// its content.
pub(crate) fn is_kept(
    file: &FileId,
    row: &FileRow,
    default: Millis,
    (view, context): (&View, &Context),
) -> bool {
    let had_content = |chunk: &FileChunk| {
        let row = view.chunks.get(&chunk.id);
        row.is_some_and(|row| row.was_stored() || may_exist_unconfirmed(row, view, context))
    };
    let is_wanted = view.policies.keep_deleted(file, default).get() > 0
        || Editions::of(file, &view.policies, context).lists(row);
    row.lock().is_set() || is_wanted && row.chunks.iter().all(had_content)
}

/// Lets a chunk refer to a file that has it at an index. The file becomes the home if its stage is earlier.
pub(super) fn add_reference(
    (id, chunk): (&ChunkId, &mut ChunkRow),
    (file, index): (&FileId, u32),
    view: &View,
    mutations: &mut Vec<Mutation>,
) {
    if let Some(home) = chunk.home.as_ref().filter(|home| *home != file) {
        let known = view.sharers.get(&(id.clone(), file.clone()));
        chunk.sharers = chunk.sharers.saturating_add(known.is_none().into());
        if home.stage() <= file.stage() {
            if known != Some(&index) {
                mutations.push(Mutation::PutSharer(id.clone(), file.clone(), index));
            }
            return;
        }
        mutations.extend(known.map(|_| Mutation::DeleteSharer(id.clone(), file.clone())));
        mutations.push(Mutation::PutSharer(id.clone(), home.clone(), chunk.index));
    }
    (chunk.home, chunk.index, chunk.unreferenced_since) = (Some(file.clone()), index, None);
}

/// Returns the keys whose values differ, each with its new value.
fn differences<'m, K: Ord, V: PartialEq>(
    old: &'m BTreeMap<K, V>,
    new: &'m BTreeMap<K, V>,
) -> impl Iterator<Item = (&'m K, Option<&'m V>)> {
    let (mut old, mut new) = (old.iter().peekable(), new.iter().peekable());
    std::iter::from_fn(move || {
        loop {
            let key = old
                .peek()
                .into_iter()
                .chain(new.peek())
                .map(|(key, _)| *key)
                .min()?;
            let [before, after] = [&mut old, &mut new]
                .map(|rows| rows.next_if(|(other, _)| *other == key).map(|(_, value)| value));
            if before != after {
                return Some((key, after));
            }
        }
    })
}
