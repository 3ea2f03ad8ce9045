//! Routes for the keys that the cluster keeps.

use axum::extract::State;
use axum::http::{HeaderName, StatusCode, header};
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_proto::rest::{
    FileKey, FileKeysRequest, FileKeysResponse, RenameKeysRequest, ReplaceKeyRequest, Success,
};
use zephyrfs_service::{At, IssuedKey, KeyRefusal};

use crate::error::error_status;
use crate::rest::api_error::ApiError;
use crate::rest::dto::ErrorBody;
use crate::rest::request::{FreshnessParams, IdempotencyParams, JsonBody, ReadContext, WriteContext};
use crate::rest::response::{ApiResult, JsonResponse, respond};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(find))
        .routes(routes!(rename))
        .routes(routes!(replace))
        .routes(routes!(begin))
}

fn describe(result: Result<Option<IssuedKey>, KeyRefusal>) -> FileKey {
    match result {
        Ok(issued) => FileKey {
            status: StatusCode::OK.as_u16(),
            message: String::new(),
            key: issued.as_ref().map(|issued| issued.key.expose_text()),
            folder: issued.map(|issued| issued.folder).unwrap_or_default(),
        },
        Err(refusal) => {
            let status = match &refusal {
                KeyRefusal::Refused(error) => error_status(error).http,
                KeyRefusal::Unknown { .. } => StatusCode::NOT_FOUND,
            };
            FileKey {
                status: status.as_u16(),
                message: refusal.to_string(),
                ..FileKey::default()
            }
        }
    }
}

/// Get the keys of files
///
/// Viewers, clients and operators get the key of a file that they may read or write. The role `gateway` gets only that of a file
/// which is public. Other callers get none, whatever `auth.mode` is.
#[utoipa::path(
    post, path = "/api/v1/file-keys", operation_id = "find_file_keys", tag = "files",
    params(FreshnessParams), request_body = FileKeysRequest,
    responses((status = 200, description = "A result for each file", body = FileKeysResponse)),
)]
async fn find(
    State(state): State<RestState>,
    ReadContext(context): ReadContext,
    JsonBody(body): JsonBody<FileKeysRequest>,
) -> Result<([(HeaderName, &'static str); 1], JsonResponse<FileKeysResponse>), ApiError> {
    let At { index, value } = state.service.files.file_keys(body.files, &context).await?;
    let results = value.into_iter().map(describe).collect();
    let response = JsonResponse::ok(Some(index), FileKeysResponse { results });
    Ok(([(header::CACHE_CONTROL, "no-store")], response))
}

/// Hand the keys of a top-level name to another
///
/// Afterwards, its files can be moved there without a transfer. The caller needs all rights on both names. Repeating the request is
/// safe, also after some files have moved. In a cluster that stores plain content, it changes nothing.
#[utoipa::path(
    post, path = "/api/v1/key-renames", operation_id = "rename_keys", tag = "files",
    params(IdempotencyParams), request_body = RenameKeysRequest,
    responses(
        (status = 200, description = "The files can be moved.", body = Success),
        (status = 409, description = "The new name has content, or files under the old one need the keys.", body = ErrorBody),
    ),
)]
async fn rename(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<RenameKeysRequest>,
) -> ApiResult<Success> {
    let renamed = state.service.keys.rename(body.from, body.to, &context).await;
    respond(renamed, |()| Success::new("Keys handed over"))
}

/// Give a top-level name a new key
///
/// New files get the new key. Stored ones keep theirs, and stay readable. The caller needs all rights on the folder.
#[utoipa::path(
    post, path = "/api/v1/key-replacements", operation_id = "replace_key", tag = "files",
    params(IdempotencyParams), request_body = ReplaceKeyRequest,
    responses(
        (status = 200, description = "The name has a new key.", body = Success),
        (status = 409, description = "The cluster does not encrypt, or the name has too many keys.", body = ErrorBody),
    ),
)]
async fn replace(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<ReplaceKeyRequest>,
) -> ApiResult<Success> {
    let replaced = state.service.keys.replace(body.folder, &context).await;
    respond(replaced, |()| Success::new("Key replaced"))
}

/// Begin to encrypt new files
///
/// This cannot be undone. Gateways then need a credential with the role `gateway` to serve new public files.
#[utoipa::path(
    post, path = "/api/v1/encryption", operation_id = "begin_encryption", tag = "files",
    responses(
        (status = 200, description = "The cluster encrypts.", body = Success),
        (status = 409, description = "It lacks authentication, a recovery key or the data version.", body = ErrorBody),
    ),
)]
async fn begin(State(state): State<RestState>, WriteContext(context): WriteContext) -> ApiResult<Success> {
    let begun = state.service.keys.begin(&context).await;
    respond(begun, |()| Success::new("The cluster encrypts new files"))
}
