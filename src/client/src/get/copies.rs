//! Tries the whole copies of a chunk, one node after another.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep};
use zephyrfs_api_client::{ChunkPart, ClientError, Download, NodeClient};
use zephyrfs_cipher::FRAME;
use zephyrfs_tls::ChunkOperation;

use super::failures::Failures;
use super::layout::StoredChunk;
use super::paced::{Interruption, PacedDownload};
use super::reader::{ChunkOwner, Reader};
use super::receive::{ChunkBuffer, CopyFault, Receiver};
use super::sources::{Candidates, Sources};
use crate::transfer::node_list::ListedNode;
use crate::transfer::speeds::{Load, time_at};
use crate::transfer::tickets::ChunkOfFile;
use crate::transfer::visitors::Visitor;

/// Time without an answer after which the next node is asked too.
const HEDGE_AFTER: Duration = Duration::from_secs(2);

/// The rate in bytes per second at which a slow disk reads a chunk. A node may do that before it sends a part.
const SLOW_DISK_RATE: f64 = 30e6;

/// Number of times that the rest of one chunk may move to a quicker node.
const MAX_MOVES: usize = 4;

/// A consumer that would wait longer for a whole chunk gets its bytes as they arrive.
const NOTICEABLE_WAIT: Duration = Duration::from_millis(200);

/// The rate in bytes per second that is assumed for that decision until a node is measured.
const MODEST_RATE: f64 = 1e6;

/// A node that has begun to send.
struct Opened<'n> {
    node: &'n ListedNode,
    client: NodeClient,
    download: Download,
    load: Load,
}

/// The moves of a chunk's transfer to quicker nodes.
pub(super) struct Moves {
    are_allowed: bool,
    /// The nodes that the transfer has left.
    overtaken: Vec<String>,
}

impl Moves {
    pub(super) const fn new(are_allowed: bool) -> Self {
        Self {
            are_allowed,
            overtaken: Vec::new(),
        }
    }
}

impl Reader {
    /// Breaks with the buffer once a candidate has filled it. Continues with the receiver if all of them fail.
    pub(super) async fn try_copies<B: ChunkBuffer>(
        &self,
        chunk: &StoredChunk,
        mut candidates: Candidates<'_>,
        sources: &Sources,
        mut receiver: Receiver<B>,
        moves: &mut Moves,
        failures: &mut Failures,
    ) -> Result<ControlFlow<B, Receiver<B>>, ClientError> {
        while let Some(first) = candidates.front() {
            let part = receiver.next_part(chunk, || self.is_slow(first, chunk));
            let Some(opened) = self.open_any(&mut candidates, chunk, &part, failures).await? else {
                break;
            };
            let Opened {
                node,
                client,
                download,
                load,
            } = opened;
            let rivals = self.rivals(&candidates, sources, moves);
            // Only whole frames can be decrypted, so a rival begins with the frame that was arriving.
            let repeated = if chunk.key.is_some() && download.is_proven() {
                FRAME as u64
            } else {
                0
            };
            let speeds = &self.transfer.files.speeds;
            let source = PacedDownload::new(download, load, speeds, rivals, repeated, chunk.stored_size);
            let fault;
            (receiver, fault) = receiver.receive(source, chunk).await?;
            match fault {
                None => {
                    self.transfer.suspects.clear(&node.id);
                    return Ok(ControlFlow::Break(receiver.into_buffer()));
                }
                Some(CopyFault::Interrupted(Interruption::Overtaken(rival))) => {
                    moves.overtaken.push(node.id.clone());
                    moves.are_allowed = moves.overtaken.len() < MAX_MOVES;
                    candidates.push_front(node);
                    candidates
                        .make_contiguous()
                        .sort_by_key(|other| other.id != rival);
                }
                // The next copy comes from one node, which then is to blame.
                Some(CopyFault::DamagedByAny) => {
                    moves.are_allowed = false;
                    candidates.push_front(node);
                }
                Some(CopyFault::Interrupted(Interruption::Failed(error))) => {
                    self.note_break(node, &error, failures);
                }
                Some(CopyFault::Damaged) => {
                    self.note_damage(node, failures);
                    // Only the node's own finding counts against its copy. A command may end soon, so this waits.
                    let checking = client.have_checked(&node.address, &chunk.id, chunk.stored_size);
                    let finding = Box::pin(checking).await;
                    tracing::debug!(?finding, node_id = node.id, "A node has sent damaged content");
                }
            }
        }
        Ok(ControlFlow::Continue(receiver))
    }

    fn is_slow(&self, node: &ListedNode, chunk: &StoredChunk) -> bool {
        let measured = self
            .transfer
            .files
            .speeds
            .outlook(&node.id)
            .time_for(chunk.stored_size);
        measured.unwrap_or_else(|| time_at(MODEST_RATE, chunk.stored_size)) > NOTICEABLE_WAIT
    }

    /// Returns the candidates for which a working transfer may be given up.
    fn rivals(&self, candidates: &Candidates<'_>, sources: &Sources, moves: &Moves) -> Vec<String> {
        let mut rivals = Vec::new();
        if !moves.are_allowed {
            return rivals;
        }
        let speeds = &self.transfer.files.speeds;
        for node in candidates {
            // A small transfer leaves no measurement, but its node has had its try.
            let was_tried_in_vain =
                moves.overtaken.contains(&node.id) && speeds.outlook(&node.id).is_untried();
            if self.is_dependable(node, sources) && !was_tried_in_vain {
                rivals.push(node.id.clone());
            }
        }
        rivals
    }

    /// Returns the first node that begins to send the chunk. Those that are only slower stay candidates.
    async fn open_any<'n>(
        &self,
        candidates: &mut Candidates<'n>,
        chunk: &StoredChunk,
        part: &ChunkPart,
        failures: &mut Failures,
    ) -> Result<Option<Opened<'n>>, ClientError> {
        let suspects = &self.transfer.suspects;
        let hedge_after = match part {
            ChunkPart::Whole => HEDGE_AFTER,
            ChunkPart::From(_) | ChunkPart::Proven(_) => {
                HEDGE_AFTER + time_at(SLOW_DISK_RATE, chunk.stored_size)
            }
        };
        let mut opening = FuturesUnordered::new();
        // The nodes that have not answered yet, each with the time at which it was asked.
        let mut unanswered = Vec::new();
        loop {
            if let Some(node) = candidates.pop_front() {
                if !self.may_ask(node, failures) {
                    continue;
                }
                // Before the wait for the ticket, so that the next chunk finds this node busy.
                let load = self
                    .transfer
                    .files
                    .speeds
                    .request(&node.id, part.size(chunk.stored_size));
                let client = self.client_for(node, chunk).await?;
                unanswered.push((node, Instant::now()));
                opening.push(async move {
                    let opened = client
                        .get_part(&node.address, &chunk.id, chunk.stored_size, part)
                        .await;
                    (node, client, load, opened)
                });
            }
            let (node, client, mut load, opened) = tokio::select! {
                biased;
                Some(answer) = opening.next() => answer,
                () = sleep(hedge_after), if !candidates.is_empty() => continue,
                else => return Ok(None),
            };
            unanswered.retain(|(other, _)| other.id != node.id);
            match opened {
                Ok(download) => {
                    for (slower, since) in unanswered {
                        suspects.blame_if_silent(&slower.id, since);
                        candidates.push_back(slower);
                    }
                    if let Some(visitor) = self.transfer.visitor() {
                        visitor.begin();
                    }
                    load.begin(download.part().size(chunk.stored_size));
                    return Ok(Some(Opened {
                        node,
                        client,
                        download,
                        load,
                    }));
                }
                Err(error) => self.note_refusal(node, &error, failures),
            }
        }
    }

    /// Gets the ticket for one node. Most chunks come from their first node, and each ticket costs a signature.
    pub(crate) async fn client_for(
        &self,
        node: &ListedNode,
        chunk: &StoredChunk,
    ) -> Result<NodeClient, ClientError> {
        let upload_id = match &self.owner {
            ChunkOwner::Upload(id) => id.as_str(),
            ChunkOwner::CurrentFile | ChunkOwner::EarlierVersion => "",
        };
        let subject = ChunkOfFile {
            file_id: &chunk.file_id,
            upload_id,
            chunk_id: &chunk.id,
        };
        let addresses = BTreeMap::from([(node.id.as_str(), node.address.as_str())]);
        match self
            .transfer
            .tickets(ChunkOperation::Read, subject, &addresses)
            .await
        {
            Ok(tickets) => {
                let visit = self.transfer.visitor().map(Visitor::stage);
                Ok(tickets.client(&node.id).for_visit(visit))
            }
            Err(error) => {
                // With a prefix, there are only tickets for the versions that are kept.
                if error.is_forbidden() {
                    self.check_current(chunk).await?;
                }
                Err(error)
            }
        }
    }
}
