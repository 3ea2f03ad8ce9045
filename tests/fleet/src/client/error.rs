//! Errors of calls, and their classification as retryable or permanent.

use std::error::Error as _;

use tonic::{Code, Status, TimeoutExpired};
use zephyrfs_api_client::failover::Setback;

use crate::client::endpoint::EndpointUri;
use crate::measure::errors::ErrorKind;
use crate::operation::Operation;

/// Error of a single call.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The response has `success = false`. A retry would be refused again.
    #[error("{operation} was refused: {message}")]
    Refused {
        /// Operation that failed.
        operation: Operation,
        /// Message of the response.
        message: String,
    },
    /// The call ended with a status other than OK, from the coordinator or the connection.
    #[error("{operation} at {endpoint} failed with {}: {message}", kind.name())]
    Failed {
        /// Operation that failed.
        operation: Operation,
        /// Endpoint of the call.
        endpoint: String,
        /// gRPC code, or `CONNECTION`.
        kind: ErrorKind,
        /// Message of the status.
        message: String,
        /// A retry may succeed and does no harm.
        retryable: bool,
    },
    /// The response violates the API contract.
    #[error("{operation} returned an invalid response: {message}")]
    BadReply {
        /// Operation that failed.
        operation: Operation,
        /// Description of the violation.
        message: String,
    },
}

/// Error of a write after all its retries.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// The write failed permanently.
    #[error(transparent)]
    Permanent(CallError),
    /// The retry timeout passed. The outcome may be unknown.
    #[error("retries timed out: {0}")]
    TimedOut(CallError),
    /// The run ended before a response. The outcome may be unknown.
    #[error("the run ended during retries: {0}")]
    Stopped(CallError),
}

impl CallError {
    pub(super) fn refused(operation: Operation, message: &str) -> Self {
        CallError::Refused {
            operation,
            message: message.to_owned(),
        }
    }

    pub(super) fn failed(operation: Operation, endpoint: &EndpointUri, status: &Status) -> Self {
        let kind = kind(status);
        // A retry after an unknown outcome is safe too, because writes carry an idempotency key or have the same effect when repeated.
        let retryable = Setback::of_status(status).is_some();
        let message = describe(status);
        CallError::Failed {
            operation,
            endpoint: endpoint.to_string(),
            kind,
            message,
            retryable,
        }
    }

    /// Returns true if a retry may succeed and does no harm.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self {
            CallError::Failed { retryable, .. } => *retryable,
            CallError::Refused { .. } | CallError::BadReply { .. } => false,
        }
    }

    /// Returns the operation that failed.
    #[must_use]
    pub fn operation(&self) -> Operation {
        match self {
            CallError::Refused { operation, .. }
            | CallError::Failed { operation, .. }
            | CallError::BadReply { operation, .. } => *operation,
        }
    }

    /// Returns the kind under which the error is counted.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        match self {
            CallError::Refused { .. } => ErrorKind::REFUSED,
            CallError::Failed { kind, .. } => *kind,
            CallError::BadReply { .. } => ErrorKind::BAD_REPLY,
        }
    }
}

/// Returns the kind of a failed call. A status with a source was created by this client from a connection error; a
/// status sent by the coordinator has none.
fn kind(status: &Status) -> ErrorKind {
    let mut source = status.source();
    if source.is_none() {
        return ErrorKind::of_code(status.code());
    }
    while let Some(error) = source {
        if error.is::<TimeoutExpired>() {
            return ErrorKind::of_code(Code::DeadlineExceeded);
        }
        source = error.source();
    }
    match status.code() {
        Code::Unavailable => ErrorKind::of_code(Code::Unavailable),
        _ => ErrorKind::CONNECTION,
    }
}

/// Returns the message with the innermost cause: "tcp connect error" alone does not say that the connection was
/// refused.
fn describe(status: &Status) -> String {
    let mut innermost = None;
    let mut source = status.source();
    while let Some(error) = source {
        innermost = Some(error.to_string());
        source = error.source();
    }
    match innermost {
        Some(cause) if !status.message().contains(&cause) => format!("{}: {cause}", status.message()),
        Some(_) | None => status.message().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use tonic::{Code, Status};

    use super::CallError;
    use crate::operation::Operation;

    fn failed(status: &Status) -> CallError {
        CallError::failed(Operation::RegisterFile, &"http://c:8080".parse().unwrap(), status)
    }

    #[test]
    fn only_temporary_errors_are_retryable() {
        for code in [Code::Unavailable, Code::DeadlineExceeded, Code::Unknown] {
            assert!(failed(&Status::new(code, "later")).is_retryable(), "{code:?}");
        }
        for code in [Code::InvalidArgument, Code::ResourceExhausted, Code::Internal] {
            assert!(!failed(&Status::new(code, "no")).is_retryable(), "{code:?}");
        }
        assert!(!CallError::refused(Operation::RegisterFile, "full").is_retryable());
    }

    #[test]
    fn broken_connection_is_retryable_and_reported_as_connection_error() {
        let broken = std::io::Error::from(std::io::ErrorKind::ConnectionReset);
        let error = failed(&Status::from_error(Box::new(broken)));
        assert!(error.is_retryable());
        assert_eq!(error.kind().name(), "CONNECTION");
        assert!(
            error.to_string().contains("RegisterFile at http://c:8080"),
            "{error}"
        );
    }

    #[test]
    fn client_side_timeout_is_reported_as_deadline_exceeded() {
        let error = failed(&Status::from_error(Box::new(tonic::TimeoutExpired(()))));
        assert_eq!(error.kind().name(), "DEADLINE_EXCEEDED");
        assert!(error.is_retryable());
    }
}
