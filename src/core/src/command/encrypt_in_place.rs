//! Gives a file or a version encrypted chunks, and keeps its place in history.

use serde::{Deserialize, Serialize};

use super::draft::Draft;
use super::{ComposeFile, Source};
use crate::context::Context;
use crate::effects::Effects;
use crate::id::{ContentHash, FileId, Stage};
use crate::rejection::Rejection;
use crate::response::{FileOutcome, Response};
use crate::row::{FileRow, Metadata, cluster_key_of};
use crate::units::Millis;
use crate::view::{ReadSet, View};

/// Swaps the chunks and the hash of a file or a version for those of a part, and ends the part. It leaves no version.
///
/// The rules cannot see that both have the same content. So the service accepts this only from operators, who may purge versions too.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncryptInPlace {
    /// A current file or a deleted version.
    pub target: FileId,
    /// The [`FileRow::content_id`] that it must have.
    pub content_id: String,
    /// The hash that it must have.
    pub hash: ContentHash,
    /// The [digests](Metadata::DIGESTS) that it must have; empty for none.
    pub digests: String,
    /// A [part](FileId::part) with the same content under a key of the cluster. It also supplies the digests.
    pub part: FileId,
}

impl EncryptInPlace {
    /// Returns the composition that has the same needs for rows and copies.
    fn composition(&self) -> ComposeFile {
        let sources = vec![Source::new(self.part.clone())];
        ComposeFile::new(sources, self.target.clone(), Millis::new(0))
    }

    pub(super) fn reads(&self) -> ReadSet {
        ReadSet {
            // It tells whether a lock has ended.
            cluster: true,
            ..self.composition().reads()
        }
    }

    pub(super) fn decide(&self, view: &View, context: &Context) -> Result<Effects, Rejection> {
        let row_of = |id: &FileId| view.files.get(id).ok_or_else(|| Rejection::missing(id));
        let old = row_of(&self.target)?;
        if old.content_id() != self.content_id || old.hash != self.hash || old.digests() != self.digests {
            return Err(Rejection::FileChanged {
                file: self.target.public(),
                hash: Some(old.hash.clone()),
            });
        }
        let part = row_of(&self.part)?;
        if let Some(reason) = self.objection(old, part) {
            return Err(Rejection::CannotCompose {
                file: self.target.public(),
                reason: reason.to_owned(),
            });
        }
        self.composition().check_copies(view, context)?;

        let mut row = old.clone();
        row.hash = part.hash.clone();
        row.chunks = part.chunks.clone();
        row.provenance.sizes = part.provenance.sizes.clone();
        if !part.digests().is_empty() {
            let values = &mut row.metadata.get_or_insert_default().values;
            values.insert(Metadata::DIGESTS.to_owned(), part.digests().to_owned());
        }
        let mut draft = Draft::new(view, context);
        draft.is_in_place = true;
        draft.put_file(&self.target, row);
        draft.delete_file(&self.part, context.now);
        // Readers and backups may still need the old chunks, so their grace period begins now, even for a version.
        draft.release(&self.target, old, context.now);
        draft.finish(Response::FilePromoted {
            outcome: FileOutcome::Updated,
            version: None,
        })
    }

    fn objection(&self, old: &FileRow, part: &FileRow) -> Option<&'static str> {
        if self.target.stage() == Stage::Upload || !old.is_encryptable() {
            Some("only uploaded content without an own key can be encrypted in place")
        } else if !self.part.is_part() || cluster_key_of(part.hash.as_str()).is_none() {
            Some("the new content must be a part that is encrypted with a key of the cluster")
        } else if part.provenance.is_unproven {
            Some("the author of the part has not shown that it had the content")
        } else if part.size != old.size {
            Some("the new content must have the same size")
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests;
