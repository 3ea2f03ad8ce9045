//! Begins an upload in the decision that commits it.
//!
//! Nothing has protected its chunks until now. So the commit trusts only the rows as they are, and the vouchers that still count.

use super::ComposeFile;
use crate::command::{BeginUpload, PromoteFile};
use crate::context::Context;
use crate::effects::Effects;
use crate::id::RequestId;
use crate::rejection::Rejection;
use crate::view::View;

impl ComposeFile {
    pub(super) fn begin(
        &self,
        begin: &BeginUpload,
        id: RequestId,
        view: &View,
        context: &Context,
    ) -> Result<Effects, Rejection> {
        let upload = &begin.registration.file;
        if !self.removes_sources || self.sources.iter().all(|source| source.file != *upload) {
            return Err(self.refusal("a deferred upload must be a source, and end"));
        }
        begin
            .decide(id, view, context)
            .map_err(|rejection| match rejection {
                // The planned nodes are gone. A new plan helps, but repeating this command does not.
                Rejection::NoRoom { chunk, .. }
                | Rejection::PlacementStale { chunk }
                | Rejection::ChunkBeingDeleted { chunk }
                | Rejection::TooManyReplicas { chunk, .. } => Rejection::TooFewCopies {
                    chunk,
                    confirmed: 0,
                    needed: PromoteFile::copies_for(self.copies, view.policies.copies(&self.target)),
                },
                other => other,
            })
    }
}
