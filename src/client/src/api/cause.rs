//! Machine-readable causes of failures.

use tonic::{Code, Status};
use zephyrfs_proto::coordinator::Refusal;
use zephyrfs_proto::rest::ErrorBody;

use crate::{ClientError, StatusCode};

/// The reason for a failure, in the cases where its status does not tell a caller enough.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// A write was sent but not confirmed. It may have taken effect.
    UnknownOutcome,
    /// The replica has too much work. Nothing was changed.
    Overloaded,
    /// The coordinator is too old to have the route or the RPC.
    UnknownRoute,
    /// The upload was aborted or has expired, or an equal one was committed.
    UploadNotFound,
    /// A chunk has too few confirmed copies.
    TooFewCopies,
    /// The caller has not proved that it had the content of a chunk.
    ReceiptMissing,
    /// No storage node is in service for a chunk. That can end without an operator.
    NoActiveNodes,
    /// Storage nodes are in service, but too full for a chunk.
    NodesFull,
    /// Every node that could take a chunk is still deleting an old copy of it.
    ChunkBeingDeleted,
    /// The replica no longer has the changes that a watch needs next.
    WatchTooOld,
    /// A gRPC request exceeds `grpc.max_message_size`.
    MessageTooLarge,
    /// The server refused the client's certificate, because it was revoked.
    CertificateRevoked,
    /// The server speaks only HTTP/2, as the gRPC port does.
    GrpcPort,
    /// The server refused the client's certificate, because it has expired or is not valid yet.
    CertificateExpired,
}

/// The place in which a failure was described.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Origin {
    /// A REST response with this status.
    Rest(StatusCode),
    /// The result for one file of a batch.
    Batch,
    /// A gRPC status with this code.
    Grpc(Code),
    /// An error of the TLS or the HTTP library.
    Connection,
}

impl Cause {
    /// Returns the cause for which one file of a batch was refused.
    pub fn of_refusal(refusal: &Refusal) -> Option<Self> {
        Self::named(&refusal.cause)
            .or_else(|| Self::named(&refusal.error))
            .or_else(|| Self::from_wording(Origin::Batch, &refusal.details))
    }

    /// Returns the cause for which the coordinator ended a watch.
    pub fn of_error_event(event: &ErrorBody) -> Option<Self> {
        Self::named(&event.error)
    }

    /// Returns the cause as far as a `ClientError` shows it. That type keeps only the status and the text of a refusal, so
    /// prefer [`ApiError::cause`](super::ApiError::cause).
    pub fn of_client_error(error: &ClientError) -> Option<Self> {
        match error {
            ClientError::Rejected { status, reason, .. } => Self::from_wording(Origin::Rest(*status), reason),
            ClientError::UnknownOutcome { .. } => Some(Self::UnknownOutcome),
            _ => None,
        }
    }

    /// Returns the cause of a REST response. `name` is its field `error`, which the responses of operations lack.
    pub(crate) fn of_response(status: StatusCode, name: Option<&str>, text: &str) -> Option<Self> {
        name.and_then(Self::named)
            .or_else(|| Self::from_wording(Origin::Rest(status), text))
    }

    pub(crate) fn of_grpc_status(status: &Status) -> Option<Self> {
        match status.code() {
            Code::Unimplemented => Some(Self::UnknownRoute),
            code => Self::from_wording(Origin::Grpc(code), status.message()),
        }
    }

    /// Returns the cause of a [`TransportError`](crate::TransportError) with this reason.
    pub(crate) fn of_connection(reason: &str) -> Option<Self> {
        Self::from_wording(Origin::Connection, reason)
    }

    /// Reads one of the fixed names of the API.
    fn named(name: &str) -> Option<Self> {
        match name {
            "unknown outcome" => Some(Self::UnknownOutcome),
            "overloaded" => Some(Self::Overloaded),
            "not found" => Some(Self::UnknownRoute),
            "upload not found" => Some(Self::UploadNotFound),
            "too few copies" => Some(Self::TooFewCopies),
            "receipt missing" => Some(Self::ReceiptMissing),
            "no active nodes" => Some(Self::NoActiveNodes),
            "nodes full" => Some(Self::NodesFull),
            "chunk being deleted" => Some(Self::ChunkBeingDeleted),
            "too old" => Some(Self::WatchTooOld),
            _ => None,
        }
    }

    /// Recognizes the sentences of older coordinators and of libraries, which have no name for a cause. No other function
    /// decides by the text of an error.
    fn from_wording(origin: Origin, text: &str) -> Option<Self> {
        let lacks_room = matches!(
            origin,
            Origin::Batch | Origin::Rest(StatusCode::INSUFFICIENT_STORAGE)
        );
        if lacks_room && text.starts_with("no active node") {
            let are_full = text.contains("too full");
            return Some(if are_full {
                Self::NodesFull
            } else {
                Self::NoActiveNodes
            });
        }
        if lacks_room && text.ends_with("retry when they are gone") {
            return Some(Self::ChunkBeingDeleted);
        }
        match origin {
            Origin::Rest(StatusCode::NOT_FOUND) if text.contains("there is no resource at") => {
                Some(Self::UnknownRoute)
            }
            // An older coordinator takes an unknown RPC for one of operators.
            Origin::Grpc(_) if text.contains("must not call Unknown") => Some(Self::UnknownRoute),
            Origin::Grpc(Code::ResourceExhausted) if text.contains("message length too large") => {
                Some(Self::MessageTooLarge)
            }
            Origin::Connection if text.contains("alert: CertificateRevoked") => {
                Some(Self::CertificateRevoked)
            }
            Origin::Connection if text.contains("alert: CertificateExpired") => {
                Some(Self::CertificateExpired)
            }
            Origin::Connection if text.contains("invalid HTTP version") => Some(Self::GrpcPort),
            _ => None,
        }
    }
}
