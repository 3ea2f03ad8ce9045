//! Makes an upload or a deleted version the current file.

use serde::{Deserialize, Serialize};

use super::{Author, ComposeFile, Source, VouchedCopy};
use crate::context::Context;
use crate::effects::Effects;
use crate::id::{ContentHash, FileId, RequestId};
use crate::rejection::Rejection;
use crate::row::Fate;
use crate::units::Millis;
use crate::view::View;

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
    /// As [`ComposeFile::vouched`].
    #[serde(default, rename = "vouched@16")]
    pub vouched: Vec<VouchedCopy>,
}

impl PromoteFile {
    /// Returns the number of confirmed copies that an upload needs. By default that is two, unless a policy asks for one.
    pub fn copies_for(requested: u32, policy: Option<u32>) -> u32 {
        match requested {
            0 => policy.map_or(2, |copies| copies.clamp(1, 2)),
            requested => requested,
        }
    }

    /// Returns the composition that this is a short form of.
    pub fn composition(&self) -> ComposeFile {
        let source = Source {
            is_proven: self.author == Author::Trusted,
            ..Source::new(self.source.clone())
        };
        ComposeFile {
            removes_sources: true,
            copies: self.copies,
            replaces: self.replaces.clone(),
            author: self.author.clone(),
            vouched: self.vouched.clone(),
            ..ComposeFile::new(vec![source], self.source.public(), self.keep_for)
        }
    }

    pub(super) fn decide(&self, id: RequestId, view: &View, context: &Context) -> Result<Effects, Rejection> {
        // A request that arrives twice must not undo a later write.
        let is_spent = view
            .files
            .get(&self.source)
            .is_some_and(|row| row.provenance.fate == Fate::Restored);
        if is_spent || self.source.is_current() {
            return Err(Rejection::missing(&self.source));
        }
        self.composition().decide(id, view, context)
    }
}

#[cfg(test)]
mod tests {
    use super::PromoteFile;
    use crate::command::{Author, Command, DeleteFile, LocationChange};
    use crate::encoding::Version;
    use crate::row::capability::CHUNKS_HTTP;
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
            vouched: Vec::new(),
            source,
            copies: 1,
            replaces: None,
            keep_for,
            author: Author::Trusted,
        };
        world.apply(Command::PromoteFile(restore)).unwrap();
        assert_eq!(
            world.chunk("a"),
            before.map(|row| crate::row::ChunkRow {
                sharers: world.model().files().len() as u32 - 1,
                ..row
            })
        );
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
