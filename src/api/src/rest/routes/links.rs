//! Routes for the links of gateways. Each caller reaches only its own.

use axum::extract::State;
use axum::http::StatusCode;
use utoipa_axum::{router::OpenApiRouter, routes};

use crate::rest::api_error::ApiError;
use crate::rest::dto::{
    CountDropRequest, CreateLinkRequest, ErrorBody, Id, LinkRecord, List, Success, whole_list,
};
use crate::rest::request::{IdempotencyParams, JsonBody, PathId, WriteContext};
use crate::rest::response::{ApiResult, respond};
use crate::rest::span::parse_span;
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(list, create))
        .routes(routes!(show, withdraw))
        .routes(routes!(count_drop))
}

/// Record a link
///
/// Gateways call this for their users. The record gives no rights by itself; it lets the author list and withdraw the link.
#[utoipa::path(
    post, path = "/api/v1/links", operation_id = "create_link", tag = "access", request_body = CreateLinkRequest,
    responses(
        (status = 201, description = "The link", body = LinkRecord),
        (status = 404, description = "There is no such file, or no entry of such a folder.", body = ErrorBody),
        (status = 409, description = "The fields do not fit the operation, or the caller has 1,000 links.", body = ErrorBody),
    ),
)]
async fn create(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<CreateLinkRequest>,
) -> ApiResult<LinkRecord> {
    let valid_for = parse_span(&body.valid_for)
        .ok_or_else(|| ApiError::invalid("valid_for: must be a duration of up to a year, such as 7d"))?;
    let created = state.service.access.create_link(body, valid_for, context).await;
    respond(created, |link| link).map(|response| response.with_status(StatusCode::CREATED))
}

/// List the caller's links
#[utoipa::path(
    get, path = "/api/v1/links", operation_id = "list_links", tag = "access",
    responses((status = 200, description = "All that are still valid", body = List<LinkRecord>)),
)]
async fn list(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
) -> ApiResult<List<LinkRecord>> {
    respond(state.service.access.list_links(context).await, whole_list)
}

/// Check a link
#[utoipa::path(
    get, path = "/api/v1/links/{id}", operation_id = "get_link", tag = "access",
    params(("id" = Id, Path, description = "Id of the link")),
    responses(
        (status = 200, description = "The link is valid.", body = LinkRecord),
        (status = 404, description = "It has expired or was withdrawn, or its file was deleted or moved.", body = ErrorBody),
    ),
)]
async fn show(
    State(state): State<RestState>,
    PathId(id): PathId,
    // It has no parameters for a stale read, which could show a link that was withdrawn.
    WriteContext(context): WriteContext,
) -> ApiResult<LinkRecord> {
    respond(state.service.access.link(id, context).await, |link| link)
}

/// Withdraw a link
#[utoipa::path(
    delete, path = "/api/v1/links/{id}", operation_id = "withdraw_link", tag = "access",
    params(("id" = Id, Path, description = "Id of the link"), IdempotencyParams),
    responses(
        (status = 200, description = "The link has ended.", body = Success),
        (status = 404, description = "The caller has no such link.", body = ErrorBody),
    ),
)]
async fn withdraw(
    State(state): State<RestState>,
    PathId(id): PathId,
    WriteContext(context): WriteContext,
) -> ApiResult<Success> {
    let withdrawn = state.service.access.withdraw_link(id, context).await;
    state.gate.forget_tokens();
    respond(withdrawn, |()| Success::new("Link withdrawn"))
}

/// Count a file that is dropped through a link
#[utoipa::path(
    post, path = "/api/v1/links/{id}/drops", operation_id = "count_drop", tag = "access",
    params(("id" = Id, Path, description = "Id of the link"), IdempotencyParams), request_body = CountDropRequest,
    responses(
        (status = 200, description = "The file is counted.", body = Success),
        (status = 404, description = "The caller has no such link for dropping files.", body = ErrorBody),
        (status = 409, description = "The link has no room for the file.", body = ErrorBody),
    ),
)]
async fn count_drop(
    State(state): State<RestState>,
    PathId(id): PathId,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<CountDropRequest>,
) -> ApiResult<Success> {
    let counted = state.service.access.count_drop(id, body, context).await;
    respond(counted, |()| Success::new("File counted"))
}
