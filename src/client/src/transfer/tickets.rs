//! Tickets for the storage nodes of a chunk.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;
use zephyrfs_api_client::{ClientError, NodeClient};
use zephyrfs_proto::coordinator::{ChunkOnNode, IssueTicketsRequest};
use zephyrfs_proto::rest::ChunkTickets;
use zephyrfs_tls::ChunkOperation;

use super::Transfer;

/// Tickets in one request at most.
pub(super) const MAX_TICKETS: usize = 1_000;

/// Time for which the tickets of another response are used. They last much longer, but the addresses in them may not.
pub(super) const MAX_KEPT: Duration = Duration::from_secs(10);

/// Tickets that have come with a begin or a lookup. Each serves once, so a retry gets new addresses and a new permission.
#[derive(Default)]
pub(crate) struct KeptTickets(Mutex<Option<Kept>>);

struct Kept {
    operation: ChunkOperation,
    tickets: ChunkTickets,
    since: Instant,
}

impl KeptTickets {
    /// Returns the clients for all of these places, or for none.
    fn take(
        &self,
        operation: ChunkOperation,
        places: &[ChunkOnNode],
        nodes: &NodeClient,
    ) -> Option<Result<Vec<NodeClient>, ClientError>> {
        let mut kept = self.0.lock();
        let kept = kept
            .as_mut()
            .filter(|kept| kept.operation == operation && kept.since.elapsed() < MAX_KEPT)?;
        let ChunkTickets { chunks, issued } = &mut kept.tickets;
        let position_of = |place| chunks.iter().position(|known| known == place);
        let positions: Vec<usize> = places.iter().map(position_of).collect::<Option<_>>()?;
        let spend = |at: usize| {
            chunks[at] = ChunkOnNode::default();
            nodes.with_issued(issued, at)
        };
        Some(positions.into_iter().map(spend).collect())
    }
}

/// Chunks that need tickets while a request is under way. They share the next one.
#[derive(Default)]
pub(crate) struct TicketQueue {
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
pub(crate) struct Tickets<'t> {
    nodes: &'t NodeClient,
    by_node: HashMap<String, NodeClient>,
}

impl Tickets<'_> {
    /// Returns the client for requests to a node.
    pub(crate) fn client(&self, node: &str) -> NodeClient {
        self.by_node.get(node).unwrap_or(self.nodes).clone()
    }
}

/// A chunk, and the file through which the caller has access to it.
#[derive(Clone, Copy)]
pub(crate) struct ChunkOfFile<'c> {
    pub(crate) file_id: &'c str,
    /// Empty unless the chunk belongs to an unfinished upload.
    pub(crate) upload_id: &'c str,
    pub(crate) chunk_id: &'c str,
}

impl Transfer {
    /// Keeps the tickets of another response for [`Self::tickets`].
    pub(crate) fn keep_tickets(&self, operation: ChunkOperation, tickets: Option<ChunkTickets>) {
        *self.kept_tickets.0.lock() = tickets.map(|tickets| Kept {
            operation,
            tickets,
            since: Instant::now(),
        });
    }

    /// Asks for tickets for a chunk. `addresses` has the nodes, by their id.
    pub(crate) async fn tickets(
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
                .is_some_and(|proxied| proxied.has_token || proxied.is_public);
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
        } else if let Some(kept) = self.kept_tickets.take(operation, &places, &self.files.nodes) {
            kept?
        } else if let Some(upcoming) = Box::pin(self.upcoming_tickets(&places)).await {
            upcoming
        } else if self.is_public() {
            self.public_tickets(&places).await?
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

    pub(super) async fn issue(
        &self,
        operation: ChunkOperation,
        chunks: Vec<ChunkOnNode>,
    ) -> Result<Vec<NodeClient>, ClientError> {
        let body = IssueTicketsRequest {
            operation: operation.as_str().to_owned(),
            chunks,
            ..IssueTicketsRequest::default()
        };
        let issuing = self.api.issue_tickets(&body).into_future();
        let issued = self.files.nodes.timing(issuing).await?;
        (0..issued.tickets.len())
            .map(|at| self.files.nodes.with_issued(&issued, at))
            .collect()
    }
}
