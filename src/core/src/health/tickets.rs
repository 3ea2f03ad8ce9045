//! Storage nodes of a secure cluster that check no tickets. They refuse all clients, although they may pass verification.

use super::nodes::is_needed;
use crate::NodeMap;
use crate::copies::{Condition, NodeLookup as _, readable_on};
use crate::id::NodeId;
use crate::row::{ChunkRow, NodeRow};

/// Returns the nodes that must be upgraded or decommissioned.
pub fn nodes_without_tickets(nodes: &NodeMap) -> Vec<NodeId> {
    let found = nodes
        .nodes()
        .filter(|node| is_needed(node.row) && node.row.lacks_tickets());
    found.map(|node| node.id.clone()).collect()
}

/// Returns the best condition that a chunk can have while its copies on such nodes cannot be read.
pub fn condition_by_tickets(chunk: &ChunkRow, nodes: &NodeMap) -> Condition {
    let holders = readable_on(chunk, nodes);
    let refuses = |id: &NodeId| nodes.node(id).is_some_and(NodeRow::lacks_tickets);
    if !holders.iter().any(refuses) {
        Condition::Healthy
    } else if holders.iter().all(refuses) {
        Condition::Unavailable
    } else {
        Condition::Degraded
    }
}
