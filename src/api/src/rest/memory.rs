//! Counts the memory of a request until it is answered, and that of its response until it is sent.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use http_body::Body as _;
use zephyrfs_operations::Operation;
use zephyrfs_service::{Scope, ServiceError};

use super::api_error::ApiError;
use crate::memory::{BodyMemory, Exhausted, SMALL_BODY};

impl From<Exhausted> for ApiError {
    fn from(exhausted: Exhausted) -> Self {
        Self::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "overloaded",
            exhausted.to_string(),
        )
    }
}

/// Middleware. A connection has one request at a time, so the limit on connections bounds small bodies.
pub(super) async fn count_memory(
    State(memory): State<BodyMemory>,
    mut request: Request,
    next: Next,
) -> Response {
    let operation = request.extensions().get::<Operation>();
    let is_read = request.method().is_safe() || operation.is_some_and(|operation| operation.is_read());
    let memory = memory.of(request.extensions().get().map_or(0, Scope::party));
    let reservation = Arc::new(memory.reservation());
    request.extensions_mut().insert(Arc::clone(&reservation));
    let response = next.run(request).await;
    drop(reservation);
    // Streams have no size, and limits of their own.
    if response
        .body()
        .size_hint()
        .exact()
        .is_none_or(|size| size <= SMALL_BODY as u64)
    {
        return response;
    }
    let (head, body) = response.into_parts();
    let Ok(bytes) = axum::body::to_bytes(body, usize::MAX).await else {
        return ApiError::from(ServiceError::Internal).into_response();
    };
    match memory.hold(bytes, is_read) {
        Ok(bytes) => Response::from_parts(head, Body::from(bytes)),
        Err(exhausted) => ApiError::from(exhausted).into_response(),
    }
}
