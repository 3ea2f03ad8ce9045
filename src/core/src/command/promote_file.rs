//! Makes an upload or a deleted version the current file.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Author;
use super::copies::{is_confirmed_on, is_leaving, may_exist_unconfirmed};
use super::draft::{Draft, is_kept};
use super::register_file::check_replaced;
use crate::context::Context;
use crate::effects::Effects;
use crate::id::{ChunkId, ContentHash, FileId, RequestId, Stage};
use crate::rejection::Rejection;
use crate::response::{FileOutcome, Response};
use crate::row::{ChunkRow, CopyState, FileRow};
use crate::units::{ByteSize, Millis};
use crate::view::{ReadSet, View};

/// Commits an upload, or restores a deleted version. The file that it replaces becomes a deleted version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PromoteFile {
    /// The upload or the deleted version.
    pub source: FileId,
    /// Number of confirmed copies that each chunk must have; 0 for [`PromoteFile::copies_for`].
    pub copies: u32,
    /// As [`super::RegisterFile::replaces`].
    pub replaces: Option<ContentHash>,
    /// As [`super::DeleteFile::keep_for`].
    pub keep_for: Millis,
    /// The caller.
    #[serde(default, rename = "author@11")]
    pub author: Author,
}

impl PromoteFile {
    /// Returns the number of confirmed copies that an upload needs. By default that is two, unless a policy asks for one.
    pub fn copies_for(requested: u32, policy: Option<u32>) -> u32 {
        match requested {
            0 => policy.map_or(2, |copies| copies.clamp(1, 2)),
            requested => requested,
        }
    }

    /// Returns the rows that the command needs.
    pub fn reads(&self) -> ReadSet {
        let files = [self.source.clone(), self.source.public()];
        ReadSet {
            file_chunks: files.iter().map(|file| (file.clone(), usize::MAX)).collect(),
            sharers: Some(files.into()),
            copy_nodes: true,
            policies: true,
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, id: RequestId, view: &View, context: &Context) -> Result<Effects, Rejection> {
        let file = self.source.public();
        let source = view.files.get(&self.source).filter(|_| !self.source.is_current());
        let source = source.ok_or_else(|| Rejection::missing(&self.source))?;
        let known = view.files.get(&file);
        self.author.check(&file, Some(source))?;
        self.author.check(&file, known)?;
        for condition in [&self.replaces, &source.provenance.replaces] {
            check_replaced(&file, condition.as_ref(), known, context)?;
        }
        self.check_copies(view, context)?;
        if context.checks_uploads() && self.source.stage() == Stage::Upload {
            check_sizes(&file, source, view)?;
        }
        let same = known.filter(|known| known.has_same_content(source) && known.kind() == source.kind());
        let mut draft = Draft::new(view, context);
        if let Some(old) =
            known.filter(|old| same.is_none() && is_kept(&file, old, self.keep_for, (view, context)))
        {
            draft.keep_version(id, &file, old);
        }
        // A restored file keeps its age, which tells a repeated restore that nothing is left to undo.
        let is_restore = self.source.stage() == Stage::Deleted;
        let created_at = if is_restore {
            source.created_at
        } else {
            same.map_or(context.now, |same| same.created_at)
        };
        let mut row = FileRow {
            created_at,
            ..source.clone()
        };
        row.provenance.replaces = None;
        // A trusted author vouches for the content, even if another caller began the upload.
        row.provenance.is_unproven &= is_restore || self.author != Author::Trusted;
        row.provenance.is_restored = is_restore && context.records_provenance()
            || same.is_some_and(|same| same.provenance.is_restored);
        draft.put_file(&file, row);
        draft.delete_file(&self.source, context.now);
        if let Some(old) = known {
            draft.release(&file, old, context.now);
        }
        let outcome = match (known, same) {
            (None, _) => FileOutcome::New,
            (_, None) => FileOutcome::Replaced,
            (_, Some(same)) if same.attributes == source.attributes => FileOutcome::Unchanged,
            _ => FileOutcome::Updated,
        };
        draft.finish(Response::FilePromoted { outcome })
    }

    /// Checks that each chunk of the source, if it exists, has enough copies.
    ///
    /// # Errors
    /// [`Rejection::TooFewCopies`].
    pub fn check_copies(&self, view: &View, context: &Context) -> Result<(), Rejection> {
        let needed = Self::copies_for(self.copies, view.policies.copies(&self.source));
        let source = view.files.get(&self.source);
        for chunk in source.into_iter().flat_map(|source| source.chunks.iter()) {
            let row = view.chunks.get(&chunk.id);
            let confirmed = row.map_or(0, |row| self.count_confirmed(row, view, context));
            // Such a chunk is as safe after the restore as it was before the deletion.
            let is_unchanged = self.source.stage() == Stage::Deleted
                && row.is_some_and(|row| may_exist_unconfirmed(row, view, context));
            if confirmed < needed && !is_unchanged {
                return Err(Rejection::TooFewCopies {
                    chunk: chunk.id.clone(),
                    confirmed,
                    needed,
                });
            }
        }
        Ok(())
    }

    /// Counts addresses, because two nodes with the same one are one copy for a reader.
    fn count_confirmed(&self, row: &ChunkRow, view: &View, context: &Context) -> u32 {
        // A restore promises no new copies, and the version must not expire while a doubt is cleared.
        let is_restore = self.source.stage() == Stage::Deleted;
        let nodes = row
            .nodes_in(CopyState::Stored)
            .filter_map(|id| view.nodes.get(id));
        let nodes = nodes.filter(|node| {
            is_confirmed_on(node, row) && !is_leaving(node, context) || is_restore && node.serves_reads()
        });
        let addresses: BTreeSet<&str> = nodes.map(|node| node.first_address()).collect();
        u32::try_from(addresses.len()).unwrap_or(u32::MAX)
    }
}

/// Checks the sizes of an upload against those of the copies. Quotas count the declared size, and readers rely on it.
fn check_sizes(file: &FileId, upload: &FileRow, view: &View) -> Result<(), Rejection> {
    let check = |chunk: Option<&ChunkId>, declared, measured| {
        if declared == measured {
            return Ok(());
        }
        Err(Rejection::WrongSize {
            file: file.clone(),
            chunk: chunk.cloned(),
            declared,
            measured,
        })
    };
    let mut total = ByteSize::ZERO;
    for (id, row) in upload
        .chunks
        .iter()
        .filter_map(|chunk| view.chunks.get_key_value(&chunk.id))
    {
        let declared = upload.size_of(id, row);
        check(Some(id), declared, row.measured_size(declared))?;
        total = total.plus(declared);
    }
    // Nodes may have corrected the rows of the chunks already.
    check(None, upload.size, total)
}

#[cfg(test)]
mod tests {
    use super::PromoteFile;
    use crate::command::{Author, Command, DeleteFile, LocationChange};
    use crate::encoding::Version;
    use crate::row::CHUNKS_HTTP;
    use crate::testing::{NewFile, World, locations, register, unregister};
    use crate::units::Millis;

    /// Returns true if a file whose only copy is unconfirmed comes back after its deletion.
    fn is_restorable(version: u32, node_confirms: bool) -> bool {
        let (mut world, keep_for) = (World::with_nodes([]), Millis::new(30_000));
        world.set_version(Version(version));
        let mut registration = register("n1");
        if node_confirms && let Command::RegisterNode(node) = &mut registration {
            node.capabilities.insert(CHUNKS_HTTP.to_owned(), "1".to_owned());
        }
        world.apply(registration).unwrap();
        world.apply(NewFile::new("f", ["a"]).on(["n1"])).unwrap();
        comes_back(&mut world, keep_for)
    }

    /// Deletes the file, and restores it if it was kept.
    fn comes_back(world: &mut World, keep_for: Millis) -> bool {
        let (before, file) = (world.chunk("a"), "f".into());
        world
            .apply(Command::DeleteFile(DeleteFile { file, keep_for }))
            .unwrap();
        let Some(source) = world.model().files().keys().next().cloned() else {
            return false;
        };
        let restore = PromoteFile {
            source,
            copies: 1,
            replaces: None,
            keep_for,
            author: Author::Trusted,
        };
        world.apply(Command::PromoteFile(restore)).unwrap();
        assert_eq!(world.chunk("a"), before);
        world.file("f").is_some()
    }

    #[test]
    fn file_can_be_restored_after_its_node_has_changed_its_id() {
        let (mut world, keep_for) = (World::with_nodes(["n1"]), Millis::new(30_000));
        world.apply(NewFile::new("f", ["a"]).on(["n1"])).unwrap();
        world.apply(locations("a", LocationChange::Add, ["n1"])).unwrap();
        world.apply(unregister("n1")).unwrap();
        assert!(comes_back(&mut world, keep_for));
    }

    #[test]
    fn unconfirmed_file_can_be_restored_if_a_node_may_have_it() {
        assert!(is_restorable(12, false));
        assert!(!is_restorable(12, true), "the upload never arrived");
        assert!(
            !is_restorable(11, false),
            "older replicas must reach the same decision"
        );
    }
}
