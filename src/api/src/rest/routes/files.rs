//! Routes for files.

use axum::extract::State;
use axum::http::StatusCode;
use utoipa::IntoParams;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_service::{
    At, FileListQuery, FileRegistration, Limits, PageQuery, RegisteredFile, ServiceError,
};

use super::lists::{FilePageParams, SoughtId, if_found};
use crate::convert::Convert;
use crate::rest::api_error::ApiError;
use crate::rest::dto::{
    self, ErrorBody, FileId, FileItem, FilePrefix, GetFileInfoResponse, List, RegisterFileBody,
    RegisterFileRequest, RegisterFileResponse, RegisterFileResult, RegisterFilesRequest,
    RegisterFilesResponse, Success,
};
use crate::rest::request::{
    BatchIdempotencyParams, Condition, ConditionParams, FreshnessParams, FromQuery, IdempotencyParams,
    JsonBody, PathId, Query, QueryPairs, ReadContext, WriteContext,
};
use crate::rest::response::{ApiResult, JsonResponse, respond, respond_or_reject};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(register))
        .routes(routes!(list, register_many))
        .routes(routes!(one, delete))
}

/// Register a file and select storage nodes for its chunks
#[utoipa::path(
    post, path = "/api/v1/files/register", operation_id = "register_file", tag = "files",
    params(IdempotencyParams, ConditionParams), request_body = RegisterFileRequest,
    responses(
        (status = 201, description = "The file is registered. Also returned if it was registered before.", body = RegisterFileResponse),
        (status = 409, description = "The id of a chunk is already used for different content.", body = ErrorBody),
        (status = 412, description = "The file is not the version to replace.", body = ErrorBody),
        (status = 507, description = "No storage node has enough space.", body = RegisterFileResponse),
    ),
)]
pub(in crate::rest) async fn register(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    condition: Condition,
    JsonBody(body): JsonBody<RegisterFileRequest>,
) -> ApiResult<RegisterFileResponse> {
    let registration = condition.add_to(FileRegistration::convert(body))?;
    respond_to_registration(state.service.files.register_file(registration, context).await)
}

fn respond_to_registration(
    registered: Result<At<RegisteredFile>, ServiceError>,
) -> ApiResult<RegisterFileResponse> {
    respond_or_reject(StatusCode::CREATED, registered, |file| RegisterFileResponse {
        message: "File registered".to_owned(),
        ..Convert::convert(file)
    })
}

/// Register several files
///
/// The files are registered concurrently, and one that fails does not affect the others. Each result has the status and the
/// body that a request with only this file would have. A file that is not registered before the deadline has an error
/// status too. `If-Match` and `If-None-Match` apply to each file.
#[utoipa::path(
    post, path = "/api/v1/files", operation_id = "register_files", tag = "files",
    params(BatchIdempotencyParams, ConditionParams), request_body = RegisterFilesRequest,
    responses(
        (status = 200, description = "A result for each file", body = RegisterFilesResponse),
        (status = 412, description = "The conditions contradict each other. No file was registered.", body = ErrorBody),
    ),
)]
pub(in crate::rest) async fn register_many(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    condition: Condition,
    JsonBody(body): JsonBody<RegisterFilesRequest>,
) -> ApiResult<RegisterFilesResponse> {
    let files = Vec::<FileRegistration>::convert(body.files)
        .into_iter()
        .map(|file| condition.add_to(file).map(Ok));
    let files = files.collect::<Result<_, _>>()?;
    let registered = state.service.files.register_files(files, context).await?;
    let index = registered.index();
    let results = registered.results.into_iter().map(file_result).collect();
    Ok(JsonResponse::ok(index, RegisterFilesResponse { results }))
}

fn file_result(registered: Result<At<RegisteredFile>, ServiceError>) -> RegisterFileResult {
    let (status, body) = match respond_to_registration(registered) {
        Ok(response) => {
            let (status, body) = response.into_parts();
            (status, RegisterFileBody::Response(body))
        }
        Err(error) => {
            let (status, body) = error.into_parts();
            (status, RegisterFileBody::Error(body))
        }
    };
    RegisterFileResult {
        status: status.as_u16(),
        body,
    }
}

/// Get a file with its chunks
#[utoipa::path(
    get, path = "/api/v1/files/{id}", operation_id = "get_file_info", tag = "files",
    params(("id" = FileId, Path, description = "Id of the file"), FreshnessParams),
    responses(
        (status = 200, description = "The file with its chunks", body = GetFileInfoResponse),
        (status = 404, description = "The file is unknown.", body = GetFileInfoResponse),
    ),
)]
pub(in crate::rest) async fn one(
    State(state): State<RestState>,
    PathId(file): PathId,
    ReadContext(context): ReadContext,
) -> ApiResult<GetFileInfoResponse> {
    let file = state.service.files.file(file, context).await;
    respond_or_reject(StatusCode::OK, file, |file| GetFileInfoResponse {
        message: "File found".to_owned(),
        ..Convert::convert(file)
    })
}

/// The folder that a client is deleting as a whole.
pub(in crate::rest) struct DeletedFolder(Option<String>);

impl FromQuery for DeletedFolder {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        pairs.one("with_folder").map(Self)
    }
}

/// Delete a file
///
/// If its chunks were stored, it can be restored until its retention ends.
#[utoipa::path(
    delete, path = "/api/v1/files/{id}", operation_id = "delete_file", tag = "files",
    params(
        ("id" = FileId, Path, description = "Id of the file"),
        ("with_folder" = Option<FilePrefix>, Query, description = "The folder that the client is deleting as a whole, with its slash. A restore of that folder then leaves out the files that were deleted before."),
        IdempotencyParams, ConditionParams,
    ),
    responses(
        (status = 200, description = "The file is deleted.", body = Success),
        (status = 404, description = "The file is unknown.", body = Success),
        (status = 412, description = "The file is not the version to delete.", body = ErrorBody),
    ),
)]
pub(in crate::rest) async fn delete(
    State(state): State<RestState>,
    PathId(file): PathId,
    WriteContext(context): WriteContext,
    Query(DeletedFolder(folder)): Query<DeletedFolder>,
    condition: Condition,
) -> ApiResult<Success> {
    let done = state
        .service
        .files
        .delete_file_with(file, condition.expected_hash(), folder, context)
        .await;
    respond_or_reject(StatusCode::OK, done, |()| Success::new("File deleted"))
}

/// Query parameters of the list of files.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[allow(dead_code, reason = "describes what `SoughtId` and `FileListQuery` read")]
pub(in crate::rest) struct FileListParams {
    /// Return only the file with this id, with its chunks. Use this for ids that cannot be part of a path, such as `..`.
    #[param(value_type = Option<FileId>)]
    id: Option<String>,
    /// Return only files whose ids start with this text.
    #[param(value_type = Option<FilePrefix>)]
    prefix: Option<String>,
    /// Return folders and links too. Without it, pages can be short or empty.
    all_kinds: Option<bool>,
}

impl FromQuery for FileListQuery {
    fn from_query(pairs: &QueryPairs<'_>, limits: &Limits) -> Result<Self, ApiError> {
        Ok(Self {
            prefix: pairs.one("prefix")?.unwrap_or_default(),
            page: PageQuery::from_query(pairs, limits)?,
            all_kinds: pairs.flag("all_kinds")?,
            with_updates: pairs.flag("with_updates")?,
        })
    }
}

/// List files by id
#[utoipa::path(
    get, path = "/api/v1/files", operation_id = "list_files", tag = "files", params(FileListParams, FilePageParams, FreshnessParams),
    responses((status = 200, description = "A page of files", body = List<FileItem>)),
)]
pub(in crate::rest) async fn list(
    State(state): State<RestState>,
    Query(SoughtId(id)): Query<SoughtId>,
    Query(query): Query<FileListQuery>,
    ReadContext(context): ReadContext,
) -> ApiResult<List<FileItem>> {
    if let Some(id) = id {
        let found = if_found(state.service.files.file(id, context).await);
        return respond(found, |file| dto::list_of(file.map(FileItem::convert)));
    }
    respond(
        state.service.files.list_files(query, context).await,
        dto::list_page,
    )
}
