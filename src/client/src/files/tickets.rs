//! Tickets for the storage nodes of a chunk.

use std::collections::HashMap;

use zephyrfs_proto::coordinator::{ChunkOnNode, IssueTicketsRequest, IssueTicketsResponse};
use zephyrfs_tls::ChunkOperation;

use super::transfer::Transfer;
use crate::calls::post;
use crate::{ClientError, NodeClient, RetrySafety};

/// Tickets for one chunk, by the id of the node.
pub(super) struct Tickets<'t> {
    nodes: &'t NodeClient,
    by_node: HashMap<String, String>,
}

impl Tickets<'_> {
    /// Returns the client for requests to a node.
    pub(super) fn client(&self, node: &str) -> NodeClient {
        self.nodes
            .with_ticket(self.by_node.get(node).map_or("", String::as_str))
    }
}

impl Transfer {
    /// Asks for tickets for a chunk of a file or its upload, for nodes with these ids and addresses.
    pub(super) async fn tickets(
        &self,
        operation: ChunkOperation,
        (file_id, upload_id): (&str, &str),
        chunk_id: &str,
        nodes: Vec<(&String, &String)>,
    ) -> Result<Tickets<'_>, ClientError> {
        let protected = nodes
            .into_iter()
            .filter(|(_, address)| NodeClient::is_encrypted(address));
        let place = |(id, _): (&String, _)| ChunkOnNode {
            chunk_id: chunk_id.to_owned(),
            node_id: id.clone(),
        };
        let body = IssueTicketsRequest {
            operation: operation.as_str().to_owned(),
            file_id: file_id.to_owned(),
            upload_id: upload_id.to_owned(),
            chunks: protected.map(place).collect(),
        };
        // An older coordinator has no such route.
        let issued: Option<IssueTicketsResponse> = if body.chunks.is_empty() {
            None
        } else {
            self.look_up(&post(&["tickets"], &body, RetrySafety::ReadOnly)?)
                .await?
        };
        let ids = body.chunks.into_iter().map(|place| place.node_id);
        Ok(Tickets {
            nodes: &self.files.nodes,
            by_node: ids.zip(issued.unwrap_or_default().tickets).collect(),
        })
    }
}
