//! The attributes of a file that is written again with the content that it has.
//!
//! No interface can express all of them: S3 and pipes have no modes, and a local file has no content type. So the file keeps what
//! its writer has left out.

use super::ComposeFile;
use crate::id::Stage;
use crate::row::{FileRow, Metadata};

impl ComposeFile {
    /// Completes the attributes of the new row. `known` is the file that it replaces.
    pub(super) fn settle_attributes(&self, row: &mut FileRow, known: Option<&FileRow>) {
        // An upload's own time wins over an `mtime` in the metadata, so that a new key does not change the time of a file.
        let mut states_time = self.is_upload() && row.attributes.is_some();
        // A restore brings back exactly what was.
        if let Some(known) = known.filter(|known| !self.is_restore() && has_equal_bytes(known, row)) {
            if self.is_metadata_partial() {
                inherit_metadata(row, known);
            }
            if row.attributes.is_none() || self.keeps_attributes && known.attributes.is_some() {
                row.attributes.clone_from(&known.attributes);
                states_time = false;
            }
        }
        // A file has one time, whichever interface has set it.
        let stated = self.metadata.as_ref().and_then(Option::as_deref);
        if let Some(modified) = stated.and_then(Metadata::modified)
            && !states_time
            && let Some(attributes) = &mut row.attributes
        {
            attributes.modified = modified;
        }
    }

    /// An upload states only what its client was told. A stored file, or the composition itself, states all of the metadata.
    fn is_metadata_partial(&self) -> bool {
        if self.metadata.is_some() {
            return self.merges_metadata;
        }
        self.is_upload()
    }

    fn is_upload(&self) -> bool {
        let first = self.sources.first();
        first.is_some_and(|source| source.file.stage() == Stage::Upload)
    }
}

/// Returns true if the hashes or the chunks are equal. Neither test is enough alone: writers may cut equal content into different
/// chunks, and the hash of a multipart upload is not that of its content.
fn has_equal_bytes(one: &FileRow, other: &FileRow) -> bool {
    let has_same_hash = one.hash == other.hash && !one.hash.as_str().is_empty();
    one.size == other.size && one.kind() == other.kind() && (has_same_hash || one.chunks == other.chunks)
}

fn inherit_metadata(row: &mut FileRow, known: &FileRow) {
    let Some(mut earlier) = known.metadata.clone() else {
        return;
    };
    if let Some(attributes) = &row.attributes {
        earlier.drop_other_time(attributes.modified);
    }
    let mut metadata = row.metadata.take().unwrap_or_default();
    metadata.fill_from(&earlier);
    row.metadata = Some(metadata).filter(|metadata| **metadata != Metadata::default());
}
