//! Operations for readers without credentials.

use zephyrfs_proto::rest::{CorsRules, FileAccess};

routes! {
    /// Get a public file in order to read it
    ///
    /// Needs no credentials, and ignores any. Returns the current file with the nodes and the tickets for its first chunk, if its policy
    /// makes it public.
    GetPublicFile {
        route: get "/api/v1/public-files/{id}",
        tag: "files",
        // The policy of the file decides.
        permission: Nothing,
        flags: [Anonymous],
        retry: ReadOnly,
        path: "id": FileId = "Id of the file",
        query: ["chunk_id": Option<Id> = "Describe only this chunk of the file, and return the nodes and the tickets for it."],
        response: 200 FileAccess = "The file with its chunks",
        errors: [
            403 ErrorBody = "The file is not public, or would not be if it existed.",
            404 FileAccess = "The folder is public, but lacks this file, or the file lacks this chunk.",
        ],
    }

    /// Get the CORS rules of a bucket
    ///
    /// Needs no credentials, because browsers send none when they ask whether a page may use a bucket.
    GetCorsRules {
        route: get "/api/v1/cors-rules/{id}",
        tag: "files",
        // Browsers ask for them without credentials.
        permission: Nothing,
        retry: ReadOnly,
        path: "id": FileId = "Name of the bucket",
        response: 200 CorsRules = "The rules",
    }
}
