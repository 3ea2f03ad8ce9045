//! The rights of a caller, and the links with which it shares files through a gateway.

use serde::{Deserialize, Serialize};

use super::CallerUser;
#[cfg(feature = "openapi")]
use super::bounded::{ByteCount, FileId, OptionalId, Span};
use crate::ToSchema;

/// The sender of a request, and what it may do.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CallerRecord {
    /// Name in its credential. Empty if it has none.
    pub name: String,
    /// End of its credential in Unix seconds. Null if there is none.
    #[schema(required)]
    pub expires_at: Option<u64>,
    /// It may read the files whose ids start with one of these. The empty text stands for all files.
    pub readable: Vec<String>,
    /// The same for storing and deleting.
    pub writable: Vec<String>,
    /// Single files for which it has the same rights as for the folder of that name. They need not exist.
    #[serde(default)]
    pub named_files: Vec<String>,
    /// It may change nodes, policies and tokens.
    pub is_operator: bool,
    /// Seconds for which a deleted file can be restored, unless a policy sets another time.
    pub keep_deleted_seconds: u64,
    /// The setting `http.file_manager_url`. Empty if it is not set.
    pub file_manager_url: String,
    /// Id of the key of the cluster's CA, for sign-in links. Empty without TLS.
    #[serde(default)]
    #[schema(required)]
    pub ca_key_id: String,
    /// The user that its credential belongs to. Null if there is none.
    #[serde(default)]
    #[schema(required)]
    pub user: Option<CallerUser>,
}

/// The one thing that a link permits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LinkOperation {
    /// Read a file, or the files of a folder.
    #[default]
    Read,
    /// Store a file.
    Write,
    /// Delete a file.
    Delete,
    /// Add new files to a folder.
    Drop,
}

/// A link to create.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(examples(json!({"file_id": "inbox/scan.pdf", "operation": "write", "valid_for": "1d"})))]
#[serde(deny_unknown_fields)]
pub struct CreateLinkRequest {
    /// Id of the file. That of a folder ends with a slash, and needs an entry.
    #[schema(value_type = FileId)]
    pub file_id: String,
    pub operation: LinkOperation,
    /// With `read`: the version to read instead of the current file.
    #[serde(default)]
    #[schema(value_type = OptionalId)]
    pub version: String,
    /// Time until it expires. It ends earlier if the caller's credential does.
    #[schema(value_type = Span)]
    pub valid_for: String,
    /// With `drop`: the size of all its files together, in bytes.
    #[serde(default)]
    #[schema(value_type = ByteCount)]
    pub max_size: u64,
    /// Gives the link a token of its own, so that it outlasts the caller's. Only for callers that manage a user's credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<LinkToken>,
}

/// The token of a link. The gateway derives its secret from the id, so that no one has to store it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LinkToken {
    /// Id of the new link.
    #[schema(pattern = "^[0-9a-f]{16}$")]
    pub link_id: String,
    /// BLAKE3 hash of the token's secret part.
    #[schema(pattern = "^[0-9a-f]{64}$")]
    pub digest: String,
}

/// A link that is still valid.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LinkRecord {
    /// Id of the link. It is no secret.
    pub id: String,
    /// Id of the file or the folder.
    pub file_id: String,
    pub operation: LinkOperation,
    /// Empty for the current file.
    pub version: String,
    /// In Unix seconds.
    pub created_at: i64,
    /// In Unix seconds.
    pub expires_at: i64,
    /// With `drop`: the size of all its files together, in bytes.
    pub max_size: u64,
    /// With `drop`: the part of that which is taken.
    pub used_size: u64,
    /// Id of the link's own token. Empty if it contains that of its author.
    #[serde(default)]
    #[schema(required)]
    pub token_id: String,
}

/// A file that is dropped through a link.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(examples(json!({"size": 1024})))]
#[serde(deny_unknown_fields)]
pub struct CountDropRequest {
    /// Its size in bytes.
    #[schema(value_type = ByteCount)]
    pub size: u64,
    /// It was counted before, and will not arrive.
    #[serde(default)]
    pub is_given_up: bool,
}
