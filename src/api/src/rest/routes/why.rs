//! Routes that explain the state of a file, a chunk, a node or a task.

use axum::extract::State;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_service::RequestContext;

use crate::convert::Convert;
use crate::rest::dto::{ErrorBody, Id, WhyAnswer};
use crate::rest::request::{FreshnessParams, PathId, ReadContext};
use crate::rest::response::{ApiResult, respond};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(file))
        .routes(routes!(chunk))
        .routes(routes!(node))
        .routes(routes!(task))
}

/// Explain the health of a file
#[utoipa::path(
    get, path = "/api/v1/why/file/{id}", operation_id = "why_file", tag = "why",
    params(("id" = Id, Path, description = "Id of the file"), FreshnessParams),
    responses(
        (status = 200, description = "Health, the worst chunks and recent changes", body = WhyAnswer),
        (status = 404, description = "The file is unknown.", body = ErrorBody),
    ),
)]
async fn file(
    State(state): State<RestState>,
    PathId(id): PathId,
    ReadContext(context): ReadContext,
) -> ApiResult<WhyAnswer> {
    why(&state, "file", id, context).await
}

/// Explain the state of a chunk and its copies
#[utoipa::path(
    get, path = "/api/v1/why/chunk/{id}", operation_id = "why_chunk", tag = "why",
    params(("id" = Id, Path, description = "Id of the chunk"), FreshnessParams),
    responses(
        (status = 200, description = "State, obstacles, tasks and recent changes", body = WhyAnswer),
        (status = 404, description = "The chunk is unknown.", body = ErrorBody),
    ),
)]
pub(in crate::rest) async fn chunk(
    State(state): State<RestState>,
    PathId(id): PathId,
    ReadContext(context): ReadContext,
) -> ApiResult<WhyAnswer> {
    why(&state, "chunk", id, context).await
}

/// Explain the state of a node
#[utoipa::path(
    get, path = "/api/v1/why/node/{id}", operation_id = "why_node", tag = "why",
    params(("id" = Id, Path, description = "Id of the node"), FreshnessParams),
    responses(
        (status = 200, description = "State, obstacles, tasks and recent changes", body = WhyAnswer),
        (status = 404, description = "The node is unknown.", body = ErrorBody),
    ),
)]
pub(in crate::rest) async fn node(
    State(state): State<RestState>,
    PathId(id): PathId,
    ReadContext(context): ReadContext,
) -> ApiResult<WhyAnswer> {
    why(&state, "node", id, context).await
}

/// Explain why a task is not finished
#[utoipa::path(
    get, path = "/api/v1/why/task/{id}", operation_id = "why_task", tag = "why",
    params(("id" = String, Path, pattern = "^[0-9a-f]{32}$", description = "Id of the task: 32 hex digits"), FreshnessParams),
    responses(
        (status = 200, description = "State, obstacles, tasks and recent changes", body = WhyAnswer),
        (status = 404, description = "The task is unknown or finished. The details contain what is known about it.", body = ErrorBody),
    ),
)]
pub(in crate::rest) async fn task(
    State(state): State<RestState>,
    PathId(id): PathId,
    ReadContext(context): ReadContext,
) -> ApiResult<WhyAnswer> {
    why(&state, "task", id, context).await
}

async fn why(state: &RestState, kind: &str, id: String, context: RequestContext) -> ApiResult<WhyAnswer> {
    respond(
        state.service.health.why(kind, id, context).await,
        WhyAnswer::convert,
    )
}
