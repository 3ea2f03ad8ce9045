//! Routes to drain, decommission and activate nodes, and to announce maintenance.

use axum::extract::State;
use axum::http::StatusCode;
use utoipa::IntoParams;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_service::{Limits, MAX_NAMED_CHUNKS, NodeStateRequest, RequestContext};

use crate::convert::Convert;
use crate::rest::api_error::ApiError;
use crate::rest::dto::{
    self, DrainRecord, DrainRequest, ErrorBody, Id, MaintenanceRequest, NamedChunkCount, NodeStateResponse,
};
use crate::rest::request::{
    FreshnessParams, FromQuery, IdempotencyParams, JsonBody, OptionalJsonBody, PathId, Query, QueryPairs,
    ReadContext, WriteContext,
};
use crate::rest::response::{ApiResult, respond, respond_or_reject};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(drain, drain_status))
        .routes(routes!(decommission))
        .routes(routes!(cancel_drain))
        .routes(routes!(activate))
        .routes(routes!(maintenance))
}

/// Drain a node: place no new chunks on it and move its chunks to other nodes
///
/// Rejected if the node has chunks and no other node is in service, or the others have too little space. `force` starts
/// the drain anyway. If fewer nodes than the replication factor would remain in service, the drain starts,
/// and the message says that it cannot complete until nodes are added or return to service.
#[utoipa::path(
    post, path = "/api/v1/nodes/{id}/drain", operation_id = "drain_node", tag = "nodes",
    params(("id" = Id, Path, description = "Id of the node"), IdempotencyParams),
    request_body = Option<DrainRequest>,
    responses(
        (status = 200, description = "The drain has started.", body = NodeStateResponse),
        (status = 404, description = "The node is unknown.", body = NodeStateResponse),
        (status = 409, description = "No other node is in service, or the others have too little space.", body = NodeStateResponse),
    ),
)]
pub(in crate::rest) async fn drain(
    State(state): State<RestState>,
    PathId(node): PathId,
    WriteContext(context): WriteContext,
    OptionalJsonBody(DrainRequest { force }): OptionalJsonBody<DrainRequest>,
) -> ApiResult<NodeStateResponse> {
    let force = force.unwrap_or_default();
    set(&state, node, NodeStateRequest::Drain { force }, context).await
}

/// Drain a node and then unregister it
///
/// Rejected if the node has chunks and fewer nodes than the replication factor would remain in service, or
/// the others have too little space. `force` starts the drain anyway.
#[utoipa::path(
    post, path = "/api/v1/nodes/{id}/decommission", operation_id = "decommission_node", tag = "nodes",
    params(("id" = Id, Path, description = "Id of the node"), IdempotencyParams),
    request_body = Option<DrainRequest>,
    responses(
        (status = 200, description = "The drain has started.", body = NodeStateResponse),
        (status = 404, description = "The node is unknown.", body = NodeStateResponse),
        (status = 409, description = "Too few other nodes are in service, or they have too little space.", body = NodeStateResponse),
    ),
)]
pub(in crate::rest) async fn decommission(
    State(state): State<RestState>,
    PathId(node): PathId,
    WriteContext(context): WriteContext,
    OptionalJsonBody(DrainRequest { force }): OptionalJsonBody<DrainRequest>,
) -> ApiResult<NodeStateResponse> {
    let force = force.unwrap_or_default();
    set(&state, node, NodeStateRequest::Decommission { force }, context).await
}

/// Cancel a drain: chunks that have not moved stay on the node
#[utoipa::path(
    post, path = "/api/v1/nodes/{id}/cancel-drain", operation_id = "cancel_drain", tag = "nodes",
    params(("id" = Id, Path, description = "Id of the node"), IdempotencyParams),
    responses(
        (status = 200, description = "The drain is cancelled.", body = NodeStateResponse),
        (status = 404, description = "The node is unknown.", body = NodeStateResponse),
        (status = 409, description = "The node is not draining.", body = NodeStateResponse),
    ),
)]
pub(in crate::rest) async fn cancel_drain(
    State(state): State<RestState>,
    PathId(node): PathId,
    WriteContext(context): WriteContext,
) -> ApiResult<NodeStateResponse> {
    set(&state, node, NodeStateRequest::CancelDrain, context).await
}

/// Query parameters for the progress of a drain.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[allow(dead_code, reason = "describes what `NamedChunks` reads")]
pub(in crate::rest) struct DrainParams {
    /// Maximum number of remaining chunks to list, each with the reason why it has not moved. Default: 0.
    #[param(value_type = Option<NamedChunkCount>)]
    chunks: Option<u32>,
}

/// Maximum number of remaining chunks to list.
pub(in crate::rest) struct MaxChunks(u32);

impl FromQuery for MaxChunks {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        let count = pairs.number("chunks", 0..=i64::from(MAX_NAMED_CHUNKS))?;
        let count = count.and_then(|count| u32::try_from(count).ok());
        Ok(Self(count.unwrap_or_default()))
    }
}

/// Get the progress of a drain, and the reasons why chunks remain
///
/// A node that was unregistered after its drain completed is reported as `drained`. A node that was unregistered
/// earlier is not found; its remaining chunks may have no other copy.
#[utoipa::path(
    get, path = "/api/v1/nodes/{id}/drain", operation_id = "get_drain_status", tag = "nodes",
    params(("id" = Id, Path, description = "Id of the node"), DrainParams, FreshnessParams),
    responses(
        (status = 200, description = "Progress of the drain", body = DrainRecord),
        (status = 404, description = "The node is unknown, or it was unregistered before its drain completed.", body = ErrorBody),
        (status = 409, description = "The node is not draining.", body = ErrorBody),
    ),
)]
pub(in crate::rest) async fn drain_status(
    State(state): State<RestState>,
    PathId(node): PathId,
    Query(MaxChunks(max_chunks)): Query<MaxChunks>,
    ReadContext(context): ReadContext,
) -> ApiResult<DrainRecord> {
    respond(
        state.service.drains.drain_status(node, max_chunks, context).await,
        DrainRecord::convert,
    )
}

/// End the drain or maintenance of a node and return it to service
#[utoipa::path(
    post, path = "/api/v1/nodes/{id}/activate", operation_id = "activate_node", tag = "nodes",
    params(("id" = Id, Path, description = "Id of the node"), IdempotencyParams),
    responses(
        (status = 200, description = "The node is in service.", body = NodeStateResponse),
        (status = 404, description = "The node is unknown.", body = NodeStateResponse),
    ),
)]
pub(in crate::rest) async fn activate(
    State(state): State<RestState>,
    PathId(node): PathId,
    WriteContext(context): WriteContext,
) -> ApiResult<NodeStateResponse> {
    set(&state, node, NodeStateRequest::Activate, context).await
}

/// Announce maintenance: during this time, the absence of the node does not start repair
#[utoipa::path(
    post, path = "/api/v1/nodes/{id}/maintenance", operation_id = "maintain_node", tag = "nodes",
    params(("id" = Id, Path, description = "Id of the node"), IdempotencyParams),
    request_body = MaintenanceRequest,
    responses(
        (status = 200, description = "The node is in maintenance.", body = NodeStateResponse),
        (status = 404, description = "The node is unknown.", body = NodeStateResponse),
    ),
)]
pub(in crate::rest) async fn maintenance(
    State(state): State<RestState>,
    PathId(node): PathId,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<MaintenanceRequest>,
) -> ApiResult<NodeStateResponse> {
    set(&state, node, dto::maintenance(body)?, context).await
}

async fn set(
    state: &RestState,
    node: String,
    request: NodeStateRequest,
    context: RequestContext,
) -> ApiResult<NodeStateResponse> {
    // The status alone can hide the change, because another state can take precedence.
    let what = match &request {
        NodeStateRequest::Drain { .. } => "Drain started",
        NodeStateRequest::Decommission { .. } => "Drain started; the node is unregistered when it is empty",
        NodeStateRequest::CancelDrain => "Drain cancelled",
        NodeStateRequest::Activate => "Drain and maintenance ended",
        NodeStateRequest::Maintain { .. } => "Maintenance started",
    };
    let set = state.service.drains.set_node_state(node, request, context).await;
    respond_or_reject(StatusCode::OK, set, |set| NodeStateResponse {
        message: format!("{what}; the node's status is {set}"),
        ..Convert::convert(set)
    })
}
