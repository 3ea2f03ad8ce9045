//! Operations for network statistics.

use zephyrfs_proto::rest::{GetNetworkStatusResponse, NetworkStatsResponse};

routes! {
    /// Get network statistics and all active nodes
    GetNetworkStatus {
        route: get "/api/v1/network/status",
        tag: "network",
        permission: ReadAll,
        retry: ReadOnly,
        shared: [FreshnessParams],
        response: 200 GetNetworkStatusResponse = "Statistics and active nodes",
    }

    /// Get network statistics
    GetNetworkStats {
        route: get "/api/v1/network/stats",
        tag: "network",
        permission: ReadHealth,
        retry: ReadOnly,
        shared: [FreshnessParams],
        response: 200 NetworkStatsResponse = "Statistics",
    }
}
