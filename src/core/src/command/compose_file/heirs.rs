//! Keeps a chunk from becoming garbage while a file still has it.
//!
//! A view has only the first sharer of a chunk, which inherits it from its home. A commit that ends both lacks the next one.

use super::ComposeFile;
use crate::id::ChunkId;
use crate::rejection::Rejection;
use crate::row::ChunkRow;
use crate::view::View;

impl ComposeFile {
    /// Refuses a deferred begin that has replaced a recorded upload, and so removed the only loaded sharer of a chunk.
    pub(super) fn check_heirs_after_begin(&self, view: &View) -> Result<(), Rejection> {
        let lacks_heir =
            |(id, chunk): (&ChunkId, &ChunkRow)| chunk.sharers > 0 && view.first_sharer(id).is_none();
        if view.chunks.iter().any(lacks_heir) {
            return Err(self.refusal("an earlier upload with this id had other content; use a new upload id"));
        }
        Ok(())
    }

    /// Refuses to release a chunk that has sharers outside of the view.
    pub(super) fn check_heirs(&self, before: &View, after: &View) -> Result<(), Rejection> {
        // Otherwise, the target is the only file that gives up chunks.
        if self.deferred.is_none() && self.origin.is_none() {
            return Ok(());
        }
        let loaded_sharers = |id: &ChunkId| before.sharers.keys().filter(|(chunk, _)| chunk == id).count();
        for (id, chunk) in &before.chunks {
            let is_released = !after.chunks.get(id).is_some_and(ChunkRow::is_referenced);
            if is_released && chunk.sharers > 0 && chunk.sharers as usize > loaded_sharers(id) {
                return Err(self.refusal(
                    "it shares content with several other files, and cannot be replaced in one step; delete it first",
                ));
            }
        }
        Ok(())
    }
}
