//! Finds the refusals that a dry run has to report. The coordinator judges single changes.

use zephyrfs_api_client::{ClientError, StatusCode};
use zephyrfs_proto::coordinator::ComposeFileRequest;

use crate::put::writer;
use crate::report::Outcome;
use crate::transfer::Transfer;
use crate::transfer::growth::{quota_prefix, refusal};

impl Transfer {
    /// Checks new content of a file against its policy. A deletion has the size 0.
    pub(crate) async fn rehearse_write(
        &self,
        id: &str,
        size: u64,
        is_plain: bool,
    ) -> Result<(), ClientError> {
        let limits = writer::limits(self, Some(id)).await?;
        if is_plain && limits.requires_encryption {
            return Err(refusal(
                StatusCode::CONFLICT,
                "its policy requires encryption; store the file with --encryption-key".to_owned(),
            ));
        }
        self.growth.resize(id, size, limits.quota)
    }

    /// Checks a copy, move or restore of a file with this size. Returns `expected` if it would succeed.
    pub(crate) async fn rehearse(
        &self,
        mut request: ComposeFileRequest,
        mut size: u64,
        expected: Outcome,
    ) -> Result<Outcome, ClientError> {
        request.dry_run = true;
        let id = &request.file_id;
        let limits = writer::limits(self, Some(id)).await?;
        match self.compose(&request).await {
            // Earlier changes of this run may make room.
            Err(error)
                if error.status() == Some(StatusCode::INSUFFICIENT_STORAGE) && limits.quota.is_some() => {}
            Err(error) => return Err(error),
            Ok(_) => {}
        }
        if request.remove_sources
            && let Some(quota) = limits.quota
            && let [source] = &request.sources[..]
        {
            let before = writer::limits(self, Some(&source.file_id)).await?.quota;
            // A move within one quota needs no room.
            if before.is_some_and(|before| quota_prefix(&source.file_id, before) == quota_prefix(id, quota)) {
                size = 0;
            }
        }
        self.growth.resize(id, size, limits.quota).map(|()| expected)
    }
}
