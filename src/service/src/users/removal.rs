//! Removes a user: first the credentials, then the files if they are to go, and last the row.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use zephyrfs_core::Rejection;
use zephyrfs_core::command::{PAGE, UserStep};
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_proto::rest::{UserFiles, UserRemoval};
use zephyrfs_runtime::clock;

use super::{Users, refusal};
use crate::base::{RequestContext, ServiceError, has_passed, time_left};

/// Number of files that are read at a time. The time limit is checked between them.
const BATCH: usize = 128;

/// Number of deletions in progress.
const WIDTH: usize = 16;

impl Users {
    /// Removes a user. A repeated call continues an interrupted or incomplete one.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if there is no such user.
    pub async fn remove(
        &self,
        name: String,
        files: UserFiles,
        context: RequestContext,
    ) -> Result<At<UserRemoval>, ServiceError> {
        let user = self.named(name, &context).await?.value.user;
        context
            .scope
            .describe(format_args!("user {}, files: {files:?}", user.name));
        let mut others = self.holders_of(&user.folder).await?;
        others.remove(&user.name);
        if files == UserFiles::Delete
            && let Some(other) = others.first()
        {
            return refusal(format!(
                "{other} uses the folder {} too, so nothing was changed; keep the files, or end that access first",
                user.folder
            ));
        }

        self.access.change_user(&user, UserStep::Close, &context).await?;
        let mut index = self.access.catch_up(&context).await?;
        for tokens in self.tokens_of(&user).await?.chunks(PAGE) {
            let step = UserStep::Revoke(tokens.iter().map(|(id, _)| id.clone()).collect());
            index = self.access.change_user(&user, step, &context).await?;
        }
        // In a shared folder, a mirror may be that of someone else.
        if others.is_empty() {
            self.monitoring.forget_mirrors_in(&user.folder, &context).await?;
        }
        let value = match files {
            UserFiles::Delete => self.delete_files(&user.folder, &context).await?,
            UserFiles::Keep => UserRemoval {
                is_complete: true,
                deleted_files: 0,
            },
        };
        if value.is_complete {
            index = self.access.change_user(&user, UserStep::Forget, &context).await?;
        }
        Ok(At { index, value })
    }

    /// Deletes the files of a folder for a part of the request's time.
    async fn delete_files(
        &self,
        folder: &str,
        context: &RequestContext,
    ) -> Result<UserRemoval, ServiceError> {
        let until = clock::now() + time_left(context.deadline) / 4;
        let mut removal = UserRemoval::default();
        let mut after = None;
        loop {
            let below = (Stage::Current, folder);
            let reading = self
                .base
                .files_below(below, after, BATCH, Freshness::default(), context.deadline);
            let page = reading.await?.value;
            let ids: Vec<FileId> = page.items.into_iter().map(|(id, _)| id).collect();
            let deletions = stream::iter(ids).map(|id| self.delete_file(id, folder, context));
            let deleted: Vec<bool> = deletions.buffer_unordered(WIDTH).try_collect().await?;
            removal.deleted_files += deleted.into_iter().map(u64::from).sum::<u64>();
            after = page.next;
            removal.is_complete = after.is_none();
            if removal.is_complete || has_passed(Some(until)) {
                return Ok(removal);
            }
        }
    }

    /// Returns false if the file was gone already.
    async fn delete_file(
        &self,
        id: FileId,
        folder: &str,
        context: &RequestContext,
    ) -> Result<bool, ServiceError> {
        let context = RequestContext {
            idempotency_key: None,
            ..context.clone()
        };
        let folder = Some(folder.to_owned());
        let deletion = self
            .catalogue
            .delete_file_with(id.to_string(), None, folder, context);
        match deletion.await {
            Ok(_) => Ok(true),
            Err(ServiceError::Rejected {
                rejection: Rejection::FileNotFound { .. },
                ..
            }) => Ok(false),
            Err(error) => Err(error),
        }
    }
}
