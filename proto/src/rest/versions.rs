//! Bodies of the requests about listed versions and their locks.

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use super::bounded::FileId;
use crate::ToSchema;
use crate::coordinator::{FileSummary, Refusal, RetentionLock};

/// Id of a version that was written without versioning.
pub const NULL_VERSION: &str = "null";

/// The parameters of a list of versions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VersionQuery {
    /// Only ids that start with this text.
    pub prefix: String,
    /// The prefix is the whole id of one file.
    pub exact: bool,
    /// Ids that have this text after the prefix are grouped into folders.
    pub delimiter: String,
    /// Only files and folders that sort after this id.
    pub after_file: String,
    /// Also the versions of `after_file` that are older than this one.
    pub after_version: String,
    /// With `exact`: only this version.
    pub version_id: String,
    /// Number of versions and folders; 0 for the default.
    pub limit: i64,
}

/// A page of versions. It may be short or empty although more follow.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct VersionPage {
    /// By file, and for each file the newest first.
    pub items: Vec<ListedVersion>,
    /// Prefixes that have versions, each up to the delimiter.
    pub folders: Vec<String>,
    /// Null on the last page.
    #[schema(required)]
    pub next: Option<VersionCursor>,
}

/// The values of `after_file` and `after_version` for the next page.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VersionCursor {
    pub file_id: String,
    /// Empty if the file has no further versions.
    pub version_id: String,
}

/// A current file, a listed version, or the marker of a deletion.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ListedVersion {
    /// A marker has only an id and a time.
    pub file: FileSummary,
    /// `null` if it was written without versioning.
    pub version_id: String,
    /// The `version` with which other routes read or copy it. Empty for the current file.
    pub version: String,
    /// Time at which it was made, in Unix milliseconds.
    pub made_at_millis: i64,
    pub is_marker: bool,
    /// It is the current file, or the marker of its deletion.
    pub is_latest: bool,
}

/// Versions to take off the list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"versions": [{"file_id": "docs/note.txt", "version_id": "null"}]})))]
pub struct WithdrawVersionsRequest {
    #[schema(min_items = 1, max_items = 1000)]
    pub versions: Vec<NamedVersion>,
    /// Ignore governance locks. This has an effect only for operators.
    #[serde(default)]
    pub bypass_governance: bool,
}

/// A listed version of a file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NamedVersion {
    #[schema(value_type = FileId)]
    pub file_id: String,
    pub version_id: String,
}

/// Results of withdrawals.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct WithdrawVersionsResponse {
    /// One for each version, in the order of the request.
    pub results: Vec<WithdrawnVersion>,
}

/// The result of one withdrawal.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct WithdrawnVersion {
    /// An HTTP status: 404 if no such version is listed, and 403 if it is locked.
    pub status: u16,
    /// It was the marker of a deletion.
    pub was_marker: bool,
    /// Missing if the version was withdrawn.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<Refusal>,
}

/// A change of the lock of a version. What it leaves out stays.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"file_id": "docs/note.txt", "is_held": true})))]
pub struct ChangeLockRequest {
    #[schema(value_type = FileId)]
    pub file_id: String,
    /// Empty for the current file.
    #[serde(default)]
    pub version_id: String,
    /// The new retention. An empty `mode` removes it.
    #[serde(default)]
    pub retention: Option<RetentionLock>,
    /// Set or lift the legal hold. Only operators lift one.
    #[serde(default)]
    pub is_held: Option<bool>,
    /// Shorten, change or remove a governance lock. This has an effect only for operators.
    #[serde(default)]
    pub bypass_governance: bool,
}
