//! Converts messages about nodes.

use zephyrfs_core::row::HeartbeatRow;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::rest::{NodeHeartbeatResponse, NodeRecord, RegisterNodeRequest, ReportedNodeStats};
use zephyrfs_service::{
    ActiveNodesQuery, HeartbeatReport, ListPage, NodeDetails, NodeListQuery, NodeRegistration, NodeRemoval,
    NodeStateSet, PageQuery, RegisteredNode, ReportedStats,
};

use super::rfc3339;
use crate::convert::Convert;
use crate::records::node_stats;
use crate::response_message::{RejectionMessage, ResponseMessage};
use crate::saturate::to_i32;

impl Convert<wire::RegisterNodeRequest> for NodeRegistration {
    fn convert(request: wire::RegisterNodeRequest) -> Self {
        let wire::RegisterNodeRequest {
            node_id,
            addresses,
            storage_capacity,
            capabilities,
        } = request;
        Self {
            node_id,
            addresses,
            storage_capacity,
            capabilities: capabilities.into_iter().collect(),
        }
    }
}

impl ResponseMessage<RegisteredNode> for wire::RegisterNodeResponse {
    fn success(registered: RegisteredNode) -> Self {
        let RegisteredNode {
            node,
            peers,
            known,
            cluster_id,
            heartbeat_interval_ms,
        } = registered;
        let message = if known {
            "node registered again"
        } else {
            "node registered"
        };
        Self {
            success: true,
            message: message.to_owned(),
            assigned_node_id: node.into(),
            bootstrap_peers: peers,
            cluster_id,
            heartbeat_interval_ms,
        }
    }
}

copy_fields!(UnregisterNodeRequest => NodeRemoval { node_id, reason });

impl ResponseMessage<()> for wire::UnregisterNodeResponse {
    fn success((): ()) -> Self {
        Self {
            success: true,
            message: "node unregistered".to_owned(),
        }
    }
}

impl Convert<wire::NodeHeartbeatRequest> for HeartbeatReport {
    fn convert(request: wire::NodeHeartbeatRequest) -> Self {
        let wire::NodeHeartbeatRequest { node_id, stats } = request;
        Self {
            node_id,
            stats: stats.map(ReportedStats::convert),
        }
    }
}

copy_fields!(NodeStats => ReportedStats {
    storage_used, storage_available, chunks_stored, bandwidth_up, bandwidth_down, cpu_usage, memory_usage,
    uptime_seconds
});

impl ResponseMessage<(Vec<String>, u32)> for wire::NodeHeartbeatResponse {
    fn success((tasks, heartbeat_interval_ms): (Vec<String>, u32)) -> Self {
        Self {
            success: true,
            message: "heartbeat received".to_owned(),
            tasks,
            heartbeat_interval_ms,
        }
    }
}

impl Convert<wire::GetActiveNodesRequest> for ActiveNodesQuery {
    fn convert(request: wire::GetActiveNodesRequest) -> Self {
        let wire::GetActiveNodesRequest { limit, exclude_nodes } = request;
        Self {
            limit: limit.into(),
            exclude: exclude_nodes,
        }
    }
}

impl ResponseMessage<Vec<NodeDetails>> for wire::GetActiveNodesResponse {
    fn success(nodes: Vec<NodeDetails>) -> Self {
        Self {
            total_nodes: to_i32(nodes.len()),
            nodes: nodes.into_iter().map(wire::NodeStatus::convert).collect(),
        }
    }
}

impl ResponseMessage<NodeDetails> for wire::GetNodeResponse {
    fn success(node: NodeDetails) -> Self {
        Self {
            success: true,
            message: "node found".to_owned(),
            node: Some(node_record(node)),
        }
    }
}

impl Convert<wire::ListNodesRequest> for NodeListQuery {
    fn convert(request: wire::ListNodesRequest) -> Self {
        let wire::ListNodesRequest {
            status,
            limit,
            page_token,
        } = request;
        Self {
            status,
            id: None,
            page: PageQuery {
                limit: limit.into(),
                token: page_token,
            },
        }
    }
}

impl ResponseMessage<ListPage<NodeDetails>> for wire::ListNodesResponse {
    fn success(page: ListPage<NodeDetails>) -> Self {
        Self {
            items: page.items.into_iter().map(node_record).collect(),
            next_page_token: page.next_page_token.unwrap_or_default(),
        }
    }
}

impl ResponseMessage<NodeStateSet> for wire::NodeStateResponse {
    fn success(set: NodeStateSet) -> Self {
        Self {
            success: true,
            message: format!("node is {set}"),
            status: set.status.to_string(),
        }
    }
}

impl Convert<NodeDetails> for wire::NodeStatus {
    fn convert(details: NodeDetails) -> Self {
        let status = details.status();
        let NodeDetails {
            id,
            node,
            beat,
            flapping: _,
        } = details;
        Self {
            node_id: id.into(),
            addresses: node.addresses.clone(),
            stats: beat.map(|beat| node_stats(beat.stats)),
            last_heartbeat: last_heartbeat(beat),
            status: status.to_string(),
        }
    }
}

fn node_record(details: NodeDetails) -> wire::NodeRecord {
    let status = details.status();
    let drained = details.drained();
    let NodeDetails {
        id,
        node,
        beat,
        flapping,
    } = details;
    wire::NodeRecord {
        node_id: id.into(),
        addresses: node.addresses.clone(),
        storage_capacity: node.capacity.to_wire(),
        capabilities: node.capabilities.clone().into_iter().collect(),
        status: status.to_string(),
        registered_at: node.registered_at.as_unix_seconds(),
        last_heartbeat: last_heartbeat(beat),
        stats: beat.map(|beat| node_stats(beat.stats)),
        drained,
        held_until: flapping.map(|(until, _)| until.as_unix_seconds()),
        returns: flapping.map(|(_, returns)| returns),
        removed: node.is_removed(),
    }
}

/// Returns Unix seconds, or 0 if the node never sent a heartbeat.
fn last_heartbeat(beat: Option<HeartbeatRow>) -> i64 {
    beat.map_or(0, |beat| beat.at.as_unix_seconds())
}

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

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use zephyrfs_core::id::NodeId;
    use zephyrfs_core::row::{DesiredState, HeartbeatRow, NodeRow, NodeStats, ObservedState};
    use zephyrfs_core::units::{ByteSize, Timestamp};
    use zephyrfs_proto::coordinator as wire;

    use super::node_record;
    use crate::convert::Convert as _;
    use zephyrfs_service::{HeartbeatReport, NodeDetails, ReportedStats};

    fn details() -> NodeDetails {
        NodeDetails {
            id: NodeId::from("n"),
            node: Arc::new(NodeRow {
                addresses: vec!["a:1".to_owned(), "b:2".to_owned()],
                capacity: ByteSize::new(u64::MAX),
                capabilities: BTreeMap::from([("zone".to_owned(), "z".to_owned())]),
                registered_at: Timestamp::from_millis(5_999),
                desired: DesiredState::Draining(zephyrfs_core::row::Drain::beginning(
                    Timestamp::EPOCH,
                    zephyrfs_core::Usage::default(),
                    zephyrfs_core::row::AfterDrain::Stay,
                )),
                observed: ObservedState::Active,
                contact: zephyrfs_core::row::Contact::default(),
                disk: zephyrfs_core::row::DiskState::default(),
            }),
            beat: Some(HeartbeatRow {
                at: Timestamp::from_millis(7_001),
                stats: NodeStats {
                    storage_used: ByteSize::new(1),
                    storage_available: ByteSize::new(2),
                    chunks_stored: u64::MAX,
                    bandwidth_up: 4,
                    bandwidth_down: 5,
                    cpu_usage: 6.5,
                    memory_usage: 7.5,
                    uptime_seconds: 8,
                },
            }),
            flapping: None,
        }
    }

    fn wire_stats() -> wire::NodeStats {
        wire::NodeStats {
            storage_used: 1,
            storage_available: 2,
            chunks_stored: i64::MAX,
            bandwidth_up: 4,
            bandwidth_down: 5,
            cpu_usage: 6.5,
            memory_usage: 7.5,
            uptime_seconds: 8,
        }
    }

    #[test]
    fn node_times_are_in_seconds_and_numbers_saturate() {
        let expected = wire::NodeStatus {
            node_id: "n".to_owned(),
            addresses: vec!["a:1".to_owned(), "b:2".to_owned()],
            stats: Some(wire_stats()),
            last_heartbeat: 7,
            status: "draining".to_owned(),
        };
        assert_eq!(wire::NodeStatus::convert(details()), expected);
        let record = node_record(details());
        assert_eq!(record.storage_capacity, i64::MAX);
        assert_eq!(record.registered_at, 5);
        assert_eq!(record.capabilities["zone"], "z");
        assert_eq!(record.stats, Some(wire_stats()));
    }

    #[test]
    fn node_without_heartbeat_has_no_statistics() {
        let silent = NodeDetails {
            beat: None,
            ..details()
        };
        let status = wire::NodeStatus::convert(silent);
        assert_eq!((status.last_heartbeat, status.stats), (0, None));
    }

    #[test]
    fn statistics_are_converted_without_validation() {
        let request = wire::NodeHeartbeatRequest {
            node_id: "n".to_owned(),
            stats: Some(wire_stats()),
        };
        let expected = ReportedStats {
            storage_used: 1,
            storage_available: 2,
            chunks_stored: i64::MAX,
            bandwidth_up: 4,
            bandwidth_down: 5,
            cpu_usage: 6.5,
            memory_usage: 7.5,
            uptime_seconds: 8,
        };
        assert_eq!(HeartbeatReport::convert(request).stats, Some(expected));
    }
}
