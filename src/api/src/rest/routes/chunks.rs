//! Routes for chunks and their locations.

use axum::extract::State;
use axum::http::StatusCode;
use utoipa::IntoParams;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_proto::coordinator::{FindChunksRequest, FindChunksResponse};
use zephyrfs_service::{Limits, LocationsQuery};

use crate::convert::Convert;
use crate::rest::api_error::ApiError;
use crate::rest::dto::{
    self, ChunkDetails, ChunkExplanation, ErrorBody, FindChunkLocationsResponse, Id, Success, SuccessOrError,
    UpdateChunkLocationsRequest,
};
use crate::rest::request::{
    FreshnessParams, FromQuery, IdempotencyParams, JsonBody, PathId, Query, QueryPairs, ReadContext,
    WriteContext,
};
use crate::rest::response::{ApiResult, respond, respond_or_reject};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(one))
        .routes(routes!(locations, update_locations))
        .routes(routes!(find))
        .routes(routes!(explain))
}

/// Get a chunk
#[utoipa::path(
    get, path = "/api/v1/chunks/{id}", operation_id = "get_chunk", tag = "chunks",
    params(("id" = Id, Path, description = "Id of the chunk"), FreshnessParams),
    responses(
        (status = 200, description = "The chunk", body = ChunkDetails),
        (status = 404, description = "The chunk is unknown.", body = ErrorBody),
    ),
)]
pub(in crate::rest) async fn one(
    State(state): State<RestState>,
    PathId(chunk): PathId,
    ReadContext(context): ReadContext,
) -> ApiResult<ChunkDetails> {
    respond(
        state.service.copies.chunk(chunk, false, context).await,
        ChunkDetails::convert,
    )
}

/// Query parameters for the locations of a chunk.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[allow(dead_code, reason = "describes what `PreferredCount` reads")]
pub(in crate::rest) struct LocationsParams {
    /// Maximum number of nodes to return. 0 or omitted: all.
    #[param(minimum = 0, maximum = 2_147_483_647)]
    preferred_count: Option<i32>,
}

/// Maximum number of locations to return; 0 means all.
pub(in crate::rest) struct PreferredCount(i64);

impl FromQuery for PreferredCount {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        let count = pairs.number("preferred_count", 0..=i64::from(i32::MAX))?;
        Ok(Self(count.unwrap_or_default()))
    }
}

/// Find the active nodes that have a chunk
#[utoipa::path(
    get, path = "/api/v1/chunks/{id}/locations", operation_id = "find_chunk_locations", tag = "chunks",
    params(("id" = Id, Path, description = "Id of the chunk"), LocationsParams, FreshnessParams),
    responses(
        (status = 200, description = "The active nodes that have the chunk", body = FindChunkLocationsResponse),
        (status = 404, description = "The chunk is unknown.", body = FindChunkLocationsResponse),
    ),
)]
pub(in crate::rest) async fn locations(
    State(state): State<RestState>,
    PathId(chunk_id): PathId,
    Query(PreferredCount(preferred_count)): Query<PreferredCount>,
    ReadContext(context): ReadContext,
) -> ApiResult<FindChunkLocationsResponse> {
    let query = LocationsQuery {
        chunk_id,
        preferred_count,
    };
    let locations = state.service.copies.find_chunk_locations(query, context).await;
    respond_or_reject(StatusCode::OK, locations, |locations| {
        FindChunkLocationsResponse {
            message: "Chunk found".to_owned(),
            ..Convert::convert(locations)
        }
    })
}

/// Find the active nodes of up to 1,000 chunks
#[utoipa::path(
    post, path = "/api/v1/chunk-locations", operation_id = "find_chunks", tag = "chunks",
    params(FreshnessParams), request_body = FindChunksRequest,
    responses((status = 200, description = "The nodes of each chunk", body = FindChunksResponse)),
)]
async fn find(
    State(state): State<RestState>,
    ReadContext(context): ReadContext,
    JsonBody(body): JsonBody<FindChunksRequest>,
) -> ApiResult<FindChunksResponse> {
    respond(
        state
            .service
            .copies
            .find_chunks(body.chunk_ids, body.skip_forbidden, context)
            .await,
        FindChunksResponse::convert,
    )
}

/// Report that nodes store a chunk, or no longer store it
#[utoipa::path(
    put, path = "/api/v1/chunks/{id}/locations", operation_id = "update_chunk_locations", tag = "chunks",
    params(("id" = Id, Path, description = "Id of the chunk"), IdempotencyParams),
    request_body = UpdateChunkLocationsRequest,
    responses(
        (status = 200, description = "The locations are updated.", body = Success),
        (status = 400, description = "The operation is unknown, or the request is malformed.", body = SuccessOrError),
        (status = 404, description = "The chunk or a node is unknown.", body = Success),
        (status = 409, description = "The chunk would have too many copies.", body = Success),
    ),
)]
pub(in crate::rest) async fn update_locations(
    State(state): State<RestState>,
    PathId(chunk): PathId,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<UpdateChunkLocationsRequest>,
) -> ApiResult<Success> {
    let done = state
        .service
        .copies
        .update_chunk_locations(dto::location_update(body, chunk), context)
        .await;
    respond_or_reject(StatusCode::OK, done, |()| Success::new("Chunk locations updated"))
}

/// Explain the placement of a chunk
#[utoipa::path(
    get, path = "/api/v1/chunks/{id}/explain", operation_id = "explain_chunk", tag = "chunks",
    params(("id" = Id, Path, description = "Id of the chunk"), FreshnessParams),
    responses(
        (status = 200, description = "The copies of the chunk, and for every other node why it could or could not store one", body = ChunkExplanation),
        (status = 404, description = "The chunk is unknown.", body = ErrorBody),
    ),
)]
pub(in crate::rest) async fn explain(
    State(state): State<RestState>,
    PathId(chunk): PathId,
    ReadContext(context): ReadContext,
) -> ApiResult<ChunkExplanation> {
    respond(
        state.service.copies.explain_chunk(chunk, context).await,
        ChunkExplanation::convert,
    )
}
