//! Requests about copies, with unchecked values.

use crate::base::PageQuery;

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
