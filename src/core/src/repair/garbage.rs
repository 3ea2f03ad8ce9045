//! Selects copies of unreferenced chunks to delete.

use super::NodeLookup;
use crate::id::NodeId;
use crate::row::{ChunkRow, CopyState};

/// Returns the nodes whose copies can be deleted now, each with true if it needs a deletion task. Unregistered nodes
/// need none. Silent nodes are skipped until they return.
pub fn deletable<'a>(
    chunk: &'a ChunkRow,
    nodes: &'a impl NodeLookup,
) -> impl Iterator<Item = (&'a NodeId, bool)> {
    let copies = chunk
        .replicas
        .iter()
        .filter(|replica| replica.state != CopyState::Deleting);
    copies.filter_map(|replica| {
        let node = nodes.node(&replica.node)?;
        (node.is_removed() || node.serves_reads() && !node.disk.may_be_foreign(chunk.created_at))
            .then_some((&replica.node, !node.is_removed()))
    })
}
