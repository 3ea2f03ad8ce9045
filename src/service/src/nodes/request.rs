//! Requests about nodes, with unchecked values.

use std::collections::BTreeMap;

use crate::base::PageQuery;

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
