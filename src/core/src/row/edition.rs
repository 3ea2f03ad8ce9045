//! What makes a row a version for S3: its id, and whether it is listed.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{FileRow, Lock};
use crate::units::{AppliedIndex, Timestamp};

/// The id, the standing and the lock of a file or a version. Rows outside of versioning and locks have none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edition {
    /// The write that made it.
    pub stamp: Stamp,
    /// The stamp is its id. Otherwise that is `null`.
    pub has_id: bool,
    /// It has no content, and stands for a deletion.
    pub is_marker: bool,
    /// Of a row that has ended.
    pub standing: Standing,
    /// Its lock.
    pub lock: Lock,
}

/// Identifies a write, and orders the writes of one file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stamp {
    /// It comes first, because indexes begin again after a restore.
    pub at: Timestamp,
    /// Index of the command.
    pub index: AppliedIndex,
    /// Orders commands that share their index.
    pub step: u16,
    /// From the id of the proposal.
    pub unique: u32,
}

/// The name of a version in S3.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum VersionId {
    /// The newest version that was written without versioning.
    Null,
    /// Any other.
    Of(Stamp),
}

/// Whether S3 shows a row that has ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Standing {
    /// It does not.
    #[default]
    Unlisted,
    /// It does, and so the row stays.
    Listed,
    /// It did until this time, from which the retention of the row counts.
    Withdrawn(Timestamp),
    /// Its version goes on in a later row.
    Continued,
}

impl fmt::Display for VersionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Of(stamp) = self else {
            return f.write_str("null");
        };
        let at = stamp.at.as_millis();
        let index = stamp.index.get();
        write!(f, "{at:012x}{index:016x}{:04x}{:08x}", stamp.step, stamp.unique)
    }
}

impl VersionId {
    /// Returns the id that is written like this: `null`, or 40 lowercase hex digits.
    pub fn parse(text: &str) -> Option<Self> {
        if text == "null" {
            return Some(Self::Null);
        }
        let number = |from: usize, to: usize| u64::from_str_radix(text.get(from..to)?, 16).ok();
        let id = Self::Of(Stamp {
            at: Timestamp::from_millis(number(0, 12)?),
            index: AppliedIndex::new(number(12, 28)?),
            step: number(28, 32)?.try_into().ok()?,
            unique: number(32, 40)?.try_into().ok()?,
        });
        (id.to_string() == text).then_some(id)
    }
}

impl FileRow {
    /// Returns its edition, if it has one.
    pub fn edition(&self) -> Option<&Edition> {
        self.provenance.edition.as_deref()
    }

    /// Returns its edition. A row that had none becomes the version `null`.
    pub(crate) fn edition_mut(&mut self) -> &mut Edition {
        let stamp = self.stamp();
        self.provenance.edition.get_or_insert_with(|| {
            Box::new(Edition {
                stamp,
                has_id: false,
                is_marker: false,
                standing: Standing::Unlisted,
                lock: Lock::default(),
            })
        })
    }

    /// Returns the write that made this version.
    pub fn stamp(&self) -> Stamp {
        let unversioned = || Stamp {
            at: self.current_since(),
            ..Stamp::default()
        };
        self.edition().map_or_else(unversioned, |edition| edition.stamp)
    }

    /// Returns its name in S3.
    pub fn version_id(&self) -> VersionId {
        let with_id = self.edition().filter(|edition| edition.has_id);
        with_id.map_or(VersionId::Null, |edition| VersionId::Of(edition.stamp))
    }

    /// Returns whether S3 shows it after its end.
    pub fn standing(&self) -> Standing {
        self.edition()
            .map_or(Standing::Unlisted, |edition| edition.standing)
    }

    /// Returns true for a row that has ended, and that S3 still shows.
    pub fn is_listed(&self) -> bool {
        self.standing() == Standing::Listed
    }

    /// Returns true for the marker of a deletion.
    pub fn is_marker(&self) -> bool {
        self.edition().is_some_and(|edition| edition.is_marker)
    }

    /// Returns its lock, which may have ended.
    pub fn lock(&self) -> Lock {
        self.edition().map_or_else(Lock::default, |edition| edition.lock)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{AppliedIndex, Stamp, Timestamp, VersionId};

    fn ids() -> impl Strategy<Value = VersionId> {
        (0..1_u64 << 48, any::<u64>(), any::<u16>(), any::<u32>()).prop_map(|(at, index, step, unique)| {
            VersionId::Of(Stamp {
                at: Timestamp::from_millis(at),
                index: AppliedIndex::new(index),
                step,
                unique,
            })
        })
    }

    proptest! {
        #[test]
        fn id_is_read_back_and_its_text_sorts_like_it(one in ids(), other in ids()) {
            prop_assert_eq!(VersionId::parse(&one.to_string()), Some(one));
            prop_assert_eq!(one.cmp(&other), one.to_string().cmp(&other.to_string()));
        }

        #[test]
        fn no_other_spelling_is_an_id(id in ids(), at in 0..=40_usize, other in "[A-Z+ é-]") {
            let mut longer = id.to_string();
            longer.insert_str(at, &other);
            let changed: String = longer.chars().take(40).collect();
            prop_assert_eq!(VersionId::parse(&longer), None);
            prop_assert_eq!(VersionId::parse(&changed), (at == 40).then_some(id));
        }
    }
}
