//! Operations with which operators encrypt stored content in place.

use zephyrfs_proto::rest::{EncryptInPlaceRequest, EncryptableFile, List, Success};

routes! {
    /// List the content that the cluster's keys can encrypt
    ///
    /// These are the uploaded files that have content and no own key. Files that storage nodes have registered are left out.
    ListEncryptableFiles {
        route: get "/api/v1/encryptable-files",
        tag: "files",
        permission: Operate,
        retry: ReadOnly,
        query: [
            "prefix": Option<FilePrefix> = "File id prefix",
            "versions": Option<bool> = "List all kept versions instead of the current files.",
        ],
        shared: [StagedPageParams, FreshnessParams],
        response: 200 List<EncryptableFile> = "A page of files or versions",
    }

    /// Encrypt a file or a version in place
    ///
    /// It gets the chunks, the hash and the digests of a part with the same size, and the part ends. Everything else stays, and no version
    /// is kept. The coordinator cannot check that the part has the same content.
    EncryptInPlace {
        route: post "/api/v1/encryptable-files/swap",
        tag: "files",
        permission: Operate,
        retry: Keyed,
        shared: [IdempotencyParams],
        request: EncryptInPlaceRequest,
        response: 200 Success = "The file has the chunks of the part.",
        errors: [
            404 Success = "The file, the version or the part is unknown.",
            409 Success = "A chunk of the part has too few copies.",
            412 ErrorBody = "The file has changed.",
        ],
    }
}
