//! Moves a file whose content was uploaded again, because its new name needs another key.
//!
//! The rules cannot compare that content. They need not: a caller who may move a file may also replace it afterwards.

use super::ComposeFile;
use crate::command::draft::Draft;
use crate::context::Context;
use crate::id::{RequestId, Stage};
use crate::rejection::Rejection;
use crate::row::{Fate, FileRow};
use crate::view::View;

impl ComposeFile {
    /// Checks that the new row may take the place of the origin.
    pub(super) fn check_origin(
        &self,
        new: &FileRow,
        view: &View,
        context: &Context,
    ) -> Result<(), Rejection> {
        let Some(origin) = &self.origin else {
            return Ok(());
        };
        if self.moved_file().is_none() || !self.target.is_current() {
            return Err(self.refusal("a file can only be moved to another file"));
        }
        if self
            .sources
            .iter()
            .any(|source| source.file.stage() != Stage::Upload)
        {
            return Err(self.refusal("the new content of a moved file must consist of uploads"));
        }
        let old = origin.row(view, context)?;
        self.author.check(&origin.file, Some(old))?;
        if old.size != new.size || old.kind() != new.kind() {
            return Err(self.refusal("a moved file must keep its size and its kind"));
        }
        Ok(())
    }

    /// The draft must have the new row, so that the version can name it.
    pub(super) fn end_origin(&self, id: RequestId, draft: &mut Draft<'_>) {
        if let Some(origin) = &self.origin {
            draft.retire(id, &origin.file, self.keep_for, Fate::Moved);
            draft.origin = Some(origin.file.clone());
        }
    }
}
