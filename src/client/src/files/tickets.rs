//! Tickets for the storage nodes of a chunk.

use std::collections::{BTreeMap, HashMap};

use parking_lot::Mutex;
use tokio::sync::oneshot;
use zephyrfs_proto::coordinator::{ChunkOnNode, IssueTicketsRequest};
use zephyrfs_tls::ChunkOperation;

use super::transfer::Transfer;
use crate::{ClientError, NodeClient};

/// Tickets in one request at most.
const MAX_TICKETS: usize = 1_000;

/// Chunks that need tickets while a request is under way. They share the next one.
#[derive(Default)]
pub(super) struct TicketQueue {
    waiting: Mutex<Vec<TicketRequest>>,
    turn: tokio::sync::Mutex<()>,
}

struct TicketRequest {
    operation: ChunkOperation,
    places: Vec<ChunkOnNode>,
    reply: oneshot::Sender<Result<Vec<NodeClient>, ClientError>>,
}

impl TicketQueue {
    /// Takes the chunks that fit in one request.
    fn take(&self, operation: ChunkOperation) -> Vec<TicketRequest> {
        let mut count = 0;
        let fits = |request: &mut TicketRequest| {
            let is_first = count == 0;
            let fits =
                request.operation == operation && (is_first || count + request.places.len() <= MAX_TICKETS);
            if fits {
                count += request.places.len();
            }
            fits
        };
        self.waiting.lock().extract_if(.., fits).collect()
    }
}

/// Tickets for one chunk, by the id of the node.
pub(super) struct Tickets<'t> {
    nodes: &'t NodeClient,
    by_node: HashMap<String, NodeClient>,
}

impl Tickets<'_> {
    /// Returns the client for requests to a node.
    pub(super) fn client(&self, node: &str) -> NodeClient {
        self.by_node.get(node).unwrap_or(self.nodes).clone()
    }
}

/// A chunk, and the file through which the caller has access to it.
#[derive(Clone, Copy)]
pub(super) struct ChunkOfFile<'c> {
    pub(super) file_id: &'c str,
    /// Empty unless the chunk belongs to an unfinished upload.
    pub(super) upload_id: &'c str,
    pub(super) chunk_id: &'c str,
}

impl Transfer {
    /// Asks for tickets for a chunk. `addresses` has the nodes, by their id.
    pub(super) async fn tickets(
        &self,
        operation: ChunkOperation,
        chunk: ChunkOfFile<'_>,
        addresses: &BTreeMap<&str, &str>,
    ) -> Result<Tickets<'_>, ClientError> {
        // A proxy may reach open nodes that its caller cannot, so the coordinator has to permit those reads too.
        let needs_permission = operation == ChunkOperation::Read
            && self
                .files
                .proxied
                .as_ref()
                .is_some_and(|proxied| proxied.has_token);
        let protected = addresses
            .iter()
            .filter(|(_, address)| needs_permission || NodeClient::is_encrypted(address));
        let place = |(&node, _): (&&str, _)| ChunkOnNode {
            chunk_id: chunk.chunk_id.to_owned(),
            node_id: node.to_owned(),
            file_id: chunk.file_id.to_owned(),
            upload_id: chunk.upload_id.to_owned(),
        };
        let places: Vec<_> = protected.map(place).collect();
        let tickets = if places.is_empty() {
            Vec::new()
        } else {
            self.issue_with_others(operation, &places).await?
        };
        Ok(Tickets {
            nodes: &self.files.nodes,
            by_node: places
                .into_iter()
                .map(|place| place.node_id)
                .zip(tickets)
                .collect(),
        })
    }

    async fn issue_with_others(
        &self,
        operation: ChunkOperation,
        places: &[ChunkOnNode],
    ) -> Result<Vec<NodeClient>, ClientError> {
        let queue = &self.ticket_queue;
        let (reply, mut answer) = oneshot::channel();
        queue.waiting.lock().push(TicketRequest {
            operation,
            places: places.to_vec(),
            reply,
        });
        loop {
            tokio::select! {
                biased;
                answer = &mut answer => return match answer {
                    Ok(answer) => answer,
                    // The shared request was cancelled, or refused because of any of its chunks.
                    Err(_) => self.issue(operation, places.to_vec()).await,
                },
                _turn = queue.turn.lock() => self.issue_for_all(operation, queue.take(operation)).await,
            }
        }
    }

    async fn issue_for_all(&self, operation: ChunkOperation, all: Vec<TicketRequest>) {
        let places = all.iter().flat_map(|request| request.places.clone()).collect();
        let mut issued = self.issue(operation, places).await.map(Vec::into_iter);
        if all.len() > 1 && matches!(issued, Err(ClientError::Rejected { .. })) {
            return;
        }
        for TicketRequest { places, reply, .. } in all {
            let own = issued
                .as_mut()
                .map(|tickets| tickets.take(places.len()).collect());
            // Its transfer may have been cancelled.
            drop(reply.send(own.map_err(|error| error.duplicate())));
        }
    }

    async fn issue(
        &self,
        operation: ChunkOperation,
        chunks: Vec<ChunkOnNode>,
    ) -> Result<Vec<NodeClient>, ClientError> {
        let body = IssueTicketsRequest {
            operation: operation.as_str().to_owned(),
            chunks,
            ..IssueTicketsRequest::default()
        };
        // An older coordinator has no such route.
        let issuing = Box::pin(self.api.issue_tickets(&body).optional());
        let issued = self.files.nodes.timing(issuing).await?;
        let issued = issued.unwrap_or_default();
        (0..issued.tickets.len())
            .map(|at| self.files.nodes.with_issued(&issued, at))
            .collect()
    }
}
