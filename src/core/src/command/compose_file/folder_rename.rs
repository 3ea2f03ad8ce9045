//! Records the rename of a folder, which has no row that must exist.

use serde::{Deserialize, Serialize};

use crate::command::draft::Draft;
use crate::id::{FileId, RequestId};
use crate::row::{FileRow, MovedFrom, Provenance};
use crate::units::Timestamp;

/// The prefixes of a folder before and after a rename. Both end with a slash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FolderRename {
    /// The old prefix.
    pub old: FileId,
    /// The new prefix.
    pub new: FileId,
}

impl FolderRename {
    /// Leaves a version without content or duration under each prefix, which names the other one.
    pub(super) fn record(&self, proposal: RequestId, draft: &mut Draft<'_>, now: Timestamp) {
        let arrival = Provenance {
            moved_from: Some(Box::new(MovedFrom {
                id: self.old.clone(),
                at: now,
            })),
            ..Provenance::default()
        };
        let departure = Provenance {
            moved_to: Some(self.new.clone()),
            ..Provenance::default()
        };
        // The same proposal may end a version of the folder's entry.
        let unique = RequestId::from_bytes(proposal.as_bytes().map(|byte| !byte));
        for (folder, provenance) in [(&self.new, arrival), (&self.old, departure)] {
            let record = FileRow::record(now, provenance);
            draft.put_file(&folder.deleted(now, unique), record);
        }
    }
}
