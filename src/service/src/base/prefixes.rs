//! Refuses a prefix that would cover none of the files that its author probably means.

use std::time::Instant;

use zephyrfs_core::engine::Freshness;
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_runtime::prefix::Prefix;

use super::Base;
use super::error::ServiceError;

impl Base {
    /// Refuses a name that is neither a file nor a folder, but begins stored ids. Up to release 0.19 it covered those.
    pub(crate) async fn check_prefix(
        &self,
        written: &str,
        deadline: Option<Instant>,
    ) -> Result<(), ServiceError> {
        let Prefix::Name(name) = Prefix::parse(written) else {
            return Ok(());
        };
        let Some(first) = self.first_id(name, deadline).await? else {
            return Ok(());
        };
        let folder = format!("{name}/");
        if first.as_str() == name || self.first_id(&folder, deadline).await?.is_some() {
            return Ok(());
        }
        let reason = format!(
            "there is no file or folder {name}, and that prefix would not cover {first}; write {name}* for all ids that \
             start like this, or {folder} for a new folder"
        );
        Err(ServiceError::ClusterRefused { reason })
    }

    async fn first_id(&self, start: &str, deadline: Option<Instant>) -> Result<Option<FileId>, ServiceError> {
        let reading = self.files_below((Stage::Current, start), None, 1, Freshness::default(), deadline);
        let files = reading.await?.value.items;
        Ok(files.into_iter().next().map(|(id, _)| id))
    }
}
