//! The lookup that also prepares the read of a file. If it is refused, the plain lookup finds the reason.

use zephyrfs_api_client::api::ApiCall;
use zephyrfs_api_client::{ClientError, StatusCode};
use zephyrfs_proto::coordinator::GetFileInfoResponse;
use zephyrfs_proto::rest::{ChunkTickets, FileAccess, NodeRecord};
use zephyrfs_tls::ChunkOperation;

use super::Transfer;

/// The nodes and the tickets that have come with the lookup of a file. They belong to its caller.
#[derive(Debug, Default)]
pub(crate) struct FirstChunk {
    nodes: Vec<NodeRecord>,
    tickets: Option<ChunkTickets>,
}

impl Transfer {
    /// Returns `None` if the caller must take the long way. That also explains a refusal in the usual words.
    async fn try_shortcut<T>(&self, call: ApiCall<'_, T>) -> Result<Option<T>, ClientError> {
        match self.files.nodes.timing(call.into_future()).await {
            Ok(response) => Ok(Some(response)),
            Err(error) if would_recur(&error) => Err(error),
            Err(error) => {
                tracing::debug!(%error, "A combined request was refused; making the separate ones");
                Ok(None)
            }
        }
    }

    /// Looks up a file whose content is wanted next.
    pub(crate) async fn look_up_to_read(
        &self,
        id: &str,
    ) -> Result<(GetFileInfoResponse, FirstChunk), ClientError> {
        if self.is_public() {
            return self.look_up_public(id).await;
        }
        let Some(access) = self.try_shortcut(self.api.file_access(id)).await? else {
            return Ok((self.api.file_info(id).await?, FirstChunk::default()));
        };
        Ok(split_access(access))
    }

    /// Lets the read of a chunk begin without further requests to the coordinator.
    pub(crate) fn prepare_read(&self, FirstChunk { nodes, tickets }: FirstChunk) {
        self.keep_some_nodes(nodes);
        self.keep_tickets(ChunkOperation::Read, tickets);
    }
}

pub(crate) fn split_access(access: FileAccess) -> (GetFileInfoResponse, FirstChunk) {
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
fn would_recur(error: &ClientError) -> bool {
    match error {
        ClientError::Rejected { status, .. } => matches!(
            *status,
            StatusCode::UNAUTHORIZED | StatusCode::NOT_FOUND | StatusCode::TOO_MANY_REQUESTS
        ),
        ClientError::InvalidResponse { .. } => false,
        _ => true,
    }
}
