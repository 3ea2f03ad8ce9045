//! Operations for database administration.

use zephyrfs_proto::rest::{
    BackupResponse, CleanupResponse, ConfirmKitRequest, DatabaseStatsResponse, Success,
};

routes! {
    /// Get database statistics of this replica
    GetDatabaseStats {
        route: get "/api/v1/admin/database/stats",
        tag: "admin",
        permission: ReadAll,
        retry: ReadOnly,
        response: 200 DatabaseStatsResponse = "Sizes and row counts",
    }

    /// Write a consistent backup to the configured location
    ///
    /// The `Request-Timeout` header may exceed the limit for other requests.
    BackupDatabase {
        route: post "/api/v1/admin/database/backup",
        tag: "admin",
        permission: Operate,
        flags: [WorksWithoutQuorum],
        // A second backup does no harm.
        retry: Idempotent,
        response: 200 BackupResponse = "The backup is complete and was read back.",
    }

    /// Record that the operator has a copy of the recovery key or kit
    ///
    /// This ends the warning `kit_unconfirmed`. `coordinator backup confirm` derives the ids from the copy, and sends no secret.
    ConfirmKit {
        route: post "/api/v1/admin/kit-confirmation",
        tag: "admin",
        permission: Operate,
        retry: Idempotent,
        request: ConfirmKitRequest,
        response: 200 Success = "The copy fits the cluster.",
        errors: [409 ErrorBody = "The copy would not recover this cluster."],
    }

    /// Remove expired data now
    CleanupDatabase {
        route: post "/api/v1/admin/database/cleanup",
        tag: "admin",
        permission: Operate,
        retry: Idempotent,
        response: 200 CleanupResponse = "Number of removed rows",
    }
}
