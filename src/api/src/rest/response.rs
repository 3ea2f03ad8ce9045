//! Responses: a status, the applied index in a header, and a JSON body.

use axum::Json;
use axum::extract::{Request, State};
use axum::http::{HeaderName, StatusCode};
use axum::middleware::Next;
use axum::response::{AppendHeaders, IntoResponse, Response};
use serde::Serialize;
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_proto::following::UNCONFIRMED_HEADER;
use zephyrfs_service::{At, ServiceError};

use super::api_error::ApiError;
use super::state::RestState;
use crate::error::error_status;
use crate::leader::add_leader;
use crate::response_message::RejectionMessage;

/// A JSON response with its applied index.
#[derive(Debug)]
pub(super) struct JsonResponse<B> {
    status: StatusCode,
    index: Option<AppliedIndex>,
    body: B,
}

impl<B> JsonResponse<B> {
    /// Creates a response with status 200.
    pub(super) const fn ok(index: Option<AppliedIndex>, body: B) -> Self {
        Self {
            status: StatusCode::OK,
            index,
            body,
        }
    }

    /// Changes the status.
    pub(super) fn with_status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }

    /// Replaces the status 200 by the one with which a route succeeds. A rejection keeps its status.
    pub(super) fn with_success(self, success: StatusCode) -> Self {
        if self.status == StatusCode::OK {
            self.with_status(success)
        } else {
            self
        }
    }

    /// Returns the status and the body.
    pub(super) fn into_parts(self) -> (StatusCode, B) {
        (self.status, self.body)
    }
}

/// Result of a handler.
pub(super) type ApiResult<B> = Result<JsonResponse<B>, ApiError>;

/// Returns the converted value with status 200, or the error.
pub(super) fn respond<T, B>(
    result: Result<At<T>, impl Into<ApiError>>,
    convert: impl FnOnce(T) -> B,
) -> ApiResult<B> {
    match result {
        Ok(At { index, value }) => Ok(JsonResponse::ok(Some(index), convert(value))),
        Err(error) => Err(error.into()),
    }
}

/// Like [`respond`], but a domain error has the same type of body, with its own status.
pub(super) fn respond_or_reject<T, B: RejectionMessage>(
    result: Result<At<T>, ServiceError>,
    convert: impl FnOnce(T) -> B,
) -> ApiResult<B> {
    match result {
        Err(error) if error_status(&error).is_domain_error => Ok(JsonResponse {
            status: error_status(&error).http,
            index: error.applied_index(),
            body: B::rejection(error.to_string()),
        }),
        result => respond(result, convert),
    }
}

impl<B: Serialize> IntoResponse for JsonResponse<B> {
    fn into_response(self) -> Response {
        let Self { status, index, body } = self;
        (status, index_header(index), Json(body)).into_response()
    }
}

/// Header with the address of the leader's gRPC API.
pub(super) const LEADER: HeaderName = HeaderName::from_static("x-leader");

/// Middleware that adds the leader's address to every response. The address is looked up after the request, which may
/// have waited for a new leader. The response to a write also says if a change exists only on this server.
pub(super) async fn add_state_headers(
    State(state): State<RestState>,
    request: Request,
    next: Next,
) -> Response {
    let is_write = !request.method().is_safe();
    let mut response = next.run(request).await;
    if is_write && response.status().is_success() && state.service.node_backups.has_unconfirmed_change() {
        response.headers_mut().insert(UNCONFIRMED_HEADER, 1.into());
    }
    add_leader(response, LEADER, &state.service)
}

/// Header with the index at which a write took effect or a read was answered.
pub(super) const APPLIED_INDEX: HeaderName = HeaderName::from_static("x-applied-index");

/// Returns the header for an index, if it is known.
pub(super) fn index_header(index: Option<AppliedIndex>) -> AppendHeaders<Option<(HeaderName, String)>> {
    AppendHeaders(index.map(|index| (APPLIED_INDEX, index.to_string())))
}
