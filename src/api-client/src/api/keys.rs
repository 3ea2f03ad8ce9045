//! Routes for the keys that the cluster keeps.

use zephyrfs_operations as op;
use zephyrfs_proto::rest::{
    FileKeysRequest, FileKeysResponse, RenameKeysRequest, ReplaceKeyRequest, Success,
};

use super::{Api, ApiCall};

impl Api {
    /// Returns the keys of up to 1,000 files.
    pub fn file_keys(&self, files: &FileKeysRequest) -> ApiCall<'static, FileKeysResponse> {
        self.call_with(op::FindFileKeys, [], files)
    }

    /// Hands the keys of a top-level name to another, before its files are moved there. The call fails with status 409 if the
    /// other name has content, and with 403 without all rights on both. It changes nothing in a cluster that stores plain content.
    pub fn rename_keys(&self, names: &RenameKeysRequest) -> ApiCall<'static, Success> {
        self.call_with(op::RenameKeys, [], names)
    }

    /// Gives a top-level name a new key for writing. Its earlier keys still read.
    pub fn replace_key(&self, folder: &ReplaceKeyRequest) -> ApiCall<'static, Success> {
        self.call_with(op::ReplaceKey, [], folder)
    }

    /// Makes the cluster encrypt new content from now on, even if it has public folders.
    pub fn begin_encryption(&self) -> ApiCall<'static, Success> {
        self.call(op::BeginEncryption, [])
    }
}
