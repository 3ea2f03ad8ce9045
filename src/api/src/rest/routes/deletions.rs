//! Routes for deletions that wait for an operator.

use axum::extract::State;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_service::DeletionDecision;

use crate::convert::Convert;
use crate::rest::dto::{DeletionRecord, Success};
use crate::rest::request::{FreshnessParams, ReadContext, WriteContext};
use crate::rest::response::{ApiResult, respond};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(status))
        .routes(routes!(approve))
        .routes(routes!(keep))
}

/// Get the deletions that wait for an operator
#[utoipa::path(
    get, path = "/api/v1/deletions", operation_id = "get_deletions", tag = "repair", params(FreshnessParams),
    responses((status = 200, description = "Unknown chunks, and nodes with unconfirmed replicas", body = DeletionRecord)),
)]
pub(in crate::rest) async fn status(
    State(state): State<RestState>,
    ReadContext(context): ReadContext,
) -> ApiResult<DeletionRecord> {
    respond(
        state.service.deletion_status(context).await,
        DeletionRecord::convert,
    )
}

/// Delete the unknown chunks, and trust the restored state
///
/// Applies to the chunks that nodes have reported so far. Requests are idempotent without an idempotency key.
#[utoipa::path(
    post, path = "/api/v1/deletions/approve", operation_id = "approve_deletions", tag = "repair",
    responses((status = 200, description = "The chunks will be deleted after their quarantine.", body = Success)),
)]
pub(in crate::rest) async fn approve(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
) -> ApiResult<Success> {
    let decided = state.service.decide_deletions(DeletionDecision::Approve, context);
    respond(decided.await, Success::new)
}

/// Keep the unknown chunks
///
/// Applies to the chunks that nodes have reported so far. Requests are idempotent without an idempotency key.
#[utoipa::path(
    post, path = "/api/v1/deletions/keep", operation_id = "keep_chunks", tag = "repair",
    responses((status = 200, description = "The chunks are kept.", body = Success)),
)]
pub(in crate::rest) async fn keep(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
) -> ApiResult<Success> {
    let decided = state.service.decide_deletions(DeletionDecision::Keep, context);
    respond(decided.await, Success::new)
}
