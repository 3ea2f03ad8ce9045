//! Converts messages about nodes.

use zephyrfs_core::health::is_nearly_full;
use zephyrfs_core::row::NodeStats;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::rest::{
    NodeHeartbeatResponse, NodeRecord, NodeRoute, RegisterNodeRequest, ReportedNodeStats,
};
use zephyrfs_service::{
    ActiveNodesQuery, ListPage, NodeDetails, NodeListQuery, NodeRegistration, NodeStateSet, NodeWithRoutes,
    PageQuery, RegisteredNode,
};

use crate::convert::Convert;
use crate::response_message::RejectionMessage;

impl Convert<(Vec<String>, u32, bool)> for wire::NodeHeartbeatResponse {
    fn convert((tasks, heartbeat_interval_ms, records_connectivity): (Vec<String>, u32, bool)) -> Self {
        Self {
            success: true,
            message: "heartbeat received".to_owned(),
            tasks,
            heartbeat_interval_ms,
            records_connectivity,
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

request!(wire::RegisterNodeRequest, RegisterNodeRequest => NodeRegistration {
    node_id, addresses, storage_capacity, capabilities
});
request!(ReportedNodeStats => wire::NodeStats {
    storage_used, storage_available, chunks_stored, bandwidth_up, bandwidth_down, cpu_usage, memory_usage,
    uptime_seconds
});

fields!(stats: NodeStats => {
    storage_used, storage_available, chunks_stored, bandwidth_up, bandwidth_down, cpu_usage, memory_usage,
    uptime_seconds,
} for wire::NodeStats);

fields!(registered: RegisteredNode => {
    cluster_id, heartbeat_interval_ms,
    success: true,
    message: if registered.known { "node registered again" } else { "node registered" },
    assigned_node_id: registered.node,
    bootstrap_peers: registered.peers,
} for wire::RegisterNodeResponse);

fields!(_done: () => { success: true, message: "node unregistered" } for wire::UnregisterNodeResponse);

fields!(all: Vec<NodeDetails> => { total_nodes: all.len(), nodes: all } for wire::GetActiveNodesResponse);

fields!(details: NodeDetails => {
    success: true,
    message: "node found",
    node: Some(details),
} for wire::GetNodeResponse);

fields!(page: ListPage<NodeDetails> => { items, next_page_token } for wire::ListNodesResponse);

fields!(set: NodeStateSet => {
    status,
    success: true,
    message: format!("node is {set}"),
} for wire::NodeStateResponse);

fields!(details: NodeDetails => {
    status: details.status(),
    addresses: details.node.client_addresses().to_vec(),
    stats: details.beat.map(|beat| beat.stats),
    last_heartbeat: details.beat.map(|beat| beat.at),
    node_id: details.id,
} for wire::NodeStatus);

fields!(details: NodeDetails => {
    status: details.status(),
    addresses: details.node.client_addresses().to_vec(),
    stats: details.beat.map(|beat| beat.stats),
    last_heartbeat: details.beat.map(|beat| beat.at),
    drained: details.drained(),
    storage_capacity: details.node.capacity,
    capabilities: details.node.listed_capabilities().into_owned(),
    registered_at: details.node.registered_at,
    held_until: details.flapping.map(|(until, _)| until),
    returns: details.flapping.map(|(_, returns)| returns),
    removed: details.node.is_removed(),
    node_id: details.id,
} for wire::NodeRecord, NodeRecord {
    nearly_full: is_nearly_full(&details.node, details.beat.as_ref()).then_some(true),
    is_neighbour: None::<bool>,
    is_relayed: None::<bool>,
    routes: Vec::<NodeRoute>::new(),
    advice: None::<String>,
});

impl Convert<NodeWithRoutes> for NodeRecord {
    fn convert(node: NodeWithRoutes) -> Self {
        Self {
            routes: node.routes,
            advice: node.advice.map(str::to_owned),
            ..Self::convert(node.details)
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

    use crate::convert::Convert as _;
    use zephyrfs_service::NodeDetails;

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
                ..NodeRow::default()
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
        let record = wire::NodeRecord::convert(details());
        assert_eq!(record.storage_capacity, i64::MAX);
        assert_eq!(record.registered_at, 5);
        assert_eq!(record.capabilities["zone"], "z");
        assert_eq!(record.stats, Some(wire_stats()));
    }

    #[test]
    fn only_a_nearly_full_node_has_that_field() {
        for (used, expected) in [(899, None), (900, Some(true))] {
            let mut node = details();
            Arc::make_mut(&mut node.node).capacity = ByteSize::new(1_000);
            node.beat.as_mut().unwrap().stats.storage_used = ByteSize::new(used);
            assert_eq!(super::NodeRecord::convert(node).nearly_full, expected);
        }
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
}
