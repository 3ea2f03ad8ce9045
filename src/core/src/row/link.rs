//! Links with which people share a file or a folder through a gateway.

use serde::{Deserialize, Serialize};

use super::FileRow;
use crate::id::FileId;
use crate::units::{ByteSize, Timestamp};

/// A link with its lifetime. The id of the row begins with a text for its author.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkRow {
    /// The link.
    pub link: Link,
    /// Time of the creation.
    pub created_at: Timestamp,
    /// End of its validity.
    pub expires_at: Timestamp,
}

/// A link. It gives no rights at the coordinator: a gateway acts with its author's credential, as far as this row permits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// The file, or the entry of the folder.
    pub file: FileId,
    /// The one thing that it permits.
    pub operation: LinkOperation,
    /// [`FileRow::named_since`] of the file when the link was made. `None` if the link does not depend on a current file.
    pub named_since: Option<Timestamp>,
}

/// What a [`Link`] permits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkOperation {
    /// Read the current file, or the current files of the folder.
    Read,
    /// Read this version of the file.
    ReadVersion(String),
    /// Store the file.
    Write,
    /// Delete the file.
    Delete,
    /// Add new files to the folder.
    Drop(DropRoom),
}

/// The space for the files that are dropped through a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DropRoom {
    /// The most that they may have together.
    pub size: ByteSize,
    /// Size of the files that have begun to arrive, and were not given up.
    pub used: ByteSize,
    /// Their number.
    pub files: u32,
}

impl Link {
    /// Returns true if the file was deleted or moved since the link was made, even if another file has its id now.
    pub fn has_ended(&self, current: Option<&FileRow>) -> bool {
        self.named_since.is_some() && self.named_since != current.map(FileRow::named_since)
    }
}

impl DropRoom {
    /// Empty files would otherwise have no limit.
    pub const MAX_FILES: u32 = 10_000;

    /// Returns an unused room.
    pub const fn new(size: ByteSize) -> Self {
        Self {
            size,
            used: ByteSize::ZERO,
            files: 0,
        }
    }

    /// Returns the room with one more file; `None` if that does not fit.
    pub fn with_file(self, size: ByteSize) -> Option<Self> {
        let used = self.used.plus(size);
        (used <= self.size && self.files < Self::MAX_FILES).then(|| Self {
            used,
            files: self.files + 1,
            ..self
        })
    }

    /// Reverses [`Self::with_file`].
    #[must_use]
    pub fn without_file(self, size: ByteSize) -> Self {
        Self {
            used: self.used.minus(size),
            files: self.files.saturating_sub(1),
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{ByteSize, DropRoom};

    #[test]
    fn room_limits_the_bytes_and_the_number_of_files() {
        let bytes = ByteSize::new;
        let room = DropRoom::new(bytes(10)).with_file(bytes(7)).unwrap();
        assert_eq!(room.with_file(bytes(4)), None);
        assert_eq!(room.with_file(bytes(u64::MAX)), None);
        assert_eq!(room.with_file(bytes(3)).unwrap().without_file(bytes(3)), room);
        let rooms = std::iter::successors(Some(room), |room| room.with_file(ByteSize::ZERO));
        assert_eq!(rooms.last().unwrap().files, DropRoom::MAX_FILES);
    }
}
