//! Routes for folders and the history of files. Older servers would ignore a moment as a parameter of their routes.

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::from_fn;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_core::row::is_encrypted;
use zephyrfs_proto::coordinator::{
    FolderEntry, GetFileInfoResponse, GetFileVersionRequest, ListFolderRequest, ListFolderResponse,
};
use zephyrfs_service::{Limits, PageQuery};

use super::lists::StagedPageParams;
use crate::convert::Convert;
use crate::rest::api_error::ApiError;
use crate::rest::compression::compress;
use crate::rest::dto::{ErrorBody, FileId, FilePrefix};
use crate::rest::request::{FreshnessParams, FromQuery, Query, QueryPairs, ReadContext};
use crate::rest::response::{ApiResult, respond, respond_or_reject};
use crate::rest::state::RestState;
use crate::saturate::to_i32;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(list))
        .route_layer(from_fn(compress))
        .routes(routes!(version))
}

impl FromQuery for ListFolderRequest {
    fn from_query(pairs: &QueryPairs<'_>, limits: &Limits) -> Result<Self, ApiError> {
        let (page, text) = (PageQuery::from_query(pairs, limits)?, |name| {
            pairs.one(name).map(Option::unwrap_or_default)
        });
        Ok(Self {
            limit: to_i32(page.limit),
            page_token: page.token,
            prefix: text("prefix")?,
            delimiter: text("delimiter")?,
            start_after: text("start_after")?,
            at: text("at")?,
            exact: pairs.flag("exact")?,
            with_sizes: pairs.flag("with_sizes")?,
            with_copies: pairs.flag("with_copies")?,
            with_later: pairs.flag("with_later")?,
            skip_unknown: pairs.flag("skip_unknown")?,
        })
    }
}

/// List a folder, as it is or as it was
#[utoipa::path(
    get, path = "/api/v1/folder", operation_id = "list_folder", tag = "files",
    params(
        ("prefix" = Option<FilePrefix>, Query, description = "File id prefix"),
        ("delimiter" = Option<FilePrefix>, Query, description = "Usually `/`. Ids that have it after the prefix are grouped into folders."),
        ("start_after" = Option<FilePrefix>, Query, description = "List only entries and folders that sort after this text."),
        ("at" = Option<String>, Query, description = "A moment in the past: a time in RFC 3339, or an age such as `10m`"),
        ("exact" = Option<bool>, Query, description = "The prefix is the whole id of one file."),
        ("with_sizes" = Option<bool>, Query, description = "Add up the files of each folder. This reads all of them."),
        ("with_copies" = Option<bool>, Query, description = "Fill in `safe_copies`."),
        ("with_later" = Option<bool>, Query, description = "For a file without a version of that moment, list the next one. Incomplete history is then no error."),
        ("skip_unknown" = Option<bool>, Query, description = "If the history of only some subfolders or files is incomplete, name them in `unknown`, and list the rest."),
        StagedPageParams, FreshnessParams,
    ),
    responses(
        (status = 200, description = "A page of the folder", body = ListFolderResponse),
        (status = 410, description = "The history does not reach back to the moment.", body = ErrorBody),
    ),
)]
async fn list(
    State(state): State<RestState>,
    Query(request): Query<ListFolderRequest>,
    ReadContext(context): ReadContext,
    headers: HeaderMap,
) -> ApiResult<ListFolderResponse> {
    let listed = state.service.files.list_folder(request, context).await;
    respond(listed, |page| {
        let mut response = ListFolderResponse::convert(page);
        if prefers_short_seals(&headers) {
            response.items.iter_mut().for_each(shorten_seal);
        }
        response
    })
}

fn prefers_short_seals(headers: &HeaderMap) -> bool {
    let values = headers.get_all("prefer").iter();
    let texts = values.filter_map(|value| value.to_str().ok());
    texts
        .flat_map(|text| text.split(','))
        .any(|preference| preference.trim().eq_ignore_ascii_case("short-seals"))
}

/// Replaces the seal and the content id of an encrypted file by one digest, because neither can be compressed.
///
/// The seal alone would not do: its author chooses it, so it proves nothing about the chunks.
fn shorten_seal(entry: &mut FolderEntry) {
    let Some(file) = entry.file.as_mut().filter(|file| is_encrypted(&file.file_hash)) else {
        return;
    };
    let digest = blake3::Hasher::new()
        .update(entry.content_id.as_bytes())
        .update(file.file_hash.as_bytes())
        .finalize();
    entry.content_id = format!("sealed-{digest}");
    let end_of_key_id = file.file_hash.match_indices('-').nth(1).map(|(dash, _)| dash);
    if let Some(dash) = end_of_key_id {
        file.file_hash.truncate(dash + 1);
    }
}

impl FromQuery for GetFileVersionRequest {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        let text = |name| pairs.one(name).map(Option::unwrap_or_default);
        Ok(Self {
            file_id: text("id")?,
            version: text("version")?,
            upload_id: text("upload_id")?,
            at: text("at")?,
        })
    }
}

/// Get an earlier version of a file with its chunks
#[utoipa::path(
    get, path = "/api/v1/file-version", operation_id = "get_file_version", tag = "files",
    params(
        ("id" = FileId, Query, description = "Id of the file"),
        ("version" = Option<String>, Query, description = "From a list. Give either this or `at`."),
        ("upload_id" = Option<String>, Query, description = "An upload of the file, instead of a version or a moment"),
        ("at" = Option<String>, Query, description = "A time in RFC 3339, or an age such as `10m`"),
        FreshnessParams,
    ),
    responses(
        (status = 200, description = "The version with its chunks", body = GetFileInfoResponse),
        (status = 404, description = "The version is unknown, or the file did not exist then.", body = GetFileInfoResponse),
        (status = 410, description = "The history does not reach back to the moment.", body = ErrorBody),
    ),
)]
async fn version(
    State(state): State<RestState>,
    Query(request): Query<GetFileVersionRequest>,
    ReadContext(context): ReadContext,
) -> ApiResult<GetFileInfoResponse> {
    respond_or_reject(
        StatusCode::OK,
        state.service.files.file_version(request, context).await,
        Convert::convert,
    )
}
