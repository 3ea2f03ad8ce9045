//! Looks up many files with a few reads.

use zephyrfs_core::ReadSet;
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_proto::rest::SoughtFile;

use super::catalogue::details_in;
use super::{FileDetails, FileResults, Files, validate};
use crate::base::validate::id;
use crate::base::{RequestContext, ServiceError, local_at};

impl Files {
    /// Returns files or versions with their chunks. If these are many, only the first files get a result.
    ///
    /// # Errors
    /// [`ServiceError`] if the number of files is invalid, or a read fails.
    pub async fn find_files(
        &self,
        files: Vec<SoughtFile>,
        context: RequestContext,
    ) -> Result<FileResults<FileDetails>, ServiceError> {
        validate::file_count(&self.base.limits, "files", files.len())?;
        let _turn = self.base.search_turn(&context).await?;
        let permitted = |sought| self.permitted_id(sought, &context);
        let mut ids: Vec<_> = files.into_iter().map(permitted).collect();
        let groups: Vec<_> = ids.iter().map(|id| with_current(id.as_ref().ok())).collect();
        // Only the rows of the files tell how many chunks they would add to the response.
        let (count, known) = self.read_batch(&groups, context.freshness, &context).await?;
        ids.truncate(count);
        let mut reads = ReadSet::default();
        for id in ids.iter_mut().flatten() {
            if id.stage() == Stage::Deleted {
                *id = Box::pin(self.stored_version(id.clone(), Some(&known.value), &context)).await?;
            }
            reads.file_chunks.push((id.clone(), usize::MAX));
        }
        let reading = self
            .base
            .view("the files", reads, local_at(known.index), context.deadline);
        let view = reading.await?;
        let results = ids
            .into_iter()
            .map(|id| details_in(&id?, &view.value, view.index));
        Ok(FileResults {
            results: results.collect(),
        })
    }

    fn permitted_id(&self, sought: SoughtFile, context: &RequestContext) -> Result<FileId, ServiceError> {
        let id = self.id_of_version(sought.file_id, sought.version)?;
        self.check_lookup(&id.public(), context)?;
        Ok(id)
    }

    /// Validates the id of a version. An empty one stands for the current file.
    pub(super) fn id_of_version(&self, file_id: String, version: String) -> Result<FileId, ServiceError> {
        if version.is_empty() {
            id(&self.base.limits.for_files(), "file_id", file_id)
        } else {
            self.staged_id(file_id, Stage::Deleted, version)
        }
    }
}

/// Returns the rows that are needed to find a file or a version. The current file tells where it was before a rename.
pub(super) fn with_current(id: Option<&FileId>) -> Vec<FileId> {
    let current = id.filter(|id| !id.is_current()).map(FileId::public);
    id.cloned().into_iter().chain(current).collect()
}
