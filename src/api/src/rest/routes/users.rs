//! Routes for users, and for the credentials that each user manages.

use axum::extract::State;
use axum::http::StatusCode;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_service::{At, Limits, PageQuery, ServiceError};

use super::lists::PageParams;
use crate::rest::api_error::ApiError;
use crate::rest::dto::{
    AddUserRequest, CreateCredentialRequest, CreatedCredential, CredentialRecord, ErrorBody, Id, List,
    Success, UserFiles, UserRecord, UserRemoval, whole_list,
};
use crate::rest::request::{
    FreshnessParams, FromQuery, IdempotencyParams, JsonBody, PathId, Query, QueryPairs, ReadContext,
    WriteContext,
};
use crate::rest::response::{ApiResult, respond};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(list, add))
        .routes(routes!(show, remove))
        .routes(routes!(create_for_user))
        .routes(routes!(list_own, create_own))
        .routes(routes!(revoke_own))
}

fn created(result: Result<At<CreatedCredential>, ServiceError>) -> ApiResult<CreatedCredential> {
    respond(result, |created| created).map(|response| response.with_status(StatusCode::CREATED))
}

/// Add a user
///
/// The user, the policy of the folder and the first sign-in are created together, or not at all.
#[utoipa::path(
    post, path = "/api/v1/users", operation_id = "add_user", tag = "access", request_body = AddUserRequest,
    responses(
        (status = 201, description = "The first sign-in", body = CreatedCredential),
        (status = 409, description = "The name is taken or cannot be used, or the error is `folder in use`.", body = ErrorBody),
    ),
)]
async fn add(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<AddUserRequest>,
) -> ApiResult<CreatedCredential> {
    created(state.service.users.add(body, context).await)
}

/// List users
#[utoipa::path(
    get, path = "/api/v1/users", operation_id = "list_users", tag = "access", params(PageParams, FreshnessParams),
    responses((status = 200, description = "A page of users", body = List<UserRecord>)),
)]
async fn list(
    State(state): State<RestState>,
    Query(page): Query<PageQuery>,
    ReadContext(context): ReadContext,
) -> ApiResult<List<UserRecord>> {
    respond(state.service.users.list(page, context).await, |page| List {
        items: page.items,
        next_page_token: page.next_page_token,
    })
}

/// Get a user
#[utoipa::path(
    get, path = "/api/v1/users/{name}", operation_id = "get_user", tag = "access",
    params(("name" = Id, Path, description = "Name of the user"), FreshnessParams),
    responses(
        (status = 200, description = "The user", body = UserRecord),
        (status = 404, description = "There is no such user.", body = ErrorBody),
    ),
)]
async fn show(
    State(state): State<RestState>,
    PathId(name): PathId,
    ReadContext(context): ReadContext,
) -> ApiResult<UserRecord> {
    respond(state.service.users.show(name, context).await, |user| user)
}

impl FromQuery for UserFiles {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        match pairs.one("files")?.as_deref() {
            Some("keep") => Ok(Self::Keep),
            Some("delete") => Ok(Self::Delete),
            _ => Err(ApiError::invalid("files: must be keep or delete")),
        }
    }
}

/// Remove a user
///
/// All credentials and links of the user end. The policy of the folder stays.
#[utoipa::path(
    delete, path = "/api/v1/users/{name}", operation_id = "remove_user", tag = "access",
    params(
        ("name" = Id, Path, description = "Name of the user"),
        ("files" = inline(UserFiles), Query, description = "What happens to the files in the user's folder"),
    ),
    responses(
        (status = 200, description = "The progress of the removal", body = UserRemoval),
        (status = 404, description = "There is no such user.", body = ErrorBody),
        (status = 409, description = "The files are to be deleted, but another user has the same folder.", body = ErrorBody),
    ),
)]
async fn remove(
    State(state): State<RestState>,
    PathId(name): PathId,
    Query(files): Query<UserFiles>,
    WriteContext(context): WriteContext,
) -> ApiResult<UserRemoval> {
    let removed = state.service.users.remove(name, files, context).await;
    state.gate.forget_tokens();
    respond(removed, |removal| removal)
}

/// Create a credential for a user
///
/// Only this response contains the token. `DELETE /api/v1/tokens/{id}` revokes it.
#[utoipa::path(
    post, path = "/api/v1/users/{name}/credentials", operation_id = "create_user_credential", tag = "access",
    params(("name" = Id, Path, description = "Name of the user")), request_body = CreateCredentialRequest,
    responses(
        (status = 201, description = "The credential", body = CreatedCredential),
        (status = 404, description = "There is no such user.", body = ErrorBody),
        (status = 409, description = "The folder is not the user's, or the user has 100 credentials.", body = ErrorBody),
    ),
)]
async fn create_for_user(
    State(state): State<RestState>,
    PathId(name): PathId,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<CreateCredentialRequest>,
) -> ApiResult<CreatedCredential> {
    created(state.service.users.create_credential(name, body, context).await)
}

/// Create a credential for the caller's user
///
/// Only this response contains the token. S3 keys and narrowed credentials cannot create any.
#[utoipa::path(
    post, path = "/api/v1/credentials", operation_id = "create_credential", tag = "access",
    request_body = CreateCredentialRequest,
    responses(
        (status = 201, description = "The credential", body = CreatedCredential),
        (status = 404, description = "The caller's user or credential has just been removed.", body = ErrorBody),
        (status = 409, description = "The caller is no user, the folder is not the user's, or the user has 100 credentials.", body = ErrorBody),
    ),
)]
async fn create_own(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<CreateCredentialRequest>,
) -> ApiResult<CreatedCredential> {
    created(state.service.users.create_own_credential(body, context).await)
}

/// List the credentials of the caller's user
///
/// An S3 key or a narrowed credential sees only itself. The list is empty if the caller is no user.
#[utoipa::path(
    get, path = "/api/v1/credentials", operation_id = "list_credentials", tag = "access", params(FreshnessParams),
    responses((status = 200, description = "All credentials, the oldest first", body = List<CredentialRecord>)),
)]
async fn list_own(
    State(state): State<RestState>,
    ReadContext(context): ReadContext,
) -> ApiResult<List<CredentialRecord>> {
    respond(state.service.users.own_credentials(&context).await, whole_list)
}

/// Revoke a credential of the caller's user
///
/// Other replicas accept it for another second.
#[utoipa::path(
    delete, path = "/api/v1/credentials/{id}", operation_id = "revoke_credential", tag = "access",
    params(("id" = Id, Path, description = "Id of the credential"), IdempotencyParams),
    responses(
        (status = 200, description = "The credential is revoked.", body = Success),
        (status = 404, description = "The caller sees no such credential.", body = ErrorBody),
    ),
)]
async fn revoke_own(
    State(state): State<RestState>,
    PathId(id): PathId,
    WriteContext(context): WriteContext,
) -> ApiResult<Success> {
    let revoked = state.service.users.revoke_own_credential(id, context).await;
    state.gate.forget_tokens();
    respond(revoked, |()| Success::new("Credential revoked"))
}
