//! Checks that the content of an upload or a deleted version is on the nodes.

use std::collections::BTreeSet;

use super::ComposeFile;
use crate::command::PromoteFile;
use crate::command::copies::{is_confirmed_on, is_leaving, may_exist_unconfirmed};
use crate::context::Context;
use crate::id::{ChunkId, FileId, Stage};
use crate::rejection::Rejection;
use crate::row::{ChunkRow, CopyState, FileRow, NodeRow, content_size};
use crate::units::ByteSize;
use crate::view::View;

impl ComposeFile {
    /// Checks that each chunk of the sources that exist has enough copies.
    ///
    /// # Errors
    /// [`Rejection::TooFewCopies`].
    pub fn check_copies(&self, view: &View, context: &Context) -> Result<(), Rejection> {
        for (id, source) in self
            .sources
            .iter()
            .filter_map(|source| view.files.get_key_value(&source.file))
        {
            // A file is no less safe under another name. Parts are checked again when they become a file.
            if id.is_current() || id.is_part() && self.target.is_part() {
                continue;
            }
            let is_restore = id.stage() == Stage::Deleted;
            let needed = if is_restore {
                self.copies.max(1)
            } else {
                PromoteFile::copies_for(self.copies, view.policies.copies(&self.target))
            };
            for chunk in source.chunks.iter() {
                let row = view.chunks.get(&chunk.id);
                // A restore promises no new copies, and the version must not expire while a doubt is cleared.
                let count = |row| {
                    if is_restore {
                        strength_at_distinct_addresses(row, view, context, NodeRow::serves_reads)
                    } else {
                        confirmed_copies(row, view, context)
                    }
                };
                let confirmed = row.map_or(0, count);
                // Such a chunk is as safe after the restore as it was before the deletion.
                let is_unchanged =
                    is_restore && row.is_some_and(|row| may_exist_unconfirmed(row, view, context));
                if confirmed < needed && !is_unchanged {
                    return Err(Rejection::TooFewCopies {
                        chunk: chunk.id.clone(),
                        confirmed,
                        needed,
                    });
                }
            }
        }
        Ok(())
    }
}

/// Returns the strength of the copies that count for a commit. The view must have their nodes.
pub fn confirmed_copies(row: &ChunkRow, view: &View, context: &Context) -> u32 {
    strength_at_distinct_addresses(row, view, context, |node| {
        is_confirmed_on(node, row) && !is_leaving(node, context)
    })
}

/// Two nodes with the same address are one copy for a reader.
fn strength_at_distinct_addresses(
    row: &ChunkRow,
    view: &View,
    context: &Context,
    counts: impl Fn(&NodeRow) -> bool,
) -> u32 {
    let mut addresses = BTreeSet::new();
    let strength = row.strength(|copy| {
        let node = view
            .nodes
            .get(&copy.node)
            .filter(|_| copy.state == CopyState::Stored);
        node.is_some_and(|node| {
            counts(node)
                && (context.knows_routes() && node.proves_its_id() || addresses.insert(node.first_address()))
        })
    });
    u32::try_from(strength).unwrap_or(u32::MAX)
}

/// Checks the sizes of an upload against those of the copies. Quotas count the declared size, and readers rely on it.
pub(super) fn check_sizes(file: &FileId, upload: &FileRow, view: &View) -> Result<(), Rejection> {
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
        total = total.plus(content_size(upload.hash.as_str(), declared));
    }
    // Nodes may have corrected the rows of the chunks already.
    check(None, upload.size, total)
}
