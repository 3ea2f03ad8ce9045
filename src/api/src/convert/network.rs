//! Converts network statistics.

use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::rest::{GetNetworkStatusResponse, NetworkStatsResponse};
use zephyrfs_service::{self as service, NetworkStats, NetworkStatus};

use crate::convert::Convert;

fields!(status: NetworkStatus => {
    active_nodes,
    timestamp: status.summary.taken_at,
} for wire::GetNetworkStatusResponse {
    network_stats: Some(status.summary.stats),
}, GetNetworkStatusResponse {
    network_stats: status.summary.stats,
});

fields!(stats: NetworkStats => {
    total_nodes, removed_nodes, active_nodes, total_storage_capacity, total_storage_used, total_files,
    total_chunks, average_node_uptime, network_uptime_seconds,
} for wire::NetworkStats);

fields!(summary: service::NetworkSummary => {
    stats,
    timestamp: summary.taken_at,
} for NetworkStatsResponse);

#[cfg(test)]
mod tests {
    use zephyrfs_core::units::{ByteSize, Timestamp};
    use zephyrfs_proto::coordinator as wire;

    use crate::convert::Convert as _;
    use zephyrfs_service::{NetworkStats, NetworkStatus, NetworkSummary};

    #[test]
    fn every_number_is_in_its_own_field() {
        let response = wire::GetNetworkStatusResponse::convert(NetworkStatus {
            summary: NetworkSummary {
                stats: NetworkStats {
                    total_nodes: u64::MAX,
                    removed_nodes: 4,
                    active_nodes: 2,
                    total_storage_capacity: ByteSize::new(3),
                    total_storage_used: ByteSize::new(4),
                    total_files: 5,
                    total_chunks: 6,
                    average_node_uptime: 7.5,
                    network_uptime_seconds: 8,
                },
                taken_at: Timestamp::from_millis(9_900),
            },
            active_nodes: Vec::new(),
        });
        let expected = wire::NetworkStats {
            total_nodes: i32::MAX,
            removed_nodes: 4,
            active_nodes: 2,
            total_storage_capacity: 3,
            total_storage_used: 4,
            total_files: 5,
            total_chunks: 6,
            average_node_uptime: 7.5,
            network_uptime_seconds: 8,
        };
        assert_eq!(response.network_stats, Some(expected));
        assert_eq!(response.timestamp, 9);
    }
}
