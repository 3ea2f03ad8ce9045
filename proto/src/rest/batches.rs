//! Bodies of the requests that look up or change many files.

use serde::{Deserialize, Serialize};

use crate::ToSchema;
use crate::coordinator::{FileQuota, FileRecord, Refusal};

/// Number of files in one request at most.
pub const MAX_BATCH_FILES: usize = 1_000;

/// Changes that succeed or fail one by one, in any order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"changes": [
    {"action": "move", "file_id": "docs/new.txt", "source_id": "docs/note.txt", "replaces": ""},
    {"action": "delete", "file_id": "docs/old.txt"},
]})))]
pub struct ChangeFilesRequest {
    #[schema(min_items = 1, max_items = 1000)]
    pub changes: Vec<FileChange>,
    /// The rules for the names of new entries, as in an upload.
    #[serde(default)]
    pub names: String,
    /// Change nothing, and return what each result would be without the other changes.
    #[serde(default)]
    pub dry_run: bool,
}

/// What a change does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum FileAction {
    Copy,
    Move,
    Delete,
    Restore,
}

/// The change of one file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FileChange {
    pub action: FileAction,
    /// The file that is written or deleted.
    pub file_id: String,
    /// The file that is copied or moved.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub source_id: String,
    /// The version that is restored, or that of the source which is copied.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub version: String,
    /// Change the file only if it has this hash. If empty, it must not exist. If not set, there is no condition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
    /// As in a composition.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_weaker_policy: bool,
    /// The prefix of the folder that is deleted or renamed as a whole. Leave it out once an earlier request has moved one of its files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<String>,
    /// Where versioning is on, a deletion leaves a marker even if the file does not exist, and the result names the marker.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub always_mark: bool,
}

impl FileChange {
    /// Returns a change without conditions.
    pub fn new(action: FileAction, file_id: impl Into<String>) -> Self {
        Self {
            action,
            file_id: file_id.into(),
            source_id: String::new(),
            version: String::new(),
            replaces: None,
            allow_weaker_policy: false,
            folder: None,
            always_mark: false,
        }
    }

    /// Returns the old prefix of the folder whose rename this change may begin.
    pub fn renamed_folder(&self) -> Option<&str> {
        self.folder.as_deref().filter(|_| self.action == FileAction::Move)
    }
}

/// Results of changes.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ChangeFilesResponse {
    /// One for each change, in the order of the request.
    pub results: Vec<ChangedFile>,
}

/// The result of one change.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ChangedFile {
    /// The HTTP status that the route for a single file would answer.
    pub status: u16,
    /// `deleted`, or as for the commit of an upload. Empty after a refusal.
    pub outcome: String,
    /// Missing if the change was made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<Refusal>,
    /// In a dry run, the quota of the file, so that the client can add up its changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<FileQuota>,
    /// In the dry run of a move, the quota of the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_quota: Option<FileQuota>,
    /// Id of the version or the marker that the change has made. Missing without versioning.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version_id: Option<String>,
}

/// Files to look up.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"files": [{"file_id": "docs/note.txt"}]})))]
pub struct FindFilesRequest {
    #[schema(min_items = 1, max_items = 1000)]
    pub files: Vec<SoughtFile>,
}

/// A file, or one of its versions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SoughtFile {
    pub file_id: String,
    /// Empty for the current file.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub version: String,
}

/// Results of lookups.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FindFilesResponse {
    /// In the order of the request. If the files have many chunks, only the first ones are answered; ask again for the rest.
    pub results: Vec<FoundFile>,
}

/// The result of one lookup.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FoundFile {
    /// The HTTP status that the route for a single file would answer.
    pub status: u16,
    /// The file with its chunks. Missing after a refusal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<FileRecord>,
    /// Missing if the file was found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<Refusal>,
}
