//! Error responses: a status and the JSON body `{"error", "details"}`.

use axum::Json;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_service::{InvalidField, ServiceError};

use super::dto::ErrorBody;
use super::response::index_header;
use crate::error::error_status;

/// Maximum length of the details in characters. They can quote long values from the request.
const MAX_DETAILS: usize = 1_000;

/// Recommended delay before a retry. A leader election or a queue of writes takes about this long.
const RETRY_AFTER_SECONDS: HeaderValue = HeaderValue::from_static("1");

/// An error response.
#[derive(Debug)]
pub(super) struct ApiError {
    status: StatusCode,
    error: &'static str,
    details: String,
    index: Option<AppliedIndex>,
}

impl ApiError {
    /// Creates an error that was found before the service was called.
    pub(super) fn new(status: StatusCode, error: &'static str, details: impl Into<String>) -> Self {
        let mut details: String = details.into();
        if let Some((end, _)) = details.char_indices().nth(MAX_DETAILS) {
            details.truncate(end);
            details.push('…');
        }
        Self {
            status,
            error,
            details,
            index: None,
        }
    }

    /// Creates the error for an invalid value.
    pub(super) fn invalid(details: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "invalid request", details)
    }

    /// Returns the status and the body.
    pub(super) fn into_parts(self) -> (StatusCode, ErrorBody) {
        let Self {
            status,
            error,
            details,
            index: _,
        } = self;
        (
            status,
            ErrorBody {
                error: error.to_owned(),
                details,
            },
        )
    }

    /// Converts an error of the service whose field has a different name in this API.
    pub(super) fn with_renamed_field(error: ServiceError, from: &str, to: &str) -> Self {
        let rename = |field: InvalidField| match field.field.strip_prefix(from) {
            Some(rest) => InvalidField::new(format!("{to}{rest}"), field.problem),
            None => field,
        };
        Self::from(match error {
            ServiceError::Invalid(field) => ServiceError::Invalid(rename(field)),
            ServiceError::TooLarge(field) => ServiceError::TooLarge(rename(field)),
            other => other,
        })
    }
}

impl From<InvalidField> for ApiError {
    fn from(field: InvalidField) -> Self {
        Self::from(ServiceError::Invalid(field))
    }
}

impl From<ServiceError> for ApiError {
    fn from(error: ServiceError) -> Self {
        let error_status = error_status(&error);
        Self {
            index: error.applied_index(),
            ..Self::new(error_status.http, error_status.text, error.to_string())
        }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let Self {
            status,
            error,
            details,
            index,
        } = self;
        let body = Json(ErrorBody {
            error: error.to_owned(),
            details,
        });
        let mut response = (status, index_header(index), body).into_response();
        let headers = response.headers_mut();
        if status == StatusCode::SERVICE_UNAVAILABLE {
            headers.insert(header::RETRY_AFTER, RETRY_AFTER_SECONDS);
        }
        if status == StatusCode::UNAUTHORIZED {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        if status == StatusCode::REQUEST_TIMEOUT {
            // The rest of the body may still arrive. It must not be read as the next request.
            headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }
}
