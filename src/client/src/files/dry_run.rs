//! Finds the refusals that a dry run has to report. The coordinator judges single changes; this adds up what they do to quotas.

use std::collections::HashMap;

use parking_lot::Mutex;
use zephyrfs_proto::coordinator::{ComposeFileRequest, FileQuota};

use super::{Outcome, Transfer, put};
use crate::{ClientError, StatusCode};

/// Bytes that the changes so far would add to each quota.
#[derive(Default)]
pub(super) struct Growth(Mutex<HashMap<String, i64>>);

impl Growth {
    /// Gives a file a new size, unless its quota forbids that.
    fn resize(&self, id: &str, size: u64, quota: Option<FileQuota>) -> Result<(), ClientError> {
        let Some(quota) = quota else { return Ok(()) };
        let prefix = quota_prefix(id, quota);
        let mut all = self.0.lock();
        let planned = all.entry(prefix.to_owned()).or_default();
        let growth = size.cast_signed().saturating_sub(quota.file_size);
        let left = quota.free.saturating_sub(*planned).max(0);
        if growth > left {
            return Err(refusal(
                StatusCode::INSUFFICIENT_STORAGE,
                format!(
                    "the quota of {prefix:?} would have {left} bytes left, but the file needs {growth}; delete files, or have the quota raised"
                ),
            ));
        }
        *planned = planned.saturating_add(growth);
        Ok(())
    }
}

/// Returns the prefix of the policy that sets a file's quota.
fn quota_prefix(id: &str, quota: FileQuota) -> &str {
    let prefix = id
        .strip_prefix('/')
        .unwrap_or(id)
        .get(..quota.prefix_length as usize);
    prefix.filter(|prefix| !prefix.is_empty()).unwrap_or("/")
}

fn refusal(status: StatusCode, reason: String) -> ClientError {
    ClientError::Rejected {
        status,
        reason,
        url: "the dry run".to_owned(),
        cause: None,
    }
}

impl Transfer {
    /// Checks new content of a file against its policy. A deletion has the size 0.
    pub(super) async fn rehearse_write(
        &self,
        id: &str,
        size: u64,
        is_plain: bool,
    ) -> Result<(), ClientError> {
        let limits = put::limits(self, Some(id)).await?;
        if is_plain && limits.requires_encryption {
            return Err(refusal(
                StatusCode::CONFLICT,
                "its policy requires encryption; store the file with --encryption-key".to_owned(),
            ));
        }
        self.growth.resize(id, size, limits.quota)
    }

    /// Checks a copy, move or restore of a file with this size. Returns `expected` if it would succeed.
    pub(super) async fn rehearse(
        &self,
        mut request: ComposeFileRequest,
        mut size: u64,
        expected: Outcome,
    ) -> Result<Outcome, ClientError> {
        request.dry_run = true;
        let id = &request.file_id;
        let limits = put::limits(self, Some(id)).await?;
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
            let before = put::limits(self, Some(&source.file_id)).await?.quota;
            // A move within one quota needs no room.
            if before.is_some_and(|before| quota_prefix(&source.file_id, before) == quota_prefix(id, quota)) {
                size = 0;
            }
        }
        self.growth.resize(id, size, limits.quota).map(|()| expected)
    }
}
