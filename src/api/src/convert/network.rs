//! Converts network statistics.

use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::rest::{GetNetworkStatusResponse, NetworkStatsResponse};
use zephyrfs_service::{self as service, NetworkStats, NetworkStatus};

use crate::convert::{Convert, Converted as _};
use crate::response_message::ResponseMessage;
use crate::saturate::{to_i32, to_i64};

impl ResponseMessage<NetworkStatus> for wire::GetNetworkStatusResponse {
    fn success(status: NetworkStatus) -> Self {
        let NetworkStatus {
            summary,
            active_nodes,
        } = status;
        Self {
            network_stats: Some(summary.stats.converted()),
            active_nodes: active_nodes.into_iter().map(wire::NodeStatus::convert).collect(),
            timestamp: summary.taken_at.as_unix_seconds(),
        }
    }
}

impl Convert<NetworkStats> for wire::NetworkStats {
    fn convert(stats: NetworkStats) -> Self {
        let NetworkStats {
            total_nodes,
            removed_nodes,
            active_nodes,
            total_storage_capacity,
            total_storage_used,
            total_files,
            total_chunks,
            average_node_uptime,
            network_uptime_seconds,
        } = stats;
        Self {
            total_nodes: to_i32(total_nodes),
            removed_nodes: to_i32(removed_nodes),
            active_nodes: to_i32(active_nodes),
            total_storage_capacity: total_storage_capacity.to_wire(),
            total_storage_used: total_storage_used.to_wire(),
            total_files: to_i64(total_files),
            total_chunks: to_i64(total_chunks),
            average_node_uptime,
            network_uptime_seconds: to_i64(network_uptime_seconds),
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

impl Convert<NetworkStatus> for GetNetworkStatusResponse {
    fn convert(status: NetworkStatus) -> Self {
        let NetworkStatus {
            summary: service::NetworkSummary { stats, taken_at },
            active_nodes,
        } = status;
        Self {
            network_stats: stats.converted(),
            active_nodes: active_nodes.into_iter().map(wire::NodeStatus::convert).collect(),
            timestamp: taken_at.as_unix_seconds(),
        }
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::units::{ByteSize, Timestamp};
    use zephyrfs_proto::coordinator as wire;

    use crate::response_message::ResponseMessage as _;
    use zephyrfs_service::{NetworkStats, NetworkStatus, NetworkSummary};

    #[test]
    fn every_number_is_in_its_own_field() {
        let response = wire::GetNetworkStatusResponse::success(NetworkStatus {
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
