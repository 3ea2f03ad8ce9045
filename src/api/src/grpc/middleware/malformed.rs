//! Corrects the status of messages that cannot be decoded.
//!
//! The transport returns INTERNAL for invalid protobuf, such as text that is not UTF-8, and OUT_OF_RANGE for a message
//! that is too long. To clients, INTERNAL means that the server is broken, and OUT_OF_RANGE is not the status for a
//! limit. Both statuses are created before any handler runs. Unlike the statuses of handlers, they have no source.

use std::error::Error as _;

use axum::http::Response;
use tonic::body::Body;
use tonic::{Code, Status};

/// Replaces the status of a response if the request could not be decoded.
pub(in crate::grpc) fn correct_decoding_errors(response: Response<Body>) -> Response<Body> {
    let Some(status) = response.extensions().get::<Status>() else {
        return response;
    };
    match decoding_error(status) {
        Some(status) => status.into_http(),
        None => response,
    }
}

/// Returns the corrected status if it is about a message that could not be decoded, or `None`.
pub(in crate::grpc) fn decoding_error(status: &Status) -> Option<Status> {
    if status.source().is_some() {
        return None;
    }
    let code = match status.code() {
        Code::Internal => Code::InvalidArgument,
        Code::OutOfRange => Code::ResourceExhausted,
        Code::Ok
        | Code::Cancelled
        | Code::Unknown
        | Code::InvalidArgument
        | Code::DeadlineExceeded
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::ResourceExhausted
        | Code::FailedPrecondition
        | Code::Aborted
        | Code::Unimplemented
        | Code::Unavailable
        | Code::DataLoss
        | Code::Unauthenticated => return None,
    };
    Some(Status::new(code, status.message()))
}
