//! What the credentials behind a change of a file permit.

use serde::{Deserialize, Serialize};

use crate::id::{FileId, NodeId};
use crate::rejection::Rejection;
use crate::row::FileRow;
use crate::units::Timestamp;

/// The caller that registers or uploads a file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Author {
    /// It may replace the file, and may read the chunks that it names.
    #[default]
    Trusted,
    /// It may replace the file, but may not read every chunk.
    Limited,
    /// A storage node. It may only replace files that it has owned since this time, and may not read every chunk.
    Node(NodeId, Timestamp),
}

impl Author {
    /// Returns true if the author may replace or end this file or upload.
    pub fn may_change(&self, row: &FileRow) -> bool {
        match self {
            Self::Trusted | Self::Limited => true,
            Self::Node(node, since) => row.owner.as_ref() == Some(node) && row.created_at >= *since,
        }
    }

    /// Checks that the author may replace or end what is stored under an id.
    ///
    /// # Errors
    /// [`Rejection::ForeignFile`].
    pub fn check(&self, file: &FileId, known: Option<&FileRow>) -> Result<(), Rejection> {
        if known.is_none_or(|known| self.may_change(known)) {
            return Ok(());
        }
        Err(Rejection::ForeignFile { file: file.public() })
    }
}

#[cfg(test)]
mod tests {
    use super::Author;
    use crate::command::{Command, RegisterFile};
    use crate::rejection::Rejection;
    use crate::testing::{NewFile, World};
    use crate::units::{ByteSize, Timestamp};

    fn file(id: &str, chunk: &str, author: Author) -> RegisterFile {
        let Command::RegisterFile(file) = NewFile::new(id, [chunk]).on(["n1"]).into() else {
            unreachable!()
        };
        let owner = match &author {
            Author::Node(node, _) => Some(node.clone()),
            Author::Trusted | Author::Limited => None,
        };
        RegisterFile {
            author,
            owner,
            ..file
        }
    }

    #[test]
    fn node_replaces_only_its_own_files() {
        let mut world = World::with_nodes(["n1"]);
        let node = || Author::Node("n1".into(), Timestamp::default());
        world
            .apply(Command::RegisterFile(file("f", "a", Author::Trusted)))
            .unwrap();
        let before = world.file("f");
        let replaced = world.apply(Command::RegisterFile(file("f", "b", node())));
        assert_eq!(replaced, Err(Rejection::ForeignFile { file: "f".into() }));
        world
            .apply(Command::RegisterFile(file("f", "a", node())))
            .unwrap();
        assert_eq!(world.file("f"), before, "the same content does not change hands");
        for chunk in ["c", "d"] {
            world
                .apply(Command::RegisterFile(file("own", chunk, node())))
                .unwrap();
        }
    }

    #[test]
    fn file_keeps_its_own_sizes_and_whether_it_only_named_its_chunks() {
        let mut world = World::with_nodes(["n1"]);
        let mut wrong = file("wrong", "a", Author::Limited);
        wrong.chunks[0].size = ByteSize::new(1);
        world.apply(Command::RegisterFile(wrong)).unwrap();
        let right = file("right", "a", Author::Trusted);
        let size = right.chunks[0].size;
        world.apply(Command::RegisterFile(right)).unwrap();
        let (wrong, right) = (world.file("wrong").unwrap(), world.file("right").unwrap());
        assert_eq!(right.size_of(&"a".into(), &world.chunk("a").unwrap()), size);
        assert!(wrong.provenance.is_unproven && !right.provenance.is_unproven);
    }
}
