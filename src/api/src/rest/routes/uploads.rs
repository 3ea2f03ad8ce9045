//! Routes for uploads, deleted files and compositions.

use axum::extract::State;
use axum::http::StatusCode;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_core::id::Stage;
use zephyrfs_proto::coordinator::{
    AbortUploadRequest, BeginUploadsRequest, BeginUploadsResponse, CommitUploadsRequest,
    CommitUploadsResponse, ComposeFileRequest, ComposeFileResponse, DeletedFile, FileSource,
    PurgeVersionsRequest, PurgeVersionsResponse, RestoreFileRequest, RestoreFileResponse, UploadLimits,
    UploadSummary,
};
use zephyrfs_service::{FileListQuery, FileResults, Limits, UploadFilter};

use super::lists::{SoughtId, StagedPageParams};
use crate::convert::Convert;
use crate::rest::api_error::ApiError;
use crate::rest::dto::{self, ErrorBody, FileId, FilePrefix, List, Success};
use crate::rest::request::{
    BatchIdempotencyParams, FreshnessParams, FromQuery, IdempotencyParams, JsonBody, Query, QueryPairs,
    ReadContext, WriteContext,
};
use crate::rest::response::{ApiResult, JsonResponse, respond, respond_or_reject};
use crate::rest::state::RestState;

/// Bytes of a chunk in a request, with room for the other fields.
const CHUNK_BYTES: usize = 120;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(list, begin))
        .routes(routes!(limits))
        .routes(routes!(commit))
        .routes(routes!(abort))
        .routes(routes!(list_deleted))
        .routes(routes!(restore))
        .routes(routes!(purge))
        .routes(routes!(compose))
}

fn respond_to_files<T, B: Convert<FileResults<T>>>(results: FileResults<T>) -> JsonResponse<B> {
    JsonResponse::ok(results.index(), B::convert(results))
}

/// Get the limits of uploads
#[utoipa::path(
    get, path = "/api/v1/uploads/limits", operation_id = "get_upload_limits", tag = "files",
    params(("id" = Option<FileId>, Query, description = "File whose quota limits the size too"), FreshnessParams),
    responses(
        (status = 200, description = "The limits", body = UploadLimits),
    ),
)]
async fn limits(
    State(state): State<RestState>,
    Query(SoughtId(id)): Query<SoughtId>,
    ReadContext(context): ReadContext,
) -> ApiResult<UploadLimits> {
    respond(
        state
            .service
            .files
            .upload_limits(id.unwrap_or_default(), context)
            .await,
        |limits| limits_of_rest(limits, &state),
    )
}

/// Adds the limit that follows from the size of a request.
pub(super) fn limits_of_rest(mut limits: zephyrfs_service::UploadLimits, state: &RestState) -> UploadLimits {
    limits.max_chunks = limits.max_chunks.min(state.max_body_size / CHUNK_BYTES);
    UploadLimits::convert(limits)
}

/// Begin or continue uploads
///
/// Returns the nodes to send the chunks to. The files stay invisible until their commit. Repeat the request to renew an upload, or
/// to get other nodes.
#[utoipa::path(
    post, path = "/api/v1/uploads", operation_id = "begin_uploads", tag = "files", request_body = BeginUploadsRequest,
    responses(
        (status = 200, description = "A result for each upload", body = BeginUploadsResponse),
    ),
)]
async fn begin(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<BeginUploadsRequest>,
) -> ApiResult<BeginUploadsResponse> {
    let uploads = body.uploads;
    Ok(respond_to_files(
        state
            .service
            .files
            .begin_uploads(uploads, body.avoid_nodes, context)
            .await?,
    ))
}

/// Commit uploads
///
/// Each upload becomes the current file if its chunks have enough confirmed copies. The previous content becomes a deleted version.
#[utoipa::path(
    post, path = "/api/v1/uploads/commit", operation_id = "commit_uploads", tag = "files",
    params(BatchIdempotencyParams), request_body = CommitUploadsRequest,
    responses(
        (status = 200, description = "A result for each upload", body = CommitUploadsResponse),
    ),
)]
async fn commit(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<CommitUploadsRequest>,
) -> ApiResult<CommitUploadsResponse> {
    let uploads = body.uploads;
    Ok(respond_to_files(
        state.service.files.commit_uploads(uploads, context).await?,
    ))
}

/// Abort an upload
#[utoipa::path(
    post, path = "/api/v1/uploads/abort", operation_id = "abort_upload", tag = "files",
    params(IdempotencyParams), request_body = AbortUploadRequest,
    responses(
        (status = 200, description = "The upload has ended.", body = Success),
        (status = 404, description = "The upload is unknown.", body = Success),
    ),
)]
async fn abort(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<AbortUploadRequest>,
) -> ApiResult<Success> {
    let aborted = state
        .service
        .files
        .abort_upload(body.file_id, body.upload_id, context)
        .await;
    respond_or_reject(StatusCode::OK, aborted, |()| Success::new("Upload aborted"))
}

/// List uploads that are not committed
#[utoipa::path(
    get, path = "/api/v1/uploads", operation_id = "list_uploads", tag = "files",
    params(
        ("prefix" = Option<FilePrefix>, Query, description = "File id prefix"),
        ("start_at" = Option<FilePrefix>, Query, description = "Leave out the files whose ids sort before this text."),
        ("without_s3_parts" = Option<bool>, Query, description = "List each multipart upload of S3 only once, without its parts."),
        StagedPageParams, FreshnessParams,
    ),
    responses((status = 200, description = "A page of uploads", body = List<UploadSummary>)),
)]
async fn list(
    State(state): State<RestState>,
    Query(query): Query<FileListQuery>,
    Query(filter): Query<UploadFilter>,
    ReadContext(context): ReadContext,
) -> ApiResult<List<UploadSummary>> {
    let uploads = state.service.files.list_uploads(query, filter, context).await;
    respond(uploads, dto::list_page)
}

impl FromQuery for UploadFilter {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        Ok(Self {
            start_at: pairs.one("start_at")?.unwrap_or_default(),
            without_s3_parts: pairs.flag("without_s3_parts")?,
        })
    }
}

/// List deleted and replaced files that can be restored
///
/// If the prefix is the id of a file or a folder, the versions from before it was renamed are listed too, under that id.
#[utoipa::path(
    get, path = "/api/v1/deleted-files", operation_id = "list_deleted_files", tag = "files",
    params(
        ("prefix" = Option<FilePrefix>, Query, description = "File id prefix"),
        ("with_updates" = Option<bool>, Query, description = "Also list the versions that differ from the next one only in their attributes."),
        StagedPageParams, FreshnessParams,
    ),
    responses((status = 200, description = "A page of versions, by file and then by time", body = List<DeletedFile>)),
)]
async fn list_deleted(
    State(state): State<RestState>,
    Query(query): Query<FileListQuery>,
    ReadContext(context): ReadContext,
) -> ApiResult<List<DeletedFile>> {
    respond(
        state
            .service
            .files
            .list_staged(Stage::Deleted, query, context)
            .await,
        dto::list_page,
    )
}

/// Restore a deleted or replaced file
///
/// If the file exists, its content becomes a deleted version in turn.
#[utoipa::path(
    post, path = "/api/v1/deleted-files/restore", operation_id = "restore_file", tag = "files",
    params(IdempotencyParams), request_body = RestoreFileRequest,
    responses(
        (status = 200, description = "The version is the current file.", body = RestoreFileResponse),
        (status = 404, description = "The version is unknown.", body = RestoreFileResponse),
        (status = 409, description = "A chunk of the version cannot be read now.", body = RestoreFileResponse),
        (status = 412, description = "The file is not the version to replace.", body = ErrorBody),
        (status = 507, description = "The file would exceed a quota.", body = RestoreFileResponse),
    ),
)]
async fn restore(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<RestoreFileRequest>,
) -> ApiResult<RestoreFileResponse> {
    let restored = state.service.files.restore_file(body, context).await;
    respond_or_reject(StatusCode::OK, restored, RestoreFileResponse::convert)
}

/// Purge the versions of a file or a folder
///
/// Discards the content of all deleted and replaced versions. This cannot be undone. Current files stay.
#[utoipa::path(
    post, path = "/api/v1/deleted-files/purge", operation_id = "purge_versions", tag = "files",
    request_body = PurgeVersionsRequest,
    responses(
        (status = 200, description = "No version of the file has content any more.", body = PurgeVersionsResponse),
        (status = 404, description = "The file has no versions.", body = PurgeVersionsResponse),
    ),
)]
async fn purge(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<PurgeVersionsRequest>,
) -> ApiResult<PurgeVersionsResponse> {
    let purged = state.service.files.purge_versions(body, context).await;
    respond_or_reject(StatusCode::OK, purged, PurgeVersionsResponse::convert)
}

/// The file that a composition moves, although its content was uploaded again.
struct Origin(Option<FileSource>);

impl FromQuery for Origin {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        let file_hash = pairs.one("moved_hash")?;
        match pairs.not_empty("moved_from")? {
            Some(file_id) => Ok(Self(Some(FileSource {
                file_id,
                file_hash,
                ..FileSource::default()
            }))),
            None if file_hash.is_some() => Err(ApiError::invalid("moved_hash: needs moved_from")),
            None => Ok(Self(None)),
        }
    }
}

/// Copy, move or join files
///
/// The change is atomic, and transfers no content. A file that it replaces or moves leaves a deleted version.
#[utoipa::path(
    post, path = "/api/v1/compositions", operation_id = "compose_file", tag = "files",
    params(
        ("moved_from" = Option<FileId>, Query, description = "A file whose content the sources have under another key. It is moved to the target, and its history follows."),
        ("moved_hash" = Option<String>, Query, description = "Compose only if that file has this hash."),
        IdempotencyParams,
    ),
    request_body = ComposeFileRequest,
    responses(
        (status = 200, description = "The target has the content of the sources.", body = ComposeFileResponse),
        (status = 404, description = "A source is unknown.", body = ComposeFileResponse),
        (status = 409, description = "A chunk has too few copies.", body = ComposeFileResponse),
        (status = 412, description = "A source or the target has another hash.", body = ErrorBody),
        (status = 507, description = "The file would exceed a quota.", body = ComposeFileResponse),
    ),
)]
async fn compose(
    State(state): State<RestState>,
    Query(origin): Query<Origin>,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<ComposeFileRequest>,
) -> ApiResult<ComposeFileResponse> {
    let composed = state
        .service
        .files
        .compose_with_origin(body, origin.0, context)
        .await;
    respond_or_reject(StatusCode::OK, composed, ComposeFileResponse::convert)
}
