//! Lists deleted versions. The list of uploads has the same form.

use zephyrfs_core::View;
use zephyrfs_core::command::Lifetimes;
use zephyrfs_core::engine::{At, Page};
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::retention::Retention;
use zephyrfs_core::row::{Fate, FileKind, FileRow};
use zephyrfs_core::units::Timestamp;

use super::History;
use super::renamed::ListedRow;
use crate::base::{ListPage, RequestContext, ServiceError, decode_token_pair, encode_token_pair, validate};
use crate::catalogue::{FileListQuery, FileSummary};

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

/// Returns the folder that was deleted together with a version of this id.
fn deleted_with(id: &str, version: &FileRow) -> Option<String> {
    let outer_levels = version.provenance.deleted_levels.checked_sub(1)?;
    let (slash, _) = id.rmatch_indices('/').nth(outer_levels as usize)?;
    Some(id[..=slash].to_owned())
}

/// A valid request for a page of uploads or of deleted versions.
pub(crate) struct StagedQuery {
    pub(crate) prefix: String,
    pub(crate) after: Option<FileId>,
    pub(crate) limit: usize,
    with_updates: bool,
    rules: View,
    lifetimes: Lifetimes,
}

impl StagedQuery {
    /// Describes the rows that were read for this query.
    pub(crate) fn answer(
        &self,
        At { index, value: page }: At<Page<FileId, ListedRow>>,
    ) -> At<ListPage<StagedFile>> {
        let retention = Retention::new(&self.rules, self.lifetimes);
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
        let rows = page.items.into_iter();
        let value = ListPage {
            items: rows
                .filter(|(_, listed)| is_listed(&listed.row, self.with_updates))
                .map(item)
                .collect(),
            next_page_token: page.next.map(|id| encode_token_pair(id.parts().0, id.parts().1)),
        };
        At { index, value }
    }
}

impl History {
    /// Returns a page of deleted versions, ordered by file.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn list_deleted(
        &self,
        query: FileListQuery,
        context: RequestContext,
    ) -> Result<At<ListPage<StagedFile>>, ServiceError> {
        let query = self
            .staged_query(Stage::Deleted, query, String::new(), &context)
            .await?;
        let reading = self.versions_below(&query.prefix, query.after.clone(), query.limit, &context);
        Ok(query.answer(Box::pin(reading).await?))
    }

    /// Validates a query, and reads the policies. The rows come last, because a page of large files must not stay in memory while
    /// other reads wait for the database.
    pub(crate) async fn staged_query(
        &self,
        stage: Stage,
        query: FileListQuery,
        start_at: String,
        context: &RequestContext,
    ) -> Result<StagedQuery, ServiceError> {
        let limits = self.base.limits.for_files();
        let limit = validate::page_size(&limits, query.page.limit)?;
        let prefix = validate::plain_text("prefix", query.prefix, limits.max_id_length)?;
        let after: Option<(FileId, String)> = decode_token_pair(&limits, &query.page.token)?;
        let start = validate::plain_text("start_at", start_at, limits.max_id_length)?;
        let start = (!start.is_empty()).then(|| FileId::from(format!("{}{start}", stage.mark())));
        let rules = self
            .base
            .retention_rules(context.freshness, context.deadline)
            .await?
            .value;
        self.base.refresh_cluster_state().await?;
        Ok(StagedQuery {
            prefix,
            after: after.map(|(file, token)| file.staged(stage, &token)).max(start),
            limit,
            with_updates: query.with_updates,
            rules,
            lifetimes: self.base.lifetimes(),
        })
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
