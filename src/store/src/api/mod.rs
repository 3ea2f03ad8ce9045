//! HTTP API: chunks, health and metrics.

mod access;
mod batch;
mod chunks;
mod completion;
mod error;
mod forwarding;
mod outsiders;
mod shards;
mod state;
mod trees;

use std::sync::Arc;

use axum::extract::{Path, Request, State};
use axum::http::{Extensions, Method, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use serde_json::json;
use zephyrfs_tls::{ChunkOperation, ClientInfo};

use crate::chunk_id::ChunkId;
use crate::node::Node;
use crate::readiness::{INSTANCE_HEADER, Readiness};
use error::ApiError;
use state::ApiState;

pub(crate) use access::Gate;
pub(crate) use completion::complete_changes;
pub(crate) use outsiders::refuse_outsiders;

/// Returns all routes.
pub(crate) fn router(node: Arc<Node>, gate: Gate, readiness: Arc<Readiness>) -> Router {
    let chunk = get(chunks::get)
        .head(chunks::head)
        .put(chunks::put)
        .post(chunks::confirm)
        .options(forwarding::probe)
        .delete(chunks::delete);
    let state = ApiState::new(node, gate);
    let alive = ([(INSTANCE_HEADER, readiness.instance())], "ok\n");
    Router::new()
        .route("/chunks/{id}", chunk)
        .route_layer(from_fn_with_state(state.clone(), authorize))
        // It authorizes each of its items.
        .route("/chunks/batch", post(batch::post))
        .route("/metrics", get(metrics))
        .route("/health", get(health))
        .route("/live", get(alive))
        .route("/ready", get(move |state| ready(state, readiness)))
        .with_state(state)
}

/// Rejects requests without the permission that their method needs, and those for another node.
async fn authorize(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let operation = match *request.method() {
        Method::HEAD => None,
        Method::GET => Some(ChunkOperation::Read),
        Method::PUT | Method::POST | Method::OPTIONS => Some(ChunkOperation::Write),
        _ => Some(ChunkOperation::Delete),
    };
    let (parts, body) = request.into_parts();
    state.check_named_node(&parts.uri)?;
    let client = parts.extensions.get::<ClientInfo>();
    // Only valid ids are worth a question to the coordinator.
    id.parse::<ChunkId>()?;
    state.gate.check(client, &parts.headers, operation, &id).await?;
    Ok(next.run(Request::from_parts(parts, body)).await)
}

/// Returns 200 while at least one disk can be used.
async fn health(State(state): State<ApiState>) -> Response {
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

/// Like [`health`], once others can use the node.
async fn ready(state: State<ApiState>, readiness: Arc<Readiness>) -> Response {
    match readiness.problem() {
        Some(reason) => {
            let body = json!({"status": "starting", "reason": reason});
            (StatusCode::SERVICE_UNAVAILABLE, Json(body)).into_response()
        }
        None => health(state).await,
    }
}

async fn metrics(State(state): State<ApiState>, extensions: Extensions) -> Result<Response, ApiError> {
    state.gate.check_metrics(extensions.get())?;
    let metrics = state.node.metrics().clone();
    let text = state.node.on_disks(move |disks| metrics.render(disks)).await?;
    let text = text.map_err(|error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, &error))?;
    Ok(([(header::CONTENT_TYPE, prometheus::TEXT_FORMAT)], text).into_response())
}
