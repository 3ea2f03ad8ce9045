//! Requests that do the work of several others. Each has a long way around it, which older coordinators need.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use zephyrfs_proto::coordinator::GetFileInfoResponse;
use zephyrfs_proto::rest::{ChunkTickets, FileAccess, NodeRecord};
use zephyrfs_tls::ChunkOperation;

use super::transfer::Transfer;
use crate::api::ApiCall;
use crate::{ApiError, ClientError, StatusCode};

/// Time for which a client takes the long way after a replica has not known a shortcut.
const PAUSE: Duration = Duration::from_secs(30);

/// The last time that a replica has not known a shortcut. Clones share it.
#[derive(Debug, Clone, Default)]
pub(super) struct Shortcuts(Arc<Mutex<Option<Instant>>>);

/// The nodes and the tickets that have come with the lookup of a file. They belong to its caller.
#[derive(Debug, Default)]
pub(super) struct FirstChunk {
    nodes: Vec<NodeRecord>,
    tickets: Option<ChunkTickets>,
}

impl Transfer {
    /// Returns `None` if the caller must take the long way. That also explains a refusal in the usual words.
    pub(super) async fn try_shortcut<T>(&self, call: ApiCall<'_, T>) -> Result<Option<T>, ApiError> {
        let Shortcuts(unknown_at) = &self.files.shortcuts;
        if unknown_at.lock().is_some_and(|at| at.elapsed() < PAUSE) {
            return Ok(None);
        }
        match self.files.nodes.timing(call.into_future()).await {
            Ok(response) => Ok(Some(response)),
            Err(error) if error.is_unknown_route() => {
                *unknown_at.lock() = Some(Instant::now());
                Ok(None)
            }
            Err(error) if would_recur(&error) => Err(error),
            Err(error) => {
                tracing::debug!(%error, "A combined request was refused; making the separate ones");
                Ok(None)
            }
        }
    }

    /// Looks up a file whose content is wanted next.
    pub(super) async fn look_up_to_read(
        &self,
        id: &str,
    ) -> Result<(GetFileInfoResponse, FirstChunk), ApiError> {
        if self.is_public() {
            return self.look_up_public(id).await;
        }
        let Some(access) = self.try_shortcut(self.api.file_access(id)).await? else {
            return Ok((self.api.file_info(id).await?, FirstChunk::default()));
        };
        Ok(split_access(access))
    }

    /// Lets the read of a chunk begin without further requests to the coordinator.
    pub(super) fn prepare_read(&self, FirstChunk { nodes, tickets }: FirstChunk) {
        self.keep_some_nodes(nodes);
        self.keep_tickets(ChunkOperation::Read, tickets);
    }
}

pub(super) fn split_access(access: FileAccess) -> (GetFileInfoResponse, FirstChunk) {
    let found = GetFileInfoResponse {
        success: access.success,
        message: access.message,
        file_info: access.file_info,
    };
    let first_chunk = FirstChunk {
        nodes: access.nodes,
        tickets: access.tickets,
    };
    (found, first_chunk)
}

/// Returns true if the long way would end with the same error.
fn would_recur(error: &ApiError) -> bool {
    match error.client_error() {
        ClientError::Rejected { status, .. } => matches!(
            *status,
            StatusCode::UNAUTHORIZED | StatusCode::NOT_FOUND | StatusCode::TOO_MANY_REQUESTS
        ),
        ClientError::InvalidResponse { .. } => false,
        _ => true,
    }
}
