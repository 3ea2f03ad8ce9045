//! Maps errors to gRPC codes and HTTP statuses. Both APIs use this table, so they never disagree.

use axum::http::StatusCode;
use tonic::Code;
use zephyrfs_core::Rejection;
use zephyrfs_service::{NameRefusal, ServiceError};

/// Status of an error in both APIs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ErrorStatus {
    /// gRPC code. For a domain error, a normal response is sent instead if its message has a `success` field.
    pub grpc: Code,
    /// HTTP status.
    pub http: StatusCode,
    /// Fixed short text for `error` in a JSON body. The message of the error has the details.
    pub text: &'static str,
    /// Domain error, such as an unknown file, rather than a failure of the request. Existing clients look for it in
    /// `success = false` and `message` of a normal response.
    pub is_domain_error: bool,
    /// Nothing was changed, and a retry of the unchanged request can succeed.
    pub is_retryable: bool,
}

/// Neither a domain error nor retryable.
const fn failure(grpc: Code, http: StatusCode, text: &'static str) -> ErrorStatus {
    ErrorStatus {
        grpc,
        http,
        text,
        is_domain_error: false,
        is_retryable: false,
    }
}

const fn domain_error(grpc: Code, http: StatusCode, text: &'static str) -> ErrorStatus {
    ErrorStatus {
        is_domain_error: true,
        ..failure(grpc, http, text)
    }
}

const fn retryable(grpc: Code, http: StatusCode, text: &'static str) -> ErrorStatus {
    ErrorStatus {
        is_retryable: true,
        ..failure(grpc, http, text)
    }
}

/// Returns the status of an error.
pub const fn error_status(error: &ServiceError) -> ErrorStatus {
    match error {
        ServiceError::Invalid(_) | ServiceError::Name(NameRefusal::Special) => {
            failure(Code::InvalidArgument, StatusCode::BAD_REQUEST, "invalid request")
        }
        ServiceError::TooLarge(_) => failure(
            Code::ResourceExhausted,
            StatusCode::PAYLOAD_TOO_LARGE,
            "request too large",
        ),
        ServiceError::Conflict { .. } => failure(Code::InvalidArgument, StatusCode::CONFLICT, "conflict"),
        ServiceError::UnknownOperation { .. } => domain_error(
            Code::InvalidArgument,
            StatusCode::BAD_REQUEST,
            "unknown operation",
        ),
        ServiceError::Rejected { rejection, .. } | ServiceError::NoRoom { rejection, .. } => {
            rejected(rejection)
        }
        ServiceError::NodesFull { .. } => NO_ROOM,
        ServiceError::TooManyOpenParts { .. } => failure(
            Code::ResourceExhausted,
            StatusCode::INSUFFICIENT_STORAGE,
            "quota exceeded",
        ),
        ServiceError::Unavailable { .. } => {
            retryable(Code::Unavailable, StatusCode::SERVICE_UNAVAILABLE, "unavailable")
        }
        ServiceError::Overloaded { .. } => {
            retryable(Code::Unavailable, StatusCode::SERVICE_UNAVAILABLE, "overloaded")
        }
        ServiceError::TooManyWatchers { .. } => retryable(
            Code::ResourceExhausted,
            StatusCode::SERVICE_UNAVAILABLE,
            "too many watchers",
        ),
        ServiceError::HistoryGone { .. }
        | ServiceError::HistoryLost { .. }
        | ServiceError::VersionPurged { .. } => failure(Code::OutOfRange, StatusCode::GONE, "history gone"),
        ServiceError::TooOld { .. } => failure(Code::OutOfRange, StatusCode::GONE, "too old"),
        ServiceError::WatchInterrupted { .. } => retryable(
            Code::Unavailable,
            StatusCode::SERVICE_UNAVAILABLE,
            "watch interrupted",
        ),
        ServiceError::UnknownOutcome { .. } => failure(
            Code::DeadlineExceeded,
            StatusCode::GATEWAY_TIMEOUT,
            "unknown outcome",
        ),
        ServiceError::DeadlineExceeded { .. } => retryable(
            Code::DeadlineExceeded,
            StatusCode::GATEWAY_TIMEOUT,
            "deadline exceeded",
        ),
        // Clients take a plain "not found" for a route that this release lacks.
        ServiceError::NoSuchItem { .. } => failure(Code::NotFound, StatusCode::NOT_FOUND, "item not found"),
        ServiceError::NoSuchMember { .. } => {
            domain_error(Code::NotFound, StatusCode::NOT_FOUND, "member not found")
        }
        ServiceError::FolderEncrypted { .. } => domain_error(
            Code::FailedPrecondition,
            StatusCode::CONFLICT,
            "encryption required",
        ),
        ServiceError::Name(NameRefusal::BelowFile { .. } | NameRefusal::IsFolder { .. }) => {
            failure(Code::FailedPrecondition, StatusCode::CONFLICT, "name taken")
        }
        ServiceError::Name(NameRefusal::LookAlike { .. }) => {
            failure(Code::FailedPrecondition, StatusCode::CONFLICT, "look-alike")
        }
        ServiceError::FileEncrypted { .. } => {
            failure(Code::FailedPrecondition, StatusCode::CONFLICT, "file encrypted")
        }
        ServiceError::OtherKey { .. } => failure(Code::FailedPrecondition, StatusCode::CONFLICT, "other key"),
        ServiceError::PlainRefused { .. } => {
            failure(Code::FailedPrecondition, StatusCode::CONFLICT, "plain refused")
        }
        ServiceError::NoFolder { .. } => failure(Code::FailedPrecondition, StatusCode::CONFLICT, "no folder"),
        ServiceError::FolderInUse { .. } => {
            failure(Code::FailedPrecondition, StatusCode::CONFLICT, "folder in use")
        }
        ServiceError::ClusterRefused { .. } => {
            domain_error(Code::FailedPrecondition, StatusCode::CONFLICT, "refused")
        }
        ServiceError::Unsupported { .. } => domain_error(
            Code::FailedPrecondition,
            StatusCode::CONFLICT,
            "cluster version too old",
        ),
        ServiceError::DrainRefused { .. } => {
            domain_error(Code::FailedPrecondition, StatusCode::CONFLICT, "drain refused")
        }
        ServiceError::NoSuchTask { .. } => {
            domain_error(Code::NotFound, StatusCode::NOT_FOUND, "task not found")
        }
        ServiceError::NoReceipt { .. } => {
            failure(Code::PermissionDenied, StatusCode::FORBIDDEN, "receipt missing")
        }
        ServiceError::ForeignNode { .. } | ServiceError::Forbidden { .. } => {
            failure(Code::PermissionDenied, StatusCode::FORBIDDEN, "forbidden")
        }
        ServiceError::Internal => failure(
            Code::Internal,
            StatusCode::INTERNAL_SERVER_ERROR,
            "internal error",
        ),
    }
}

/// Returns a fixed short text that tells apart errors with the same [`ErrorStatus::text`], where clients react differently.
pub const fn error_cause(error: &ServiceError) -> Option<&'static str> {
    match error {
        ServiceError::NodesFull { .. }
        | ServiceError::NoRoom {
            has_full_nodes: true, ..
        } => Some("nodes full"),
        ServiceError::NoRoom { .. }
        | ServiceError::Rejected {
            rejection: Rejection::NoRoom { .. },
            ..
        } => Some("no active nodes"),
        _ => None,
    }
}

const NO_ROOM: ErrorStatus = domain_error(
    Code::ResourceExhausted,
    StatusCode::INSUFFICIENT_STORAGE,
    "no node has room",
);

const fn rejected(rejection: &Rejection) -> ErrorStatus {
    match rejection {
        Rejection::NodeNotFound { .. } => {
            domain_error(Code::NotFound, StatusCode::NOT_FOUND, "node not found")
        }
        Rejection::NodeRemoved { .. } => {
            domain_error(Code::NotFound, StatusCode::NOT_FOUND, "node unregistered")
        }
        Rejection::InventoryNeeded { .. } => {
            domain_error(Code::NotFound, StatusCode::NOT_FOUND, "node must register again")
        }
        Rejection::NodeInUse { .. } => domain_error(Code::Aborted, StatusCode::CONFLICT, "node id in use"),
        Rejection::OutdatedReport { .. } => {
            domain_error(Code::Aborted, StatusCode::CONFLICT, "outdated report")
        }
        Rejection::FileNotFound { .. } => {
            domain_error(Code::NotFound, StatusCode::NOT_FOUND, "file not found")
        }
        Rejection::ChunkNotFound { .. } => {
            domain_error(Code::NotFound, StatusCode::NOT_FOUND, "chunk not found")
        }
        Rejection::ChunkConflict { .. } => failure(Code::InvalidArgument, StatusCode::CONFLICT, "conflict"),
        Rejection::CannotCompose { .. } | Rejection::DuplicateChunk { .. } => {
            failure(Code::InvalidArgument, StatusCode::BAD_REQUEST, "invalid request")
        }
        Rejection::LockInPast { .. } => {
            failure(Code::InvalidArgument, StatusCode::BAD_REQUEST, "invalid request")
        }
        Rejection::Locked { .. } => failure(Code::PermissionDenied, StatusCode::FORBIDDEN, "locked"),
        Rejection::NotLockable { .. } => {
            failure(Code::FailedPrecondition, StatusCode::CONFLICT, "not lockable")
        }
        Rejection::VersionsChanged { .. } => {
            retryable(Code::Unavailable, StatusCode::SERVICE_UNAVAILABLE, "unavailable")
        }
        Rejection::NoRoom { .. } => NO_ROOM,
        Rejection::PlacementStale { .. } => retryable(
            Code::Unavailable,
            StatusCode::SERVICE_UNAVAILABLE,
            "nodes changed",
        ),
        Rejection::TooManyReplicas { .. } => domain_error(
            Code::FailedPrecondition,
            StatusCode::CONFLICT,
            "too many replicas",
        ),
        Rejection::IdempotencyKeyReused { .. } => failure(
            Code::InvalidArgument,
            StatusCode::UNPROCESSABLE_ENTITY,
            "idempotency key reused",
        ),
        Rejection::ReleaseFinished => failure(Code::Aborted, StatusCode::CONFLICT, "already finished"),
        Rejection::ChunkBeingDeleted { .. } => domain_error(
            Code::ResourceExhausted,
            StatusCode::INSUFFICIENT_STORAGE,
            "chunk being deleted",
        ),
        Rejection::CopyBeingDeleted { .. } => domain_error(
            Code::FailedPrecondition,
            StatusCode::CONFLICT,
            "copy being deleted",
        ),
        Rejection::NotDraining { .. } => {
            domain_error(Code::FailedPrecondition, StatusCode::CONFLICT, "not draining")
        }
        Rejection::NodeDrained { .. } => {
            domain_error(Code::FailedPrecondition, StatusCode::CONFLICT, "node drained")
        }
        Rejection::TokenNotFound { .. } => {
            domain_error(Code::NotFound, StatusCode::NOT_FOUND, "token not found")
        }
        Rejection::TokenNotForNode { .. }
        | Rejection::ForeignFile { .. }
        | Rejection::NeedsOperator { .. } => {
            failure(Code::PermissionDenied, StatusCode::FORBIDDEN, "forbidden")
        }
        Rejection::UploadNotFound { .. } => {
            domain_error(Code::NotFound, StatusCode::NOT_FOUND, "upload not found")
        }
        Rejection::VersionNotFound { .. } => {
            domain_error(Code::NotFound, StatusCode::NOT_FOUND, "version not found")
        }
        Rejection::PolicyNotFound { .. } => {
            domain_error(Code::NotFound, StatusCode::NOT_FOUND, "policy not found")
        }
        Rejection::TooFewCopies { .. } => {
            domain_error(Code::FailedPrecondition, StatusCode::CONFLICT, "too few copies")
        }
        Rejection::NotEncrypted { .. } => domain_error(
            Code::FailedPrecondition,
            StatusCode::CONFLICT,
            "encryption required",
        ),
        Rejection::CannotJoin { .. } => {
            failure(Code::FailedPrecondition, StatusCode::CONFLICT, "cannot join")
        }
        Rejection::WrongSize { .. } => {
            domain_error(Code::FailedPrecondition, StatusCode::CONFLICT, "wrong size")
        }
        Rejection::TooManyPolicies => domain_error(
            Code::FailedPrecondition,
            StatusCode::CONFLICT,
            "too many policies",
        ),
        Rejection::QuotaExceeded { .. } => domain_error(
            Code::ResourceExhausted,
            StatusCode::INSUFFICIENT_STORAGE,
            "quota exceeded",
        ),
        Rejection::Protected { .. } => failure(Code::FailedPrecondition, StatusCode::CONFLICT, "protected"),
        Rejection::HistoryFull { .. } => domain_error(
            Code::ResourceExhausted,
            StatusCode::INSUFFICIENT_STORAGE,
            "history full",
        ),
        Rejection::UserNotFound { .. } => failure(Code::NotFound, StatusCode::NOT_FOUND, "user not found"),
        Rejection::KeysUnchanged { .. } | Rejection::UserUnchanged { .. } => {
            failure(Code::FailedPrecondition, StatusCode::CONFLICT, "refused")
        }
        Rejection::OtherFolderKey { .. } => {
            failure(Code::FailedPrecondition, StatusCode::CONFLICT, "other folder key")
        }
        Rejection::StaleKey { .. } => failure(Code::FailedPrecondition, StatusCode::CONFLICT, "stale key"),
        Rejection::LinkFull => failure(Code::FailedPrecondition, StatusCode::CONFLICT, "link full"),
        Rejection::QuotaPending { .. } => retryable(
            Code::Unavailable,
            StatusCode::SERVICE_UNAVAILABLE,
            "quota pending",
        ),
        Rejection::FileChanged { .. } => {
            failure(Code::Aborted, StatusCode::PRECONDITION_FAILED, "file changed")
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::http::StatusCode;
    use tonic::Code;
    use zephyrfs_core::Rejection;
    use zephyrfs_core::id::{ChunkId, FileId, NodeId};
    use zephyrfs_core::units::{AppliedIndex, ByteSize};

    use super::error_status;
    use zephyrfs_service::{InvalidField, ServiceError};

    /// Documented classification of an error.
    #[derive(Debug, PartialEq)]
    enum Kind {
        /// Reported as `success = false`.
        DomainError,
        /// A retry of the same request cannot succeed.
        Failure,
        /// Nothing was changed; a retry can succeed.
        Retryable,
    }

    fn field() -> InvalidField {
        InvalidField::new("f", "p")
    }

    fn rejected(rejection: Rejection) -> ServiceError {
        let index = AppliedIndex::new(1);
        ServiceError::Rejected { rejection, index }
    }

    fn service_errors() -> Vec<(ServiceError, Code, u16, Kind)> {
        let reason = String::new;
        let conflict = ServiceError::Conflict {
            field: field(),
            index: AppliedIndex::new(1),
        };
        let unknown_operation = ServiceError::UnknownOperation { operation: reason() };
        let too_old = ServiceError::TooOld {
            after: AppliedIndex::new(1),
            oldest: AppliedIndex::new(2),
        };
        let interrupted = ServiceError::WatchInterrupted {
            reason: reason(),
            resume_after: AppliedIndex::new(1),
        };
        vec![
            (
                ServiceError::Invalid(field()),
                Code::InvalidArgument,
                400,
                Kind::Failure,
            ),
            (
                ServiceError::TooLarge(field()),
                Code::ResourceExhausted,
                413,
                Kind::Failure,
            ),
            (conflict, Code::InvalidArgument, 409, Kind::Failure),
            (unknown_operation, Code::InvalidArgument, 400, Kind::DomainError),
            (
                ServiceError::Unavailable { reason: reason() },
                Code::Unavailable,
                503,
                Kind::Retryable,
            ),
            (
                ServiceError::Overloaded { reason: reason() },
                Code::Unavailable,
                503,
                Kind::Retryable,
            ),
            (
                ServiceError::TooManyWatchers { limit: 1 },
                Code::ResourceExhausted,
                503,
                Kind::Retryable,
            ),
            (too_old, Code::OutOfRange, 410, Kind::Failure),
            (interrupted, Code::Unavailable, 503, Kind::Retryable),
            (
                ServiceError::UnknownOutcome { reason: reason() },
                Code::DeadlineExceeded,
                504,
                Kind::Failure,
            ),
            (
                ServiceError::DeadlineExceeded { reason: reason() },
                Code::DeadlineExceeded,
                504,
                Kind::Retryable,
            ),
            (
                ServiceError::NoSuchMember { reason: reason() },
                Code::NotFound,
                404,
                Kind::DomainError,
            ),
            (
                ServiceError::ClusterRefused { reason: reason() },
                Code::FailedPrecondition,
                409,
                Kind::DomainError,
            ),
            (
                ServiceError::Unsupported { reason: reason() },
                Code::FailedPrecondition,
                409,
                Kind::DomainError,
            ),
            (
                ServiceError::NoSuchTask {
                    reason: reason(),
                    index: AppliedIndex::new(1),
                },
                Code::NotFound,
                404,
                Kind::DomainError,
            ),
            (ServiceError::Internal, Code::Internal, 500, Kind::Failure),
        ]
    }

    fn rejections() -> Vec<(ServiceError, Code, u16, Kind)> {
        let (node, file, chunk) = (NodeId::from("n"), FileId::from("f"), ChunkId::from("c"));
        let known = String::new();
        let size = ByteSize::ZERO;
        [
            (
                Rejection::NodeNotFound { node: node.clone() },
                Code::NotFound,
                404,
                Kind::DomainError,
            ),
            (
                Rejection::NodeRemoved { node: node.clone() },
                Code::NotFound,
                404,
                Kind::DomainError,
            ),
            (
                Rejection::FileNotFound { file },
                Code::NotFound,
                404,
                Kind::DomainError,
            ),
            (
                Rejection::ChunkNotFound { chunk: chunk.clone() },
                Code::NotFound,
                404,
                Kind::DomainError,
            ),
            (
                Rejection::ChunkConflict {
                    chunk: chunk.clone(),
                    known,
                },
                Code::InvalidArgument,
                409,
                Kind::Failure,
            ),
            (
                Rejection::FileChanged {
                    file: FileId::from("f"),
                    hash: None,
                },
                Code::Aborted,
                412,
                Kind::Failure,
            ),
            (
                Rejection::DuplicateChunk { chunk: chunk.clone() },
                Code::InvalidArgument,
                400,
                Kind::Failure,
            ),
            (
                Rejection::NoRoom {
                    chunk: chunk.clone(),
                    size,
                },
                Code::ResourceExhausted,
                507,
                Kind::DomainError,
            ),
            (
                Rejection::PlacementStale { chunk: chunk.clone() },
                Code::Unavailable,
                503,
                Kind::Retryable,
            ),
            (
                Rejection::TooManyReplicas {
                    chunk: chunk.clone(),
                    limit: 1,
                },
                Code::FailedPrecondition,
                409,
                Kind::DomainError,
            ),
            (
                Rejection::IdempotencyKeyReused { key: String::new() },
                Code::InvalidArgument,
                422,
                Kind::Failure,
            ),
            (Rejection::ReleaseFinished, Code::Aborted, 409, Kind::Failure),
            (
                Rejection::ChunkBeingDeleted { chunk: chunk.clone() },
                Code::ResourceExhausted,
                507,
                Kind::DomainError,
            ),
            (
                Rejection::CopyBeingDeleted { chunk, node },
                Code::FailedPrecondition,
                409,
                Kind::DomainError,
            ),
        ]
        .into_iter()
        .map(|(rejection, grpc, http, kind)| (rejected(rejection), grpc, http, kind))
        .collect()
    }

    #[test]
    fn errors_have_the_documented_status() {
        for (error, grpc, http, kind) in service_errors().into_iter().chain(rejections()) {
            let error_status = error_status(&error);
            assert_eq!(error_status.grpc, grpc, "{error:?}");
            assert_eq!(
                error_status.http,
                StatusCode::from_u16(http).unwrap(),
                "{error:?}"
            );
            let seen = match (error_status.is_domain_error, error_status.is_retryable) {
                (true, false) => Kind::DomainError,
                (false, false) => Kind::Failure,
                (false, true) => Kind::Retryable,
                (true, true) => panic!("domain errors are not retryable: {error:?}"),
            };
            assert_eq!(seen, kind, "{error:?}");
            assert!(!error_status.text.is_empty());
        }
    }

    #[test]
    fn unknown_outcome_is_neither_unavailable_nor_retryable() {
        let unknown = ServiceError::UnknownOutcome {
            reason: String::new(),
        };
        assert_ne!(error_status(&unknown).grpc, Code::Unavailable);
        assert_ne!(error_status(&unknown).http, StatusCode::SERVICE_UNAVAILABLE);
        assert!(!error_status(&unknown).is_retryable);
    }
}
