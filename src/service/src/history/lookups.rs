//! Looks up many files with a few reads.

use zephyrfs_core::ReadSet;
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_proto::rest::SoughtFile;

use super::History;
use crate::base::{FileResults, RequestContext, ServiceError, local_at, validate};
use crate::catalogue::{FileDetails, details_in};

impl History {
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
        let id = validate::id_of_version(&self.base.limits, sought.file_id, sought.version)?;
        self.catalogue.check_lookup(&id.public(), context)?;
        Ok(id)
    }
}

/// Returns the rows that are needed to find a file or a version. The current file tells where it was before a rename.
pub(crate) fn with_current(id: Option<&FileId>) -> Vec<FileId> {
    let current = id.filter(|id| !id.is_current()).map(FileId::public);
    id.cloned().into_iter().chain(current).collect()
}
