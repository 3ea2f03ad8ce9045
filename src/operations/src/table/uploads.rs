//! Operations for uploads, deleted files and compositions.

use zephyrfs_proto::coordinator::{
    AbortUploadRequest, BeginUploadsRequest, BeginUploadsResponse, CommitUploadsRequest,
    CommitUploadsResponse, ComposeFileRequest, ComposeFileResponse, DeletedFile, PurgeVersionsRequest,
    PurgeVersionsResponse, RestoreFileRequest, RestoreFileResponse, UploadLimits, UploadSummary,
};
use zephyrfs_proto::rest::{List, Success};

routes! {
    /// Get the limits of uploads
    GetUploadLimits {
        route: get "/api/v1/uploads/limits",
        tag: "files",
        permission: Read,
        retry: ReadOnly,
        query: ["id": Option<FileId> = "File whose quota limits the size too"],
        shared: [FreshnessParams],
        response: 200 UploadLimits = "The limits",
    }

    /// Begin or continue uploads
    ///
    /// Returns the nodes to send the chunks to. The files stay invisible until their commit. Repeat the request to renew an upload, or
    /// to get other nodes.
    BeginUploads {
        route: post "/api/v1/uploads",
        tag: "files",
        permission: RegisterFiles,
        retry: Idempotent,
        request: BeginUploadsRequest,
        response: 200 BeginUploadsResponse = "A result for each upload",
    }

    /// Commit uploads
    ///
    /// Each upload becomes the current file if its chunks have enough confirmed copies. The previous content becomes a deleted version.
    CommitUploads {
        route: post "/api/v1/uploads/commit",
        tag: "files",
        permission: RegisterFiles,
        flags: [ResultPerFile],
        retry: Keyed,
        shared: [BatchIdempotencyParams],
        request: CommitUploadsRequest,
        response: 200 CommitUploadsResponse = "A result for each upload",
    }

    /// Abort an upload
    AbortUpload {
        route: post "/api/v1/uploads/abort",
        tag: "files",
        permission: RegisterFiles,
        retry: Idempotent,
        shared: [IdempotencyParams],
        request: AbortUploadRequest,
        response: 200 Success = "The upload has ended.",
        errors: [404 Success = "The upload is unknown."],
    }

    /// List uploads that are not committed
    ListUploads {
        route: get "/api/v1/uploads",
        tag: "files",
        permission: Read,
        retry: ReadOnly,
        query: [
            "prefix": Option<FilePrefix> = "File id prefix",
            "start_at": Option<FilePrefix> = "Leave out the files whose ids sort before this text.",
            "without_s3_parts": Option<bool> = "List each multipart upload of S3 only once, without its parts.",
        ],
        shared: [StagedPageParams, FreshnessParams],
        response: 200 List<UploadSummary> = "A page of uploads",
    }

    /// List deleted and replaced files that can be restored
    ///
    /// If the prefix is the id of a file or a folder, the versions from before it was renamed are listed too, under that id.
    ListDeletedFiles {
        route: get "/api/v1/deleted-files",
        tag: "files",
        permission: Read,
        retry: ReadOnly,
        query: [
            "prefix": Option<FilePrefix> = "File id prefix",
            "with_updates": Option<bool> = "Also list the versions that differ from the next one only in their attributes.",
        ],
        shared: [StagedPageParams, FreshnessParams],
        response: 200 List<DeletedFile> = "A page of versions, by file and then by time",
    }

    /// Restore a deleted or replaced file
    ///
    /// If the file exists, its content becomes a deleted version in turn.
    RestoreFile {
        route: post "/api/v1/deleted-files/restore",
        tag: "files",
        permission: DeleteFiles,
        retry: Keyed,
        shared: [IdempotencyParams],
        request: RestoreFileRequest,
        response: 200 RestoreFileResponse = "The version is the current file.",
        errors: [
            404 RestoreFileResponse = "The version is unknown.",
            409 RestoreFileResponse = "A chunk of the version cannot be read now.",
            412 ErrorBody = "The file is not the version to replace.",
            507 RestoreFileResponse = "The file would exceed a quota.",
        ],
    }

    /// Purge the versions of a file or a folder
    ///
    /// Discards the content of all deleted and replaced versions. This cannot be undone. Current files stay.
    PurgeVersions {
        route: post "/api/v1/deleted-files/purge",
        tag: "files",
        permission: Operate,
        flags: [StrictQuery],
        retry: Idempotent,
        request: PurgeVersionsRequest,
        response: 200 PurgeVersionsResponse = "No version of the file has content any more.",
        errors: [404 PurgeVersionsResponse = "The file has no versions."],
    }

    /// Copy, move or join files
    ///
    /// The change is atomic, and transfers no content. A file that it replaces or moves leaves a deleted version.
    ComposeFile {
        route: post "/api/v1/compositions",
        tag: "files",
        permission: RegisterFiles,
        retry: Keyed,
        query: [
            "moved_from": Option<FileId> = "A file whose content the sources have under another key. It is moved to the target, and its history follows.",
            "moved_hash": Option<String> = "Compose only if that file has this hash.",
        ],
        shared: [IdempotencyParams],
        request: ComposeFileRequest,
        response: 200 ComposeFileResponse = "The target has the content of the sources.",
        errors: [
            404 ComposeFileResponse = "A source is unknown.",
            409 ComposeFileResponse = "A chunk has too few copies.",
            412 ErrorBody = "A source or the target has another hash.",
            507 ComposeFileResponse = "The file would exceed a quota.",
        ],
    }
}
