//! Machine-readable causes of refusals.

use zephyrfs_proto::coordinator::Refusal;

use crate::{ClientError, StatusCode};

/// The reason for a refusal, in the cases where its status does not tell a caller enough.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// A write was sent but not confirmed. It may have taken effect.
    UnknownOutcome,
    /// The replica has too much work. Nothing was changed.
    Overloaded,
    /// The coordinator is too old to have the route.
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
}

/// The fields in which a coordinator describes a refusal. Those that it did not send are empty.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Reported<'r> {
    /// Fixed name of the type of the error.
    pub(crate) error: &'r str,
    /// Description for people.
    pub(crate) text: &'r str,
    /// `None` for one file of a batch.
    pub(crate) status: Option<StatusCode>,
}

impl Cause {
    /// Returns the cause for which one file of a batch was refused.
    pub fn of_refusal(refusal: &Refusal) -> Option<Self> {
        Self::of(Reported {
            error: &refusal.error,
            text: &refusal.details,
            status: None,
        })
    }

    /// Returns the cause as far as a `ClientError` shows it. That type keeps only the status and the text of a refusal, so
    /// prefer [`ApiError::cause`](super::ApiError::cause).
    pub fn of_client_error(error: &ClientError) -> Option<Self> {
        match error {
            ClientError::Rejected { status, reason, .. } => Self::from_wording(Some(*status), reason),
            ClientError::UnknownOutcome { .. } => Some(Self::UnknownOutcome),
            _ => None,
        }
    }

    pub(crate) fn of(reported: Reported<'_>) -> Option<Self> {
        Self::named(reported.error).or_else(|| Self::from_wording(reported.status, reported.text))
    }

    /// Reads one of the fixed names of the API.
    fn named(name: &str) -> Option<Self> {
        match name {
            "unknown outcome" => Some(Self::UnknownOutcome),
            "overloaded" => Some(Self::Overloaded),
            "upload not found" => Some(Self::UploadNotFound),
            "too few copies" => Some(Self::TooFewCopies),
            "receipt missing" => Some(Self::ReceiptMissing),
            "chunk being deleted" => Some(Self::ChunkBeingDeleted),
            _ => None,
        }
    }

    /// Recognizes the sentences of coordinators that send no name for a cause. No other function reads their messages.
    fn from_wording(status: Option<StatusCode>, text: &str) -> Option<Self> {
        if status == Some(StatusCode::NOT_FOUND) && text.contains("there is no resource at") {
            return Some(Self::UnknownRoute);
        }
        if status.is_some_and(|status| status != StatusCode::INSUFFICIENT_STORAGE) {
            return None;
        }
        if text.ends_with("retry when they are gone") {
            Some(Self::ChunkBeingDeleted)
        } else if !text.starts_with("no active node") {
            None
        } else if text.contains("too full") {
            Some(Self::NodesFull)
        } else {
            Some(Self::NoActiveNodes)
        }
    }
}
