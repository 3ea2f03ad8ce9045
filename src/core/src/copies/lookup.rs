//! Finds the nodes that hold the copies of a chunk.

use crate::id::NodeId;
use crate::row::NodeRow;

/// Access to the rows of storage nodes.
pub trait NodeLookup {
    /// Returns the row of a node, if it is known.
    fn node(&self, id: &NodeId) -> Option<&NodeRow>;

    /// Returns true if the heartbeats of a node are overdue. It may be lost, so nothing is copied from or to it for
    /// now.
    fn is_late(&self, id: &NodeId) -> bool;

    /// Returns the registered nodes that can verify copies, also silent ones. Without any, reports of nodes are trusted.
    fn verifiers(&self) -> &[NodeId] {
        &[]
    }

    /// Returns running nodes that keep failing to read from this one.
    fn failed_readers(&self, _id: &NodeId) -> &[NodeId] {
        &[]
    }

    /// Returns true if clients outside the node's site are not known to reach it.
    fn is_local(&self, _id: &NodeId) -> bool {
        false
    }
}

impl NodeLookup for crate::View {
    fn node(&self, id: &NodeId) -> Option<&NodeRow> {
        self.nodes.get(id).map(AsRef::as_ref)
    }

    fn is_late(&self, _: &NodeId) -> bool {
        false
    }
}

impl NodeLookup for std::collections::BTreeMap<NodeId, NodeRow> {
    fn node(&self, id: &NodeId) -> Option<&NodeRow> {
        self.get(id)
    }

    fn is_late(&self, _: &NodeId) -> bool {
        false
    }
}
