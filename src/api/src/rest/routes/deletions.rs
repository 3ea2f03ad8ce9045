//! Routes for deletions that wait for an operator.

use axum::extract::State;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_core::units::Timestamp;
use zephyrfs_service::{DeletionDecision, Limits};

use crate::convert::Convert;
use crate::rest::api_error::ApiError;
use crate::rest::dto::{Count, DeletionRecord, Success};
use crate::rest::request::{FreshnessParams, FromQuery, Query, QueryPairs, ReadContext, WriteContext};
use crate::rest::response::{ApiResult, respond};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(status))
        .routes(routes!(approve))
        .routes(routes!(keep))
}

/// Get the deletions awaiting operator approval
#[utoipa::path(
    get, path = "/api/v1/deletions", operation_id = "get_deletions", tag = "repair", params(FreshnessParams),
    responses((status = 200, description = "Unknown chunks, and nodes with unconfirmed copies", body = DeletionRecord)),
)]
pub(in crate::rest) async fn status(
    State(state): State<RestState>,
    ReadContext(context): ReadContext,
) -> ApiResult<DeletionRecord> {
    respond(
        state.service.copies.deletion_status(context).await,
        DeletionRecord::convert,
    )
}

impl FromQuery for DeletionDecision {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        let as_of = pairs.number("as_of", 0..=i64::MAX)?;
        Ok(Self::Approve {
            as_of: as_of.map(|as_of| Timestamp::from_millis(as_of.unsigned_abs())),
            includes_kept: pairs.flag("include_kept")?,
        })
    }
}

/// Delete the unknown chunks, and trust the restored state
///
/// Applies to the chunks that nodes have reported so far, except kept ones, and adopts nodes from another cluster. Nothing is approved
/// unless all chunks are counted in time. Requests are idempotent without an idempotency key.
#[utoipa::path(
    post, path = "/api/v1/deletions/approve", operation_id = "approve_deletions", tag = "repair",
    params(
        ("as_of" = Option<Count>, Query, description = "Approve only what the status with this `as_of` showed."),
        ("include_kept" = Option<bool>, Query, description = "Also delete the chunks that an operator has kept."),
    ),
    responses((status = 200, description = "The chunks will be deleted after their quarantine.", body = Success)),
)]
pub(in crate::rest) async fn approve(
    State(state): State<RestState>,
    Query(approval): Query<DeletionDecision>,
    WriteContext(context): WriteContext,
) -> ApiResult<Success> {
    let decided = state.service.copies.decide_deletions(approval, context);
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
    let decided = state
        .service
        .copies
        .decide_deletions(DeletionDecision::Keep, context);
    respond(decided.await, Success::new)
}
