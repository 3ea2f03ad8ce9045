//! Routes without the prefix: `/` and `/health`.

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use utoipa_axum::{router::OpenApiRouter, routes};

use crate::health::Report;
use crate::rest::dto::{self, Welcome};
use crate::rest::page;
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(welcome))
        .routes(routes!(health))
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
