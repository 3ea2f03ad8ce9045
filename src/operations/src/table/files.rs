//! Operations for files.

use zephyrfs_proto::coordinator::{GetFileInfoResponse, RegisterFileResponse};
use zephyrfs_proto::rest::{
    FileItem, List, RegisterFileRequest, RegisterFilesRequest, RegisterFilesResponse, Success,
};

routes! {
    /// Register a file and select storage nodes for its chunks
    RegisterFile {
        route: post "/api/v1/files/register",
        tag: "files",
        permission: RegisterFiles,
        retry: Keyed,
        shared: [IdempotencyParams, ConditionParams],
        request: RegisterFileRequest,
        response: 201 RegisterFileResponse = "The file is registered. Also returned if it was registered before.",
        errors: [
            409 ErrorBody = "The id of a chunk is already used for different content.",
            412 ErrorBody = "The file is not the version to replace.",
            507 RegisterFileResponse = "No storage node has enough space.",
        ],
    }

    /// Register several files
    ///
    /// The files are registered concurrently, and one that fails does not affect the others. Each result has the status and the
    /// body that a request with only this file would have. A file that is not registered before the deadline has an error
    /// status too. `If-Match` and `If-None-Match` apply to each file.
    RegisterFiles {
        route: post "/api/v1/files",
        tag: "files",
        permission: RegisterFiles,
        flags: [ResultPerFile],
        retry: Keyed,
        shared: [BatchIdempotencyParams, ConditionParams],
        request: RegisterFilesRequest,
        response: 200 RegisterFilesResponse = "A result for each file",
        errors: [412 ErrorBody = "The conditions contradict each other. No file was registered."],
    }

    /// Get a file with its chunks
    GetFileInfo {
        route: get "/api/v1/files/{id}",
        tag: "files",
        permission: Read,
        retry: ReadOnly,
        path: "id": FileId = "Id of the file",
        shared: [FreshnessParams],
        response: 200 GetFileInfoResponse = "The file with its chunks",
        errors: [404 GetFileInfoResponse = "The file is unknown."],
    }

    /// Delete a file
    ///
    /// If its chunks were stored, it can be restored until its retention ends.
    DeleteFile {
        route: delete "/api/v1/files/{id}",
        tag: "files",
        permission: DeleteFiles,
        retry: Keyed,
        path: "id": FileId = "Id of the file",
        query: ["with_folder": Option<FilePrefix> = "The folder that the client is deleting as a whole, with its slash. A restore of that folder then leaves out the files that were deleted before."],
        shared: [IdempotencyParams, ConditionParams],
        response: 200 Success = "The file is deleted.",
        errors: [
            404 Success = "The file is unknown.",
            412 ErrorBody = "The file is not the version to delete.",
        ],
    }

    /// List files by id
    ListFiles {
        route: get "/api/v1/files",
        tag: "files",
        permission: Read,
        retry: ReadOnly,
        query: [
            "id": Option<FileId> = "Return only the file with this id, with its chunks. Use this for ids that cannot be part of a path, such as `..`.",
            "prefix": Option<FilePrefix> = "Return only files whose ids start with this text.",
            "all_kinds": Option<bool> = "Return folders and links too. Without it, pages can be short or empty.",
        ],
        shared: [FilePageParams, FreshnessParams],
        response: 200 List<FileItem> = "A page of files",
    }
}
