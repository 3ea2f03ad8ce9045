//! Operations that look up or change many files.

use zephyrfs_proto::rest::{ChangeFilesRequest, ChangeFilesResponse, FindFilesRequest, FindFilesResponse};

routes! {
    /// Copy, move, delete and restore files
    ///
    /// Each change is atomic, and has the checks and the permission of its own route. If the outcome of the request is unknown, repeat it
    /// with the same idempotency key.
    ChangeFiles {
        route: post "/api/v1/file-changes",
        tag: "files",
        // The service also requires `DeleteFiles` for each deletion and restore.
        permission: RegisterFiles,
        flags: [ResultPerFile],
        retry: Keyed,
        shared: [BatchIdempotencyParams],
        request: ChangeFilesRequest,
        response: 200 ChangeFilesResponse = "A result for each change",
    }

    /// Get several files or versions with their chunks
    FindFiles {
        route: post "/api/v1/file-lookups",
        tag: "files",
        permission: Read,
        retry: ReadOnly,
        shared: [FreshnessParams],
        request: FindFilesRequest,
        response: 200 FindFilesResponse = "A result for each of the first files",
    }
}
