//! Routes for the versions that S3 shows, and for their locks.

use axum::extract::State;
use axum::http::StatusCode;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_proto::coordinator::VersionSettings;
use zephyrfs_proto::rest::bounded::PageLimit;
use zephyrfs_proto::rest::{
    ChangeLockRequest, VersionPage, VersionQuery, WithdrawVersionsRequest, WithdrawVersionsResponse,
    WithdrawnVersion,
};
use zephyrfs_service::{At, Limits, PageQuery, ServiceError};

use super::batches::status_of;
use crate::convert::{Convert as _, effective_settings, refusal};
use crate::rest::api_error::ApiError;
use crate::rest::dto::{ErrorBody, FilePrefix, Success};
use crate::rest::request::{
    FreshnessParams, FromQuery, IdempotencyParams, JsonBody, Query, QueryPairs, ReadContext, WriteContext,
};
use crate::rest::response::{ApiResult, JsonResponse, respond, respond_or_reject};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(settings))
        .routes(routes!(list))
        .routes(routes!(withdraw))
        .routes(routes!(change_lock))
}

struct Prefix(String);

impl FromQuery for Prefix {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        Ok(Self(pairs.one("prefix")?.unwrap_or_default()))
    }
}

/// Get the settings for versions and locks that are in effect
#[utoipa::path(
    get, path = "/api/v1/versioning", operation_id = "get_versioning", tag = "policies",
    params(("prefix" = Option<FilePrefix>, Query, description = "File id prefix"), FreshnessParams),
    responses((status = 200, description = "The settings, including inherited ones and defaults", body = VersionSettings)),
)]
async fn settings(
    State(state): State<RestState>,
    Query(Prefix(prefix)): Query<Prefix>,
    ReadContext(context): ReadContext,
) -> ApiResult<VersionSettings> {
    let settings = state.service.files.version_settings(prefix, context).await;
    respond(settings, effective_settings)
}

impl FromQuery for VersionQuery {
    fn from_query(pairs: &QueryPairs<'_>, limits: &Limits) -> Result<Self, ApiError> {
        let text = |name| pairs.one(name).map(Option::unwrap_or_default);
        Ok(Self {
            prefix: text("prefix")?,
            exact: pairs.flag("exact")?,
            delimiter: text("delimiter")?,
            after_file: text("after_file")?,
            after_version: text("after_version")?,
            version_id: text("version_id")?,
            limit: PageQuery::from_query(pairs, limits)?.limit,
        })
    }
}

/// List current files, listed versions and the markers of deletions
#[utoipa::path(
    get, path = "/api/v1/versions", operation_id = "list_versions", tag = "files",
    params(
        ("prefix" = Option<FilePrefix>, Query, description = "File id prefix"),
        ("exact" = Option<bool>, Query, description = "The prefix is the whole id of one file."),
        ("delimiter" = Option<FilePrefix>, Query, description = "Ids that have it after the prefix are grouped into folders."),
        ("after_file" = Option<FilePrefix>, Query, description = "List only files and folders that sort after this id."),
        ("after_version" = Option<String>, Query, description = "Also list the versions of `after_file` that are older than this one."),
        ("version_id" = Option<String>, Query, description = "With `exact`: list only this version."),
        ("limit" = Option<PageLimit>, Query, description = "Number of versions and folders"),
        FreshnessParams,
    ),
    responses((status = 200, description = "A page of versions", body = VersionPage)),
)]
async fn list(
    State(state): State<RestState>,
    Query(query): Query<VersionQuery>,
    ReadContext(context): ReadContext,
) -> ApiResult<VersionPage> {
    let page = state.service.files.list_versions(query, context).await;
    respond(page, VersionPage::convert)
}

/// Take versions off the list
///
/// Each can still be restored for the retention of its folder. If the current file or its marker goes, the next version takes its place.
#[utoipa::path(
    post, path = "/api/v1/versions/withdraw", operation_id = "withdraw_versions", tag = "files",
    params(IdempotencyParams), request_body = WithdrawVersionsRequest,
    responses((status = 200, description = "A result for each version", body = WithdrawVersionsResponse)),
)]
async fn withdraw(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<WithdrawVersionsRequest>,
) -> ApiResult<WithdrawVersionsResponse> {
    let withdrawn = state.service.files.withdraw_versions(body, context).await?;
    let index = withdrawn.index();
    let convert = |result: Result<At<bool>, ServiceError>| WithdrawnVersion {
        status: status_of(&result),
        refusal: result.as_ref().err().and_then(refusal),
        was_marker: result.is_ok_and(|was_marker| was_marker.value),
    };
    let results = withdrawn.results.into_iter().map(convert).collect();
    Ok(JsonResponse::ok(index, WithdrawVersionsResponse { results }))
}

/// Change the lock of a version
#[utoipa::path(
    post, path = "/api/v1/locks", operation_id = "change_lock", tag = "files",
    params(IdempotencyParams), request_body = ChangeLockRequest,
    responses(
        (status = 200, description = "The version has the new lock.", body = Success),
        (status = 403, description = "The caller may not weaken the lock, or lock for so long.", body = ErrorBody),
        (status = 404, description = "The file or the version is unknown.", body = Success),
        (status = 409, description = "The policy of the file permits no locks.", body = ErrorBody),
    ),
)]
async fn change_lock(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<ChangeLockRequest>,
) -> ApiResult<Success> {
    let changed = state.service.files.change_lock(body, context).await;
    respond_or_reject(StatusCode::OK, changed, |()| Success::new("Lock changed"))
}
