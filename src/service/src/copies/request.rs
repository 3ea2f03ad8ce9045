//! Requests about copies, with unchecked values.

use crate::base::PageQuery;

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
