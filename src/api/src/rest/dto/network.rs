//! Network statistics.

use serde::Serialize;
use utoipa::ToSchema;
use zephyrfs_proto::coordinator::{NetworkStats, NodeStatus};
use zephyrfs_service as service;

use crate::convert::{Convert, Converted as _};

/// Network statistics and all active nodes.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct GetNetworkStatusResponse {
    network_stats: NetworkStats,
    /// Active nodes, longest uptime first.
    active_nodes: Vec<NodeStatus>,
    /// Time of the statistics in Unix seconds.
    timestamp: i64,
}

/// Network statistics.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct NetworkStatsResponse {
    #[serde(flatten)]
    stats: NetworkStats,
    /// Time of the statistics in Unix seconds.
    timestamp: i64,
}

impl From<service::NetworkSummary> for NetworkStatsResponse {
    fn from(summary: service::NetworkSummary) -> Self {
        let service::NetworkSummary { stats, taken_at } = summary;
        Self {
            stats: stats.converted(),
            timestamp: taken_at.as_unix_seconds(),
        }
    }
}

impl From<service::NetworkStatus> for GetNetworkStatusResponse {
    fn from(status: service::NetworkStatus) -> Self {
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
