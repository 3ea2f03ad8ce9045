//! Health checks and metrics.

use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::json;
use zephyrfs_runtime::panics;

use super::error::ApiError;
use super::state::ApiState;
use crate::node::NodeError;

/// Returns 200 while at least one disk can be used.
pub(super) async fn health(State(state): State<ApiState>) -> Response {
    let disks: Vec<_> = state.node.disks().states().collect();
    let usable = disks.iter().filter(|(_, is_usable)| *is_usable).count();
    let (status, word) = match usable {
        0 => (StatusCode::SERVICE_UNAVAILABLE, "unhealthy"),
        count if count < disks.len() => (StatusCode::OK, "degraded"),
        _ => (StatusCode::OK, "healthy"),
    };
    let body = json!({"status": word, "disks": disks.len(), "usable_disks": usable});
    (status, Json(body)).into_response()
}

pub(super) async fn metrics(State(state): State<ApiState>) -> Result<Response, ApiError> {
    let render = move || state.node.metrics().render(state.node.disks());
    let text = panics::blocking(render).await.map_err(NodeError::from)?;
    let text = text.map_err(|error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, &error))?;
    Ok(([(header::CONTENT_TYPE, prometheus::TEXT_FORMAT)], text).into_response())
}
