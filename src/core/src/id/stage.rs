//! Ids of uploads and of deleted files.
//!
//! Both are rows of files, so their chunks are repaired, drained and backed up like all others. Their ids are only used
//! inside the coordinator. They consist of the mark of the stage, the id that clients know, and a token.

use super::{FileId, RequestId};
use crate::units::Timestamp;

/// Ids of clients contain no control characters.
const SEPARATOR: char = '\u{1}';

/// Digits of the time in the token of a deleted file.
const TIME_DIGITS: usize = 12;
/// Start of the token of a part. Those of other uploads are hex digits.
const PART: &str = "part-";
/// Start of the token of an upload that encrypts stored content in place.
const IN_PLACE: &str = "in-place-";

/// Stage in the life of a file. Ids sort in this order, so the first sharer of a chunk has the earliest stage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// The file that clients see.
    Current,
    /// Its chunks are being sent.
    Upload,
    /// It was deleted or replaced, and can be restored.
    Deleted,
}

impl Stage {
    /// All stages.
    pub const ALL: [Self; 3] = [Self::Current, Self::Upload, Self::Deleted];

    /// Sorts after the ids of all uploads and deleted files.
    pub const AFTER_MARKS: &str = "\u{10ffff}\u{2}";

    /// Returns the start of the ids in this stage.
    pub const fn mark(self) -> &'static str {
        match self {
            Self::Current => "",
            Self::Upload => "\u{10ffff}\u{1}1",
            Self::Deleted => "\u{10ffff}\u{1}2",
        }
    }
}

impl RequestId {
    /// Returns enough of the id to tell apart the proposals that change one file in one millisecond.
    pub(crate) const fn short(self) -> u32 {
        let [.., a, b, c, d] = *self.as_bytes();
        u32::from_be_bytes([a, b, c, d])
    }
}

impl FileId {
    /// Returns the id of a part: an upload of this file that is composed of others. Unlike theirs, its id does not determine its content.
    #[must_use]
    pub fn part(&self, name: &str) -> Self {
        self.staged(Stage::Upload, &format!("{PART}{name}"))
    }

    /// Returns true for the id of a [part](Self::part).
    pub fn is_part(&self) -> bool {
        self.stage() == Stage::Upload && self.parts().1.starts_with(PART)
    }

    /// Returns the id of an upload for [`EncryptInPlace`](crate::command::EncryptInPlace). It takes the place of stored content, so
    /// no quota or policy refuses its begin.
    #[must_use]
    pub fn in_place_upload(&self, name: &str) -> Self {
        self.staged(Stage::Upload, &format!("{IN_PLACE}{name}"))
    }

    /// Returns true for the id of [such an upload](Self::in_place_upload).
    pub fn is_in_place_upload(&self) -> bool {
        self.stage() == Stage::Upload && self.parts().1.starts_with(IN_PLACE)
    }

    /// Returns the start of the ids of all uploads or versions of this file, without the mark of their stage.
    pub fn staged_prefix(&self) -> String {
        format!("{self}{SEPARATOR}")
    }

    /// Returns an id between the versions of this file and those of the next one.
    #[must_use]
    pub fn after_versions(&self) -> Self {
        self.staged(Stage::Deleted, "~")
    }

    /// Returns the id of an upload or a deleted version of this file.
    #[must_use]
    pub fn staged(&self, stage: Stage, token: &str) -> Self {
        Self::new(format!("{}{self}{SEPARATOR}{token}", stage.mark()))
    }

    /// Returns the id of the version that a proposal deletes or replaces. Versions sort by their time.
    #[must_use]
    pub fn deleted(&self, at: Timestamp, proposal: RequestId) -> Self {
        let unique = proposal.short();
        self.staged(
            Stage::Deleted,
            &format!("{:0TIME_DIGITS$x}{unique:08x}", at.as_millis()),
        )
    }

    /// Returns the id of the marker that a proposal leaves. It sorts just after the version that the proposal ends.
    #[must_use]
    pub fn marker(&self, at: Timestamp, proposal: RequestId) -> Self {
        Self::new(format!("{}-marker", self.deleted(at, proposal)))
    }

    /// Returns an id just before the versions of this file that ended at or after a time.
    #[must_use]
    pub fn versions_from(&self, at: Timestamp) -> Self {
        self.staged(Stage::Deleted, &format!("{:0TIME_DIGITS$x}", at.as_millis()))
    }

    /// Returns the stage of the file.
    pub fn stage(&self) -> Stage {
        let has_mark = |stage: &Stage| self.as_str().starts_with(stage.mark());
        let marked = [Stage::Upload, Stage::Deleted].into_iter().find(has_mark);
        marked.unwrap_or(Stage::Current)
    }

    /// Returns true if this is the file that clients see.
    pub fn is_current(&self) -> bool {
        self.stage() == Stage::Current
    }

    /// Returns the id that clients know, and the token, which is empty for a current file.
    pub fn parts(&self) -> (&str, &str) {
        match self.stage() {
            Stage::Current => (self.as_str(), ""),
            stage => {
                let rest = &self.as_str()[stage.mark().len()..];
                rest.rsplit_once(SEPARATOR).unwrap_or((rest, ""))
            }
        }
    }

    /// Returns the id that clients know.
    #[must_use]
    pub fn public(&self) -> Self {
        if self.is_current() {
            self.clone()
        } else {
            Self::from(self.parts().0)
        }
    }

    /// Returns the time at which this version was deleted or replaced; `None` in other stages.
    pub fn deleted_at(&self) -> Option<Timestamp> {
        let digits = self.parts().1.get(..TIME_DIGITS);
        let digits = digits.filter(|_| self.stage() == Stage::Deleted)?;
        u64::from_str_radix(digits, 16).ok().map(Timestamp::from_millis)
    }

    /// Names the file in a sentence.
    pub fn describe(&self) -> String {
        let id = self.parts().0;
        match self.stage() {
            Stage::Current => format!("file {id}"),
            Stage::Upload => format!("an upload of {id}"),
            Stage::Deleted => format!("a deleted version of {id}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{FileId, RequestId, Stage, Timestamp};

    #[test]
    fn ids_sort_by_stage_then_file_then_time() {
        let deleted = |id: &str, at| {
            FileId::from(id).deleted(Timestamp::from_millis(at), RequestId::from_bytes([at as u8; 16]))
        };
        let ids = [
            FileId::from("😀"),
            FileId::from("z").staged(Stage::Upload, "ab"),
            deleted("a", 255),
            deleted("a", 256),
            deleted("a b", 1),
            FileId::from(Stage::AFTER_MARKS),
        ];
        assert!(ids.is_sorted(), "{ids:?}");
        assert_eq!((ids[1].stage(), ids[1].parts()), (Stage::Upload, ("z", "ab")));
        assert_eq!(ids[3].public(), "a".into());
        assert_eq!(ids[3].deleted_at(), Some(Timestamp::from_millis(256)));
        assert_eq!((ids[0].deleted_at(), ids[0].public()), (None, ids[0].clone()));
    }
}
