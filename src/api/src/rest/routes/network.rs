//! Routes for network statistics.

use axum::extract::State;
use utoipa_axum::{router::OpenApiRouter, routes};

use crate::convert::Convert;
use crate::rest::dto::{GetNetworkStatusResponse, NetworkStatsResponse};
use crate::rest::request::{FreshnessParams, ReadContext};
use crate::rest::response::{ApiResult, respond};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(status))
        .routes(routes!(stats))
}

/// Get network statistics and all active nodes
#[utoipa::path(
    get, path = "/api/v1/network/status", operation_id = "get_network_status", tag = "network", params(FreshnessParams),
    responses((status = 200, description = "Statistics and active nodes", body = GetNetworkStatusResponse)),
)]
pub(in crate::rest) async fn status(
    State(state): State<RestState>,
    ReadContext(context): ReadContext,
) -> ApiResult<GetNetworkStatusResponse> {
    respond(
        state.service.nodes.network_status(context).await,
        GetNetworkStatusResponse::convert,
    )
}

/// Get network statistics
#[utoipa::path(
    get, path = "/api/v1/network/stats", operation_id = "get_network_stats", tag = "network", params(FreshnessParams),
    responses((status = 200, description = "Statistics", body = NetworkStatsResponse)),
)]
pub(in crate::rest) async fn stats(
    State(state): State<RestState>,
    ReadContext(context): ReadContext,
) -> ApiResult<NetworkStatsResponse> {
    respond(
        state.service.nodes.network_stats(context).await,
        NetworkStatsResponse::convert,
    )
}
