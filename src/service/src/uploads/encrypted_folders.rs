//! Refuses plain uploads into a folder whose files are all encrypted, because their writer has probably forgotten its key.
//!
//! A folder that already has plain content takes more, so that mixed folders keep working. Only own keys count here: a file
//! with a key of the cluster is plain to this rule, because its writer has named no key.

use zephyrfs_core::ReadSet;
use zephyrfs_core::engine::Freshness;
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::row::{FileRow, has_own_key};
use zephyrfs_core::units::ByteSize;

use super::Uploads;
use super::rules::MAX_DEPTH;
use super::validate::ValidFile;
use crate::base::{RequestContext, ServiceError, local, local_at};
use crate::catalogue::folders_above;

/// A folder is judged by at most this many reads.
const MAX_READS: usize = 32;

/// Rows of each read after the first. That one takes a single row, which usually settles the question.
const ROWS_PER_READ: usize = 8;

/// The content that a sample of a folder has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Content {
    Empty,
    AllEncrypted,
    SomePlain,
}

/// Folders, links and empty files have nothing to encrypt.
fn has_plain_content(row: &FileRow) -> bool {
    row.size > ByteSize::ZERO && !has_own_key(row.hash.as_str())
}

impl Uploads {
    /// Refuses the upload if it would bring the first plain content into an encrypted folder, unless a policy decides that.
    pub(super) async fn check_forgotten_key(
        &self,
        file: &ValidFile,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        if file.size == ByteSize::ZERO || has_own_key(file.hash.as_str()) {
            return Ok(());
        }
        // Plain folders are the usual case, and must not cost a round trip to the leader.
        if self.encrypted_folder(&file.id, local(), context).await?.is_none() {
            return Ok(());
        }
        let reads = ReadSet {
            files: vec![file.id.clone()],
            file_policies: vec![file.id.clone()],
            ..ReadSet::default()
        };
        let reading = self
            .base
            .view("the policies", reads, Freshness::default(), context.deadline);
        let view = reading.await?;
        let replaces_plain = view.value.files.get(&file.id).is_some_and(has_plain_content);
        if replaces_plain || view.value.policies.decide_encryption(&file.id) {
            return Ok(());
        }
        match self
            .encrypted_folder(&file.id, local_at(view.index), context)
            .await?
        {
            Some(folder) => Err(ServiceError::FolderEncrypted { folder }),
            None => Ok(()),
        }
    }

    /// Returns the nearest folder around a file that has content, if all of that is encrypted. The top folder does not count, nor
    /// does one with files that the caller may not see.
    async fn encrypted_folder(
        &self,
        file: &FileId,
        freshness: Freshness,
        context: &RequestContext,
    ) -> Result<Option<String>, ServiceError> {
        for folder in folders_above(file.as_str()).rev().take(MAX_DEPTH) {
            if folder == "/" || !context.scope.shows_all(folder) {
                break;
            }
            match self.sample(folder, freshness, context).await? {
                Content::Empty => {}
                Content::AllEncrypted => return Ok(Some(folder.to_owned())),
                Content::SomePlain => break,
            }
        }
        Ok(None)
    }

    async fn sample(
        &self,
        folder: &str,
        freshness: Freshness,
        context: &RequestContext,
    ) -> Result<Content, ServiceError> {
        let mut content = Content::Empty;
        // This skips the folder's own entry.
        let mut after = FileId::from(folder);
        let mut limit = 1;
        for _ in 0..MAX_READS {
            let below = (Stage::Current, folder);
            let reading = self
                .base
                .files_below(below, Some(after), limit, freshness, context.deadline);
            let page = reading.await?.value;
            if page.items.iter().any(|(_, row)| has_plain_content(row)) {
                return Ok(Content::SomePlain);
            }
            let mut rows = page.items.iter();
            let encrypted = rows.rfind(|(_, row)| has_own_key(row.hash.as_str()));
            if encrypted.is_some() {
                content = Content::AllEncrypted;
            }
            let Some(next) = page.next else { break };
            // One large encrypted subfolder must not hide the plain files beside it.
            let past_subfolder = encrypted.and_then(|(id, _)| end_of_subfolder(folder, id));
            after = match past_subfolder {
                Some(end) => end.max(next),
                None => next,
            };
            limit = ROWS_PER_READ;
        }
        Ok(content)
    }
}

/// Returns a cursor behind the subfolder that contains an id; `None` if the id is directly in the folder.
fn end_of_subfolder(folder: &str, id: &FileId) -> Option<FileId> {
    let (name, _) = id.as_str().strip_prefix(folder)?.split_once('/')?;
    Some(FileId::from(format!("{folder}{name}/{}", char::MAX)))
}
