//! What uploads and deleted versions have in common: they are listed, or become the current file.

use std::time::Instant;

use zephyrfs_core::command::{
    Author, BeginUpload, ComposeFile, DiscardFiles, Lifetimes, NewVersion, PAGE, PromoteFile,
};
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::gate::versions::gives_way;
use zephyrfs_core::id::{ChunkId, FileId, Stage};
use zephyrfs_core::retention::Retention;
use zephyrfs_core::row::{Fate, FileKind, FileRow};
use zephyrfs_core::units::{Millis, Timestamp};
use zephyrfs_core::{ReadSet, View};
use zephyrfs_proto::coordinator as wire;

use super::Files;
use super::catalogue::FileSummary;
use super::commands::Promotion;
use super::compose::with_lock;
use super::prepared::{Audit, Prepared};
use super::renamed::ListedRow;
use super::request::{FileListQuery, UploadFilter};
use crate::base::{
    Fingerprinter, ListPage, Promoted, RequestContext, Scope, ServiceError, decode_token_pair,
    encode_token_pair, validate,
};

/// An upload or a deleted version in a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StagedFile {
    /// The file, under the id that clients know.
    pub file: FileSummary,
    /// Id of the upload or the version.
    pub token: String,
    /// Time of the deletion; `None` for an upload.
    pub deleted_at: Option<Timestamp>,
    /// Earliest time at which it expires; the epoch if it does not.
    pub expires_at: Timestamp,
    /// The id under which a version ended, if its file was renamed later.
    pub earlier_id: Option<String>,
    /// The next version has replaced it.
    pub is_superseded: bool,
    /// The folder with which it was deleted.
    pub deleted_with: Option<String>,
}

/// The parts of a commit that only the long form of its command can express.
#[derive(Default)]
pub(super) struct Additions {
    pub(super) deferred: Option<Box<BeginUpload>>,
    pub(super) new_version: Option<Box<NewVersion>>,
}

/// Returns the folder that was deleted together with a version of this id.
fn deleted_with(id: &str, version: &FileRow) -> Option<String> {
    let outer_levels = version.provenance.deleted_levels.checked_sub(1)?;
    let (slash, _) = id.rmatch_indices('/').nth(outer_levels as usize)?;
    Some(id[..=slash].to_owned())
}

impl Files {
    /// Returns the time for which a deleted or replaced file without a policy is kept.
    pub(super) fn keep_for(&self) -> Millis {
        self.base.settings().retention()
    }

    pub(super) fn lifetimes(&self) -> Lifetimes {
        let policy = self.base.settings();
        Lifetimes {
            deleted: policy.gc_grace.into(),
            upload: policy.upload_timeout.into(),
        }
    }

    /// Reads the rows that [`Retention`] needs.
    pub(super) async fn rules(
        &self,
        freshness: Freshness,
        deadline: Option<Instant>,
    ) -> Result<At<View>, ServiceError> {
        let reads = ReadSet {
            policies: true,
            cluster: true,
            ..ReadSet::default()
        };
        let mut rules = self.base.view("the policies", reads, freshness, deadline).await?;
        adopt_retention(&mut rules.value);
        Ok(rules)
    }

    /// Validates the ids of a file and of its upload or version.
    pub(super) fn staged_id(
        &self,
        file_id: String,
        stage: Stage,
        token: String,
    ) -> Result<FileId, ServiceError> {
        let file: FileId = validate::id(&self.base.limits.for_files(), "file_id", file_id)?;
        let field = if stage == Stage::Upload {
            "upload_id"
        } else {
            "version"
        };
        let token: String = validate::id(&self.base.limits, field, token)?;
        Ok(file.staged(stage, &token))
    }

    /// Returns a page of uploads or of deleted versions, ordered by file.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn list_staged(
        &self,
        stage: Stage,
        query: FileListQuery,
        context: RequestContext,
    ) -> Result<At<ListPage<StagedFile>>, ServiceError> {
        self.list_filtered(stage, query, UploadFilter::default(), context)
            .await
    }

    /// Returns a page of the uploads that pass a filter, ordered by file.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn list_uploads(
        &self,
        query: FileListQuery,
        filter: UploadFilter,
        context: RequestContext,
    ) -> Result<At<ListPage<StagedFile>>, ServiceError> {
        self.list_filtered(Stage::Upload, query, filter, context).await
    }

    async fn list_filtered(
        &self,
        stage: Stage,
        FileListQuery {
            prefix,
            page,
            with_updates,
            ..
        }: FileListQuery,
        filter: UploadFilter,
        context: RequestContext,
    ) -> Result<At<ListPage<StagedFile>>, ServiceError> {
        let (limits, deadline) = (self.base.limits.for_files(), context.deadline);
        let limit = validate::page_size(&limits, page.limit)?;
        let prefix = validate::plain_text("prefix", prefix, limits.max_id_length)?;
        let after: Option<(FileId, String)> = decode_token_pair(&limits, &page.token)?;
        let start = validate::plain_text("start_at", filter.start_at, limits.max_id_length)?;
        let start = (!start.is_empty()).then(|| FileId::from(format!("{}{start}", stage.mark())));
        let after = after.map(|(file, token)| file.staged(stage, &token)).max(start);
        let rules = self.rules(context.freshness, deadline).await?.value;
        self.base.refresh_cluster_state().await?;
        let retention = Retention::new(&rules, self.lifetimes());
        // Last, because a page of large files must not stay in memory while other reads wait for the database.
        let At { index, value: page } = if stage == Stage::Deleted {
            Box::pin(self.versions_below(&prefix, after, limit, &context)).await?
        } else if filter.without_s3_parts {
            Box::pin(self.uploads_without_parts(&prefix, after, limit, &context)).await?
        } else {
            self.stored_rows((stage, &prefix), after, limit, &context).await?
        };
        let item = |(id, listed): (FileId, ListedRow)| {
            let (name, token) = id.parts();
            // The policy of the name under which it is stored decides about its end.
            let stored = listed.stored_id(&id);
            StagedFile {
                token: token.to_owned(),
                deleted_at: id.deleted_at(),
                expires_at: retention.end(&stored, &listed.row).unwrap_or_default(),
                earlier_id: listed.earlier_id,
                is_superseded: listed.is_superseded,
                deleted_with: deleted_with(name, &listed.row),
                file: FileSummary {
                    id: id.public(),
                    file: listed.row,
                },
            }
        };
        let value = ListPage {
            items: page
                .items
                .into_iter()
                .filter(|(_, listed)| is_listed(&listed.row, with_updates))
                .map(item)
                .collect(),
            next_page_token: page.next.map(|id| encode_token_pair(id.parts().0, id.parts().1)),
        };
        Ok(At { index, value })
    }

    /// Returns a page of the versions that have content, under their internal ids. Each comes with the id under
    /// which it is stored, which differs after a rename.
    pub(crate) async fn list_kept_versions(
        &self,
        FileListQuery { prefix, page, .. }: FileListQuery,
        context: RequestContext,
    ) -> Result<At<ListPage<(FileSummary, FileId)>>, ServiceError> {
        let limits = self.base.limits.for_files();
        let limit = validate::page_size(&limits, page.limit)?;
        let prefix = validate::plain_text("prefix", prefix, limits.max_id_length)?;
        let after: Option<(FileId, String)> = decode_token_pair(&limits, &page.token)?;
        let after = after.map(|(file, token)| file.staged(Stage::Deleted, &token));
        let At { index, value: page } =
            Box::pin(self.versions_below(&prefix, after, limit, &context)).await?;
        let kept = page
            .items
            .into_iter()
            .filter(|(_, listed)| !listed.row.chunks.is_empty());
        let item = |(id, listed): (FileId, ListedRow)| {
            let stored = listed.stored_id(&id);
            (FileSummary { id, file: listed.row }, stored)
        };
        let value = ListPage {
            items: kept.map(item).collect(),
            next_page_token: page.next.map(|id| encode_token_pair(id.parts().0, id.parts().1)),
        };
        Ok(At { index, value })
    }

    /// Makes a deleted version the current file.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the version does not exist, cannot be read now, or exceeds a quota.
    pub async fn restore_file(
        &self,
        request: wire::RestoreFileRequest,
        context: RequestContext,
    ) -> Result<At<Promoted>, ServiceError> {
        let change = self.prepare_restore(request, None, &context).await?;
        let _turn = self.turns.take(0, &context).await?;
        self.carry_out(change, &context).await
    }

    /// `known` is as for [`Self::prepare_composition`].
    pub(super) async fn prepare_restore(
        &self,
        request: wire::RestoreFileRequest,
        known: Option<&View>,
        context: &RequestContext,
    ) -> Result<Prepared<Promotion>, ServiceError> {
        let source = self.staged_id(request.file_id.clone(), Stage::Deleted, request.version.clone())?;
        if Box::pin(self.stored_version(source.clone(), known, context)).await? != source {
            // The short form of the command cannot change the name.
            let composition = wire::ComposeFileRequest {
                file_id: request.file_id.clone(),
                sources: vec![wire::FileSource {
                    file_id: request.file_id,
                    version: request.version,
                    ..wire::FileSource::default()
                }],
                replaces: request.replaces,
                copies: 1,
                ..wire::ComposeFileRequest::default()
            };
            return Box::pin(self.prepare_composition(composition, None, known, context)).await;
        }
        let author = self.access.author_for(&[&source], |_| false, context).await?;
        self.prepare_promotion(
            (source, author),
            1,
            request.replaces,
            &[],
            Additions::default(),
            context,
        )
        .await
    }

    pub(super) async fn promote(
        &self,
        (source, author): (FileId, Author),
        copies: u32,
        replaces: Option<String>,
        vouchers: &[String],
        additions: Additions,
        context: RequestContext,
    ) -> Result<At<Promoted>, ServiceError> {
        let preparing =
            self.prepare_promotion((source, author), copies, replaces, vouchers, additions, &context);
        self.carry_out(preparing.await?, &context).await
    }

    async fn prepare_promotion(
        &self,
        (source, author): (FileId, Author),
        copies: u32,
        replaces: Option<String>,
        vouchers: &[String],
        additions: Additions,
        context: &RequestContext,
    ) -> Result<Prepared<Promotion>, ServiceError> {
        let replaces = replaces
            .map(|hash| validate::plain_text("replaces", hash, self.base.limits.max_id_length))
            .transpose()?;
        let idempotency = self.base.idempotency(context, || {
            let digest = Fingerprinter::of("promote_file")
                .text(source.as_str())
                .number(copies.into());
            let digest = digest.list(replaces.as_slice(), |digest, hash| digest.text(hash));
            with_lock(digest, additions.new_version.as_deref()).finish()
        })?;
        self.base.refresh_cluster_state().await?;
        let command = PromoteFile {
            source: source.clone(),
            author,
            copies,
            replaces: replaces.map(Into::into),
            keep_for: self.keep_for(),
            vouched: self.vouched_copies(vouchers, context).await?,
        };
        let Additions {
            deferred,
            new_version,
        } = additions;
        let command = if deferred.is_none() && new_version.is_none() {
            Promotion::Short(command)
        } else {
            Promotion::Long(ComposeFile {
                deferred,
                new_version,
                ..command.composition()
            })
        };
        Ok(Prepared {
            command,
            idempotency,
            audit: Audit {
                file: source.public(),
                moved: Vec::new(),
                is_restore: source.stage() == Stage::Deleted,
            },
        })
    }

    /// Discards a deleted version that keeps a file from giving a chunk id other content, as it could before deleted files were
    /// kept. Returns false if there is none that [gives way](gives_way).
    pub(super) async fn free_chunk_id(
        &self,
        (file, scope): (&FileId, &Scope),
        chunk: &ChunkId,
        deadline: Option<Instant>,
    ) -> Result<bool, ServiceError> {
        let reads = ReadSet {
            chunks: vec![chunk.clone()],
            sharers: Some(Vec::new()),
            ..ReadSet::default()
        };
        let view = self
            .base
            .view("the conflicting chunk", reads, Freshness::default(), deadline)
            .await?
            .value;
        let Some(row) = view.chunks.get(chunk) else {
            return Ok(false);
        };
        let holder = match &row.home {
            Some(home) if home == file => view.first_sharer(chunk).map(|(sharer, _)| sharer),
            home => home.as_ref(),
        };
        let Some(version) = holder else {
            return Ok(false);
        };
        let reads = ReadSet {
            files: vec![version.clone()],
            file_policies: vec![version.clone()],
            ..ReadSet::default()
        };
        let rules = self
            .base
            .view("the conflicting version", reads, Freshness::default(), deadline)
            .await?
            .value;
        // Only who could have replaced the file may end its version.
        let is_limited = scope.author() != Author::Trusted && scope.is_enforced();
        let may_replace = || {
            scope.shows(version.parts().0) && scope.author().check(version, rules.files.get(version)).is_ok()
        };
        if !gives_way(version, file, (chunk, row), &rules) || is_limited && !may_replace() {
            return Ok(false);
        }
        let command = DiscardFiles {
            files: vec![version.clone()],
            lifetimes: None,
        };
        self.base.propose(command, None, deadline).await?;
        Ok(true)
    }
}

/// Applies the default retention even before the data version has risen. The leader then proposes no earlier end.
pub(super) fn adopt_retention(rules: &mut View) {
    if let Some(cluster) = &mut rules.cluster {
        cluster.adopt_retention();
    }
}

/// Clients take the last listed version for the previous content, so a change of attributes is listed only on request.
fn is_listed(file: &FileRow, with_updates: bool) -> bool {
    match file.provenance.fate {
        Fate::Removed | Fate::Moved => true,
        // The time of a folder changes with each of its files.
        Fate::Updated => with_updates && *file.kind() != FileKind::Folder,
        Fate::Restored | Fate::Purged => false,
    }
}

/// Groups files for commands that load all their chunks. A group has about one page of rows, or a single file.
pub(crate) fn batches(files: Vec<(FileId, FileRow)>) -> Vec<Vec<FileId>> {
    let (mut batches, mut rows) = (Vec::<Vec<FileId>>::new(), 0);
    for (id, file) in files {
        rows += file.chunks.len() + 1;
        match batches.last_mut().filter(|_| rows <= PAGE) {
            Some(batch) => batch.push(id),
            None => {
                batches.push(vec![id]);
                rows = file.chunks.len() + 1;
            }
        }
    }
    batches
}
