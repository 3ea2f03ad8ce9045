//! Responses that contain only the result of a request.

use serde::Serialize;
use utoipa::ToSchema;

use super::error::ErrorBody;
use crate::response_message::RejectionMessage;

/// Result of a request.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct Success {
    /// The request succeeded.
    success: bool,
    /// Description of the result or of the error.
    message: String,
}

impl Success {
    pub(in crate::rest) fn new(message: impl Into<String>) -> Self {
        Self {
            success: true,
            message: message.into(),
        }
    }
}

impl RejectionMessage for Success {
    fn rejection(message: String) -> Self {
        let success = false;
        Self { success, message }
    }
}

/// The result of a request that was rejected, or an error.
#[derive(Debug, Serialize, ToSchema)]
#[serde(untagged)]
#[allow(dead_code, reason = "describes what either of two bodies looks like")]
pub(in crate::rest) enum SuccessOrError {
    /// The operation is unknown.
    Outcome(Success),
    /// The request is malformed.
    Failure(ErrorBody),
}
