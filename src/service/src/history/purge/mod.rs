//! Removes the content of the earlier versions of a file or a folder before they expire.

mod walk;

use std::collections::BTreeSet;

use zephyrfs_core::command::{ChangeLock, DiscardFiles, Seen};
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::gate::locks::is_locked;
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::row::{Authority, Fate, FileRow, Policies};
use zephyrfs_core::units::{AppliedIndex, ByteSize};
use zephyrfs_core::{ReadSet, Rejection};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::clock;

use super::History;
use crate::base::validate::id;
use crate::base::{InvalidField, RequestContext, ServiceError, batches, has_passed, local_at, time_left};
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
    /// Number of versions that stay, because they are locked.
    pub locked: u64,
}

/// What the caller has asked for, besides the files.
#[derive(Clone, Copy)]
struct Options {
    is_dry_run: bool,
    authority: Authority,
}

impl History {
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
            bypass_governance,
        } = request;
        let file: FileId = id(&self.base.limits.for_files(), "file_id", file_id)?;
        context.scope.check_file(&file)?;
        let _turn = self.base.turns.take(0, &context).await?;
        let At { index, value: view } = self.base.view_of_files(&[&file], &context).await?;
        let context = RequestContext {
            freshness: local_at(index),
            ..context
        };
        let mut purged = At {
            index,
            value: PurgedVersions::default(),
        };
        let options = Options {
            is_dry_run: dry_run,
            authority: if bypass_governance {
                Authority::Bypass
            } else {
                Authority::Operator
            },
        };
        if recursive {
            let token = page_token.unwrap_or_default();
            Box::pin(self.purge_folder(file.as_str(), &token, options, &mut purged, &context)).await?;
        } else {
            purged.value.has_current = view.files.contains_key(&file);
            Box::pin(self.purge_file(&file, options, &mut purged, &context)).await?;
        }
        if !dry_run {
            tracing::info!(%file, versions = purged.value.versions, "Versions purged");
        }
        Ok(purged)
    }

    async fn purge_file(
        &self,
        file: &FileId,
        options: Options,
        purged: &mut At<PurgedVersions>,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let mut walk = Walk::begin(self, Target::File(file.to_string()), options, context).await?;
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
        options: Options,
        purged: &mut At<PurgedVersions>,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        if !folder.ends_with('/') {
            return Err(InvalidField::new("file_id", "must end with a slash to name a folder").into());
        }
        let mut prefixes = Policies::spellings(if folder == "/" { "" } else { folder });
        prefixes.retain(|prefix| context.scope.shows(prefix));
        let mut walk = Walk::begin(self, Target::Folder(prefixes), options, context).await?;
        walk.resume(token).await?;
        let until = clock::now() + time_left(context.deadline) / 4;
        while purged.value.next_page_token.is_none() && walk.step(purged).await? {
            if has_passed(Some(until)) || purged.value.other_names.len() >= MAX_OTHER_NAMES {
                purged.value.next_page_token = walk.token();
            }
        }
        Ok(())
    }

    /// Purges versions and markers unless they are locked, and adds them to the result.
    async fn purge_page(
        &self,
        mut page: Vec<(FileId, FileRow)>,
        options: Options,
        purged: &mut At<PurgedVersions>,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        if page.iter().any(|(_, version)| version.lock().is_set()) {
            purged.value.locked += self.spare_locked(&mut page, options, context).await?;
        }
        let mut markers: Vec<_> = page.extract_if(.., |(_, row)| row.is_marker()).collect();
        for (_, version) in &page {
            purged.value.versions += 1;
            purged.value.bytes = purged.value.bytes.plus(version.history_size());
        }
        if options.is_dry_run {
            return Ok(());
        }
        self.discard(page, purged, context).await?;
        self.spare_markers_above_versions(&mut markers, purged.index, context)
            .await?;
        self.discard(markers, purged, context).await
    }

    /// Without its marker, a version that stays would look current in S3's view of the past.
    async fn spare_markers_above_versions(
        &self,
        markers: &mut Vec<(FileId, FileRow)>,
        index: AppliedIndex,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        for file in BTreeSet::from_iter(markers.iter().map(|(id, _)| id.public())) {
            let prefix = file.staged_prefix();
            let below = (Stage::Deleted, prefix.as_str());
            let mut scan = self.base.scan_files(below, local_at(index), context.deadline);
            while let Some(rows) = scan.next_page().await? {
                if let Some((oldest, _)) = rows.iter().find(|(_, row)| row.is_listed() && !row.is_marker()) {
                    markers.retain(|(id, _)| id.public() != file || id < oldest);
                    break;
                }
            }
        }
        Ok(())
    }

    async fn discard(
        &self,
        rows: Vec<(FileId, FileRow)>,
        purged: &mut At<PurgedVersions>,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        for mut versions in batches(rows) {
            // A command skips a version whose chunks another one of its versions has just left.
            while !versions.is_empty() {
                let command = DiscardFiles {
                    files: versions.clone(),
                    lifetimes: None,
                };
                purged.index = self.base.propose(command, None, context.deadline).await?.index;
                versions = self.unpurged(&versions, context).await?;
            }
        }
        Ok(())
    }

    /// Removes the locked versions from a page, and returns their number. Ends the locks that the caller bypasses.
    async fn spare_locked(
        &self,
        page: &mut Vec<(FileId, FileRow)>,
        options: Options,
        context: &RequestContext,
    ) -> Result<u64, ServiceError> {
        let rules = self
            .base
            .retention_rules(Freshness::default(), context.deadline)
            .await?
            .value;
        let now = self.base.now();
        let binds = |row: &FileRow, authority| {
            row.lock()
                .binding(authority, rules.cluster.as_ref(), now)
                .is_set()
        };
        let found = page.len();
        page.retain(|(_, row)| !binds(row, options.authority));
        let bypassed = page
            .iter()
            .filter(|(_, row)| !options.is_dry_run && binds(row, Authority::Operator));
        let unlock = |(id, row): &(FileId, FileRow)| {
            let command = ChangeLock {
                version: Seen::of(id, row),
                retention: Some(None),
                is_held: None,
                authority: options.authority,
            };
            self.base.propose(command, None, context.deadline)
        };
        let unlocking: Vec<_> = bypassed.map(unlock).collect();
        futures::future::try_join_all(unlocking).await?;
        Ok((found - page.len()) as u64)
    }

    async fn unpurged(
        &self,
        versions: &[FileId],
        context: &RequestContext,
    ) -> Result<Vec<FileId>, ServiceError> {
        let reads = ReadSet {
            files: versions.to_vec(),
            cluster: true,
            ..ReadSet::default()
        };
        let reading = self
            .base
            .view("the versions", reads, Freshness::default(), context.deadline);
        let view = reading.await?.value;
        let now = self.base.rules_context();
        // A client may have locked one in the meantime.
        let left = view
            .files
            .iter()
            .filter(|(_, row)| is_purgeable(row) && !is_locked(row, &view, &now));
        Ok(left.map(|(id, _)| id.clone()).collect())
    }
}

fn is_purgeable(version: &FileRow) -> bool {
    version.provenance.fate != Fate::Purged || version.is_marker()
}
