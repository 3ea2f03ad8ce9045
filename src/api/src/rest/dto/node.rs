//! Storage nodes in responses.

use std::collections::BTreeMap;

use serde::Serialize;
use utoipa::ToSchema;
use zephyrfs_proto::coordinator::NodeStats;
use zephyrfs_service::NodeDetails;

use super::time::rfc3339;
use crate::records::node_stats;

/// A node with all details.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct NodeRecord {
    node_id: String,
    addresses: Vec<String>,
    /// Storage capacity in bytes.
    storage_capacity: i64,
    capabilities: BTreeMap<String, String>,
    /// `active`, `inactive`, `maintenance` or `draining`.
    status: &'static str,
    #[schema(format = DateTime)]
    registered_at: String,
    /// Time of the last heartbeat. Null if there was none.
    #[schema(format = DateTime)]
    last_heartbeat: Option<String>,
    /// Null if the node never sent statistics.
    stats: Option<NodeStats>,
    /// Only for a draining node: the drain is complete, and the node can be shut down.
    #[serde(skip_serializing_if = "Option::is_none")]
    drained: Option<bool>,
    /// Only for a node that repeatedly disconnects: until this time, it gets no new data that another node can store.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    held_until: Option<String>,
    /// Only for a node that repeatedly disconnects: number of consecutive times that it returned without staying
    /// connected.
    #[serde(skip_serializing_if = "Option::is_none")]
    returns: Option<u32>,
    /// True if the node was unregistered. Its status is `inactive`.
    removed: bool,
}

impl From<NodeDetails> for NodeRecord {
    fn from(details: NodeDetails) -> Self {
        let status = details.status().as_str();
        let drained = details.drained();
        let NodeDetails {
            id,
            node,
            beat,
            flapping,
        } = details;
        Self {
            node_id: id.into(),
            addresses: node.addresses.clone(),
            storage_capacity: node.capacity.to_wire(),
            capabilities: node.capabilities.clone(),
            status,
            registered_at: rfc3339(node.registered_at),
            last_heartbeat: beat.map(|beat| rfc3339(beat.at)),
            stats: beat.map(|beat| node_stats(beat.stats)),
            drained,
            held_until: flapping.map(|(until, _)| rfc3339(until)),
            returns: flapping.map(|(_, returns)| returns),
            removed: node.is_removed(),
        }
    }
}
