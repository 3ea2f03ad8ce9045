//! Bodies of the requests that encrypt stored content in place.

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use super::bounded::FileId;
use crate::ToSchema;

/// A file or a version that is plain, or has a key of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EncryptableFile {
    /// The id under which it is stored. For a version, this can be from before a rename.
    pub file_id: String,
    /// Empty for the current file.
    pub version: String,
    /// Size in bytes.
    pub file_size: u64,
    /// The id of its key. Empty if it is plain.
    pub key_id: String,
    /// Its policy makes encryption optional.
    pub is_plain_permitted: bool,
}

/// A file or a version, and the part that has its content in encrypted form.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({
    "file_id": "docs/note.txt", "content_id": "9f86d081", "file_hash": "9f86d081", "part_of": "docs/note.txt", "part": "1",
})))]
pub struct EncryptInPlaceRequest {
    #[schema(value_type = FileId)]
    pub file_id: String,
    /// Empty for the current file.
    #[serde(default)]
    pub version: String,
    /// The `content_id` that it must have.
    pub content_id: String,
    /// The hash that it must have.
    pub file_hash: String,
    /// The value `digests` that its metadata must have. Empty for none.
    #[serde(default)]
    pub digests: String,
    /// The file to which the part was uploaded. Its top-level name owns the new key.
    #[schema(value_type = FileId)]
    pub part_of: String,
    /// The name of the part, as in a composition.
    pub part: String,
}
