//! Converts bodies for storage nodes.

use zephyrfs_core::repair::DrainProgress;
use zephyrfs_core::row::Drain;
use zephyrfs_proto::coordinator::NodeStatus;
use zephyrfs_proto::rest::{
    DrainRecord, GetNetworkStatusResponse, LeftChunkRecord, MaintenanceRequest, NetworkStatsResponse,
    NodeHeartbeatRequest, NodeHeartbeatResponse, NodeRecord, Object, RegisterNodeRequest, ReportedNodeStats,
    UnregisterNodeRequest,
};
use zephyrfs_service::{
    self as service, DrainStatus, HeartbeatReport, InvalidField, LeftChunk, NodeDetails, NodeRegistration,
    NodeRemoval, NodeStateRequest, ReportedStats,
};

use super::common::rfc3339;
use crate::convert::{Convert, Converted as _};
use crate::records::node_stats;
use crate::response_message::RejectionMessage;
use crate::rest::span::parse_span;
use crate::saturate::to_i64;

impl Convert<NodeDetails> for NodeRecord {
    fn convert(details: NodeDetails) -> Self {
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
            status: status.to_owned(),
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

impl Convert<RegisterNodeRequest> for NodeRegistration {
    fn convert(request: RegisterNodeRequest) -> Self {
        let RegisterNodeRequest {
            node_id,
            addresses,
            storage_capacity,
            capabilities,
        } = request;
        Self {
            node_id: node_id.unwrap_or_default(),
            addresses,
            storage_capacity: storage_capacity.0,
            capabilities: capabilities.unwrap_or_default(),
        }
    }
}

/// Adds the node id from the path.
pub(in crate::rest) fn node_removal(request: UnregisterNodeRequest, node_id: String) -> NodeRemoval {
    let UnregisterNodeRequest { reason } = request;
    NodeRemoval {
        node_id,
        reason: reason.unwrap_or_default(),
    }
}

pub(in crate::rest) fn maintenance(request: MaintenanceRequest) -> Result<NodeStateRequest, InvalidField> {
    let MaintenanceRequest { span } = request;
    if parse_span(&span).is_none() {
        return Err(InvalidField::new(
            "for",
            "must be a duration of at most 366 days, such as 90s, 30m or 1h30m",
        ));
    }
    Ok(NodeStateRequest::Maintain { span })
}

/// Adds the node id from the path.
pub(in crate::rest) fn heartbeat_report(request: &NodeHeartbeatRequest, node_id: String) -> HeartbeatReport {
    let NodeHeartbeatRequest { stats } = *request;
    HeartbeatReport {
        node_id,
        stats: stats.map(|Object(stats)| stats.converted()),
    }
}

impl Convert<ReportedNodeStats> for ReportedStats {
    fn convert(stats: ReportedNodeStats) -> Self {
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

pub(in crate::rest) fn heartbeat_received(
    tasks: Vec<String>,
    heartbeat_interval_ms: u32,
) -> NodeHeartbeatResponse {
    NodeHeartbeatResponse {
        success: true,
        message: "Heartbeat received".to_owned(),
        tasks,
        heartbeat_interval_ms,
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

impl Convert<DrainStatus> for DrainRecord {
    fn convert(status: DrainStatus) -> Self {
        let DrainStatus {
            node,
            status,
            drain,
            progress,
            left: chunks,
        } = status;
        let Drain {
            since,
            copies,
            bytes,
            then,
            done_at,
        } = drain;
        let DrainProgress {
            done_permille,
            left,
            eta,
        } = progress;
        Self {
            node_id: node.into(),
            status: status.as_str().to_owned(),
            progress_percent: done_permille as f64 / 10.0,
            copies_left: to_i64(left.copies),
            bytes_left: left.bytes.to_wire(),
            copies_at_start: to_i64(copies),
            bytes_at_start: bytes.to_wire(),
            since: rfc3339(since),
            eta_seconds: eta.map(|eta| to_i64(eta.get() / 1_000)),
            then: then.as_str().to_owned(),
            drained: done_at.is_some(),
            drained_at: done_at.map(rfc3339),
            chunks: chunks.into_iter().map(LeftChunkRecord::convert).collect(),
        }
    }
}

impl Convert<LeftChunk> for LeftChunkRecord {
    fn convert(LeftChunk { chunk, reason }: LeftChunk) -> Self {
        Self {
            chunk_id: chunk.into(),
            reason,
        }
    }
}

impl Convert<service::NetworkSummary> for NetworkStatsResponse {
    fn convert(summary: service::NetworkSummary) -> Self {
        let service::NetworkSummary { stats, taken_at } = summary;
        Self {
            stats: stats.converted(),
            timestamp: taken_at.as_unix_seconds(),
        }
    }
}

impl Convert<service::NetworkStatus> for GetNetworkStatusResponse {
    fn convert(status: service::NetworkStatus) -> Self {
        let service::NetworkStatus {
            summary: service::NetworkSummary { stats, taken_at },
            active_nodes,
        } = status;
        Self {
            network_stats: stats.converted(),
            active_nodes: active_nodes.into_iter().map(NodeStatus::convert).collect(),
            timestamp: taken_at.as_unix_seconds(),
        }
    }
}
