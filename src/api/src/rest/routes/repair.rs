//! Routes for the status of repair, and to resume it.

use axum::extract::State;
use utoipa_axum::{router::OpenApiRouter, routes};

use crate::convert::Convert;
use crate::rest::dto::{ReleaseRepairResponse, RepairRecord};
use crate::rest::request::{FreshnessParams, ReadContext, WriteContext};
use crate::rest::response::{ApiResult, respond};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(status))
        .routes(routes!(release))
}

/// Get the status of repair
#[utoipa::path(
    get, path = "/api/v1/repair", operation_id = "get_repair_status", tag = "repair", params(FreshnessParams),
    responses((status = 200, description = "Reason why repair is stopped, if it is, and statistics if this replica is the leader", body = RepairRecord)),
)]
pub(in crate::rest) async fn status(
    State(state): State<RestState>,
    ReadContext(context): ReadContext,
) -> ApiResult<RepairRecord> {
    respond(state.service.repair_status(context).await, RepairRecord::convert)
}

/// Resume repair after a mass failure, without waiting for the silent nodes
///
/// Applies to nodes that are silent now, not to nodes that are only about to be considered silent. If those stop repair
/// again, send another request. Requests are idempotent without an idempotency key.
#[utoipa::path(
    post, path = "/api/v1/repair/release", operation_id = "release_repair", tag = "repair",
    responses((status = 200, description = "Number of nodes that repair no longer waits for, and whether it is still stopped", body = ReleaseRepairResponse)),
)]
pub(in crate::rest) async fn release(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
) -> ApiResult<ReleaseRepairResponse> {
    respond(
        state.service.release_brake(context).await,
        ReleaseRepairResponse::convert,
    )
}
