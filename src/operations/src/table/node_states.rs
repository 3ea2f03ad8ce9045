//! Operations to drain, decommission and activate nodes, and to announce maintenance.

use zephyrfs_proto::coordinator::NodeStateResponse;
use zephyrfs_proto::rest::{DrainRecord, DrainRequest, MaintenanceRequest};

routes! {
    /// Drain a node: place no new chunks on it and move its chunks to other nodes
    ///
    /// Rejected if the node has chunks and no other node is in service, or the others have too little space. `force` starts
    /// the drain anyway. If fewer nodes than the replication factor would remain in service, the drain starts,
    /// and the message says that it cannot complete until nodes are added or return to service.
    DrainNode {
        route: post "/api/v1/nodes/{id}/drain",
        tag: "nodes",
        permission: Operate,
        retry: Keyed,
        path: "id": Id = "Id of the node",
        shared: [IdempotencyParams],
        request: Option<DrainRequest>,
        response: 200 NodeStateResponse = "The drain has started.",
        errors: [
            404 NodeStateResponse = "The node is unknown.",
            409 NodeStateResponse = "No other node is in service, or the others have too little space.",
        ],
    }

    /// Drain a node and then unregister it
    ///
    /// Rejected if the node has chunks and fewer nodes than the replication factor would remain in service, or
    /// the others have too little space. `force` starts the drain anyway.
    DecommissionNode {
        route: post "/api/v1/nodes/{id}/decommission",
        tag: "nodes",
        permission: ControlNode,
        retry: Keyed,
        path: "id": Id = "Id of the node",
        shared: [IdempotencyParams],
        request: Option<DrainRequest>,
        response: 200 NodeStateResponse = "The drain has started.",
        errors: [
            404 NodeStateResponse = "The node is unknown.",
            409 NodeStateResponse = "Too few other nodes are in service, or they have too little space.",
        ],
    }

    /// Cancel a drain: chunks that have not moved stay on the node
    CancelDrain {
        route: post "/api/v1/nodes/{id}/cancel-drain",
        tag: "nodes",
        permission: ControlNode,
        retry: Keyed,
        path: "id": Id = "Id of the node",
        shared: [IdempotencyParams],
        response: 200 NodeStateResponse = "The drain is cancelled.",
        errors: [
            404 NodeStateResponse = "The node is unknown.",
            409 NodeStateResponse = "The node is not draining.",
        ],
    }

    /// Get the progress of a drain, and the reasons why chunks remain
    ///
    /// A node that was unregistered after its drain completed is reported as `drained`. A node that was unregistered
    /// earlier is not found; its remaining chunks may have no other copy.
    GetDrainStatus {
        route: get "/api/v1/nodes/{id}/drain",
        tag: "nodes",
        permission: WatchDrain,
        retry: ReadOnly,
        path: "id": Id = "Id of the node",
        query: ["chunks": Option<NamedChunkCount> = "Maximum number of remaining chunks to list, each with the reason why it has not moved. Default: 0."],
        shared: [FreshnessParams],
        response: 200 DrainRecord = "Progress of the drain",
        errors: [
            404 ErrorBody = "The node is unknown, or it was unregistered before its drain completed.",
            409 ErrorBody = "The node is not draining.",
        ],
    }

    /// End the drain or maintenance of a node and return it to service
    ActivateNode {
        route: post "/api/v1/nodes/{id}/activate",
        tag: "nodes",
        permission: ControlNode,
        retry: Keyed,
        path: "id": Id = "Id of the node",
        shared: [IdempotencyParams],
        response: 200 NodeStateResponse = "The node is in service.",
        errors: [404 NodeStateResponse = "The node is unknown."],
    }

    /// Announce maintenance: during this time, the absence of the node does not start repair
    MaintainNode {
        route: post "/api/v1/nodes/{id}/maintenance",
        tag: "nodes",
        permission: ControlNode,
        retry: Keyed,
        path: "id": Id = "Id of the node",
        shared: [IdempotencyParams],
        request: MaintenanceRequest,
        response: 200 NodeStateResponse = "The node is in maintenance.",
        errors: [404 NodeStateResponse = "The node is unknown."],
    }
}
