//! Responses: a status, the applied index in a header, and a JSON body.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_service::{At, ServiceError};

use super::api_error::ApiError;
use super::applied_index::index_header;
use crate::error::error_status;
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

/// Like [`respond`], with another status. A domain error has the same type of body, with its own status.
pub(super) fn respond_or_reject<T, B: RejectionMessage>(
    status: StatusCode,
    result: Result<At<T>, ServiceError>,
    convert: impl FnOnce(T) -> B,
) -> ApiResult<B> {
    match result {
        Err(error) if error_status(&error).is_domain_error => Ok(JsonResponse {
            status: error_status(&error).http,
            index: error.applied_index(),
            body: B::rejection(error.to_string()),
        }),
        result => respond(result, convert).map(|response| response.with_status(status)),
    }
}

impl<B: Serialize> IntoResponse for JsonResponse<B> {
    fn into_response(self) -> Response {
        let Self { status, index, body } = self;
        (status, index_header(index), Json(body)).into_response()
    }
}
