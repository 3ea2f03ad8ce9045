//! Routes with which operators encrypt stored content in place.

use axum::extract::State;
use axum::http::StatusCode;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_core::id::Stage;
use zephyrfs_proto::rest::{EncryptInPlaceRequest, EncryptableFile};
use zephyrfs_service::{FileListQuery, Limits};

use super::lists::StagedPageParams;
use crate::rest::api_error::ApiError;
use crate::rest::dto::{ErrorBody, FilePrefix, List, Success};
use crate::rest::request::{
    FreshnessParams, FromQuery, IdempotencyParams, JsonBody, Query, QueryPairs, ReadContext, WriteContext,
};
use crate::rest::response::{ApiResult, respond, respond_or_reject};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(list))
        .routes(routes!(swap))
}

/// The stage of the listed files.
struct ListedStage(Stage);

impl FromQuery for ListedStage {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        let stage = if pairs.flag("versions")? {
            Stage::Deleted
        } else {
            Stage::Current
        };
        Ok(Self(stage))
    }
}

/// List the content that the cluster's keys can encrypt
///
/// These are the uploaded files that have content and no own key. Files that storage nodes have registered are left out.
#[utoipa::path(
    get, path = "/api/v1/encryptable-files", operation_id = "list_encryptable_files", tag = "files",
    params(
        ("prefix" = Option<FilePrefix>, Query, description = "File id prefix"),
        ("versions" = Option<bool>, Query, description = "List all kept versions instead of the current files."),
        StagedPageParams, FreshnessParams,
    ),
    responses((status = 200, description = "A page of files or versions", body = List<EncryptableFile>)),
)]
async fn list(
    State(state): State<RestState>,
    Query(query): Query<FileListQuery>,
    Query(ListedStage(stage)): Query<ListedStage>,
    ReadContext(context): ReadContext,
) -> ApiResult<List<EncryptableFile>> {
    let page = state.service.files.list_encryptable(stage, query, context).await;
    respond(page, |page| List {
        items: page.items,
        next_page_token: page.next_page_token,
    })
}

/// Encrypt a file or a version in place
///
/// It gets the chunks, the hash and the digests of a part with the same size, and the part ends. Everything else stays, and no version
/// is kept. The coordinator cannot check that the part has the same content.
#[utoipa::path(
    post, path = "/api/v1/encryptable-files/swap", operation_id = "encrypt_in_place", tag = "files",
    params(IdempotencyParams), request_body = EncryptInPlaceRequest,
    responses(
        (status = 200, description = "The file has the chunks of the part.", body = Success),
        (status = 404, description = "The file, the version or the part is unknown.", body = Success),
        (status = 409, description = "A chunk of the part has too few copies.", body = Success),
        (status = 412, description = "The file has changed.", body = ErrorBody),
    ),
)]
async fn swap(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<EncryptInPlaceRequest>,
) -> ApiResult<Success> {
    let swapped = state.service.files.encrypt_in_place(body, context).await;
    respond_or_reject(StatusCode::OK, swapped, |()| Success::new("Content encrypted"))
}
