//! The lookups that a client would otherwise make before an upload.
//!
//! These checks are at least as strict as the clients' rules. If one fails, the client applies its own, and explains the result.

use zephyrfs_cipher::key_id_of;
use zephyrfs_core::row::is_encrypted;
use zephyrfs_proto::rest::UploadChecks;

use super::{FileListQuery, FileSummary, Files};
use crate::base::{ListPage, PageQuery, RequestContext, ServiceError};

/// Each folder above a file costs a read, so the checks of deeper ones fail.
pub(super) const MAX_DEPTH: usize = 32;

impl Files {
    /// Returns the name of a check that a new file with this id does not pass. `context` has the caller's right to list files.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn failed_check(
        &self,
        id: &str,
        checks: &UploadChecks,
        context: &RequestContext,
    ) -> Result<Option<&'static str>, ServiceError> {
        let UploadChecks {
            has_free_name,
            is_new,
            spares_encrypted,
            used_prefix,
            known_keys,
        } = checks;
        if let Some(prefix) = used_prefix
            && self.first_entry(prefix, context).await?.is_none()
        {
            return Ok(Some("used_prefix"));
        }
        if *has_free_name && !self.has_free_name(id, context).await? {
            return Ok(Some("has_free_name"));
        }
        if (*is_new || *spares_encrypted)
            && let Some(stored) = self.entry(id, context).await?
        {
            if *is_new {
                return Ok(Some("is_new"));
            }
            if is_encrypted(stored.file.hash.as_str()) {
                return Ok(Some("spares_encrypted"));
            }
        }
        if let Some(keys) = known_keys
            && !self.needs_only_keys(id, keys, context).await?
        {
            return Ok(Some("known_keys"));
        }
        Ok(None)
    }

    async fn has_free_name(&self, id: &str, context: &RequestContext) -> Result<bool, ServiceError> {
        if folders_above(id).count() > MAX_DEPTH {
            return Ok(false);
        }
        for folder in folders_above(id) {
            let name = &folder[..folder.len() - 1];
            if !name.is_empty() && self.entry(name, context).await?.is_some() {
                return Ok(false);
            }
        }
        Ok(self.first_entry(&format!("{id}/"), context).await?.is_none())
    }

    async fn needs_only_keys(
        &self,
        id: &str,
        keys: &[String],
        context: &RequestContext,
    ) -> Result<bool, ServiceError> {
        if folders_above(id).count() > MAX_DEPTH {
            return Ok(false);
        }
        for folder in folders_above(id).rev() {
            let sample = self
                .first_entries(folder, UploadChecks::KEY_SAMPLE, false, context)
                .await?;
            // The page had only folders and links. The client reads on.
            if sample.items.is_empty() && sample.next_page_token.is_some() {
                return Ok(false);
            }
            if !sample.items.is_empty() {
                let mut needed = sample
                    .items
                    .iter()
                    .filter_map(|one| key_id_of(one.file.hash.as_str()));
                return Ok(needed.all(|needed| keys.iter().any(|key| key == needed)));
            }
        }
        Ok(true)
    }

    async fn entry(&self, id: &str, context: &RequestContext) -> Result<Option<FileSummary>, ServiceError> {
        // An id sorts before all others that start with it.
        let first = self.first_entry(id, context).await?;
        Ok(first.filter(|first| first.id.as_str() == id))
    }

    async fn first_entry(
        &self,
        prefix: &str,
        context: &RequestContext,
    ) -> Result<Option<FileSummary>, ServiceError> {
        Ok(self.first_entries(prefix, 1, true, context).await?.items.pop())
    }

    async fn first_entries(
        &self,
        prefix: &str,
        limit: usize,
        all_kinds: bool,
        context: &RequestContext,
    ) -> Result<ListPage<FileSummary>, ServiceError> {
        let query = FileListQuery {
            prefix: prefix.to_owned(),
            page: PageQuery {
                limit: i64::try_from(limit).unwrap_or(i64::MAX),
                token: String::new(),
            },
            all_kinds,
            with_updates: false,
        };
        Ok(self.list_files(query, context.clone()).await?.value)
    }
}

/// Returns the prefixes of the folders above an id, the outermost first.
pub(super) fn folders_above(id: &str) -> impl DoubleEndedIterator<Item = &str> {
    id.match_indices('/').map(|(slash, _)| &id[..=slash])
}
