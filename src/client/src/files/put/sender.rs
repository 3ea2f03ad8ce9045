//! Sends chunks to the storage nodes of a plan. It neither asks for plans nor repeats anything; the upload does that.
//! A round that only busy nodes can complete ends with a pause.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{StreamExt as _, TryStreamExt as _, future, stream};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout_at};
use zephyrfs_proto::coordinator::ChunkTargets;
use zephyrfs_tls::ChunkOperation;

use super::content::HashedFile;
use super::retry::{MayImprove, needs_other_nodes};
use super::writer::Writer;
use crate::files::backoff::Backoff;
use crate::files::suspects::{NodeFailure, Suspects};
use crate::files::tickets::{ChunkOfFile, Tickets};
use crate::files::window::{CHUNKS_PER_FILE, IN_MEMORY, Share};
use crate::{NodeClient, NodeError, StatusCode, TransferError};

/// Minimum time for further copies once there are enough.
const MIN_EXTRA_TIME: Duration = Duration::from_secs(1);

/// The nodes for the chunks of a file, as the coordinator has chosen them.
#[derive(Debug, Clone, Default)]
pub(super) struct Plan {
    pub(super) upload_id: String,
    /// Number of nodes that must have each chunk.
    pub(super) copies: usize,
    /// In the order of the file's chunks.
    pub(super) chunks: Vec<ChunkTargets>,
    /// By the id of the node.
    pub(super) addresses: Arc<HashMap<String, String>>,
}

/// The nodes' proofs that this client has sent them a chunk, by the position of the chunk.
#[derive(Debug, Default)]
pub(super) struct Receipts(Mutex<BTreeMap<usize, String>>);

impl Receipts {
    /// Returns them as a commit lists them: a chunk without a receipt has an empty one.
    pub(super) fn in_order(&self) -> Vec<String> {
        let receipts = self.0.lock();
        let count = receipts.last_key_value().map_or(0, |(last, _)| last + 1);
        let receipt_at = |position| receipts.get(&position).cloned().unwrap_or_default();
        (0..count).map(receipt_at).collect()
    }
}

/// The nodes that get no more chunks of one file, each with its reason.
#[derive(Debug, Default)]
pub(super) struct FailedNodes {
    by_id: Mutex<BTreeMap<String, NodeFailure>>,
    /// The pauses for busy ones since the last progress.
    backoff: tokio::sync::Mutex<Backoff>,
}

impl FailedNodes {
    pub(super) fn count(&self) -> usize {
        self.by_id.lock().len()
    }

    /// Gives all of them another chance.
    pub(super) fn forgive(&self) {
        self.by_id.lock().clear();
    }

    /// Returns the failures of those that have asked to try again.
    fn busy(&self) -> Vec<NodeFailure> {
        let failures = self.by_id.lock();
        let busy = failures.values().filter(|failure| failure.busy.is_some());
        busy.cloned().collect()
    }

    /// Returns the nodes that the next plan should not have: these, and those that have failed with other files.
    pub(super) fn to_avoid(&self, suspects: &Suspects, is_last_resort: bool) -> Vec<String> {
        let mut avoid: Vec<String> = self.by_id.lock().keys().cloned().collect();
        for (id, failure) in suspects.all() {
            if failure.has_hung || !is_last_resort {
                avoid.push(id);
            }
        }
        avoid
    }

    fn may_any_return(&self, suspects: &Suspects) -> bool {
        let failures = self.by_id.lock();
        failures
            .iter()
            .any(|(id, failure)| failure.may_have_moved && suspects.may_return(id))
    }

    /// Returns their reasons, and those of the nodes that were not tried because they hang.
    pub(super) fn into_reasons(self, suspects: &Suspects) -> Vec<String> {
        let mut failures = self.by_id.into_inner();
        for (id, failure) in suspects.all() {
            if failure.has_hung {
                failures.insert(id, failure);
            }
        }
        failures.into_values().map(|failure| failure.reason).collect()
    }
}

/// One attempt to send the chunks that lack copies, according to one plan.
pub(super) struct Round<'r> {
    pub(super) writer: &'r Writer,
    pub(super) file: &'r HashedFile,
    pub(super) plan: &'r Plan,
    pub(super) receipts: &'r Receipts,
    /// Copies that the plan lists as stored need no check.
    pub(super) trusts_copies: bool,
    pub(super) failed_nodes: &'r FailedNodes,
    /// Nodes that have failed with other files are used too, unless they hung.
    pub(super) is_last_resort: bool,
}

pub(super) enum RoundResult {
    Complete,
    /// At least one chunk has too few copies.
    Short {
        fewest_copies: usize,
        may_improve: MayImprove,
    },
}

/// The result of sending one chunk.
#[derive(Default)]
struct SentChunk {
    /// Number of nodes that have it.
    copies: usize,
    /// A node will take it once it has deleted its old copy.
    awaits_deletion: bool,
}

/// One chunk while it is sent to its nodes.
struct OutgoingChunk<'c> {
    position: usize,
    targets: &'c ChunkTargets,
    tickets: Tickets<'c>,
    /// It is loaded when the first node needs it, and all nodes share it.
    content: OnceCell<LoadedChunk<'c>>,
}

struct LoadedChunk<'c> {
    share: Share<'c>,
    /// `None` for a large chunk, which is read from its source again for each node.
    bytes: Option<Bytes>,
}

impl<'r> Round<'r> {
    /// Sends the chunks at these positions, and removes those that have enough copies afterwards.
    pub(super) async fn run(&self, lacking: &mut BTreeSet<usize>) -> Result<RoundResult, TransferError> {
        let lacking_before = lacking.len();
        let failed_before = self.failed_nodes.count();
        // Once one chunk has too few nodes, the others wait for a new plan.
        let is_short = AtomicBool::new(false);
        let mut sending = stream::iter(lacking.clone())
            .take_while(|_| future::ready(!is_short.load(Ordering::Relaxed)))
            .map(|position| async move {
                let sent = self.send_chunk(position).await?;
                Ok::<_, TransferError>((position, sent))
            })
            .buffer_unordered(CHUNKS_PER_FILE)
            .boxed();
        let mut fewest_copies = self.plan.copies;
        let mut may_improve = MayImprove::No;
        while let Some((position, sent)) = sending.try_next().await? {
            if sent.awaits_deletion {
                may_improve = MayImprove::AfterDeletion;
            }
            fewest_copies = fewest_copies.min(sent.copies);
            if sent.copies >= self.plan.copies {
                lacking.remove(&position);
                self.writer.transfer.advance(self.file.chunks[position].size);
            } else {
                is_short.store(true, Ordering::Relaxed);
            }
        }
        if lacking.is_empty() {
            return Ok(RoundResult::Complete);
        }

        let mut backoff = self.failed_nodes.backoff.lock().await;
        let has_tried_all =
            self.is_last_resort && !needs_other_nodes(failed_before, self.failed_nodes.count());
        let busy = self.failed_nodes.busy();
        // After a permanent refusal, the busy nodes may be too few, and then waiting cannot help.
        let are_enough = !busy.is_empty() && fewest_copies + busy.len() >= self.plan.copies;
        if lacking.len() < lacking_before {
            *backoff = Backoff::default();
        } else if has_tried_all && are_enough {
            backoff.wait(&self.writer.transfer.files, &busy).await?;
            may_improve = MayImprove::AfterBackoff;
        } else if self.failed_nodes.may_any_return(&self.writer.transfer.suspects) {
            may_improve = MayImprove::AfterReturn;
        }
        Ok(RoundResult::Short {
            fewest_copies,
            may_improve,
        })
    }

    /// Brings one chunk to its nodes: the client sends it to all of them at the same time.
    async fn send_chunk(&self, position: usize) -> Result<SentChunk, TransferError> {
        let transfer = &self.writer.transfer;
        let Some(targets) = self.plan.chunks.get(position) else {
            return Ok(SentChunk::default());
        };
        if self.trusts_copies && !targets.needs_receipt && targets.stored.len() >= self.plan.copies {
            return Ok(SentChunk {
                copies: targets.stored.len(),
                awaits_deletion: false,
            });
        }
        let _slot = transfer.window.slot().await?;
        let mut waiting = self.usable_nodes(targets);
        let chunk = OutgoingChunk {
            position,
            targets,
            tickets: self.tickets(position, &waiting).await?,
            content: OnceCell::new(),
        };

        let began = Instant::now();
        let mut sending = FuturesUnordered::new();
        for (&node, &address) in &waiting {
            let copy = self.send_copy(&chunk, node, address);
            sending.push(async move { (node, address, copy.await) });
        }
        // Nodes with one address may be one machine, so they count once.
        let mut holders = BTreeSet::new();
        let mut awaits_deletion = targets.is_waiting;
        let mut deadline = None;
        loop {
            let next = match deadline {
                None => sending.next().await,
                Some(deadline) => timeout_at(deadline, sending.next()).await.unwrap_or_default(),
            };
            let Some((node, address, result)) = next else {
                break;
            };
            waiting.remove(node);
            match result? {
                Ok(()) if holders.insert(chunk.tickets.client(node).machine(address).to_owned()) => {
                    transfer.suspects.clear(node)
                }
                Ok(()) => {
                    let reason = format!("{address}: several nodes have this address");
                    self.exclude(node, NodeFailure::new(reason));
                }
                Err(error) => {
                    self.check_source(position, &error).await?;
                    // A node refuses a chunk with this status while it is still deleting an old copy.
                    if error.status() == Some(StatusCode::CONFLICT) {
                        awaits_deletion = true;
                        self.exclude(node, NodeFailure::new(error.to_string()));
                    } else {
                        let mut failure = transfer.suspects.blame_for(node, &error);
                        let is_cut_off = error.status().is_none() && !error.is_stall();
                        failure.may_have_moved =
                            is_cut_off && chunk.tickets.client(node).has_several_addresses();
                        self.exclude(node, failure);
                    }
                }
            }
            if deadline.is_none() && holders.len() >= self.plan.copies {
                // A slow node does not delay the file. The coordinator has the chunk copied there later.
                deadline = Some(Instant::now() + began.elapsed().max(MIN_EXTRA_TIME));
            }
        }
        drop(sending);

        let loaded = chunk.content.into_inner();
        for node in waiting.into_keys() {
            // Otherwise the node was not slow: its request was still waiting for a share of the window.
            if loaded.is_some() || targets.stored.iter().any(|id| id == node) {
                transfer.suspects.blame_if_silent(node, began);
            }
        }
        if holders.len() >= self.plan.copies
            && let Some(loaded) = loaded
        {
            loaded.share.finish();
        }
        Ok(SentChunk {
            copies: holders.len(),
            awaits_deletion,
        })
    }

    /// Returns the addresses of the chunk's nodes that this round may use, by their id.
    fn usable_nodes(&self, targets: &'r ChunkTargets) -> BTreeMap<&'r str, &'r str> {
        let mut usable = BTreeMap::new();
        for node in targets.stored.iter().chain(&targets.assigned) {
            let is_avoided = match self.writer.transfer.suspects.failure(node) {
                // Its answer to another file applies to this one too.
                Some(failure) if failure.forbids_requests() => {
                    self.exclude(node, failure);
                    true
                }
                Some(failure) => failure.has_hung || !self.is_last_resort,
                None => false,
            };
            if is_avoided || self.failed_nodes.by_id.lock().contains_key(node) {
                continue;
            }
            if let Some(address) = self.plan.addresses.get(node) {
                usable.insert(node.as_str(), address.as_str());
            }
        }
        usable
    }

    async fn tickets(
        &self,
        position: usize,
        nodes: &BTreeMap<&str, &str>,
    ) -> Result<Tickets<'r>, TransferError> {
        let chunk_id = self.file.chunks[position].hash.to_hex();
        let subject = ChunkOfFile {
            file_id: &self.file.id,
            upload_id: &self.plan.upload_id,
            chunk_id: &chunk_id,
        };
        Ok(self
            .writer
            .transfer
            .tickets(ChunkOperation::Write, subject, nodes)
            .await?)
    }

    fn exclude(&self, node: &str, failure: NodeFailure) {
        self.failed_nodes.by_id.lock().insert(node.to_owned(), failure);
    }

    /// Makes sure that one node has a chunk. The outer error is a local one, and the inner one is the node's.
    async fn send_copy(
        &self,
        chunk: &OutgoingChunk<'r>,
        node: &str,
        address: &str,
    ) -> Result<Result<(), NodeError>, TransferError> {
        let client = chunk.tickets.client(node);
        let size = self.file.chunks[chunk.position].size;
        let name = NodeClient::on_node(&self.file.chunks[chunk.position].hash.to_hex(), node);
        let needs_receipt = chunk.targets.needs_receipt;

        // A node that should have the chunk reads its copy first, because that could be damaged.
        if !needs_receipt && chunk.targets.stored.iter().any(|id| id == node) {
            match client.confirm_sized(address, &name, size).await {
                Ok(true) => return Ok(Ok(())),
                Err(error @ NodeError::Unreachable { .. }) => return Ok(Err(error)),
                Err(error) if error.retry_after().is_some() => return Ok(Err(error)),
                // The node may still take the chunk. An overloaded one refuses only the check.
                Ok(false) | Err(NodeError::Refused { .. }) => {}
            }
        }
        let loaded = chunk
            .content
            .get_or_try_init(|| self.load(chunk.position))
            .await?;
        let body = match &loaded.bytes {
            Some(bytes) => bytes.clone().into(),
            None => reqwest::Body::wrap_stream(self.file.stream(chunk.position)),
        };
        let receipt = match client.put_body(address, &name, size, body, needs_receipt).await {
            Ok(receipt) => receipt,
            Err(error) => return Ok(Err(error)),
        };
        self.writer.sent.fetch_add(size, Ordering::Relaxed);
        if let Some(receipt) = receipt {
            self.receipts.0.lock().insert(chunk.position, receipt);
        }
        Ok(Ok(()))
    }

    async fn load(&self, position: usize) -> Result<LoadedChunk<'r>, TransferError> {
        let size = self.file.chunks[position].size;
        let share = self.writer.transfer.window.share(size).await?;
        let bytes = if size <= IN_MEMORY.into() {
            Some(self.file.bytes(position).await?)
        } else {
            None
        };
        Ok(LoadedChunk { share, bytes })
    }

    /// Fails if the local file is to blame for a node's error.
    async fn check_source(&self, position: usize, error: &NodeError) -> Result<(), TransferError> {
        let may_be_local = match error.status() {
            // The node has found another hash.
            Some(status) => status == StatusCode::BAD_REQUEST,
            // A read error breaks the connection of a large chunk.
            None => self.file.chunks[position].size > IN_MEMORY.into(),
        };
        if may_be_local {
            self.file.check(position).await?;
        }
        Ok(())
    }
}
