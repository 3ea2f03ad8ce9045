//! Routes for tokens that identify clients.

use axum::extract::State;
use axum::http::StatusCode;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_service::PageQuery;

use super::lists::PageParams;
use crate::convert::Convert;
use crate::rest::dto::{self, CreateTokenRequest, CreatedToken, ErrorBody, Id, List, Success, TokenRecord};
use crate::rest::request::{
    Deadline, FreshnessParams, IdempotencyParams, JsonBody, PathId, Query, ReadContext, WriteContext,
};
use crate::rest::response::{ApiResult, respond};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(list, create))
        .routes(routes!(revoke))
}

/// Create a token
///
/// The response is the only one that contains the token. Send it in the header `Authorization: Bearer TOKEN`.
#[utoipa::path(
    post, path = "/api/v1/tokens", operation_id = "create_token", tag = "access",
    request_body = CreateTokenRequest,
    responses(
        (status = 201, description = "The token", body = CreatedToken),
        (status = 409, description = "A token of this role belongs to no storage node.", body = ErrorBody),
    ),
)]
pub(in crate::rest) async fn create(
    State(state): State<RestState>,
    deadline: Deadline,
    JsonBody(body): JsonBody<CreateTokenRequest>,
) -> ApiResult<CreatedToken> {
    let new = dto::new_token(body)?;
    let created = state.service.create_token(new, deadline.into()).await;
    let response = respond(created, CreatedToken::convert);
    response.map(|response| response.with_status(StatusCode::CREATED))
}

/// List tokens
#[utoipa::path(
    get, path = "/api/v1/tokens", operation_id = "list_tokens", tag = "access", params(PageParams, FreshnessParams),
    responses((status = 200, description = "A page of tokens, without their secret parts", body = List<TokenRecord>)),
)]
pub(in crate::rest) async fn list(
    State(state): State<RestState>,
    Query(page): Query<PageQuery>,
    ReadContext(context): ReadContext,
) -> ApiResult<List<TokenRecord>> {
    respond(state.service.list_tokens(page, context).await, dto::list_page)
}

/// Revoke a token
///
/// Other replicas accept it for another second.
#[utoipa::path(
    delete, path = "/api/v1/tokens/{id}", operation_id = "revoke_token", tag = "access",
    params(("id" = Id, Path, description = "Id of the token"), IdempotencyParams),
    responses(
        (status = 200, description = "The token is invalid.", body = Success),
        (status = 404, description = "There is no such token.", body = ErrorBody),
    ),
)]
pub(in crate::rest) async fn revoke(
    State(state): State<RestState>,
    PathId(id): PathId,
    WriteContext(context): WriteContext,
) -> ApiResult<Success> {
    let revoked = state.service.revoke_token(id, context).await;
    state.gate.forget_tokens();
    respond(revoked, |()| Success::new("Token revoked"))
}
