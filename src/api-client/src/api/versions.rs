//! Routes for listed versions and their locks.

use zephyrfs_operations as op;
use zephyrfs_proto::coordinator::VersionSettings;
use zephyrfs_proto::rest::{
    ChangeLockRequest, Success, VersionPage, VersionQuery, WithdrawVersionsRequest, WithdrawVersionsResponse,
};

use super::{Api, ApiCall, Batch};
use crate::ClientError;

impl Api {
    /// Returns the settings for versions and locks that are in effect at a prefix.
    pub fn versioning(&self, prefix: &str) -> ApiCall<'static, VersionSettings> {
        self.call(op::GetVersioning, []).query("prefix", prefix)
    }

    /// Returns one page of the listed versions. It may be short although more follow.
    pub fn versions(&self, query: &VersionQuery) -> ApiCall<'static, VersionPage> {
        let mut call = self
            .call(op::ListVersions, [])
            .query("prefix", &query.prefix)
            .flag("exact", query.exact)
            .optional_query("limit", (query.limit > 0).then(|| query.limit.to_string()));
        for (name, value) in [
            ("delimiter", &query.delimiter),
            ("after_file", &query.after_file),
            ("after_version", &query.after_version),
            ("version_id", &query.version_id),
        ] {
            if !value.is_empty() {
                call = call.query(name, value);
            }
        }
        call.long()
    }

    /// Takes versions off the list. Each has its own result. Their content stays until the retention of their folder ends.
    pub async fn withdraw_versions(
        &self,
        versions: &WithdrawVersionsRequest,
    ) -> Result<Batch<WithdrawVersionsResponse>, ClientError> {
        self.call_with(op::WithdrawVersions, [], versions).batch().await
    }

    /// Changes the retention or the legal hold of a version.
    pub fn change_lock(&self, change: &ChangeLockRequest) -> ApiCall<'static, Success> {
        self.call_with(op::ChangeLock, [], change)
    }
}
