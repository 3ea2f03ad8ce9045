//! Routes with which operators encrypt stored content in place.

use zephyrfs_operations as op;
use zephyrfs_proto::rest::{EncryptInPlaceRequest, EncryptableFile, List, Success};

use super::{Api, ApiCall, Pages};

impl Api {
    /// Lists the current files whose ids start with `prefix`, and that are plain or have a key of the cluster.
    pub fn encryptable_files(&self, prefix: &str) -> Pages<List<EncryptableFile>> {
        self.pages(op::ListEncryptableFiles).with_prefix(prefix)
    }

    /// Like [`Self::encryptable_files`], for all kept versions.
    pub fn encryptable_versions(&self, prefix: &str) -> Pages<List<EncryptableFile>> {
        self.encryptable_files(prefix).with_filter("versions", "true")
    }

    /// Swaps the chunks of a file or a version for those of a part. The call fails with status 412 if it has changed.
    pub fn encrypt_in_place(&self, swap: &EncryptInPlaceRequest) -> ApiCall<'static, Success> {
        self.call_with(op::EncryptInPlace, [], swap)
    }
}
