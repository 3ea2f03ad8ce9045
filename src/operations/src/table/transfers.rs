//! Operations that do the work of several others, so that a small transfer needs few round trips.

use zephyrfs_proto::rest::{BeginCheckedUploadRequest, BeginCheckedUploadResponse, FileAccess};

routes! {
    /// Check and begin an upload
    ///
    /// Gets the limits, applies the rules, begins the upload, and issues the tickets for its first chunks. Each step needs the permission of
    /// its own route. Repeating the request is safe.
    BeginCheckedUpload {
        route: post "/api/v1/uploads/checked",
        tag: "files",
        permission: RegisterFiles,
        // It can be repeated and changes no file, so a failure leaves no outcome in doubt.
        retry: ReadOnly,
        request: BeginCheckedUploadRequest,
        response: 200 BeginCheckedUploadResponse = "The limits, and the result of the begin",
        errors: [
            409 ErrorBody = "A rule refuses the file.",
            412 ErrorBody = "The file has another hash.",
        ],
    }

    /// Get a file in order to read it
    ///
    /// Also returns the nodes and the tickets for its first chunk, if the caller may have them.
    GetFileAccess {
        route: get "/api/v1/files/{id}/access",
        tag: "files",
        permission: Read,
        retry: ReadOnly,
        path: "id": FileId = "Id of the file",
        shared: [FreshnessParams],
        response: 200 FileAccess = "The file with its chunks",
        errors: [404 FileAccess = "The file is unknown."],
    }
}
