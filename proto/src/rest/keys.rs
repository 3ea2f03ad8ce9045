//! Bodies of the requests for the keys that the cluster keeps.

use std::fmt;

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use super::bounded::FileId;
use crate::ToSchema;

/// Files whose keys the caller needs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"files": [{"file_id": "docs/note.txt"}]})))]
pub struct FileKeysRequest {
    #[schema(min_items = 1, max_items = 1000)]
    pub files: Vec<SoughtKey>,
}

/// The key for one file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SoughtKey {
    /// The file need not exist. `enc1-` stands for a file whose id will be its hash.
    #[schema(value_type = FileId)]
    pub file_id: String,
    /// The id of the key, from the hash of the file. Empty for the key with which to write the file.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub key_id: String,
}

/// Keys for files.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FileKeysResponse {
    /// One for each file, in the order of the request.
    pub results: Vec<FileKey>,
}

/// The key for one file, or the reason why there is none.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FileKey {
    /// 200, 400 for an invalid id, 403 if the caller may not have the key, or 404 if the cluster has no key with that id.
    pub status: u16,
    /// The reason for a refusal.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The secret text of the key. If it is missing with status 200, the cluster stores plain content.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The top-level name that owns the key. After a rename, it can differ from that of the file.
    #[serde(default)]
    #[schema(required)]
    pub folder: String,
}

impl fmt::Debug for FileKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FileKey")
            .field("status", &self.status)
            .field("message", &self.message)
            .field("has_key", &self.key.is_some())
            .field("folder", &self.folder)
            .finish()
    }
}

/// Top-level names, without a slash at the end, of which the first hands its keys to the second.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"from": "drafts", "to": "papers"})))]
pub struct RenameKeysRequest {
    /// It gets a new key.
    #[schema(value_type = FileId)]
    pub from: String,
    /// It must have no file with content, unless the request repeats the last rename of `from`.
    #[schema(value_type = FileId)]
    pub to: String,
}

/// A top-level name, without a slash at the end, that gets a new key for writing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"folder": "docs"})))]
pub struct ReplaceKeyRequest {
    #[schema(value_type = FileId)]
    pub folder: String,
}
