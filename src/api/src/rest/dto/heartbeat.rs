//! Heartbeats.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use zephyrfs_service::{HeartbeatReport, ReportedStats};

use super::bounded::{Count, Percent};
use crate::response_message::RejectionMessage;
use crate::rest::number::WholeNumber;
use crate::rest::object::Object;

/// A heartbeat.
#[derive(Debug, Deserialize, ToSchema)]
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
pub(in crate::rest) struct NodeHeartbeatRequest {
    /// Current statistics of the node. If omitted, the previous ones remain valid.
    #[schema(value_type = Option<ReportedNodeStats>)]
    stats: Option<Object<ReportedNodeStats>>,
}

/// Statistics of a node. Omitted values are 0.
#[derive(Debug, Clone, Copy, Deserialize, ToSchema)]
pub(in crate::rest) struct ReportedNodeStats {
    /// Used storage in bytes.
    #[schema(value_type = Option<Count>)]
    storage_used: Option<WholeNumber>,
    /// Available storage in bytes.
    #[schema(value_type = Option<Count>)]
    storage_available: Option<WholeNumber>,
    #[schema(value_type = Option<Count>)]
    chunks_stored: Option<WholeNumber>,
    /// Upload bandwidth in bytes per second.
    #[schema(value_type = Option<Count>)]
    bandwidth_up: Option<WholeNumber>,
    /// Download bandwidth in bytes per second.
    #[schema(value_type = Option<Count>)]
    bandwidth_down: Option<WholeNumber>,
    #[schema(value_type = Option<Percent>)]
    cpu_usage: Option<f64>,
    #[schema(value_type = Option<Percent>)]
    memory_usage: Option<f64>,
    #[schema(value_type = Option<Count>)]
    uptime_seconds: Option<WholeNumber>,
}

impl NodeHeartbeatRequest {
    /// Adds the node id from the path.
    pub(in crate::rest) fn with_id(self, node_id: String) -> HeartbeatReport {
        let Self { stats } = self;
        HeartbeatReport {
            node_id,
            stats: stats.map(|Object(stats)| stats.into()),
        }
    }
}

impl From<ReportedNodeStats> for ReportedStats {
    fn from(stats: ReportedNodeStats) -> Self {
        let ReportedNodeStats {
            storage_used,
            storage_available,
            chunks_stored,
            bandwidth_up,
            bandwidth_down,
            cpu_usage,
            memory_usage,
            uptime_seconds,
        } = stats;
        Self {
            storage_used: storage_used.unwrap_or_default().0,
            storage_available: storage_available.unwrap_or_default().0,
            chunks_stored: chunks_stored.unwrap_or_default().0,
            bandwidth_up: bandwidth_up.unwrap_or_default().0,
            bandwidth_down: bandwidth_down.unwrap_or_default().0,
            cpu_usage: cpu_usage.unwrap_or_default(),
            memory_usage: memory_usage.unwrap_or_default(),
            uptime_seconds: uptime_seconds.unwrap_or_default().0,
        }
    }
}

/// Response to a heartbeat.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct NodeHeartbeatResponse {
    success: bool,
    message: String,
    /// Tasks that the node should execute now. Each string is a JSON object:
    /// `{"id","type","chunk_id","hash","size","sources":[{"node_id","address"}],"deadline"}`.
    tasks: Vec<String>,
    /// Interval at which the node should send heartbeats, in milliseconds; 0 if the node is not registered.
    heartbeat_interval_ms: u32,
}

impl NodeHeartbeatResponse {
    pub(in crate::rest) fn received(tasks: Vec<String>, heartbeat_interval_ms: u32) -> Self {
        Self {
            success: true,
            message: "Heartbeat received".to_owned(),
            tasks,
            heartbeat_interval_ms,
        }
    }
}

impl RejectionMessage for NodeHeartbeatResponse {
    fn rejection(message: String) -> Self {
        Self {
            success: false,
            message,
            tasks: Vec::new(),
            heartbeat_interval_ms: 0,
        }
    }
}
