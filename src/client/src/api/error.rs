//! Errors of the typed client.

use tonic::Code;
use zephyrfs_proto::coordinator::Refusal;

use super::Cause;
use crate::{ClientError, StatusCode, TransferError};

/// A [`ClientError`] with its machine-readable cause.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub struct ApiError {
    error: ClientError,
    cause: Option<Cause>,
}

impl ApiError {
    pub(crate) const fn new(error: ClientError, cause: Option<Cause>) -> Self {
        Self { error, cause }
    }

    /// Converts the final refusal of one file of a batch. The status tells a lack of permission from a lack of space, and is 400
    /// for everything else.
    pub fn of_refusal(refusal: Refusal) -> Self {
        let cause = Cause::of_refusal(&refusal);
        let status = match Code::from(refusal.code) {
            Code::PermissionDenied => StatusCode::FORBIDDEN,
            Code::ResourceExhausted => StatusCode::INSUFFICIENT_STORAGE,
            _ => StatusCode::BAD_REQUEST,
        };
        let error = ClientError::Rejected {
            status,
            reason: refusal.details,
            url: "the coordinator".to_owned(),
        };
        Self { error, cause }
    }

    /// Returns the cause, if it is one that this client knows.
    pub const fn cause(&self) -> Option<Cause> {
        self.cause
    }

    /// Returns the status with which the coordinator rejected the request.
    pub const fn status(&self) -> Option<StatusCode> {
        self.error.status()
    }

    /// Returns true if the credentials do not permit the request.
    pub fn is_forbidden(&self) -> bool {
        self.error.is_forbidden()
    }

    /// Returns true if the coordinator is too old to have the route.
    pub fn is_unknown_route(&self) -> bool {
        self.cause == Some(Cause::UnknownRoute)
    }

    /// Returns the error without its cause.
    pub const fn client_error(&self) -> &ClientError {
        &self.error
    }

    /// Returns the same error for another file of one request. Errors of this host keep only their text, and an unknown outcome
    /// loses its idempotency key.
    #[must_use]
    pub fn duplicate(&self) -> Self {
        Self {
            error: self.error.duplicate(),
            cause: self.cause,
        }
    }
}

impl From<ClientError> for ApiError {
    fn from(error: ClientError) -> Self {
        let cause = Cause::of_client_error(&error);
        Self { error, cause }
    }
}

impl From<ApiError> for ClientError {
    fn from(error: ApiError) -> Self {
        error.error
    }
}

impl From<ApiError> for TransferError {
    fn from(error: ApiError) -> Self {
        Self::Client(error.error)
    }
}
