//! Removes the content of a file's earlier versions before they expire.

use zephyrfs_core::command::DiscardFiles;
use zephyrfs_core::engine::At;
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::row::{Fate, FileRow};
use zephyrfs_core::{Command, Rejection};
use zephyrfs_proto::coordinator as wire;

use super::Files;
use super::stages::batches;
use crate::base::validate::id;
use crate::base::{RequestContext, ServiceError, local_at};

/// What a purge has removed, or would remove.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PurgedVersions {
    /// Number of versions.
    pub versions: u64,
    /// The file itself exists, and stays.
    pub has_current: bool,
}

impl Files {
    /// Purges all deleted and replaced versions of one file. A repeated call completes an interrupted one.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the file has no versions.
    pub async fn purge_versions(
        &self,
        request: wire::PurgeVersionsRequest,
        context: RequestContext,
    ) -> Result<At<PurgedVersions>, ServiceError> {
        let wire::PurgeVersionsRequest { file_id, dry_run } = request;
        let file: FileId = id(&self.base.limits.for_files(), "file_id", file_id)?;
        context.scope.check_file(&file)?;
        let _turn = self.turns.take(0, &context).await?;
        let At {
            mut index,
            value: view,
        } = self.base.view_of_files(&[&file], &context).await?;
        let mut purged = PurgedVersions {
            versions: 0,
            has_current: view.files.contains_key(&file),
        };
        let prefix = file.staged_prefix();
        let mut has_history = false;
        let mut scan = self
            .base
            .scan_files((Stage::Deleted, &prefix), local_at(index), context.deadline);
        while let Some(mut page) = scan.next_page().await? {
            has_history |= !page.is_empty();
            page.retain(has_content);
            purged.versions += page.len() as u64;
            if dry_run {
                continue;
            }
            for mut versions in batches(page) {
                // A command skips a version whose chunks another one of its versions has just left.
                while !versions.is_empty() {
                    let command = Command::DiscardFiles(DiscardFiles {
                        files: versions.clone(),
                        lifetimes: None,
                    });
                    index = self.base.propose(command, None, context.deadline).await?.index;
                    versions = self.unpurged(&versions, &context).await?;
                }
            }
        }
        if !has_history {
            let rejection = Rejection::missing(&file.after_versions());
            return Err(ServiceError::Rejected { rejection, index });
        }
        if !dry_run {
            tracing::info!(%file, versions = purged.versions, "Versions purged");
        }
        Ok(At { index, value: purged })
    }

    async fn unpurged(
        &self,
        versions: &[FileId],
        context: &RequestContext,
    ) -> Result<Vec<FileId>, ServiceError> {
        let fresh = RequestContext {
            deadline: context.deadline,
            ..RequestContext::default()
        };
        let view = self.base.view_of_files(&Vec::from_iter(versions), &fresh).await?;
        let left = view.value.files.into_iter().filter(has_content);
        Ok(left.map(|(id, _)| id).collect())
    }
}

fn has_content((_, version): &(FileId, FileRow)) -> bool {
    version.provenance.fate != Fate::Purged
}
