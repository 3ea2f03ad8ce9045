//! Requests about tasks.

use super::page::PageQuery;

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
