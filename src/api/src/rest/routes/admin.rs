//! Routes for database administration.

use axum::extract::State;
use utoipa_axum::{router::OpenApiRouter, routes};

use crate::convert::Convert;
use crate::rest::dto::{BackupResponse, CleanupResponse, DatabaseStatsResponse};
use crate::rest::request::{ClientDeadline, Deadline};
use crate::rest::response::{ApiResult, respond};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(stats))
        .routes(routes!(backup))
        .routes(routes!(cleanup))
}

/// Get database statistics of this replica
#[utoipa::path(
    get, path = "/api/v1/admin/database/stats", operation_id = "get_database_stats", tag = "admin",
    responses((status = 200, description = "Sizes and row counts", body = DatabaseStatsResponse)),
)]
pub(in crate::rest) async fn stats(
    State(state): State<RestState>,
    deadline: Deadline,
) -> ApiResult<DatabaseStatsResponse> {
    respond(
        state.service.cluster.database_stats(deadline.into()).await,
        DatabaseStatsResponse::convert,
    )
}

/// Write a consistent backup to the configured location
///
/// The `Request-Timeout` header may exceed the limit for other requests.
#[utoipa::path(
    post, path = "/api/v1/admin/database/backup", operation_id = "backup_database", tag = "admin",
    responses((status = 200, description = "The backup is complete and was read back.", body = BackupResponse)),
)]
pub(in crate::rest) async fn backup(
    State(state): State<RestState>,
    Deadline(default): Deadline,
    ClientDeadline(chosen): ClientDeadline,
) -> ApiResult<BackupResponse> {
    let deadline = Deadline(chosen.unwrap_or(default));
    respond(
        state.service.backups.backup(deadline.into()).await,
        BackupResponse::convert,
    )
}

/// Remove expired data now
#[utoipa::path(
    post, path = "/api/v1/admin/database/cleanup", operation_id = "cleanup_database", tag = "admin",
    responses((status = 200, description = "Number of removed rows", body = CleanupResponse)),
)]
pub(in crate::rest) async fn cleanup(
    State(state): State<RestState>,
    deadline: Deadline,
) -> ApiResult<CleanupResponse> {
    respond(
        state.service.cluster.cleanup(deadline.into()).await,
        CleanupResponse::convert,
    )
}
