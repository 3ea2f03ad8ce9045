//! Copies and nodes that need further evidence. Commands check these conditions too.

use super::NodeLookup;
use crate::id::NodeId;
use crate::row::{ChunkRow, CopyState, NodeRow};

/// Returns the nodes that an audit asks for a chunk only to test their addresses. A node that no upload reaches has nothing to verify.
pub fn addresses_to_test<'a>(
    chunk: &'a ChunkRow,
    nodes: &'a impl NodeLookup,
) -> impl Iterator<Item = &'a NodeId> {
    chunk.nodes_in(CopyState::Assigned).filter(|id| {
        nodes.node(id).is_some_and(|node| {
            node.kind().can_be_verified() && node.serves_reads() && node.reach.doubts_address()
        })
    })
}

/// Returns true if a draining node has a copy that others can verify. Only such copies can replace it.
pub(crate) fn drains_verifiable_copy(chunk: &ChunkRow, nodes: &impl NodeLookup) -> bool {
    let holders = chunk
        .nodes_in(CopyState::Stored)
        .chain(chunk.nodes_in(CopyState::Missing));
    holders
        .filter_map(|id| nodes.node(id))
        .any(|node| node.drain().is_some() && node.kind().can_be_verified())
}

/// Returns true if an inventory showed a loss that is not written off. A number in a heartbeat must not end it without
/// bringing back the copies that are recorded as missing.
pub fn is_listed_loss(node: &NodeRow) -> bool {
    node.kind().verifies()
        && node
            .disk
            .awaited_since()
            .is_some_and(|since| since <= node.disk.listed_at)
}
