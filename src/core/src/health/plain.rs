//! Plain content that nodes still hold in a cluster that encrypts.

use serde::{Deserialize, Serialize};

use super::{Details, Problem, ProblemKind};
use crate::id::{FileId, Stage};
use crate::row::{FileRow, Policies, is_encrypted};
use crate::units::ByteSize;

/// The plain content that `key rotate` can encrypt. Replicas exchange it, so fields may only be added.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlainFacts {
    /// Content from before the cluster began to encrypt.
    pub left: PlainContent,
    /// Content in folders whose policy permits it.
    pub permitted: PlainContent,
}

/// An amount of plain content, without its copies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlainContent {
    /// Number of current files.
    pub files: u64,
    /// Their size.
    pub file_bytes: ByteSize,
    /// Number of versions.
    pub versions: u64,
    /// The bytes with which they count as history.
    pub version_bytes: ByteSize,
}

impl PlainFacts {
    /// Counts a file or a version if it is plain.
    pub fn count(&mut self, id: &FileId, row: &FileRow, policies: &Policies) {
        if is_encrypted(row.hash.as_str()) || !row.is_encryptable() {
            return;
        }
        let content = if policies.permit_plain(id) {
            &mut self.permitted
        } else {
            &mut self.left
        };
        match id.stage() {
            Stage::Current => {
                content.files += 1;
                content.file_bytes = content.file_bytes.plus(row.size);
            }
            Stage::Deleted => {
                content.versions += 1;
                content.version_bytes = content.version_bytes.plus(row.history_size());
            }
            Stage::Upload => {}
        }
    }

    pub(super) fn problems(&self) -> [Problem; 2] {
        let problem = |kind, content: PlainContent| Problem {
            kind,
            count: content.files + content.versions,
            details: Details::Plain(content),
        };
        [
            problem(ProblemKind::PlainContent, self.left),
            problem(ProblemKind::PlainContentPermitted, self.permitted),
        ]
    }
}
