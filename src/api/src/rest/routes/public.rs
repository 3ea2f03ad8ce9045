//! Routes for readers without credentials.

use axum::extract::State;
use axum::http::StatusCode;
use utoipa::IntoParams;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_proto::coordinator::GetFileInfoResponse;
use zephyrfs_proto::rest::{CorsRules, FileAccess};
use zephyrfs_service::{At, Limits};
use zephyrfs_tls::ChunkOperation;

use super::transfers::{describe_nodes, issue, places_to_read, without_nodes};
use crate::convert::Convert;
use crate::rest::api_error::ApiError;
use crate::rest::dto::{ErrorBody, FileId, Id};
use crate::rest::request::{FromQuery, PathId, Query, QueryPairs, WriteContext};
use crate::rest::response::{ApiResult, JsonResponse, respond, respond_or_reject};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(public_file))
        .routes(routes!(cors_rules))
}

#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
struct PublicFileParams {
    /// Describe only this chunk of the file, and return the nodes and the tickets for it.
    #[param(value_type = Option<Id>)]
    chunk_id: Option<String>,
}

impl FromQuery for PublicFileParams {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        Ok(Self {
            chunk_id: pairs.not_empty("chunk_id")?,
        })
    }
}

/// Get a public file in order to read it
///
/// Needs no credentials, and ignores any. Returns the current file with the nodes and the tickets for its first chunk, if its policy
/// makes it public.
#[utoipa::path(
    get, path = "/api/v1/public-files/{id}", operation_id = "get_public_file", tag = "files",
    params(("id" = FileId, Path, description = "Id of the file"), PublicFileParams),
    responses(
        (status = 200, description = "The file with its chunks", body = FileAccess),
        (status = 403, description = "The file is not public, or would not be if it existed.", body = ErrorBody),
        (status = 404, description = "The folder is public, but lacks this file, or the file lacks this chunk.", body = FileAccess),
    ),
)]
async fn public_file(
    State(state): State<RestState>,
    PathId(file): PathId,
    Query(params): Query<PublicFileParams>,
    // It has no parameters for a stale read, which could show a folder that is no longer public.
    WriteContext(context): WriteContext,
) -> ApiResult<FileAccess> {
    let chunk = params.chunk_id.unwrap_or_default();
    let At { index, value } = match state.service.files.public_file(file, chunk, &context).await {
        Ok(found) => found,
        Err(error) => return respond_or_reject(StatusCode::OK, Err(error), |access| access),
    };
    let mut access = without_nodes(GetFileInfoResponse::convert(value));
    let chunks = places_to_read(&access);
    if !chunks.is_empty() {
        let context = context.following(index);
        access.nodes = describe_nodes(&state, &context, &chunks).await?;
        access.tickets = Some(issue(&state, context, ChunkOperation::Read, chunks).await?);
    }
    Ok(JsonResponse::ok(Some(index), access))
}

/// Get the CORS rules of a bucket
///
/// Needs no credentials, because browsers send none when they ask whether a page may use a bucket.
#[utoipa::path(
    get, path = "/api/v1/cors-rules/{id}", operation_id = "get_cors_rules", tag = "files",
    params(("id" = FileId, Path, description = "Name of the bucket")),
    responses((status = 200, description = "The rules", body = CorsRules)),
)]
async fn cors_rules(
    State(state): State<RestState>,
    PathId(bucket): PathId,
    WriteContext(context): WriteContext,
) -> ApiResult<CorsRules> {
    let rules = state.service.files.cors_rules(&bucket, &context).await;
    respond(rules, |rules| CorsRules { rules })
}
