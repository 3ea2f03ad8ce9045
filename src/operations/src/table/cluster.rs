//! Operations for the replicas of the coordinator.

use zephyrfs_proto::rest::{ClusterStatus, ResizeRequest, Success, TransferLeaderRequest};

routes! {
    /// Get the coordinator's replicas, as seen by this replica
    GetClusterStatus {
        route: get "/api/v1/cluster",
        tag: "cluster",
        permission: ReadCluster,
        flags: [WorksWithoutState],
        retry: ReadOnly,
        response: 200 ClusterStatus = "Replicas, leader and replication status",
    }

    /// Transfer leadership to another replica
    TransferLeader {
        route: post "/api/v1/cluster/transfer-leader",
        tag: "cluster",
        permission: Operate,
        retry: Unsafe,
        request: Option<TransferLeaderRequest>,
        response: 200 Success = "The other replica is the leader.",
        errors: [
            404 ErrorBody = "The replica is unknown.",
            409 ErrorBody = "The change is not safe or not possible. The details contain the next step.",
        ],
    }

    /// Remove a replica that will not return
    RemoveMember {
        route: delete "/api/v1/cluster/members/{name}",
        tag: "cluster",
        permission: Operate,
        retry: Unsafe,
        path: "name": Id = "Name of the replica",
        response: 200 Success = "The replica is removed.",
        errors: [
            404 ErrorBody = "The replica is unknown.",
            409 ErrorBody = "The change is not safe or not possible. The details contain the next step.",
        ],
    }

    /// Apply this replica's settings that control how data is kept
    ///
    /// Otherwise changed settings take effect once all replicas have them. Requests are idempotent without an idempotency key.
    ApplySettings {
        route: post "/api/v1/cluster/apply-settings",
        tag: "cluster",
        permission: Operate,
        retry: Idempotent,
        query: ["force": Option<bool> = "Apply them although existing versions would end earlier."],
        response: 200 Success = "All replicas use the settings of the responding replica.",
        errors: [409 ErrorBody = "The settings shorten the retention of existing versions."],
    }

    /// Read and compare the rows of all replicas
    ///
    /// The `Request-Timeout` header may exceed the limit for other requests.
    VerifyCluster {
        route: post "/api/v1/cluster/verify",
        tag: "cluster",
        permission: Operate,
        retry: Idempotent,
        response: 200 Success = "The responding replicas have identical rows. The message names those that do not answer.",
        errors: [409 ErrorBody = "The rows differ, or cannot be compared."],
    }

    /// Set the number of voting replicas
    ResizeCluster {
        route: post "/api/v1/cluster/resize",
        tag: "cluster",
        permission: Operate,
        retry: Unsafe,
        request: ResizeRequest,
        response: 200 Success = "The cluster has this number of voters.",
        errors: [409 ErrorBody = "The change is not safe or not possible. The details contain the next step."],
    }
}
