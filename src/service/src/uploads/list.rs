//! Lists the uploads that have not ended.

use std::time::Duration;

use zephyrfs_core::command::PAGE;
use zephyrfs_core::engine::{At, Page};
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_runtime::clock;

use super::Uploads;
use super::open_parts::MULTIPART;
use super::request::UploadFilter;
use crate::base::{ListPage, RequestContext, ServiceError};
use crate::catalogue::FileListQuery;
use crate::history::{ListedRow, StagedFile};

/// A page of uploads ends after this time, even if it is not full.
const MAX_LIST_TIME: Duration = Duration::from_secs(1);

/// The id of each part extends that of its multipart upload, which is a part itself.
fn is_further_part(id: &FileId) -> bool {
    let name = id.parts().1.strip_prefix(MULTIPART);
    name.is_some_and(|name| name.contains('-'))
}

impl Uploads {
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
        let query = self
            .history
            .staged_query(Stage::Upload, query, filter.start_at, &context)
            .await?;
        let after = query.after.clone();
        let rows = if filter.without_s3_parts {
            Box::pin(self.uploads_without_parts(&query.prefix, after, query.limit, &context)).await?
        } else {
            self.history
                .stored_rows((Stage::Upload, &query.prefix), after, query.limit, &context)
                .await?
        };
        Ok(query.answer(rows))
    }

    /// Returns a page of the uploads below a prefix, with one row for each multipart upload.
    async fn uploads_without_parts(
        &self,
        prefix: &str,
        mut after: Option<FileId>,
        limit: usize,
        context: &RequestContext,
    ) -> Result<At<Page<FileId, ListedRow>>, ServiceError> {
        let began = clock::now();
        let mut items = Vec::new();
        loop {
            let reading = self
                .history
                .stored_rows((Stage::Upload, prefix), after, PAGE, context);
            let At { index, value: page } = reading.await?;
            items.extend(page.items.into_iter().filter(|(id, _)| !is_further_part(id)));
            let mut next = page.next;
            if items.len() > limit {
                items.truncate(limit);
                next = items.last().map(|(id, _)| id.clone());
            }
            if next.is_none() || items.len() == limit || clock::since(began) >= MAX_LIST_TIME {
                let value = Page { items, next };
                return Ok(At { index, value });
            }
            // One upload can have thousands of parts.
            after = next.map(|id| match id.as_str().rsplit_once('-') {
                Some((upload, _)) if is_further_part(&id) => format!("{upload}-{}", char::MAX).into(),
                _ => id,
            });
            tokio::task::yield_now().await;
        }
    }
}
