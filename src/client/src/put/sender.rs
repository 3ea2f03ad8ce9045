//! Sends chunks to the storage nodes of a plan. It neither asks for plans nor repeats anything; the upload does that.
//! A round that only busy nodes can complete ends with a pause.

mod forwarding;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{StreamExt as _, TryStreamExt as _, future, stream};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};
use zephyrfs_api_client::forwarding::OpenForwarding;
use zephyrfs_api_client::{ClientError, NodeClient, NodeError, StatusCode, Wanted};
use zephyrfs_proto::coordinator::ChunkTargets;
use zephyrfs_tls::ChunkOperation;

use super::content::HashedFile;
use super::deliveries::Delivery;
use super::retry::{MayImprove, needs_other_nodes};
use super::writer::Writer;
use crate::report::CopyCount;
use crate::transfer::backoff::Backoff;
use crate::transfer::speeds::uplink::LARGE_CHUNK;
use crate::transfer::suspects::{NodeFailure, Suspects};
use crate::transfer::tickets::{ChunkOfFile, Tickets};
use crate::transfer::window::{CHUNKS_PER_FILE, IN_MEMORY, Share};
use forwarding::Route;

/// Minimum time for further copies once there are enough.
const MIN_EXTRA_TIME: Duration = Duration::from_secs(1);

/// A copy that the file needs is given up once it is behind another one by this many times that one's duration, and by this time.
const SLOW_FACTOR: u32 = 3;
const MIN_SLOW_TIME: Duration = Duration::from_secs(3);

/// The nodes for the chunks of a file, as the coordinator has chosen them.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    pub(crate) upload_id: String,
    /// The coordinator has recorded nothing, so the commit has to repeat the begin.
    pub(crate) is_deferred: bool,
    /// Number of nodes that must have each chunk.
    pub(crate) copies: usize,
    /// Number of copies that the file should have; 0 if the coordinator does not say it.
    pub(crate) wanted_copies: usize,
    /// In the order of the file's chunks.
    pub(crate) chunks: Vec<ChunkTargets>,
    /// By the id of the node.
    pub(crate) addresses: Arc<HashMap<String, String>>,
}

/// The nodes' proofs that this client has sent them a chunk, by the position of the chunk.
#[derive(Debug, Default)]
pub(crate) struct Receipts(Mutex<BTreeMap<usize, String>>);

impl Receipts {
    /// Returns them as a commit lists them: a chunk without a receipt has an empty one.
    pub(crate) fn in_order(&self) -> Vec<String> {
        let receipts = self.0.lock();
        let count = receipts.last_key_value().map_or(0, |(last, _)| last + 1);
        let receipt_at = |position| receipts.get(&position).cloned().unwrap_or_default();
        (0..count).map(receipt_at).collect()
    }
}

/// The nodes that get no more chunks of one file, each with its reason.
#[derive(Debug, Default)]
pub(crate) struct FailedNodes {
    by_id: Mutex<BTreeMap<String, NodeFailure>>,
    /// The pauses for busy ones since the last progress.
    backoff: tokio::sync::Mutex<Backoff>,
}

impl FailedNodes {
    pub(crate) fn count(&self) -> usize {
        self.by_id.lock().len()
    }

    /// Gives all of them another chance.
    pub(crate) fn forgive(&self) {
        self.by_id.lock().clear();
    }

    /// Returns the failures of those that have asked to try again.
    fn busy(&self) -> Vec<NodeFailure> {
        let failures = self.by_id.lock();
        let busy = failures.values().filter(|failure| failure.busy.is_some());
        busy.cloned().collect()
    }

    /// Returns the nodes that the next plan should not have: these, and those that have failed with other files.
    pub(crate) fn to_avoid(&self, suspects: &Suspects, is_last_resort: bool) -> Vec<String> {
        let mut avoid: Vec<String> = self.by_id.lock().keys().cloned().collect();
        for (id, failure) in suspects.all() {
            if failure.has_hung || !is_last_resort {
                avoid.push(id);
            }
        }
        avoid
    }

    /// Returns their reasons, and those of the nodes that were not tried because they hang.
    pub(crate) fn into_reasons(self, suspects: &Suspects) -> Vec<String> {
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
pub(crate) struct Round<'r> {
    pub(crate) writer: &'r Writer,
    pub(crate) file: &'r HashedFile,
    pub(crate) plan: &'r Plan,
    pub(crate) receipts: &'r Receipts,
    /// `None` if the nodes must report their copies before they answer.
    pub(crate) vouchers: Option<&'r Mutex<Vec<String>>>,
    /// Copies that the plan lists as stored need no check.
    pub(crate) trusts_copies: bool,
    pub(crate) failed_nodes: &'r FailedNodes,
    /// Nodes that have failed with other files are used too, unless they hung.
    pub(crate) is_last_resort: bool,
}

pub(crate) enum RoundResult {
    Complete,
    /// A node should forward a chunk, and gets its tickets only if the begin is not deferred.
    NeedsRecord,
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
    id: String,
    size: u64,
    targets: &'c ChunkTargets,
    tickets: Tickets<'c>,
    /// It is loaded when the first node needs it, and all nodes share it.
    content: tokio::sync::Mutex<Option<Arc<LoadedChunk<'c>>>>,
    /// The last time at which it was loaded. The wait for the window before that says nothing about a node.
    loaded_at: Mutex<Option<Instant>>,
}

struct LoadedChunk<'c> {
    share: Share<'c>,
    /// `None` for a large chunk, which is read from its source again for each node.
    bytes: Option<Bytes>,
}

impl OutgoingChunk<'_> {
    fn name_on(&self, node: &str) -> String {
        NodeClient::on_node(&self.id, node)
    }

    /// Returns true if a node should have the chunk, so that its confirmation is enough.
    fn needs_no_content(&self, node: &str) -> bool {
        !self.targets.needs_receipt && self.targets.stored.iter().any(|id| id == node)
    }

    /// Frees the chunk's share of the window, after it has arrived.
    async fn release_content(&self) {
        if let Some(loaded) = self.content.lock().await.take().and_then(Arc::into_inner) {
            loaded.share.finish();
        }
    }
}

/// The state of the copies of one chunk.
struct Copies<'r> {
    /// The addresses of the nodes that have not answered, by their id.
    waiting: BTreeMap<&'r str, &'r str>,
    /// Nodes with one address may be one machine, so they count once.
    holders: BTreeSet<String>,
    /// The ids of the nodes that count.
    confirmed: Vec<String>,
    /// The nodes that were left because others were much faster.
    slow: Vec<&'r str>,
    awaits_deletion: bool,
}

impl<'r> Round<'r> {
    /// Sends the chunks at these positions, and removes those that have enough copies afterwards.
    #[inline(never)]
    pub(crate) fn run<'a>(
        &'a self,
        lacking: &'a mut BTreeSet<usize>,
    ) -> BoxFuture<'a, Result<RoundResult, ClientError>> {
        Box::pin(self.send_lacking(lacking))
    }

    async fn send_lacking(&self, lacking: &mut BTreeSet<usize>) -> Result<RoundResult, ClientError> {
        let lacking_before = lacking.len();
        let failed_before = self.failed_nodes.count();
        // Once one chunk has too few nodes, the others wait for a new plan.
        let is_short = AtomicBool::new(false);
        let mut sending = stream::iter(lacking.clone())
            .take_while(|_| future::ready(!is_short.load(Ordering::Relaxed)))
            .map(|position| async move {
                let sent = self.send_chunk(position).await?;
                Ok::<_, ClientError>((position, sent))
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
                self.record_copies(position, sent.copies);
                self.writer.transfer.advance(self.file.chunks[position].size);
            } else {
                is_short.store(true, Ordering::Relaxed);
            }
        }
        if lacking.is_empty() {
            return Ok(RoundResult::Complete);
        }

        if self.plan.is_deferred && self.writer.forwards.load(Ordering::Relaxed) {
            return Ok(RoundResult::NeedsRecord);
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
        } else if self.writer.transfer.suspects.may_any_return() {
            may_improve = MayImprove::AfterReturn;
        }
        Ok(RoundResult::Short {
            fewest_copies,
            may_improve,
        })
    }

    fn record_copies(&self, position: usize, made: usize) {
        // A node that has the chunk already counts even if this client has not reached it.
        let stored = self
            .plan
            .chunks
            .get(position)
            .map_or(0, |targets| targets.stored.len());
        self.writer.record_copies(CopyCount {
            made: made.max(stored),
            wanted: self.plan.wanted_copies.max(self.plan.copies),
        });
    }

    /// Brings one chunk to its nodes.
    async fn send_chunk(&self, position: usize) -> Result<SentChunk, ClientError> {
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
        let hash = self.file.chunks[position].hash;
        let mut delivery = self.writer.deliveries.turn(hash).await;
        let delivered = delivery.copies_for(targets, self.plan.wanted_copies);
        if delivered >= self.plan.copies {
            if let Some(receipt) = &delivery.receipt {
                self.receipts.0.lock().insert(position, receipt.clone());
            }
            return Ok(SentChunk {
                copies: delivered,
                awaits_deletion: false,
            });
        }
        let _slot = transfer.window.slot().await?;
        let mut nodes = self.usable_nodes(targets);
        let chunk = OutgoingChunk {
            position,
            id: hash.to_string(),
            size: self.file.chunks[position].size,
            targets,
            tickets: self.tickets(position, &nodes).await?,
            content: tokio::sync::Mutex::default(),
            loaded_at: Mutex::default(),
        };

        let stored = nodes.keys().filter(|node| chunk.needs_no_content(node)).count();
        let mut route = None;
        if stored < self.plan.copies.min(nodes.len()) {
            self.content(&chunk).await?;
            // While this chunk has waited for the window, earlier ones may have found a node to be slow.
            let count_before = nodes.len();
            let still_usable = self.usable_nodes(targets);
            nodes.retain(|node, _| still_usable.contains_key(node));
            if nodes.len() < self.plan.copies.min(count_before) && !self.is_last_resort {
                return Ok(SentChunk {
                    copies: stored,
                    awaits_deletion: targets.is_waiting,
                });
            }
            route = Box::pin(self.route(&chunk, &nodes)).await;
            if route.is_some() && self.plan.is_deferred {
                self.writer.forwards.store(true, Ordering::Relaxed);
                return Ok(SentChunk::default());
            }
        }

        let began = Instant::now();
        let mut copies = Copies {
            waiting: nodes,
            holders: BTreeSet::new(),
            confirmed: Vec::new(),
            slow: Vec::new(),
            awaits_deletion: targets.is_waiting,
        };
        Box::pin(self.send_copies(&chunk, route, &mut copies)).await?;
        let is_complete = copies.holders.len() >= self.plan.copies;
        for node in copies.slow {
            transfer.suspects.blame_if_silent(node, began);
            if !is_complete {
                self.exclude(
                    node,
                    NodeFailure::new(format!("{node}: slower than the other nodes")),
                );
            }
        }
        if is_complete {
            chunk.release_content().await;
        }
        // The coordinator learns of copies with vouchers only from this file's commit.
        if is_complete && self.vouchers.is_none() {
            *delivery = Delivery {
                nodes: copies.confirmed,
                wanted_copies: self.plan.wanted_copies,
                receipt: self.receipts.0.lock().get(&position).cloned(),
            };
        }
        Ok(SentChunk {
            copies: copies.holders.len(),
            awaits_deletion: copies.awaits_deletion,
        })
    }

    /// Sends a chunk along its route and to all other nodes at the same time, and then to those that the route has missed.
    async fn send_copies(
        &self,
        chunk: &OutgoingChunk<'r>,
        route: Option<Route<'r>>,
        copies: &mut Copies<'r>,
    ) -> Result<(), ClientError> {
        let began = Instant::now();
        let send = |node: &'r str, address: &'r str| async move {
            (node, self.send_copy(chunk, node, address).await)
        };
        let mut sending = FuturesUnordered::new();
        let mut routed = Vec::new();
        for (&node, &address) in &copies.waiting {
            if route.as_ref().is_some_and(|route| route.includes(node)) {
                routed.push((node, address));
            } else {
                sending.push(send(node, address));
            }
        }

        let mut extra_factor = 1;
        if let Some(route) = route {
            let mut forwarding = Box::pin(self.forward(chunk, &route));
            let mut answers = Vec::new();
            let forwarded = loop {
                tokio::select! {
                    biased;
                    forwarded = &mut forwarding => break forwarded?,
                    Some((node, answer)) = sending.next() => answers.push((node, answer?)),
                }
            };
            answers.extend(forwarded.answers);
            for (node, answer) in answers {
                self.record(chunk, copies, node, answer).await?;
            }
            let is_complete = copies.holders.len() >= self.plan.copies;
            let leaves_slow = !forwarded.slow.is_empty() && (is_complete || self.has_spare_node(chunk).await);
            for (node, address) in routed {
                if leaves_slow && forwarded.slow.contains(&node) {
                    copies.waiting.remove(node);
                    copies.slow.push(node);
                } else if copies.waiting.contains_key(node) {
                    // This copy begins only now, and needs the uplink for as long as the first one.
                    extra_factor += u32::from(is_complete);
                    sending.push(send(node, address));
                }
            }
        }

        let elapsed = || chunk.loaded_at.lock().unwrap_or(began).max(began).elapsed();
        let mut deadline = None;
        let mut is_complete = false;
        loop {
            if !is_complete && copies.holders.len() >= self.plan.copies {
                is_complete = true;
                // A slow node does not delay the file. The coordinator has the chunk copied there later.
                deadline = Some(Instant::now() + (elapsed() * extra_factor).max(MIN_EXTRA_TIME));
            }
            let next = match deadline {
                None => sending.next().await,
                Some(deadline) => timeout_at(deadline, sending.next()).await.unwrap_or_default(),
            };
            let Some((node, answer)) = next else {
                if is_complete || sending.is_empty() || self.has_spare_node(chunk).await {
                    break;
                }
                deadline = None;
                continue;
            };
            let answer = answer?;
            if !is_complete && answer.is_ok() && self.sets_pace(chunk, copies, node) {
                // At worst, the other copies have got nothing of the line so far.
                let factor = SLOW_FACTOR.max(copies.waiting.len() as u32);
                deadline = Some(Instant::now() + (elapsed() * factor).max(MIN_SLOW_TIME));
            }
            self.record(chunk, copies, node, answer).await?;
        }
        drop(sending);

        let is_loaded = chunk.content.lock().await.is_some();
        for &node in copies.waiting.keys() {
            // Otherwise the node was not slow: its request was still waiting for a share of the window.
            if is_loaded || chunk.needs_no_content(node) {
                copies.slow.push(node);
            }
        }
        Ok(())
    }

    /// Returns true if the time in which a node has stored a chunk is a fair measure for the others. Then copies that take much
    /// longer go to spare nodes.
    fn sets_pace(&self, chunk: &OutgoingChunk<'r>, copies: &Copies<'r>, node: &str) -> bool {
        let uplink = &self.writer.transfer.files.speeds.uplink;
        let mut is_own_local = false;
        let mut are_all_local = true;
        for (&id, &address) in &copies.waiting {
            let is_local = uplink.is_local(id, address);
            is_own_local |= is_local && id == node;
            are_all_local &= is_local;
        }
        let was_large_upload = chunk.size >= LARGE_CHUNK && !chunk.needs_no_content(node);
        was_large_upload && (are_all_local || !is_own_local)
    }

    /// Returns true if the next plan may have another node for a chunk. If it has none after all, the last resort waits for the
    /// slow one.
    async fn has_spare_node(&self, chunk: &OutgoingChunk<'r>) -> bool {
        if self.is_last_resort {
            return false;
        }
        let transfer = &self.writer.transfer;
        let nodes = match transfer.nodes().await {
            Ok(nodes) => nodes,
            Err(error) => {
                tracing::debug!(%error, "Cannot look for a spare node; waiting for the slow one");
                return false;
            }
        };
        let ChunkTargets { stored, assigned, .. } = chunk.targets;
        nodes.all().any(|node| {
            let is_planned = stored.contains(&node.id) || assigned.contains(&node.id);
            node.is_active && !is_planned && transfer.suspects.failure(&node.id).is_none()
        })
    }

    /// Counts the copy of a node, or records its failure.
    async fn record(
        &self,
        chunk: &OutgoingChunk<'r>,
        copies: &mut Copies<'r>,
        node: &str,
        answer: Result<(), NodeError>,
    ) -> Result<(), ClientError> {
        let suspects = &self.writer.transfer.suspects;
        let client = chunk.tickets.client(node);
        let address = copies.waiting.remove(node).unwrap_or_default();
        match answer {
            Ok(()) if copies.holders.insert(client.machine(address).to_owned()) => {
                copies.confirmed.push(node.to_owned());
                suspects.clear(node);
            }
            Ok(()) => {
                let reason = format!("{address}: several nodes have this address");
                self.exclude(node, NodeFailure::new(reason));
            }
            Err(error) => {
                self.check_source(chunk.position, &error).await?;
                // A node refuses a chunk with this status while it is still deleting an old copy.
                if error.status() == Some(StatusCode::CONFLICT) {
                    copies.awaits_deletion = true;
                    self.exclude(node, NodeFailure::new(error.to_string()));
                } else {
                    let is_cut_off = error.status().is_none() && !error.is_stall();
                    if is_cut_off && client.has_several_addresses() {
                        suspects.expect_return(node);
                    }
                    self.exclude(node, suspects.blame_for(node, &error));
                }
            }
        }
        Ok(())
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
    ) -> Result<Tickets<'r>, ClientError> {
        let chunk_id = self.file.chunks[position].hash.to_hex();
        let subject = ChunkOfFile {
            file_id: &self.file.id,
            upload_id: &self.plan.upload_id,
            chunk_id: &chunk_id,
        };
        self.writer
            .transfer
            .tickets(ChunkOperation::Write, subject, nodes)
            .await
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
    ) -> Result<Result<(), NodeError>, ClientError> {
        // A node that should have the chunk reads its copy first, because that could be damaged.
        if chunk.needs_no_content(node) {
            let client = chunk.tickets.client(node);
            match client
                .confirm_sized(address, &chunk.name_on(node), chunk.size)
                .await
            {
                Ok(true) => return Ok(Ok(())),
                // The node may still take the chunk. An overloaded one refuses only the check.
                Ok(false)
                | Err(NodeError::Refused {
                    retry_after: None, ..
                }) => {}
                Err(error) => return Ok(Err(error)),
            }
        }
        self.content(chunk).await?;
        let uplink = &self.writer.transfer.files.speeds.uplink;
        let loads_line = chunk.size >= LARGE_CHUNK && !uplink.is_local(node, address);
        let _line = loads_line.then(|| uplink.begin_upload());
        Ok(self.put(chunk, node, address, &[]).await?.map(drop))
    }

    /// Uploads a chunk to a node, and asks that to forward it to some others. The errors are those of [`Self::send_copy`].
    async fn put(
        &self,
        chunk: &OutgoingChunk<'r>,
        node: &str,
        address: &str,
        forward_to: &[&str],
    ) -> Result<Result<Option<OpenForwarding>, NodeError>, ClientError> {
        let loaded = self.content(chunk).await?;
        let speeds = &self.writer.transfer.files.speeds;
        let joins_crowd = chunk.size < LARGE_CHUNK && !speeds.uplink.is_local(node, address);
        let small_upload = joins_crowd.then(|| speeds.uplink.begin_small_upload());
        speeds.limit.admit(chunk.size).await;
        let body = match &loaded.bytes {
            Some(bytes) => speeds.limit.body(bytes.clone()),
            None => speeds.limit.streamed_body(self.file.stream(chunk.position)),
        };
        let client = chunk.tickets.client(node);
        let name = chunk.name_on(node);
        let is_assigned = chunk.targets.assigned.iter().any(|id| id == node);
        let wanted = Wanted {
            receipt: chunk.targets.needs_receipt,
            // A voucher counts only for an assigned copy. A node gets the tickets for forwarding as a recorded holder.
            voucher: self.vouchers.is_some() && is_assigned && forward_to.is_empty(),
        };
        let sending = client.put_body(address, &name, chunk.size, body, wanted, forward_to);
        let stored = match sending.await {
            Ok(stored) => stored,
            Err(error) => return Ok(Err(error)),
        };
        if let Some(upload) = small_upload {
            upload.finish(chunk.size);
        }
        self.writer.sent.fetch_add(chunk.size, Ordering::Relaxed);
        if let Some(receipt) = stored.receipt {
            self.receipts.0.lock().insert(chunk.position, receipt);
        }
        if let Some(vouchers) = self.vouchers {
            vouchers.lock().extend(stored.voucher);
        }
        Ok(Ok(stored.forwarding))
    }

    /// Returns the content of a chunk. If that is not loaded, it waits for a share of the window.
    async fn content(&self, chunk: &OutgoingChunk<'r>) -> Result<Arc<LoadedChunk<'r>>, ClientError> {
        let mut content = chunk.content.lock().await;
        if let Some(loaded) = &*content {
            return Ok(Arc::clone(loaded));
        }
        let share = self.writer.transfer.window.share(chunk.size).await?;
        let bytes = if chunk.size <= IN_MEMORY.into() {
            Some(self.file.bytes(chunk.position).await?)
        } else {
            None
        };
        *chunk.loaded_at.lock() = Some(Instant::now());
        Ok(Arc::clone(content.insert(Arc::new(LoadedChunk { share, bytes }))))
    }

    /// Fails if the local file is to blame for a node's error.
    async fn check_source(&self, position: usize, error: &NodeError) -> Result<(), ClientError> {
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
