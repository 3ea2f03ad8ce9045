//! Routes for the status of repair, and to control it.

use axum::extract::State;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_service::RepairChange;

use crate::convert::Convert;
use crate::rest::dto::{ReleaseRepairResponse, RepairRecord, Success, ThrottleRepairRequest};
use crate::rest::request::{FreshnessParams, JsonBody, ReadContext, WriteContext};
use crate::rest::response::{ApiResult, respond};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(status))
        .routes(routes!(release))
        .routes(routes!(pause))
        .routes(routes!(resume))
        .routes(routes!(throttle))
}

/// Get the status of repair, and all conditions that need an operator
#[utoipa::path(
    get, path = "/api/v1/repair", operation_id = "get_repair_status", tag = "repair", params(FreshnessParams),
    responses((status = 200, description = "Reason why repair is stopped, if it is, and statistics if this replica is the leader", body = RepairRecord)),
)]
pub(in crate::rest) async fn status(
    State(state): State<RestState>,
    ReadContext(context): ReadContext,
) -> ApiResult<RepairRecord> {
    respond(
        state.service.health.repair_status(context).await,
        RepairRecord::convert,
    )
}

/// Resume repair after a mass failure, without waiting for the failed nodes
///
/// Applies to the failed nodes of the outage, not to nodes that are only about to become inactive. If those stop repair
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
        state.service.repair.release_brake(context).await,
        ReleaseRepairResponse::convert,
    )
}

/// Pause repair until it is resumed
///
/// Survives restarts and leader changes. Requests are idempotent without an idempotency key.
#[utoipa::path(
    post, path = "/api/v1/repair/pause", operation_id = "pause_repair", tag = "repair",
    responses((status = 200, description = "Repair is paused.", body = Success)),
)]
async fn pause(State(state): State<RestState>, WriteContext(context): WriteContext) -> ApiResult<Success> {
    let changed = state.service.repair.control_repair(RepairChange::Pause, context);
    respond(changed.await, Success::new)
}

/// Resume paused repair
///
/// Survives restarts and leader changes. Requests are idempotent without an idempotency key.
#[utoipa::path(
    post, path = "/api/v1/repair/resume", operation_id = "resume_repair", tag = "repair",
    responses((status = 200, description = "Repair is not paused.", body = Success)),
)]
async fn resume(State(state): State<RestState>, WriteContext(context): WriteContext) -> ApiResult<Success> {
    let changed = state.service.repair.control_repair(RepairChange::Resume, context);
    respond(changed.await, Success::new)
}

/// Limit the bandwidth of repair
///
/// Survives restarts and leader changes. Requests are idempotent without an idempotency key.
#[utoipa::path(
    post, path = "/api/v1/repair/throttle", operation_id = "throttle_repair", tag = "repair", request_body = ThrottleRepairRequest,
    responses((status = 200, description = "The limit applies.", body = Success)),
)]
async fn throttle(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<ThrottleRepairRequest>,
) -> ApiResult<Success> {
    let changed = state
        .service
        .repair
        .control_repair(RepairChange::Throttle(body.bytes_per_second.0), context);
    respond(changed.await, Success::new)
}
