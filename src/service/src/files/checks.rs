//! The `checks` of a begin, which only name the first one that fails. Unlike [rules](super::rules), they have no exceptions.

use zephyrfs_core::id::FileId;
use zephyrfs_core::row::has_own_key;
use zephyrfs_proto::rest::UploadChecks;

use super::names::{NameRules, folders_above};
use super::rules::MAX_DEPTH;
use super::{FileListQuery, FileSummary, Files};
use crate::base::{PageQuery, RequestContext, ServiceError};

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
        let is_too_deep = folders_above(id).count() > MAX_DEPTH;
        if let Some(prefix) = used_prefix
            && self.first_entry(prefix, context).await?.is_none()
        {
            return Ok(Some("used_prefix"));
        }
        if *has_free_name {
            let ids = [FileId::from(id)];
            if is_too_deep || self.check_names(&ids, NameRules::Paths, context).await? != [None] {
                return Ok(Some("has_free_name"));
            }
        }
        // An id sorts before all others that start with it.
        if (*is_new || *spares_encrypted)
            && let Some(stored) = self.first_entry(id, context).await?
            && stored.id.as_str() == id
        {
            if *is_new {
                return Ok(Some("is_new"));
            }
            if has_own_key(stored.file.hash.as_str()) {
                return Ok(Some("spares_encrypted"));
            }
        }
        if let Some(keys) = known_keys {
            let (_, sample) = self.sample_keys(id, context).await?;
            let mut needed = sample.iter().filter_map(|(_, key)| key.as_ref());
            if is_too_deep || !needed.all(|key| keys.contains(key)) {
                return Ok(Some("known_keys"));
            }
        }
        Ok(None)
    }

    async fn first_entry(
        &self,
        prefix: &str,
        context: &RequestContext,
    ) -> Result<Option<FileSummary>, ServiceError> {
        let query = FileListQuery {
            prefix: prefix.to_owned(),
            page: PageQuery {
                limit: 1,
                token: String::new(),
            },
            all_kinds: true,
            with_updates: false,
        };
        Ok(self.list_files(query, context.clone()).await?.value.items.pop())
    }
}
