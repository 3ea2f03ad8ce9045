//! Operations that check if files can be read, now or after nodes stop.

use zephyrfs_proto::coordinator::CheckStopResponse;
use zephyrfs_proto::rest::CheckedFiles;

routes! {
    /// List files with their health
    ///
    /// Pages of large files have fewer items than the limit. Continue until `next_page_token` is null.
    CheckFiles {
        route: get "/api/v1/fsck",
        tag: "files",
        permission: Read,
        retry: ReadOnly,
        query: [
            "prefix": Option<OptionalId> = "Check only files whose ids start with this text.",
            "unhealthy": Option<bool> = "Only count the files that are healthy and well spread. A page may then be empty.",
            "versions": Option<bool> = "Check the kept versions instead of the current files.",
        ],
        shared: [FilePageParams, FreshnessParams],
        response: 200 CheckedFiles = "A page of files",
    }

    /// Check that all data stays readable if nodes stop together
    ///
    /// `ok` is false if there is any doubt, or if the check does not finish before the timeout. Unknown parameters are rejected.
    CheckStop {
        route: get "/api/v1/ok-to-stop",
        tag: "nodes",
        permission: ReadAll,
        flags: [StrictQuery],
        retry: ReadOnly,
        query: [
            "node_ids": Option<Vec<Id>> = "Id of a node; can be repeated. Required without `zone`.",
            "zone": Option<String> = "Adds all nodes of this zone. A zone without nodes is an error.",
        ],
        shared: [FreshnessParams],
        response: 200 CheckStopResponse = "The answer, with the reasons and the files at risk",
        errors: [404 ErrorBody = "A node is unknown."],
    }
}
