//! Reads of public files. Their reader has no credentials, so one route answers all its questions, and only about that file.

use std::sync::Arc;

use zephyrfs_api_client::{ClientError, NodeClient};
use zephyrfs_proto::coordinator::{ChunkOnNode, ChunkRecord, GetFileInfoResponse};

use super::Transfer;
use super::node_list::NodeList;
use super::shortcuts::{FirstChunk, split_access};

impl Transfer {
    pub(crate) fn is_public(&self) -> bool {
        self.files
            .proxied
            .as_ref()
            .is_some_and(|proxied| proxied.is_public)
    }

    pub(crate) async fn look_up_public(
        &self,
        id: &str,
    ) -> Result<(GetFileInfoResponse, FirstChunk), ClientError> {
        let access = self.api.public_file(id, None).into_future();
        Ok(split_access(self.files.nodes.timing(access).await?))
    }

    /// Returns the nodes that have a chunk now, and its record.
    pub(crate) async fn public_holders(
        &self,
        file_id: &str,
        chunk_id: &str,
    ) -> Result<(Arc<NodeList>, ChunkRecord), ClientError> {
        let access = self.api.public_file(file_id, Some(chunk_id)).await?;
        let record = access.file_info.and_then(|file| file.chunks.into_iter().next());
        let nodes = NodeList::new(access.nodes, self.files.zone.as_deref());
        Ok((Arc::new(nodes), record.unwrap_or_default()))
    }

    /// Returns the client for each place of one chunk. That of a node which has lost the chunk meanwhile has no ticket.
    pub(crate) async fn public_tickets(
        &self,
        places: &[ChunkOnNode],
    ) -> Result<Vec<NodeClient>, ClientError> {
        let Some(first) = places.first() else {
            return Ok(Vec::new());
        };
        let nodes = &self.files.nodes;
        let access = self.api.public_file(&first.file_id, Some(&first.chunk_id));
        let tickets = nodes
            .timing(access.into_future())
            .await?
            .tickets
            .unwrap_or_default();
        let client = |place| match tickets.chunks.iter().position(|issued| issued == place) {
            Some(position) => nodes.with_issued(&tickets.issued, position),
            None => Ok(NodeClient::clone(nodes)),
        };
        places.iter().map(client).collect()
    }
}
