//! Operations for folders and the history of files.

use zephyrfs_proto::coordinator::{GetFileInfoResponse, ListFolderResponse};

routes! {
    /// List a folder, as it is or as it was
    ListFolder {
        route: get "/api/v1/folder",
        tag: "files",
        permission: Read,
        retry: ReadOnly,
        query: [
            "prefix": Option<FilePrefix> = "File id prefix",
            "delimiter": Option<FilePrefix> = "Usually `/`. Ids that have it after the prefix are grouped into folders.",
            "start_after": Option<FilePrefix> = "List only entries and folders that sort after this text.",
            "at": Option<String> = "A moment in the past: a time in RFC 3339, or an age such as `10m`",
            "exact": Option<bool> = "The prefix is the whole id of one file.",
            "with_sizes": Option<bool> = "Add up the files of each folder. This reads all of them.",
            "with_copies": Option<bool> = "Fill in `safe_copies`.",
            "with_later": Option<bool> = "For a file without a version of that moment, list the next one. Incomplete history is then no error.",
            "skip_unknown": Option<bool> = "If the history of only some subfolders or files is incomplete, name them in `unknown`, and list the rest.",
        ],
        shared: [StagedPageParams, FreshnessParams],
        response: 200 ListFolderResponse = "A page of the folder",
        errors: [410 ErrorBody = "The history does not reach back to the moment."],
    }

    /// Get an earlier version of a file with its chunks
    GetFileVersion {
        route: get "/api/v1/file-version",
        tag: "files",
        permission: Read,
        retry: ReadOnly,
        query: [
            "id": FileId = "Id of the file",
            "version": Option<String> = "From a list. Give either this or `at`.",
            "upload_id": Option<String> = "An upload of the file, instead of a version or a moment",
            "at": Option<String> = "A time in RFC 3339, or an age such as `10m`",
        ],
        shared: [FreshnessParams],
        response: 200 GetFileInfoResponse = "The version with its chunks",
        errors: [
            404 GetFileInfoResponse = "The version is unknown, or the file did not exist then.",
            410 ErrorBody = "The history does not reach back to the moment.",
        ],
    }
}
