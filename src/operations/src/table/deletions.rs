//! Operations for deletions that wait for an operator.

use zephyrfs_proto::rest::{DeletionRecord, Success};

routes! {
    /// Get the deletions awaiting operator approval
    GetDeletions {
        route: get "/api/v1/deletions",
        tag: "repair",
        permission: ReadAll,
        retry: ReadOnly,
        shared: [FreshnessParams],
        response: 200 DeletionRecord = "Unknown chunks, and nodes with unconfirmed copies",
    }

    /// Delete the unknown chunks, and trust the restored state
    ///
    /// Applies to the chunks that nodes have reported so far, except kept ones, and adopts nodes from another cluster. Nothing is approved
    /// unless all chunks are counted in time. Requests are idempotent without an idempotency key.
    ApproveDeletions {
        route: post "/api/v1/deletions/approve",
        tag: "repair",
        permission: Operate,
        retry: Idempotent,
        query: [
            "as_of": Option<Count> = "Approve only what the status with this `as_of` showed.",
            "include_kept": Option<bool> = "Also delete the chunks that an operator has kept.",
        ],
        response: 200 Success = "The chunks will be deleted after their quarantine.",
    }

    /// Keep the unknown chunks
    ///
    /// Applies to the chunks that nodes have reported so far. Requests are idempotent without an idempotency key.
    KeepChunks {
        route: post "/api/v1/deletions/keep",
        tag: "repair",
        permission: Operate,
        retry: Idempotent,
        response: 200 Success = "The chunks are kept.",
    }
}
