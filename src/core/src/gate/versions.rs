//! Decides when a version of a file may end.

use std::cell::LazyCell;
use std::collections::BTreeMap;

use super::Mandate;
use crate::command::is_kept;
use crate::context::Context;
use crate::effects::Mutation;
use crate::id::{ChunkId, FileId, Stage, is_hash};
use crate::rejection::Rejection;
use crate::retention::Retention;
use crate::row::{ChunkRow, FileRow, cluster_key_of};
use crate::units::{ByteSize, Millis};
use crate::view::View;

/// Returns true if a file in any stage may end now, without leaving a version.
pub(crate) fn may_end(
    file: &FileId,
    row: &FileRow,
    mandate: Mandate,
    view: &View,
    context: &Context,
) -> bool {
    match (file.stage(), mandate) {
        (Stage::Upload, _) | (Stage::Deleted, Mandate::Purge) => true,
        (Stage::Deleted, _) if row.is_marker() => true,
        (Stage::Current, Mandate::Write(keep_for)) => !is_kept(file, row, keep_for, (view, context)),
        (Stage::Current, Mandate::Expiry(lifetimes)) => {
            let keep_for = Retention::new(view, lifetimes).lifetime(Stage::Deleted, file.as_str());
            !is_kept(file, row, keep_for, (view, context))
        }
        (Stage::Deleted, Mandate::Expiry(lifetimes)) => {
            Retention::new(view, lifetimes).has_expired(file, row, context.now)
        }
        (Stage::Current | Stage::Deleted, _) => false,
    }
}

/// Returns true if a deleted version has to end, so that `file` can give one of its chunk ids other content.
///
/// The previous server's protocol allows that, and nodes keep only one content under an id. It never concerns an uploaded chunk.
/// Where a policy keeps versions, a file can only displace its own, and never a locked one. The view must have the version and its
/// policies.
pub fn gives_way(version: &FileId, file: &FileId, (id, chunk): (&ChunkId, &ChunkRow), view: &View) -> bool {
    let is_own = version.parts().0 == file.parts().0;
    let has_policy = view.policies.keep_deleted(version, Millis::new(0)).get() > 0;
    let row = view.files.get(version);
    let is_wanted = has_policy || row.is_some_and(FileRow::is_listed);
    let has_lock = row.is_some_and(|row| row.lock().is_set());
    version.stage() == Stage::Deleted
        && !is_named_by_content(id, chunk)
        && (is_own || !is_wanted)
        && !has_lock
}

/// Returns true if the id of a chunk is its hash, as in all uploads.
fn is_named_by_content(id: &ChunkId, chunk: &ChunkRow) -> bool {
    id.as_str().eq_ignore_ascii_case(chunk.hash.as_str())
}

/// Returns true if a chunk keeps its content for good. Shorter ids are mere names, even if their author calls them hashes.
fn is_immutable(id: &ChunkId, chunk: &ChunkRow) -> bool {
    is_hash(id.as_str()) && is_named_by_content(id, chunk) && chunk.was_stored()
}

/// Returns true if readers expect the same size of each chunk in two rows with the same chunks. `stored` has the sizes in the rows
/// of the chunks.
pub(crate) fn has_same_sizes(
    one: &FileRow,
    other: &FileRow,
    stored: impl Fn(&ChunkId) -> Option<ByteSize>,
) -> bool {
    let size = |row: &FileRow, id| row.provenance.sizes.get(id).copied().or_else(|| stored(id));
    let mut declared = one.provenance.sizes.keys().chain(other.provenance.sizes.keys());
    one.provenance.sizes == other.provenance.sizes || declared.all(|id| size(one, id) == size(other, id))
}

/// Returns true if a row differs from an earlier one only as far as encryption with a key of the cluster requires.
fn is_encrypted_form(old: &FileRow, new: &FileRow) -> bool {
    let times = |row: &FileRow| (row.current_since(), row.written_at(), row.named_since());
    old.is_encryptable()
        && cluster_key_of(new.hash.as_str()).is_some()
        && old.size == new.size
        && old.attributes_id() == new.attributes_id()
        && times(old) == times(new)
}

/// Returns the chunks that get other content, each with its earlier and its new row.
fn overwritten<'a>(
    mutations: &'a [Mutation],
    view: &'a View,
    context: &'a Context,
) -> impl Iterator<Item = (&'a ChunkId, &'a ChunkRow, &'a ChunkRow)> {
    mutations.iter().filter_map(|mutation| {
        let Mutation::PutChunk(id, new) = mutation else {
            return None;
        };
        let old = view.chunks.get(id)?;
        (!context.has_content(old, &new.hash, new.size)).then_some((id, old, new))
    })
}

/// Returns true if a file gives one of its chunks other content. No version can be kept then, because the nodes lose the old one.
pub(crate) fn overwrites_own_chunk(
    row: &FileRow,
    mutations: &[Mutation],
    view: &View,
    context: &Context,
) -> bool {
    let mut ids: Vec<_> = overwritten(mutations, view, context).map(|(id, ..)| id).collect();
    ids.sort_unstable();
    !ids.is_empty()
        && row
            .chunks
            .iter()
            .any(|chunk| ids.binary_search(&&chunk.id).is_ok())
}

/// The rows that a decision writes, arranged for lookups.
#[derive(Default)]
struct Written<'m> {
    sizes: BTreeMap<&'m ChunkId, ByteSize>,
    /// Deleted versions by the id of their file.
    versions: BTreeMap<&'m str, Vec<&'m FileRow>>,
}

impl<'m> Written<'m> {
    fn of(mutations: &'m [Mutation]) -> Self {
        let mut written = Self::default();
        for mutation in mutations {
            match mutation {
                Mutation::PutChunk(id, row) => drop(written.sizes.insert(id, row.size)),
                Mutation::PutFile(id, row) if id.stage() == Stage::Deleted => {
                    written.versions.entry(id.parts().0).or_default().push(row);
                }
                _ => {}
            }
        }
        written
    }
}

/// Checks that each version that the mutations remove or change stays as a deleted version, or may end.
pub(super) fn check(
    mandate: Mandate,
    mutations: &[Mutation],
    view: &View,
    context: &Context,
) -> Result<(), Rejection> {
    if let Some((id, old, new)) =
        overwritten(mutations, view, context).find(|(id, old, _)| is_immutable(id, old))
    {
        return Err(Rejection::ChunkConflict {
            chunk: id.clone(),
            known: format!("hash {}, not {}", old.hash, new.hash),
        });
    }
    let written = LazyCell::new(|| Written::of(mutations));
    let stored_size = |id: &ChunkId| {
        let known = || view.chunks.get(id).map(|row| row.size);
        written.sizes.get(id).copied().or_else(known)
    };
    let reads_alike = |old: &FileRow, new: &FileRow| {
        let has_same_attributes = old.attributes == new.attributes && old.metadata == new.metadata;
        old.has_same_content(new)
            && has_same_sizes(old, new, stored_size)
            && (new.is_uploaded() || !old.is_uploaded())
            && (has_same_attributes || old.attributes_id() == new.attributes_id())
    };
    for mutation in mutations {
        let (file, new) = match mutation {
            Mutation::PutFile(file, row) => (file, Some(row)),
            Mutation::DeleteFile(file) => (file, None),
            _ => continue,
        };
        let Some(old) = view.files.get(file) else {
            continue;
        };
        let leaves_version = || {
            let mut versions = written.versions.get(file.as_str()).into_iter().flatten();
            versions.any(|version| reads_alike(old, version))
        };
        let is_safe = new.is_some_and(|new| reads_alike(old, new))
            || mandate == Mandate::Encryption && new.is_some_and(|new| is_encrypted_form(old, new))
            || may_end(file, old, mandate, view, context)
            || file.is_current() && (leaves_version() || overwrites_own_chunk(old, mutations, view, context));
        if !is_safe {
            return Err(Rejection::Protected {
                subject: file.describe(),
            });
        }
    }
    Ok(())
}
