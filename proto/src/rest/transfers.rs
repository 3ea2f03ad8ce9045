//! Bodies of the requests with which a small transfer needs few round trips.

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::NodeRecord;
use crate::ToSchema;
use crate::coordinator::{
    BeginUploadsResponse, ChunkOnNode, FileRecord, IssueTicketsResponse, NewUpload, UploadLimits, WriteRules,
};

/// An upload that begins only if its rules permit it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(examples(json!({
    "upload": {"file_id": "notes/empty.txt", "file_name": "empty.txt", "file_size": 0, "file_hash": "abc"},
    "rules": {"names": "paths"},
})))]
pub struct BeginCheckedUploadRequest {
    pub upload: NewUpload,
    /// Nodes that the client cannot use. Others take their place.
    #[serde(default)]
    pub avoid_nodes: Vec<String>,
    /// Ignored beside `rules`, because release 0.20 sends both. Refused without them.
    #[serde(default, skip_serializing)]
    pub checks: Option<IgnoredAny>,
    /// A violation is an error.
    #[serde(default)]
    pub rules: Option<WriteRules>,
    /// With `rules`: the hash that the file must have. If empty, it must not exist.
    #[serde(default)]
    pub current_hash: Option<String>,
    /// Apply the rules and return the limits, but begin nothing. The upload needs only its `file_id`.
    #[serde(default)]
    pub without_begin: bool,
    /// The client asks for vouchers, and can repeat the begin in its commit.
    #[serde(default)]
    pub may_defer: bool,
}

impl WriteRules {
    /// The value of `names` for an id that the user has spelled out.
    pub const LITERAL: &str = "literal";
    /// The value for the command line.
    pub const PATHS: &str = "paths";
    /// The value for the gateway's HTTP API and file manager.
    pub const BROWSER: &str = "browser";

    /// Number of files that show whether a folder is encrypted. A single upload must not read a large folder.
    pub const KEY_SAMPLE: usize = 32;
}

/// The limits of an upload, and the result of its begin.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct BeginCheckedUploadResponse {
    /// The limits for this file.
    pub limits: UploadLimits,
    /// Null with `without_begin`.
    #[schema(required)]
    pub begun: Option<BeginUploadsResponse>,
    /// Tickets to write the first chunks. Null if none are needed, or if the client must ask for them.
    #[schema(required)]
    pub tickets: Option<ChunkTickets>,
    /// What the rules permit, but the user should know.
    #[serde(default)]
    #[schema(required)]
    pub notices: Vec<String>,
}

/// A file with all that is needed to read its first chunk.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FileAccess {
    pub success: bool,
    pub message: String,
    /// Null if the file is unknown.
    #[schema(required)]
    pub file_info: Option<FileRecord>,
    /// The nodes of its first chunk, each with only its first address and what a reader needs to choose it. Empty if the client must ask for them.
    pub nodes: Vec<NodeRecord>,
    /// Tickets to read that chunk. Null if the client must ask for them.
    #[schema(required)]
    pub tickets: Option<ChunkTickets>,
}

/// The web pages that may use a bucket through a gateway.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CorsRules {
    /// As a gateway has stored them. Empty if the bucket has none, or does not exist.
    pub rules: String,
}

/// Tickets that come with another response.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ChunkTickets {
    /// The chunk and the node of each ticket.
    pub chunks: Vec<ChunkOnNode>,
    pub issued: IssueTicketsResponse,
}
