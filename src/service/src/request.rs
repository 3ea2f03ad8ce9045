//! Requests as received, with unchecked values. [`super::validate`] checks them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use zephyrfs_core::engine::Freshness;

use crate::scope::Scope;

/// Options that a client sends along with any request.
#[derive(Debug, Clone, Default)]
pub struct RequestContext {
    /// Ensures that a repeated write takes effect once. Ignored by reads and heartbeats.
    pub idempotency_key: Option<String>,
    /// Required freshness of a read. Ignored by writes.
    pub freshness: Freshness,
    /// Time at which the client stops waiting. Without it writes have the default timeout, and reads wait as long as
    /// the engine does.
    pub deadline: Option<Instant>,
    /// Targets that the request may touch.
    pub scope: Scope,
    /// The process of a storage node that sent the request, if it names itself.
    pub process: Option<Box<crate::NodeProcess>>,
}

/// Requested page of a list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PageQuery {
    /// Page size; 0 means 100, and the maximum is 1,000.
    pub limit: i64,
    /// Token from the previous page; empty for the first page.
    pub token: String,
}

/// Registration of a new or returning node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeRegistration {
    /// Node id. If it is empty, an id of 32 hex digits is assigned.
    pub node_id: String,
    /// Addresses of the node. Clients get the first one.
    pub addresses: Vec<String>,
    /// Capacity in bytes.
    pub storage_capacity: i64,
    /// Properties of the node. `region`, `zone`, `rack` and `host` are its failure domains; others are only stored.
    pub capabilities: BTreeMap<String, String>,
}

/// Removal of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeRemoval {
    /// Node id.
    pub node_id: String,
    /// Reason as free text.
    pub reason: String,
}

/// Query for active nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ActiveNodesQuery {
    /// Maximum number of nodes; 0 means all.
    pub limit: i64,
    /// Ids of nodes to exclude.
    pub exclude: Vec<String>,
}

/// Query for a page of nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeListQuery {
    /// Id of the only node to return.
    pub id: Option<String>,
    /// Status to filter by; empty means all.
    pub status: String,
    /// Requested page.
    pub page: PageQuery,
}

/// Change of a node's desired state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeStateRequest {
    /// Returns the node to service.
    Activate,
    /// Moves all chunks to other nodes.
    Drain {
        /// Starts the drain even if the other nodes cannot take the chunks.
        force: bool,
    },
    /// Moves all chunks to other nodes, then unregisters the node.
    Decommission {
        /// Starts the drain even if the other nodes cannot take the chunks.
        force: bool,
    },
    /// Cancels a drain; the node keeps its remaining chunks.
    CancelDrain,
    /// Puts the node into maintenance, so that repair waits for it.
    Maintain {
        /// Duration, such as `30m`, `2h` or `90s`.
        span: String,
    },
}

/// A heartbeat.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct HeartbeatReport {
    /// Node id.
    pub node_id: String,
    /// Statistics; without them the previous ones remain valid.
    pub stats: Option<ReportedStats>,
}

/// Statistics reported by a node. The units are those of [`zephyrfs_core::row::NodeStats`].
#[derive(Debug, Clone, Copy, Default, PartialEq)]
#[allow(missing_docs)]
pub struct ReportedStats {
    pub storage_used: i64,
    pub storage_available: i64,
    pub chunks_stored: i64,
    pub bandwidth_up: i64,
    pub bandwidth_down: i64,
    pub cpu_usage: f64,
    pub memory_usage: f64,
    pub uptime_seconds: i64,
}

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

/// Tickets to issue.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TicketRequest {
    /// `read`, `write` or `delete`.
    pub operation: String,
    /// File with the chunks; may be empty.
    pub file_id: String,
    /// Upload of that file; may be empty.
    pub upload_id: String,
    /// One for each ticket.
    pub chunks: Vec<TicketPlace>,
}

/// A chunk on a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TicketPlace {
    /// Chunk id.
    pub chunk_id: String,
    /// Node id.
    pub node_id: String,
    /// If empty, the file and the upload of the request apply.
    pub file_id: String,
    /// Upload of that file; may be empty.
    pub upload_id: String,
}

/// A request that a storage node has received. Older nodes send only the ticket.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct TicketCheck {
    /// Ticket of the client.
    pub ticket: String,
    /// Name, roles and serial number of its certificate, if it has shown no ticket.
    pub certificate: Option<(String, Vec<String>, String)>,
    /// Id of the node.
    pub node_id: String,
    /// Id of the chunk.
    pub chunk_id: String,
    /// As in [`TicketRequest`].
    pub operation: String,
    /// The node has received the content from the client, which has asked for a receipt.
    pub wants_receipt: bool,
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

/// Description of a chunk by a client or node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChunkDescription {
    /// Chunk id, chosen by the client.
    pub chunk_id: String,
    /// Hash of the content.
    pub hash: String,
    /// Length in bytes.
    pub size: i64,
    /// Index in the file.
    pub index: i64,
}

/// Change of a chunk's locations, as reported by nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LocationUpdate {
    /// Chunk id.
    pub chunk_id: String,
    /// Ids of the nodes.
    pub node_ids: Vec<String>,
    /// `add` or `remove`.
    pub operation: String,
    /// Hash of the content that the nodes stored; may be empty.
    pub hash: String,
}

/// Query for the locations of a chunk.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LocationsQuery {
    /// Chunk id.
    pub chunk_id: String,
    /// Maximum number of nodes; 0 means all.
    pub preferred_count: i64,
}

/// Query for a page of tasks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TaskListQuery {
    /// Node id to filter by; empty means all nodes.
    pub node_id: String,
    /// `pending` or `issued`; empty means both.
    pub state: String,
    /// Requested page.
    pub page: PageQuery,
}

/// A token to create.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NewToken {
    /// Name of the client.
    pub name: String,
    /// Role of the client.
    pub role: String,
    /// Storage node that the token belongs to.
    pub node_id: Option<String>,
    /// Time until it expires; `None` if it never does.
    pub valid_for: Option<Duration>,
    /// Starts of the ids of the files that the role applies to; empty for all files.
    pub prefixes: Vec<String>,
}

/// Selects the changes to watch.
#[derive(Debug, Clone, Default)]
pub struct WatchQuery {
    /// Files that the watcher may see.
    pub scope: Scope,
    /// Start after this index; `None` starts with the next change.
    pub after: Option<u64>,
    /// Kinds of changes: `node`, `file`, `chunk`, `task`, `cluster`; empty means all.
    pub kinds: Vec<String>,
    /// Ids that a change must refer to; empty means all.
    pub ids: Vec<String>,
}
