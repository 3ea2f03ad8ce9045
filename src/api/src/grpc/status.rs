//! Converts results of the service to gRPC responses and statuses.

use std::sync::Arc;

use prost::Message;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Response, Status};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_service::{At, ServiceError};

use crate::convert::Convert;
use crate::error::error_status;
use crate::response_message::RejectionMessage;

/// Metadata key of the log index at which a write took effect or a read was answered.
pub(super) const APPLIED_INDEX: &str = "applied-index";

/// Metadata key of the oldest index from which a watch can resume.
const OLDEST_INDEX: &str = "oldest-index";

/// Smaller messages are not compressed: that would take longer than sending them.
const MIN_COMPRESSED: usize = 64 << 10;

/// Result of a handler.
pub(super) type RpcResult<M> = Result<Response<M>, Status>;

/// Converts a result of the service to a response or a status.
pub(super) fn respond<T, M: Convert<T> + Message>(result: Result<At<T>, ServiceError>) -> RpcResult<M> {
    let At { index, value } = result.map_err(status)?;
    Ok(with_index(M::convert(value), Some(index)))
}

/// Like [`respond`], but a domain error becomes a normal response.
pub(super) fn respond_or_reject<T, M: Convert<T> + RejectionMessage + Message>(
    result: Result<At<T>, ServiceError>,
) -> RpcResult<M> {
    match result {
        Err(error) if error_status(&error).is_domain_error => {
            Ok(with_index(M::rejection(error.to_string()), error.applied_index()))
        }
        result => respond(result),
    }
}

/// Converts an error to a status.
///
/// The error becomes the source of the status. This distinguishes it in `middleware::malformed` from a status that the
/// transport created before any handler ran.
pub(super) fn status(error: ServiceError) -> Status {
    let mut status = match &error {
        ServiceError::Overloaded { .. } => overloaded(error.to_string()),
        _ => Status::new(error_status(&error).grpc, error.to_string()),
    };
    if let Some(index) = error.applied_index() {
        put_index(status.metadata_mut(), index);
    }
    if let ServiceError::TooOld { oldest, .. } = error {
        let oldest = MetadataValue::from(oldest.get());
        status.metadata_mut().insert(OLDEST_INDEX, oldest);
    }
    status.set_source(Arc::new(error));
    status
}

/// Creates the refusal of a replica that has too much work. Callers keep their connection after it, unlike after another UNAVAILABLE.
pub(super) fn overloaded(message: impl Into<String>) -> Status {
    let mut status = Status::unavailable(message);
    status
        .metadata_mut()
        .insert("cause", MetadataValue::from_static("overloaded"));
    status
}

/// Creates a response with the applied index, if it is known.
pub(super) fn with_index<M: Message>(message: M, index: Option<AppliedIndex>) -> Response<M> {
    let is_small = message.encoded_len() < MIN_COMPRESSED;
    let mut response = indexed(message, index);
    if is_small {
        response.disable_compression();
    }
    response
}

/// Like [`with_index`], for a stream of small messages.
pub(super) fn stream_with_index<S>(stream: S, index: Option<AppliedIndex>) -> Response<S> {
    let mut response = indexed(stream, index);
    response.disable_compression();
    response
}

fn indexed<T>(content: T, index: Option<AppliedIndex>) -> Response<T> {
    let mut response = Response::new(content);
    if let Some(index) = index {
        put_index(response.metadata_mut(), index);
    }
    response
}

fn put_index(metadata: &mut MetadataMap, index: AppliedIndex) {
    metadata.insert(APPLIED_INDEX, MetadataValue::from(index.get()));
}

#[cfg(test)]
mod tests {
    use std::error::Error as _;

    use tonic::Code;
    use zephyrfs_core::Rejection;
    use zephyrfs_core::id::{FileId, NodeId};
    use zephyrfs_core::units::AppliedIndex;
    use zephyrfs_proto::coordinator::{DeleteFileResponse, ListFilesResponse};

    use super::{APPLIED_INDEX, respond, respond_or_reject};
    use zephyrfs_service::{At, FileSummary, InvalidField, ListPage, ServiceError};

    fn rejected(rejection: Rejection) -> ServiceError {
        ServiceError::Rejected {
            rejection,
            index: AppliedIndex::new(9),
        }
    }

    fn no_such_file() -> ServiceError {
        rejected(Rejection::FileNotFound {
            file: FileId::from("f"),
        })
    }

    #[test]
    fn success_has_the_applied_index() {
        let done = At {
            index: AppliedIndex::new(8),
            value: (),
        };
        let response = respond_or_reject::<(), DeleteFileResponse>(Ok(done)).unwrap();
        assert!(response.get_ref().success);
        assert_eq!(response.metadata().get(APPLIED_INDEX).unwrap(), "8");
    }

    #[test]
    fn domain_error_is_a_normal_response_with_the_applied_index() {
        let response = respond_or_reject::<(), DeleteFileResponse>(Err(no_such_file())).unwrap();
        assert!(!response.get_ref().success);
        assert_eq!(response.get_ref().message, "file f is not registered");
        assert_eq!(response.metadata().get(APPLIED_INDEX).unwrap(), "9");
    }

    #[test]
    fn domain_error_is_a_status_if_the_message_has_no_field_for_it() {
        let status = respond::<ListPage<FileSummary>, ListFilesResponse>(Err(no_such_file())).unwrap_err();
        assert_eq!(status.code(), Code::NotFound);
        assert_eq!(status.metadata().get(APPLIED_INDEX).unwrap(), "9");
    }

    #[test]
    fn failure_is_a_status_with_the_error_as_source() {
        let error = ServiceError::Invalid(InvalidField::new("file_id", "must not be empty"));
        let status = respond_or_reject::<(), DeleteFileResponse>(Err(error.clone())).unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument);
        assert_eq!(status.message(), "file_id: must not be empty");
        assert!(status.metadata().get(APPLIED_INDEX).is_none());
        assert_eq!(status.source().unwrap().downcast_ref(), Some(&error));

        let reused = rejected(Rejection::IdempotencyKeyReused { key: "k".to_owned() });
        let status = respond_or_reject::<(), DeleteFileResponse>(Err(reused)).unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument);
        assert_eq!(status.metadata().get(APPLIED_INDEX).unwrap(), "9");
        let removed = rejected(Rejection::NodeRemoved {
            node: NodeId::from("n"),
        });
        assert!(respond_or_reject::<(), DeleteFileResponse>(Err(removed)).is_ok());
    }
}
