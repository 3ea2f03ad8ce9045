//! Operations for the keys that the cluster keeps.

use zephyrfs_proto::rest::{
    FileKeysRequest, FileKeysResponse, RenameKeysRequest, ReplaceKeyRequest, Success,
};

routes! {
    /// Get the keys of files
    ///
    /// Viewers, clients and operators get the key of a file that they may read or write. The role `gateway` gets only that of a file
    /// which is public. Other callers get none, whatever `auth.mode` is.
    FindFileKeys {
        route: post "/api/v1/file-keys",
        tag: "files",
        permission: UseKeys,
        retry: ReadOnly,
        shared: [FreshnessParams],
        request: FileKeysRequest,
        response: 200 FileKeysResponse = "A result for each file",
    }

    /// Hand the keys of a top-level name to another
    ///
    /// Afterwards, its files can be moved there without a transfer. The caller needs all rights on both names. Repeating the request is
    /// safe, also after some files have moved. In a cluster that stores plain content, it changes nothing.
    RenameKeys {
        route: post "/api/v1/key-renames",
        tag: "files",
        permission: DeleteFiles,
        retry: Keyed,
        shared: [IdempotencyParams],
        request: RenameKeysRequest,
        response: 200 Success = "The files can be moved.",
        errors: [409 ErrorBody = "The new name has content, or files under the old one need the keys."],
    }

    /// Give a top-level name a new key
    ///
    /// New files get the new key. Stored ones keep theirs, and stay readable. The caller needs all rights on the folder.
    ReplaceKey {
        route: post "/api/v1/key-replacements",
        tag: "files",
        permission: DeleteFiles,
        retry: Keyed,
        shared: [IdempotencyParams],
        request: ReplaceKeyRequest,
        response: 200 Success = "The name has a new key.",
        errors: [409 ErrorBody = "The cluster does not encrypt, or the name has too many keys."],
    }

    /// Begin to encrypt new files
    ///
    /// This cannot be undone. Gateways then need a credential with the role `gateway` to serve new public files.
    BeginEncryption {
        route: post "/api/v1/encryption",
        tag: "files",
        permission: Operate,
        retry: Idempotent,
        response: 200 Success = "The cluster encrypts.",
        errors: [409 ErrorBody = "It lacks authentication, a recovery key or the data version."],
    }
}
