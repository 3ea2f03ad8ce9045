//! Operations for the versions that S3 shows, and for their locks.

use zephyrfs_proto::coordinator::VersionSettings;
use zephyrfs_proto::rest::{
    ChangeLockRequest, Success, VersionPage, WithdrawVersionsRequest, WithdrawVersionsResponse,
};

routes! {
    /// Get the settings for versions and locks that are in effect
    GetVersioning {
        route: get "/api/v1/versioning",
        tag: "policies",
        permission: Read,
        retry: ReadOnly,
        query: ["prefix": Option<FilePrefix> = "File id prefix"],
        shared: [FreshnessParams],
        response: 200 VersionSettings = "The settings, including inherited ones and defaults",
    }

    /// List current files, listed versions and the markers of deletions
    ListVersions {
        route: get "/api/v1/versions",
        tag: "files",
        permission: Read,
        retry: ReadOnly,
        query: [
            "prefix": Option<FilePrefix> = "File id prefix",
            "exact": Option<bool> = "The prefix is the whole id of one file.",
            "delimiter": Option<FilePrefix> = "Ids that have it after the prefix are grouped into folders.",
            "after_file": Option<FilePrefix> = "List only files and folders that sort after this id.",
            "after_version": Option<String> = "Also list the versions of `after_file` that are older than this one.",
            "version_id": Option<String> = "With `exact`: list only this version.",
            "limit": Option<PageLimit> = "Number of versions and folders",
        ],
        shared: [FreshnessParams],
        response: 200 VersionPage = "A page of versions",
    }

    /// Take versions off the list
    ///
    /// Each can still be restored for the retention of its folder. If the current file or its marker goes, the next version takes its place.
    WithdrawVersions {
        route: post "/api/v1/versions/withdraw",
        tag: "files",
        permission: DeleteFiles,
        retry: Idempotent,
        shared: [IdempotencyParams],
        request: WithdrawVersionsRequest,
        response: 200 WithdrawVersionsResponse = "A result for each version",
    }

    /// Change the lock of a version
    ChangeLock {
        route: post "/api/v1/locks",
        tag: "files",
        permission: DeleteFiles,
        retry: Idempotent,
        shared: [IdempotencyParams],
        request: ChangeLockRequest,
        response: 200 Success = "The version has the new lock.",
        errors: [
            403 ErrorBody = "The caller may not weaken the lock, or lock for so long.",
            404 Success = "The file or the version is unknown.",
            409 ErrorBody = "The policy of the file permits no locks.",
        ],
    }
}
