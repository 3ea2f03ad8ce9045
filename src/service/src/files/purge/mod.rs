//! Removes the content of the earlier versions of a file or a folder before they expire.

mod walk;

use std::collections::BTreeSet;

use zephyrfs_core::command::DiscardFiles;
use zephyrfs_core::engine::At;
use zephyrfs_core::id::FileId;
use zephyrfs_core::row::{Fate, FileRow, Policies};
use zephyrfs_core::units::ByteSize;
use zephyrfs_core::{Command, Rejection};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::clock;

use super::Files;
use super::stages::batches;
use crate::base::validate::id;
use crate::base::{InvalidField, RequestContext, ServiceError, has_passed, local_at, time_left};
use walk::{Target, Walk};

/// The page of a folder ends once it has this many other names.
const MAX_OTHER_NAMES: usize = 1_000;

/// What a purge has removed, or would remove.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PurgedVersions {
    /// Number of versions.
    pub versions: u64,
    /// Their size as history.
    pub bytes: ByteSize,
    /// The file itself exists, and stays.
    pub has_current: bool,
    /// Set if a folder may have further versions.
    pub next_page_token: Option<String>,
    /// Files and folders with other names whose history loses versions too.
    pub other_names: BTreeSet<String>,
}

impl Files {
    /// Purges the deleted and replaced versions of a file or a folder. A repeated call completes an interrupted one.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if a single file has no versions.
    pub async fn purge_versions(
        &self,
        request: wire::PurgeVersionsRequest,
        context: RequestContext,
    ) -> Result<At<PurgedVersions>, ServiceError> {
        let wire::PurgeVersionsRequest {
            file_id,
            dry_run,
            recursive,
            page_token,
        } = request;
        let file: FileId = id(&self.base.limits.for_files(), "file_id", file_id)?;
        context.scope.check_file(&file)?;
        let _turn = self.turns.take(0, &context).await?;
        let At { index, value: view } = self.base.view_of_files(&[&file], &context).await?;
        let context = RequestContext {
            freshness: local_at(index),
            ..context
        };
        let mut purged = At {
            index,
            value: PurgedVersions::default(),
        };
        if recursive {
            let token = page_token.unwrap_or_default();
            Box::pin(self.purge_folder(file.as_str(), &token, dry_run, &mut purged, &context)).await?;
        } else {
            purged.value.has_current = view.files.contains_key(&file);
            Box::pin(self.purge_file(&file, dry_run, &mut purged, &context)).await?;
        }
        if !dry_run {
            tracing::info!(%file, versions = purged.value.versions, "Versions purged");
        }
        if !dry_run && purged.value.versions > 0 {
            // The space is free only after a backup without these versions.
            self.base.want_node_backups(context.deadline).await;
        }
        Ok(purged)
    }

    async fn purge_file(
        &self,
        file: &FileId,
        dry_run: bool,
        purged: &mut At<PurgedVersions>,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let mut walk = Walk::begin(self, Target::File(file.to_string()), dry_run, context).await?;
        while walk.step(purged).await? {}
        if !walk.has_found_versions() {
            return Err(ServiceError::Rejected {
                rejection: Rejection::missing(&file.after_versions()),
                index: purged.index,
            });
        }
        Ok(())
    }

    /// Purges versions for a part of the request's time. Like a policy, it covers the folder with and without a leading slash.
    async fn purge_folder(
        &self,
        folder: &str,
        token: &str,
        dry_run: bool,
        purged: &mut At<PurgedVersions>,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        if !folder.ends_with('/') {
            return Err(InvalidField::new("file_id", "must end with a slash to name a folder").into());
        }
        let mut prefixes = Policies::spellings(if folder == "/" { "" } else { folder });
        prefixes.retain(|prefix| context.scope.shows(prefix));
        let mut walk = Walk::begin(self, Target::Folder(prefixes), dry_run, context).await?;
        walk.resume(token).await?;
        let until = clock::now() + time_left(context.deadline) / 4;
        while purged.value.next_page_token.is_none() && walk.step(purged).await? {
            if has_passed(Some(until)) || purged.value.other_names.len() >= MAX_OTHER_NAMES {
                purged.value.next_page_token = walk.token();
            }
        }
        Ok(())
    }

    /// Purges versions that have content, and adds them to the result.
    async fn purge_page(
        &self,
        page: Vec<(FileId, FileRow)>,
        dry_run: bool,
        purged: &mut At<PurgedVersions>,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        for (_, version) in &page {
            purged.value.versions += 1;
            purged.value.bytes = purged.value.bytes.plus(version.history_size());
        }
        if dry_run {
            return Ok(());
        }
        for mut versions in batches(page) {
            // A command skips a version whose chunks another one of its versions has just left.
            while !versions.is_empty() {
                let command = Command::DiscardFiles(DiscardFiles {
                    files: versions.clone(),
                    lifetimes: None,
                });
                purged.index = self.base.propose(command, None, context.deadline).await?.index;
                versions = self.unpurged(&versions, context).await?;
            }
        }
        Ok(())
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
