//! Requests about files, with unchecked values.

use crate::base::{ChunkDescription, PageQuery};

/// Registration of a file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FileRegistration {
    /// File id, chosen by the client.
    pub file_id: String,
    /// File name.
    pub file_name: String,
    /// Length in bytes.
    pub file_size: i64,
    /// Hash of the whole content.
    pub file_hash: String,
    /// Chunks in any order.
    pub chunks: Vec<ChunkDescription>,
    /// Id of the node that registers the file; may be empty.
    pub owner_node_id: String,
    /// Hash of the version that this one may replace; empty if there must be none. `None` replaces any version.
    pub replaces: Option<String>,
    /// Capability that the nodes of new copies must have; may be empty.
    pub required_capability: String,
}

/// Requested page of the list of files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FileListQuery {
    /// Start of the ids; empty for all files.
    pub prefix: String,
    /// Page.
    pub page: PageQuery,
    /// Include folders and links.
    pub all_kinds: bool,
}

/// A file to upload.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NewUpload {
    /// File id.
    pub file_id: String,
    /// Name of the file.
    pub file_name: String,
    /// Size in bytes.
    pub file_size: i64,
    /// Hash of the whole content.
    pub file_hash: String,
    /// Hash and size of each chunk, in order.
    pub chunks: Vec<(String, i64)>,
    /// Attributes.
    pub attributes: Option<FileAttributes>,
    /// As in [`UploadCommit`].
    pub copies: u32,
    /// As in [`FileRegistration`].
    pub replaces: Option<String>,
}

/// Attributes of a file to upload.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FileAttributes {
    /// `file`, `folder` or `link`; empty for a file.
    pub kind: String,
    /// Permission bits.
    pub mode: u32,
    /// Time of the last modification in Unix seconds.
    pub modified_at: i64,
    /// Nanoseconds after that second.
    pub modified_nanos: u32,
    /// Target of a link.
    pub link_target: String,
}

/// An upload to commit.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UploadCommit {
    /// File id.
    pub file_id: String,
    /// Id of the upload.
    pub upload_id: String,
    /// Number of confirmed copies that each chunk must have; 0 for the default.
    pub copies: u32,
    /// As in [`FileRegistration`].
    pub replaces: Option<String>,
    /// Receipts of storage nodes, by the position of their chunk in the file.
    pub receipts: Vec<String>,
}

/// A deleted version to restore.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FileRestoration {
    /// File id.
    pub file_id: String,
    /// Id of the version.
    pub version: String,
    /// As in [`FileRegistration`].
    pub replaces: Option<String>,
}

/// A change of a policy. `None` keeps a setting; 0 or an empty text clears it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PolicyChange {
    /// Start of the ids of its files.
    pub prefix: String,
    /// Number of copies.
    pub copies: Option<u32>,
    /// Retention of deleted files, as a duration with a unit.
    pub keep_deleted: Option<String>,
    /// Quota in bytes.
    pub quota: Option<i64>,
    /// Only estimate the effect.
    pub dry_run: bool,
}

impl PolicyChange {
    /// Clears all settings, which removes the policy.
    pub const fn removal(prefix: String, dry_run: bool) -> Self {
        Self {
            prefix,
            copies: Some(0),
            keep_deleted: Some(String::new()),
            quota: Some(0),
            dry_run,
        }
    }
}
