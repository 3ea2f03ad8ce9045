//! Operations for storage nodes.

use zephyrfs_proto::coordinator::{GetActiveNodesResponse, RegisterNodeResponse};
use zephyrfs_proto::rest::{
    List, NodeHeartbeatRequest, NodeHeartbeatResponse, NodeRecord, RegisterNodeRequest, Success,
    UnregisterNodeRequest,
};

routes! {
    /// Register a node, or update its registration
    RegisterNode {
        route: post "/api/v1/nodes/register",
        tag: "nodes",
        permission: ActForNode,
        flags: [IntroducesNode],
        retry: Keyed,
        shared: [IdempotencyParams],
        request: RegisterNodeRequest,
        response: 200 RegisterNodeResponse = "The node is registered.",
    }

    /// Send a heartbeat and get the tasks of the node
    NodeHeartbeat {
        route: post "/api/v1/nodes/{id}/heartbeat",
        tag: "nodes",
        permission: ActForNode,
        flags: [IntroducesNode],
        retry: Idempotent,
        path: "id": Id = "Id of the node",
        request: NodeHeartbeatRequest,
        response: 200 NodeHeartbeatResponse = "The heartbeat was received.",
        errors: [404 NodeHeartbeatResponse = "The node is not registered and must register first."],
    }

    /// Unregister a node; its chunks are copied to other nodes
    UnregisterNode {
        route: post "/api/v1/nodes/{id}/unregister",
        tag: "nodes",
        permission: ActForNode,
        flags: [Audited],
        retry: Keyed,
        path: "id": Id = "Id of the node",
        shared: [IdempotencyParams],
        request: Option<UnregisterNodeRequest>,
        response: 200 Success = "The node is unregistered. Also returned if it was unregistered before.",
        errors: [404 Success = "The node is unknown."],
    }

    /// List active nodes, longest uptime first
    GetActiveNodes {
        route: get "/api/v1/nodes/active",
        tag: "nodes",
        permission: Read,
        retry: ReadOnly,
        query: [
            "limit": Option<i32> [minimum = 0, maximum = 2_147_483_647] = "Maximum number of nodes to return. 0 means all. Default: 50.",
            "exclude": Option<NodeIds> = "Ids of nodes to exclude.",
        ],
        shared: [FreshnessParams],
        response: 200 GetActiveNodesResponse = "Active nodes",
    }

    /// Get a node
    GetNode {
        route: get "/api/v1/nodes/{id}",
        tag: "nodes",
        permission: UseNodes,
        retry: ReadOnly,
        path: "id": Id = "Id of the node",
        shared: [FreshnessParams],
        response: 200 NodeRecord = "The node",
        errors: [404 ErrorBody = "The node is unknown."],
    }

    /// List nodes by id; unregistered nodes are included as inactive
    ///
    /// Pages of nodes with long capabilities have fewer items than the limit. Continue until `next_page_token` is null.
    ListNodes {
        route: get "/api/v1/nodes",
        tag: "nodes",
        permission: UseNodes,
        retry: ReadOnly,
        query: [
            "id": Option<Id> = "Return only the node with this id. Use this for ids that cannot be part of a path, such as `active` and `..`.",
            "status": Option<NodeStatusWord> = "Return only nodes with this status.",
        ],
        shared: [PageParams, FreshnessParams],
        response: 200 List<NodeRecord> = "A page of nodes",
    }
}
