//! Errors as responses: a status, and one line of text.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use zephyrfs_api_client::shards::SHARD;
use zephyrfs_coding::Shard;

use super::access::Denied;
use crate::chunk_id::InvalidId;
use crate::disk::DiskError;
use crate::node::ChunkError;

/// Longest time for which an address with too many invalid tickets is refused.
const LOCKOUT_SECONDS: u16 = 10;

/// An error response.
#[derive(Debug)]
pub(super) struct ApiError {
    pub(super) status: StatusCode,
    pub(super) reason: String,
    /// The shard that the node has instead of what was asked for.
    pub(super) only_shard: Option<Shard>,
}

impl ApiError {
    pub(super) fn new(status: StatusCode, reason: &(impl ToString + ?Sized)) -> Self {
        Self {
            status,
            reason: reason.to_string(),
            only_shard: None,
        }
    }

    /// Refuses a read, and names the node's shard. `obstacle` says why it cannot assemble the chunk.
    pub(super) fn only_shard(shard: Shard, obstacle: Option<&ChunkError>) -> Self {
        let obstacle = obstacle.map(|error| format!("{:.200}; ", error.to_string()));
        Self {
            status: StatusCode::NOT_FOUND,
            reason: format!("{}this node has only shard {shard}", obstacle.unwrap_or_default()),
            only_shard: Some(shard),
        }
    }

    pub(super) fn not_found() -> Self {
        Self::new(StatusCode::NOT_FOUND, "this node does not have the chunk")
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let shard = self.only_shard.map(|shard| [(SHARD, shard.to_string())]);
        let mut response = (self.status, shard, format!("{}\n", self.reason)).into_response();
        // The end of a 503 is unknown, so clients choose their own pauses there.
        if self.status == StatusCode::TOO_MANY_REQUESTS {
            let headers = response.headers_mut();
            headers.insert(header::RETRY_AFTER, LOCKOUT_SECONDS.into());
        }
        response
    }
}

impl From<InvalidId> for ApiError {
    fn from(error: InvalidId) -> Self {
        Self::new(StatusCode::BAD_REQUEST, &error)
    }
}

impl From<Denied> for ApiError {
    fn from(denied: Denied) -> Self {
        let status = match &denied {
            Denied::Unknown | Denied::NoCertificate | Denied::Invalid => StatusCode::UNAUTHORIZED,
            Denied::Forbidden(_) => StatusCode::FORBIDDEN,
            Denied::TooManyFailures => StatusCode::TOO_MANY_REQUESTS,
            Denied::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, &denied)
    }
}

impl From<ChunkError> for ApiError {
    fn from(error: ChunkError) -> Self {
        let status = match &error {
            ChunkError::Disk(DiskError::Full | DiskError::Limit) | ChunkError::Traffic(_) => {
                StatusCode::INSUFFICIENT_STORAGE
            }
            ChunkError::Disk(DiskError::WrongContent { .. }) | ChunkError::Incomplete(_) => {
                StatusCode::BAD_REQUEST
            }
            ChunkError::NoSource(_) => StatusCode::NOT_FOUND,
            ChunkError::NoShard
            | ChunkError::Rejected
            | ChunkError::Needed { .. }
            | ChunkError::Expired
            | ChunkError::LastCopy => StatusCode::CONFLICT,
            ChunkError::Unrecorded(_)
            | ChunkError::Unanswered(_)
            | ChunkError::Disk(DiskError::NotReady | DiskError::Hung) => StatusCode::SERVICE_UNAVAILABLE,
            ChunkError::Disk(_) | ChunkError::Coding(_) | ChunkError::Panicked(_) => {
                StatusCode::INTERNAL_SERVER_ERROR
            }
        };
        if status == StatusCode::INTERNAL_SERVER_ERROR && matches!(error, ChunkError::Disk(_)) {
            tracing::error!(%error, "A disk failed");
        }
        Self::new(status, &error)
    }
}
