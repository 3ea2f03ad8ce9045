//! Routes that look up or change many files.

use axum::extract::State;
use axum::http::StatusCode;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_proto::coordinator::FileRecord;
use zephyrfs_proto::rest::{
    ChangeFilesRequest, ChangeFilesResponse, ChangedFile, FindFilesRequest, FindFilesResponse, FoundFile,
};
use zephyrfs_service::{At, ChangeResult, FileDetails, ServiceError};

use crate::convert::{Convert as _, refusal};
use crate::error::error_status;
use crate::rest::request::{BatchIdempotencyParams, FreshnessParams, JsonBody, ReadContext, WriteContext};
use crate::rest::response::{ApiResult, JsonResponse};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(change))
        .routes(routes!(find))
}

pub(super) fn status_of<T>(result: &Result<T, ServiceError>) -> u16 {
    let status = result
        .as_ref()
        .map_or_else(|error| error_status(error).http, |_| StatusCode::OK);
    status.as_u16()
}

/// Copy, move, delete and restore files
///
/// Each change is atomic, and has the checks and the permission of its own route. If the outcome of the request is unknown, repeat it
/// with the same idempotency key.
#[utoipa::path(
    post, path = "/api/v1/file-changes", operation_id = "change_files", tag = "files",
    params(BatchIdempotencyParams), request_body = ChangeFilesRequest,
    responses((status = 200, description = "A result for each change", body = ChangeFilesResponse)),
)]
async fn change(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<ChangeFilesRequest>,
) -> ApiResult<ChangeFilesResponse> {
    let results = state.service.files.change_files(body, context).await?;
    let index_of = |result: &ChangeResult| match &result.outcome {
        Ok(outcome) => Some(outcome.index),
        Err(error) => error.applied_index(),
    };
    let index = results.iter().filter_map(index_of).max();
    let convert = |result: ChangeResult| ChangedFile {
        status: status_of(&result.outcome),
        refusal: result.outcome.as_ref().err().and_then(refusal),
        outcome: result.outcome.map_or("", |outcome| outcome.value).to_owned(),
        quota: result.quota,
        source_quota: result.source_quota,
        version_id: result.version.map(|id| id.to_string()),
    };
    let results = results.into_iter().map(convert).collect();
    Ok(JsonResponse::ok(index, ChangeFilesResponse { results }))
}

/// Get several files or versions with their chunks
#[utoipa::path(
    post, path = "/api/v1/file-lookups", operation_id = "find_files", tag = "files",
    params(FreshnessParams), request_body = FindFilesRequest,
    responses((status = 200, description = "A result for each of the first files", body = FindFilesResponse)),
)]
async fn find(
    State(state): State<RestState>,
    ReadContext(context): ReadContext,
    JsonBody(body): JsonBody<FindFilesRequest>,
) -> ApiResult<FindFilesResponse> {
    let found = state.service.files.find_files(body.files, context).await?;
    let index = found.index();
    let convert = |result: Result<At<FileDetails>, ServiceError>| FoundFile {
        status: status_of(&result),
        refusal: result.as_ref().err().and_then(refusal),
        file: result.ok().map(|details| FileRecord::convert(details.value)),
    };
    let results = found.results.into_iter().map(convert).collect();
    Ok(JsonResponse::ok(index, FindFilesResponse { results }))
}
