//! Bodies for storage nodes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use super::bounded::{Addresses, ByteCount, Capabilities, Count, OptionalId, Percent, Reason, Span};
use super::values::null_or_list;
use super::{Object, WholeNumber};
use crate::ToSchema;
use crate::coordinator::{NetworkStats, NodeStats, NodeStatus};

/// A node with all details.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct NodeRecord {
    pub node_id: String,
    #[serde(default)]
    #[schema(required)]
    pub addresses: Vec<String>,
    /// Storage capacity in bytes.
    #[serde(default)]
    #[schema(required)]
    pub storage_capacity: i64,
    #[serde(default)]
    #[schema(required)]
    pub capabilities: BTreeMap<String, String>,
    /// `active`, `inactive`, `maintenance` or `draining`.
    #[serde(default)]
    #[schema(required)]
    pub status: String,
    #[schema(required, format = DateTime)]
    #[serde(default)]
    pub registered_at: String,
    /// Time of the last heartbeat. Null if there was none.
    #[schema(required, format = DateTime)]
    pub last_heartbeat: Option<String>,
    /// Null if the node never sent statistics.
    #[schema(required)]
    pub stats: Option<NodeStats>,
    /// Only for a draining node: the drain is complete, and the node can be shut down.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub drained: Option<bool>,
    /// Only for a node that repeatedly disconnects: until this time, it gets no new data that another node can store.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, format = DateTime)]
    pub held_until: Option<String>,
    /// Only for a node that repeatedly disconnects: number of consecutive times that it returned without staying
    /// connected.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub returns: Option<u32>,
    /// Only for a registered node that has used at least 90 % of its capacity: true.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub nearly_full: Option<bool>,
    /// True if the node was unregistered. Its status is `inactive`.
    #[serde(default)]
    #[schema(required)]
    pub removed: bool,
    /// Only in a list, for an invited node in the caller's own network: true.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub is_neighbour: Option<bool>,
    /// Only in a list, for a node that the caller probably reaches through a relay: true.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub is_relayed: Option<bool>,
    /// Only for a single node in a network with volunteers: who has reached each of its addresses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<NodeRoute>,
    /// Only for a single node that some clients may not reach directly: what to change.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub advice: Option<String>,
}

/// One address of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeRoute {
    pub address: String,
    /// `direct`, `relay`, or `local` for a private address.
    pub kind: String,
    /// `the coordinator`, and a node that has read a copy there.
    pub reached_by: Vec<String>,
    /// True if the coordinator has tried the address without success.
    pub has_failed: bool,
}

/// Whether a node may use relays.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CheckRelayPassResponse {
    pub is_admitted: bool,
}

/// A node to register, or to register again.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(examples(json!({
    "node_id": "node-1",
    "addresses": ["10.0.0.1:7000"],
    "storage_capacity": 1_000_000_000_000_u64,
    "capabilities": {"zone": "zone-1"},
})))]
pub struct RegisterNodeRequest {
    /// Id of the node. If omitted or empty, an id of 32 hex digits is assigned.
    #[schema(value_type = Option<OptionalId>)]
    pub node_id: Option<String>,
    /// Addresses of the node. Clients get the first one.
    #[serde(deserialize_with = "null_or_list")]
    #[schema(value_type = Option<Addresses>, required)]
    pub addresses: Vec<String>,
    /// Storage capacity in bytes.
    #[schema(value_type = ByteCount)]
    pub storage_capacity: WholeNumber,
    /// Properties of the node. `region`, `zone`, `rack` and `host` are its failure domains. `disk` is the id of its disk: if it
    /// is the same after a restart, the node still has its chunks. `cluster_id` is the one that the last registration
    /// returned: if the cluster id has changed since, the node's copies are not trusted. Others are stored and returned.
    #[schema(value_type = Option<Capabilities>)]
    pub capabilities: Option<BTreeMap<String, String>>,
}

/// Options to unregister a node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(examples(json!({"reason": "the disk is worn out"})))]
pub struct UnregisterNodeRequest {
    /// Reason, for the log and for operators.
    #[schema(value_type = Option<Reason>)]
    pub reason: Option<String>,
}

/// Announced maintenance of a node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(examples(json!({"for": "30m"})))]
pub struct MaintenanceRequest {
    /// Duration, such as `90s`, `30m`, `2h` or `7d`.
    #[serde(rename = "for")]
    #[schema(value_type = Span)]
    pub span: String,
}

/// A heartbeat.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(examples(json!({
    "stats": {
        "storage_used": 4096,
        "storage_available": 999_999_995_904_u64,
        "chunks_stored": 1,
        "bandwidth_up": 0,
        "bandwidth_down": 0,
        "cpu_usage": 12.5,
        "memory_usage": 30.0,
        "uptime_seconds": 3600,
    },
})))]
pub struct NodeHeartbeatRequest {
    /// Current statistics of the node. If omitted, the previous ones remain valid.
    #[schema(value_type = Option<ReportedNodeStats>)]
    pub stats: Option<Object<ReportedNodeStats>>,
}

/// Statistics of a node. Omitted values are 0.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ReportedNodeStats {
    /// Used storage in bytes.
    #[schema(value_type = Option<Count>)]
    pub storage_used: Option<WholeNumber>,
    /// Available storage in bytes.
    #[schema(value_type = Option<Count>)]
    pub storage_available: Option<WholeNumber>,
    #[schema(value_type = Option<Count>)]
    pub chunks_stored: Option<WholeNumber>,
    /// Upload bandwidth in bytes per second.
    #[schema(value_type = Option<Count>)]
    pub bandwidth_up: Option<WholeNumber>,
    /// Download bandwidth in bytes per second.
    #[schema(value_type = Option<Count>)]
    pub bandwidth_down: Option<WholeNumber>,
    #[schema(value_type = Option<Percent>)]
    pub cpu_usage: Option<f64>,
    #[schema(value_type = Option<Percent>)]
    pub memory_usage: Option<f64>,
    #[schema(value_type = Option<Count>)]
    pub uptime_seconds: Option<WholeNumber>,
}

/// Response to a heartbeat.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct NodeHeartbeatResponse {
    pub success: bool,
    pub message: String,
    /// Tasks that the node should execute now. Each string is a JSON object:
    /// `{"id","type","chunk_id","hash","size","sources":[{"node_id","address"}],"deadline"}`.
    pub tasks: Vec<String>,
    /// Interval at which the node should send heartbeats, in milliseconds; 0 if the node is not registered.
    #[serde(default)]
    #[schema(required)]
    pub heartbeat_interval_ms: u32,
}

/// Options of a drain.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(examples(json!({"force": false})))]
pub struct DrainRequest {
    /// Start the drain even if there are too few other nodes or too little space. Chunks that fit nowhere else stay on
    /// the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub force: Option<bool>,
}

/// Progress of a drain.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct DrainRecord {
    #[serde(default)]
    #[schema(required)]
    pub node_id: String,
    /// Status of the node: `draining`, or `inactive` while it sends no heartbeats and after it was unregistered.
    #[serde(default)]
    #[schema(required)]
    pub status: String,
    /// Share of the data that has moved, with one decimal.
    #[serde(default)]
    #[schema(required)]
    pub progress_percent: f64,
    /// Number of copies that remain on the node.
    #[serde(default)]
    #[schema(required)]
    pub copies_left: i64,
    /// Size of the remaining copies in bytes.
    #[serde(default)]
    #[schema(required)]
    pub bytes_left: i64,
    /// Number of copies on the node when the drain started.
    #[serde(default)]
    #[schema(required)]
    pub copies_at_start: i64,
    /// Size of the copies on the node when the drain started, in bytes.
    #[serde(default)]
    #[schema(required)]
    pub bytes_at_start: i64,
    /// Start of the drain.
    #[schema(required, format = DateTime)]
    #[serde(default)]
    pub since: String,
    /// Estimated remaining time at the average rate so far. Null while nothing has moved.
    #[schema(required)]
    pub eta_seconds: Option<i64>,
    /// Action when the drain completes: `stay` keeps the node registered, `remove` unregisters it.
    #[serde(default)]
    #[schema(required)]
    pub then: String,
    /// The drain is complete. The node has no data left and can be shut down.
    #[serde(default)]
    #[schema(required)]
    pub drained: bool,
    /// Time at which the drain completed. Null before that.
    #[schema(required, format = DateTime)]
    pub drained_at: Option<String>,
    /// Some of the remaining chunks, up to the requested number. Fewer if the search did not finish before the
    /// deadline.
    #[serde(default)]
    #[schema(required)]
    pub chunks: Vec<LeftChunkRecord>,
    /// Reason why the drain cannot complete although no stored copy is left. Otherwise omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub obstacle: Option<String>,
}

/// A chunk that remains on a draining node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct LeftChunkRecord {
    pub chunk_id: String,
    /// Reason why the chunk has not moved yet.
    #[serde(default)]
    #[schema(required)]
    pub reason: String,
}

/// Network statistics and all active nodes.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct GetNetworkStatusResponse {
    pub network_stats: NetworkStats,
    /// Active nodes, longest uptime first.
    pub active_nodes: Vec<NodeStatus>,
    /// Time of the statistics in Unix seconds.
    pub timestamp: i64,
}

/// Network statistics.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct NetworkStatsResponse {
    #[serde(flatten)]
    pub stats: NetworkStats,
    /// Time of the statistics in Unix seconds.
    pub timestamp: i64,
}
