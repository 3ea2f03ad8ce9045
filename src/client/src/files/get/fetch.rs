//! Gets one chunk from any node that has it: chooses the copy, and tries others if that fails.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use rand::seq::SliceRandom as _;
use tokio::time::{Instant, sleep};
use zephyrfs_tls::ChunkOperation;

use super::layout::StoredChunk;
use super::reader::{ChunkOwner, Reader};
use super::receive::{ChunkBuffer, CopyFault, receive};
use crate::files::DetailedError;
use crate::files::backoff::Backoff;
use crate::files::node_list::{ListedNode, NodeList};
use crate::files::suspects::NodeFailure;
use crate::files::tickets::ChunkOfFile;
use crate::{Download, NodeClient, NodeError, TransferError};

/// Attempts with a new list of nodes, while a chunk is moved or a node returns.
const ATTEMPTS: u32 = 3;

/// Maximum number of nodes that are asked for a chunk although the coordinator does not list them.
const MAX_UNLISTED: usize = 64;

/// Time without an answer after which the next node is asked too.
const HEDGE_AFTER: Duration = Duration::from_secs(2);

/// The nodes that did not deliver a chunk, by their id.
#[derive(Default)]
struct Failures {
    reasons: BTreeMap<String, String>,
    /// These have asked to try again. They get no further request before the next pause.
    busy: BTreeMap<String, NodeFailure>,
}

impl Reader {
    /// Fills a buffer with the verified content of a chunk, and returns the buffer.
    pub(super) async fn fetch<B: ChunkBuffer>(
        &self,
        chunk: &StoredChunk,
        mut buffer: B,
    ) -> Result<B, DetailedError> {
        let mut failures = Failures::default();
        let mut backoff = Backoff::default();
        let mut nodes = self.transfer.nodes().await?;
        let mut holders = chunk.holders.clone();
        for attempt in 1.. {
            if attempt > 1 {
                nodes = self.transfer.current_nodes().await?;
                holders = self.current_holders(chunk).await?.unwrap_or(holders);
            }
            let mut candidates = self.rank_copies(&nodes, &holders, attempt == ATTEMPTS);
            while let Some((node, download)) = self.open_any(&mut candidates, chunk, &mut failures).await? {
                let received = receive(download, chunk, buffer).await?;
                buffer = received.buffer;
                let Some(fault) = received.fault else {
                    self.transfer.suspects.clear(&node.id);
                    return Ok(buffer);
                };
                failures.reasons.insert(node.id.clone(), self.blame(node, &fault));
            }
            if attempt < ATTEMPTS {
                continue;
            }
            // An unlisted node is unlikely to have the chunk, and waiting for it would hide a loss.
            let busy: Vec<_> = holders.iter().filter_map(|id| failures.busy.remove(id)).collect();
            if busy.is_empty() {
                break;
            }
            backoff.wait(&self.transfer.files, &busy).await?;
        }
        self.check_current(chunk).await?;
        // That an unlisted node lacks the chunk is no news.
        let mut reasons = failures.reasons;
        reasons.retain(|node, _| holders.contains(node) || chunk.holders.contains(node));
        let error = TransferError::ChunkUnavailable {
            chunk_id: chunk.id.clone(),
            index: chunk.index,
            failures: reasons.into_values().collect(),
        };
        Err(error.into())
    }

    /// Returns `None` if the coordinator does not tell. The nodes may have the chunk nevertheless.
    async fn current_holders(&self, chunk: &StoredChunk) -> Result<Option<Vec<String>>, DetailedError> {
        // The chunk is unknown if its file was just deleted or replaced.
        match self.transfer.api.chunk(&chunk.id).optional().await {
            // It is shown under a file of someone else.
            Err(error) if error.is_forbidden() => Ok(None),
            found => Ok(found?.map(|found| found.stored_at_nodes)),
        }
    }

    /// Decides which copy is read: returns the nodes to ask, the most promising first. Equal ones are in random order.
    ///
    /// Unlisted nodes may have copies that do not count, for example on a read-only disk or after a drain.
    fn rank_copies<'n>(
        &self,
        nodes: &'n NodeList,
        holders: &[String],
        with_unlisted: bool,
    ) -> VecDeque<&'n ListedNode> {
        let mut candidates: Vec<&ListedNode> = holders.iter().filter_map(|id| nodes.find(id)).collect();
        if with_unlisted {
            candidates.extend(nodes.all().filter(|node| !holders.contains(&node.id)));
        }
        self.transfer.files.random.draw(|rng| candidates.shuffle(rng));
        candidates.sort_by_cached_key(|node| {
            let is_unlisted = !holders.contains(&node.id);
            let has_failed = self.transfer.suspects.failure(&node.id).is_some();
            (
                is_unlisted,
                has_failed,
                !node.is_active,
                node.distance,
                !node.is_neighbour,
            )
        });
        candidates.truncate(holders.len() + MAX_UNLISTED);
        candidates.into()
    }

    /// Returns the first node that begins to send the chunk. Those that are only slower stay candidates.
    async fn open_any<'n>(
        &self,
        candidates: &mut VecDeque<&'n ListedNode>,
        chunk: &StoredChunk,
        failures: &mut Failures,
    ) -> Result<Option<(&'n ListedNode, Download)>, TransferError> {
        let suspects = &self.transfer.suspects;
        let mut opening = FuturesUnordered::new();
        // The nodes that have not answered yet, each with the time at which it was asked.
        let mut unanswered = Vec::new();
        loop {
            if let Some(node) = candidates.pop_front() {
                if failures.busy.contains_key(&node.id) {
                    continue;
                }
                match suspects.failure(&node.id) {
                    Some(failure) if failure.has_hung => {
                        failures.reasons.insert(node.id.clone(), failure.reason);
                        continue;
                    }
                    Some(failure) if failure.forbids_requests() => {
                        failures.busy.insert(node.id.clone(), failure);
                        continue;
                    }
                    Some(_) | None => {}
                }
                let client = self.client_for(node, chunk).await?;
                unanswered.push((node, Instant::now()));
                opening.push(async move { (node, request_copy(&client, node, chunk).await) });
            }
            let (node, opened) = tokio::select! {
                biased;
                Some(answer) = opening.next() => answer,
                () = sleep(HEDGE_AFTER), if !candidates.is_empty() => continue,
                else => return Ok(None),
            };
            unanswered.retain(|(other, _)| other.id != node.id);
            match opened {
                Ok(download) => {
                    for (slower, since) in unanswered {
                        suspects.blame_if_silent(&slower.id, since);
                        candidates.push_back(slower);
                    }
                    return Ok(Some((node, download)));
                }
                Err(error) if error.is_busy() => {
                    let failure = suspects.blame_for(&node.id, &error);
                    failures.busy.insert(node.id.clone(), failure);
                }
                Err(error) => {
                    // A node that lacks one chunk may serve others well.
                    if !error.status().is_some_and(|status| status.is_client_error()) {
                        suspects.blame_for(&node.id, &error);
                    }
                    // A node that finds its copy damaged sets it aside, so its first answer says more.
                    failures
                        .reasons
                        .entry(node.id.clone())
                        .or_insert_with(|| error.to_string());
                }
            }
        }
    }

    /// Records that a node has not delivered a good copy, and returns the reason.
    fn blame(&self, node: &ListedNode, fault: &CopyFault) -> String {
        let suspects = &self.transfer.suspects;
        match fault {
            CopyFault::Interrupted(error) => {
                suspects.blame_for(&node.id, error);
                if error.is_stall() {
                    error.to_string()
                } else {
                    // A node closes the connection instead of sending the end of a damaged chunk.
                    format!("{error} (its copy may be damaged)")
                }
            }
            CopyFault::Damaged => {
                let reason = format!("{}: the content is damaged", node.address);
                suspects.blame(&node.id, reason.clone());
                reason
            }
        }
    }

    /// Gets the ticket for one node. Most chunks come from their first node, and each ticket costs a signature.
    async fn client_for(&self, node: &ListedNode, chunk: &StoredChunk) -> Result<NodeClient, TransferError> {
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
            Ok(tickets) => Ok(tickets.client(&node.id)),
            Err(error) => {
                // With a prefix, there are only tickets for the versions that are kept.
                if error.is_forbidden() {
                    self.check_current(chunk).await?;
                }
                Err(error.into())
            }
        }
    }

    /// Fails if the file no longer has the chunk, which explains why that cannot be read.
    async fn check_current(&self, chunk: &StoredChunk) -> Result<(), TransferError> {
        if self.owner != ChunkOwner::CurrentFile {
            return Ok(());
        }
        // Without an answer, the caller's own error stands.
        let Ok(file) = self.transfer.api.file(&chunk.file_id).await else {
            return Ok(());
        };
        if file.is_some_and(|file| file.chunks.iter().any(|current| current.chunk_id == chunk.id)) {
            return Ok(());
        }
        Err(TransferError::NotFound(format!(
            "{} was replaced or deleted while it was read",
            chunk.file_id
        )))
    }
}

/// Decides which part of a copy is transferred: all of it, however little the read wants, because only a whole chunk can be
/// verified. The buffer drops the rest.
async fn request_copy(
    client: &NodeClient,
    node: &ListedNode,
    chunk: &StoredChunk,
) -> Result<Download, NodeError> {
    client
        .get_sized(node.address.as_str(), &chunk.id, chunk.stored_size)
        .await
}
