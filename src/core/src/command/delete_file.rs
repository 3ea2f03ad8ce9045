//! Deletes a file.

use serde::{Deserialize, Serialize};

use super::draft::{Draft, is_kept};
use super::release;
use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::id::{ContentHash, FileId, RequestId};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::units::Millis;
use crate::view::{ReadSet, View};

/// Deletes a file. Its chunks pass to a deleted version, or are released: the first page at once, the rest in further commands.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteFile {
    /// File to delete.
    pub file: FileId,
    /// Time for which the file can be restored, unless a policy sets another one.
    #[serde(default, rename = "keep_for@10")]
    pub keep_for: Millis,
}

impl DeleteFile {
    pub(super) fn reads(&self) -> ReadSet {
        ReadSet {
            files: vec![self.file.clone()],
            file_chunks: vec![(self.file.clone(), usize::MAX)],
            file_policies: vec![self.file.clone()],
            copy_nodes: true,
            sharers: Some(vec![self.file.clone()]),
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, id: RequestId, view: &View, context: &Context) -> Result<Effects, Rejection> {
        let file = view
            .files
            .get(&self.file)
            .ok_or_else(|| Rejection::FileNotFound {
                file: self.file.clone(),
            })?;
        if is_kept(&self.file, file, self.keep_for, (view, context)) {
            let mut draft = Draft::new(view, context);
            draft.keep_version(id, &self.file, file);
            draft.mark_deletion(id, &self.file);
            draft.delete_file(&self.file, context.now);
            return draft.finish(Response::FileDeleted);
        }
        let mut mutations = vec![Mutation::DeleteFile(self.file.clone())];
        release::begin(id, &self.file, &file.chunks, &[], view, context, &mut mutations);
        if Draft::is_needed(&self.file, view) {
            let mut draft = Draft::new(view, context);
            draft.apply(mutations);
            draft.mark_deletion(id, &self.file);
            return draft.finish(Response::FileDeleted);
        }
        Ok(Effects {
            mutations,
            response: Response::FileDeleted,
        })
    }
}

/// Deletes a file only if it is the version that the client knows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteFileIf {
    /// The deletion.
    pub deletion: DeleteFile,
    /// Hash that the file must have. An empty one matches no file.
    pub hash: ContentHash,
}

impl DeleteFileIf {
    pub(super) fn decide(&self, id: RequestId, view: &View, context: &Context) -> Result<Effects, Rejection> {
        if let Some(file) = view.files.get(&self.deletion.file)
            && !context.is_expected_hash(&file.hash, &self.hash)
        {
            return Err(Rejection::FileChanged {
                file: self.deletion.file.clone(),
                hash: Some(file.hash.clone()),
            });
        }
        self.deletion.decide(id, view, context)
    }
}

/// Deletes a file as a part of a whole folder. A restore of the folder then tells it from the files that were deleted before.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteWithFolder {
    /// The deletion.
    pub deletion: DeleteFile,
    /// See [`Provenance::deleted_levels`](crate::row::Provenance::deleted_levels).
    pub levels: u32,
}

impl DeleteWithFolder {
    pub(super) fn decide(&self, id: RequestId, view: &View, context: &Context) -> Result<Effects, Rejection> {
        let mut effects = self.deletion.decide(id, view, context)?;
        for mutation in &mut effects.mutations {
            if let Mutation::PutFile(_, version) = mutation {
                version.provenance.deleted_levels = self.levels;
            }
        }
        Ok(effects)
    }
}

/// Deletes a file as S3 does: with versioning, even a file that does not exist gets a marker, and the response names it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkDeleted {
    /// The deletion.
    pub deletion: DeleteFile,
    /// As [`DeleteFileIf::hash`].
    pub hash: Option<ContentHash>,
    /// The proposer found no such file, so the command will only add a row.
    pub was_missing: bool,
}

impl MarkDeleted {
    pub(super) fn decide(&self, id: RequestId, view: &View, context: &Context) -> Result<Effects, Rejection> {
        let file = &self.deletion.file;
        let mut effects = if let Some(hash) = self.hash.clone() {
            let deletion = self.deletion.clone();
            DeleteFileIf { deletion, hash }.decide(id, view, context)?
        } else if view.files.contains_key(file) {
            self.deletion.decide(id, view, context)?
        } else {
            let mut draft = Draft::new(view, context);
            draft
                .mark_deletion(id, file)
                .ok_or_else(|| Rejection::missing(file))?;
            draft.finish(Response::FileDeleted)?
        };
        let marker = effects.mutations.iter().find_map(|mutation| match mutation {
            Mutation::PutFile(_, row) if row.is_marker() => Some(row.version_id()),
            _ => None,
        });
        if let Some(version) = marker {
            effects.response = Response::FileMarked { version };
        }
        Ok(effects)
    }
}

#[cfg(test)]
mod tests {
    use crate::rejection::Rejection;
    use crate::testing::{NewFile, World, delete};

    #[test]
    fn deleted_file_leaves_unreferenced_chunks_until_their_copies_are_deleted() {
        let mut world = World::with_nodes(["n1"]);
        world.apply(NewFile::new("f", ["a"]).on(["n1"])).unwrap();
        world.apply(delete("f")).unwrap();
        assert_eq!(world.file("f"), None);
        assert_eq!(world.chunk("a").unwrap().unreferenced_since, Some(world.now()));
        let totals = world.model().totals();
        assert_eq!(
            (totals.files, totals.chunks, totals.unreferenced_chunks),
            (0, 0, 1)
        );
    }

    #[test]
    fn deleting_a_file_twice_fails_with_not_found() {
        let mut world = World::with_nodes(["n1"]);
        world.apply(NewFile::new("f", ["a"]).on(["n1"])).unwrap();
        world.apply(delete("f")).unwrap();
        assert_eq!(
            world.apply(delete("f")),
            Err(Rejection::FileNotFound { file: "f".into() })
        );
    }
}
