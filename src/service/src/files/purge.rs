//! Removes the content of the earlier versions of a file or a folder before they expire.

use std::collections::BTreeSet;

use zephyrfs_core::command::{DiscardFiles, PAGE};
use zephyrfs_core::engine::At;
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::row::{Fate, FileRow, Policies};
use zephyrfs_core::units::{AppliedIndex, ByteSize};
use zephyrfs_core::{Command, Rejection};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::clock;

use super::Files;
use super::earlier_names::{EarlierName, NameSearch};
use super::stages::batches;
use crate::base::validate::id;
use crate::base::{
    InvalidField, RequestContext, ServiceError, decode_token_pair, encode_token_pair, has_passed, local_at,
    time_left,
};

/// Versions of a folder that are purged between two looks at the clock.
const VERSIONS_PER_STEP: usize = 50;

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
    /// Earlier and later names of a folder, whose history loses versions too.
    pub other_names: Vec<String>,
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
        let purged = if recursive {
            let token = page_token.unwrap_or_default();
            Box::pin(self.purge_folder(file.as_str(), &token, dry_run, &context)).await?
        } else {
            self.purge_file(&file, dry_run, &context).await?
        };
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
        context: &RequestContext,
    ) -> Result<At<PurgedVersions>, ServiceError> {
        let At { index, value: view } = self.base.view_of_files(&[file], context).await?;
        let value = PurgedVersions {
            has_current: view.files.contains_key(file),
            ..PurgedVersions::default()
        };
        let mut purged = At { index, value };
        let mut has_history = false;
        // Versions stay readable under the file's present name, although they are stored under the one that it had.
        let mut earlier_names = Vec::new();
        if !file.as_str().ends_with('/') {
            let mut search = NameSearch::new(self, context);
            earlier_names = Box::pin(search.earlier_names(file.as_str())).await?;
        }
        let mut names = vec![file.as_str()];
        for earlier in &earlier_names {
            if !names.contains(&earlier.name.as_str()) {
                names.push(&earlier.name);
            }
        }
        // The oldest name comes first, so that an interrupted purge still finds the way to it.
        for name in names.into_iter().rev() {
            let prefix = FileId::from(name).staged_prefix();
            let below = (Stage::Deleted, prefix.as_str());
            let mut scan = self.base.scan_files(below, local_at(index), context.deadline);
            while let Some(mut page) = scan.next_page().await? {
                if name != file.as_str() {
                    retain_spanned(&mut page, name, &earlier_names);
                }
                has_history |= !page.is_empty();
                self.purge_page(page, dry_run, &mut purged, context).await?;
            }
        }
        if !has_history {
            let rejection = Rejection::missing(&file.after_versions());
            return Err(ServiceError::Rejected { rejection, index });
        }
        Ok(purged)
    }

    /// Purges versions for a part of the request's time. Like a policy, it covers the folder with and without a leading slash.
    /// The versions under its earlier names come last.
    async fn purge_folder(
        &self,
        folder: &str,
        token: &str,
        dry_run: bool,
        context: &RequestContext,
    ) -> Result<At<PurgedVersions>, ServiceError> {
        if !folder.ends_with('/') {
            return Err(InvalidField::new("file_id", "must end with a slash to name a folder").into());
        }
        let resumed: Option<(FileId, String)> = decode_token_pair(&self.base.limits.for_files(), token)?;
        let mut prefixes = Policies::spellings(if folder == "/" { "" } else { folder });
        prefixes.retain(|prefix| context.scope.shows(prefix));
        let spellings = prefixes.len();
        let mut search = NameSearch::new(self, context);
        let mut earlier_names = Vec::new();
        let mut other_names = BTreeSet::new();
        for prefix in &prefixes {
            earlier_names.extend(search.earlier_names(prefix).await?);
            other_names.extend(search.later_names(prefix).await?);
        }
        for earlier in &earlier_names {
            if !prefixes.contains(&earlier.name) {
                prefixes.push(earlier.name.clone());
                other_names.insert(earlier.name.clone());
            }
        }
        let (first, mut after) = match resumed {
            None => (0, None),
            Some((file, state)) => resumption(&file, &state, &prefixes)
                .ok_or_else(|| InvalidField::new("page_token", "belongs to another folder"))?,
        };
        let until = clock::now() + time_left(context.deadline) / 4;
        let limit = if dry_run { PAGE } else { VERSIONS_PER_STEP };
        let mut purged = At {
            index: AppliedIndex::default(),
            value: PurgedVersions {
                other_names: other_names.into_iter().collect(),
                ..PurgedVersions::default()
            },
        };
        let mut freshness = context.freshness;
        for (position, prefix) in prefixes.iter().enumerate().skip(first) {
            loop {
                let below = (Stage::Deleted, prefix.as_str());
                let At { index, value: page } = self
                    .base
                    .files_below(below, after, limit, freshness, context.deadline)
                    .await?;
                purged.index = index;
                let mut versions = page.items;
                if position >= spellings {
                    retain_spanned(&mut versions, prefix, &earlier_names);
                }
                self.purge_page(versions, dry_run, &mut purged, context).await?;
                freshness = local_at(purged.index);
                after = page.next;
                let Some(last) = &after else { break };
                if has_passed(Some(until)) {
                    let (file, version) = last.parts();
                    purged.value.next_page_token =
                        Some(encode_token_pair(file, &format!("{position}-{version}")));
                    return Ok(purged);
                }
            }
        }
        Ok(purged)
    }

    /// Purges the versions that still have content, and adds them to the result.
    async fn purge_page(
        &self,
        mut page: Vec<(FileId, FileRow)>,
        dry_run: bool,
        purged: &mut At<PurgedVersions>,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        page.retain(has_content);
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

/// Returns the position of the prefix and the version at which the previous page ended.
fn resumption(file: &FileId, state: &str, prefixes: &[String]) -> Option<(usize, Option<FileId>)> {
    let (position, version) = state.split_once('-')?;
    let position: usize = position.parse().ok()?;
    let is_inside = file.as_str().starts_with(prefixes.get(position)?.as_str());
    is_inside.then(|| (position, Some(file.staged(Stage::Deleted, version))))
}

/// Drops the versions of other files that have had an earlier name.
fn retain_spanned(versions: &mut Vec<(FileId, FileRow)>, name: &str, earlier_names: &[EarlierName]) {
    versions.retain(|(version, row)| {
        let mut all = earlier_names.iter();
        all.any(|earlier| earlier.name == name && earlier.spans(version, row))
    });
}

fn has_content((_, version): &(FileId, FileRow)) -> bool {
    version.provenance.fate != Fate::Purged
}
