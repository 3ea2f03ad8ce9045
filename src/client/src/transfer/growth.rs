//! Adds up what the changes of a dry run do to quotas.

use std::collections::HashMap;

use parking_lot::Mutex;
use zephyrfs_api_client::{ClientError, StatusCode};
use zephyrfs_proto::coordinator::FileQuota;

/// Bytes that the changes so far would add to each quota.
#[derive(Default)]
pub(crate) struct Growth(Mutex<HashMap<String, i64>>);

impl Growth {
    /// Gives a file a new size, unless its quota forbids that.
    pub(crate) fn resize(&self, id: &str, size: u64, quota: Option<FileQuota>) -> Result<(), ClientError> {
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
pub(crate) fn quota_prefix(id: &str, quota: FileQuota) -> &str {
    let prefix = id
        .strip_prefix('/')
        .unwrap_or(id)
        .get(..quota.prefix_length as usize);
    prefix.filter(|prefix| !prefix.is_empty()).unwrap_or("/")
}

pub(crate) fn refusal(status: StatusCode, reason: String) -> ClientError {
    ClientError::Rejected {
        status,
        reason,
        url: "the dry run".to_owned(),
        cause: None,
    }
}
