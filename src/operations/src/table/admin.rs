//! Operations for database administration.

use zephyrfs_proto::rest::{BackupResponse, CleanupResponse, DatabaseStatsResponse};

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

    /// Remove expired data now
    CleanupDatabase {
        route: post "/api/v1/admin/database/cleanup",
        tag: "admin",
        permission: Operate,
        retry: Idempotent,
        response: 200 CleanupResponse = "Number of removed rows",
    }
}
