//! Routes without the prefix: `/`, `/health` and `/directory`.

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_proto::coordinator::Directory;

use crate::health::Report;
use crate::rest::api_error::ApiError;
use crate::rest::dto::{self, ErrorBody, Welcome};
use crate::rest::page;
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(welcome))
        .routes(routes!(health))
        .routes(routes!(directory))
}

/// Get the version and the main paths of the API
///
/// Clients that prefer `text/html`, such as browsers, get the status page.
#[utoipa::path(
    get, path = "/", operation_id = "welcome", tag = "service",
    responses(
        (status = 200, description = "The overview, or the status page.", content((Welcome = "application/json"), (String = "text/html"))),
        (status = 304, description = "The status page has not changed."),
    ),
)]
pub(in crate::rest) async fn welcome(headers: HeaderMap) -> Response {
    let response = if page::prefers_page(&headers) {
        page::start(&headers)
    } else {
        Json(dto::welcome()).into_response()
    };
    ([(header::VARY, "accept")], response).into_response()
}

/// Check the health of this replica
#[utoipa::path(
    get, path = "/health", operation_id = "health", tag = "service",
    responses(
        (status = 200, description = "All checks passed.", body = Report),
        (status = 503, description = "A check failed. The report shows which one.", body = Report),
    ),
)]
pub(in crate::rest) async fn health(State(state): State<RestState>) -> (StatusCode, Json<Report>) {
    let report = state.health.all();
    let status = if report.is_healthy() {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (status, Json(report))
}

/// Get the addresses and the CAs of the replicas
///
/// Gateways follow the cluster with it. It needs no credentials.
#[utoipa::path(
    get, path = "/directory", operation_id = "directory", tag = "service",
    responses(
        (status = 200, description = "The current replicas and CAs.", body = Directory),
        (status = 503, description = "This replica is not ready.", body = ErrorBody),
    ),
)]
pub(in crate::rest) async fn directory(State(state): State<RestState>) -> Result<Json<Directory>, ApiError> {
    Ok(Json(state.service.directory.current()?))
}
