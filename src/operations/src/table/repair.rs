//! Operations for the status of repair, and to control it.

use zephyrfs_proto::rest::{ReleaseRepairResponse, RepairRecord, Success, ThrottleRepairRequest};

routes! {
    /// Get the status of repair, and all conditions that need an operator
    GetRepairStatus {
        route: get "/api/v1/repair",
        tag: "repair",
        permission: ReadHealth,
        retry: ReadOnly,
        shared: [FreshnessParams],
        response: 200 RepairRecord = "Reason why repair is stopped, if it is, and statistics if this replica is the leader",
    }

    /// Resume repair after a mass failure, without waiting for the failed nodes
    ///
    /// Applies to the failed nodes of the outage, not to nodes that are only about to become inactive. If those stop repair
    /// again, send another request. Requests are idempotent without an idempotency key.
    ReleaseRepair {
        route: post "/api/v1/repair/release",
        tag: "repair",
        permission: Operate,
        retry: Idempotent,
        response: 200 ReleaseRepairResponse = "Number of nodes that repair no longer waits for, and whether it is still stopped",
    }

    /// Pause repair until it is resumed
    ///
    /// Survives restarts and leader changes. Requests are idempotent without an idempotency key.
    PauseRepair {
        route: post "/api/v1/repair/pause",
        tag: "repair",
        permission: Operate,
        retry: Idempotent,
        response: 200 Success = "Repair is paused.",
    }

    /// Resume paused repair
    ///
    /// Survives restarts and leader changes. Requests are idempotent without an idempotency key.
    ResumeRepair {
        route: post "/api/v1/repair/resume",
        tag: "repair",
        permission: Operate,
        retry: Idempotent,
        response: 200 Success = "Repair is not paused.",
    }

    /// Limit the bandwidth of repair
    ///
    /// Survives restarts and leader changes. Requests are idempotent without an idempotency key.
    ThrottleRepair {
        route: post "/api/v1/repair/throttle",
        tag: "repair",
        permission: Operate,
        retry: Idempotent,
        request: ThrottleRepairRequest,
        response: 200 Success = "The limit applies.",
    }
}
