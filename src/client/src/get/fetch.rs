//! Gets one chunk from any node that has it: chooses the copy, and tries others if that fails.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use rand::seq::SliceRandom as _;
use tokio::time::{Instant, sleep};
use zephyrfs_api_client::{ChunkPart, ClientError, Download, NodeClient, NodeError};
use zephyrfs_cipher::FRAME;
use zephyrfs_coding::Shard;
use zephyrfs_proto::coordinator::ChunkDetails;
use zephyrfs_tls::ChunkOperation;

use super::coded::{Shards, add_shard, shards_by_node};
use super::layout::StoredChunk;
use super::paced::{Interruption, PacedDownload};
use super::reader::{ChunkOwner, Reader};
use super::receive::{ChunkBuffer, CopyFault, Receiver};
use crate::transfer::backoff::Backoff;
use crate::transfer::node_list::{ListedNode, NodeList};
use crate::transfer::speeds::{Load, time_at};
use crate::transfer::suspects::NodeFailure;
use crate::transfer::tickets::ChunkOfFile;
use crate::transfer::visitors::Visitor;

/// Attempts with a new list of nodes, while a chunk is moved or a node returns.
const ATTEMPTS: u32 = 3;

/// Maximum number of nodes that are asked for a chunk although the coordinator does not list them.
const MAX_UNLISTED: usize = 64;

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

/// The nodes that did not deliver a chunk, by their id.
#[derive(Default)]
pub(crate) struct Failures {
    pub(crate) reasons: BTreeMap<String, String>,
    /// These have refused the whole chunk, and named the shard that they have instead.
    shards: BTreeMap<String, Shard>,
    /// These have asked to try again. They get no further request before the next pause.
    busy: BTreeMap<String, NodeFailure>,
    /// These have no more traffic for visitors.
    closed_to_visitors: BTreeSet<String>,
}

impl Reader {
    /// Fills a buffer with the verified content of a chunk, and returns the buffer.
    pub(crate) async fn fetch<B: ChunkBuffer>(
        &self,
        chunk: &StoredChunk,
        buffer: B,
    ) -> Result<B, ClientError> {
        let _turn = match self.transfer.visitor() {
            Some(visitor) => visitor.turn().await,
            None => None,
        };
        let limit = &self.transfer.files.speeds.limit;
        let _admitted = limit.admit_download(chunk.stored_size).await;
        let mut receiver = Receiver::new(buffer);
        let wants_little = receiver.wants_little(chunk);
        let mut overtaken = Vec::new();
        // Under a limit, every node looks slow.
        let mut may_move = !limit.is_set();
        let mut failures = Failures::default();
        let mut backoff = Backoff::default();
        let mut holders = chunk.holders.clone();
        let mut shards = chunk.shards.clone();
        let mut about_shards = BTreeMap::new();
        for attempt in 1.. {
            let nodes = self
                .locate(chunk, (&mut holders, &mut shards), attempt > 1)
                .await?;
            let mut candidates = self.rank_copies(&nodes, &holders, chunk, attempt == ATTEMPTS, wants_little);
            candidates.retain(|node| !shards.contains_key(&node.id));
            // Otherwise the shards are only tried after the whole copies have failed.
            let has_whole_copy = |node: &&ListedNode| {
                node.is_active
                    && holders.contains(&node.id)
                    && self.transfer.suspects.failure(&node.id).is_none()
            };
            let shards_are_first = !shards.is_empty() && !candidates.iter().any(has_whole_copy);
            if shards_are_first
                && let Some(content) =
                    Box::pin(self.fetch_shards(chunk, (&nodes, &shards), &mut failures)).await?
            {
                return receiver.accept_verified(content, chunk).await;
            }
            // A node with a shard may reach the others although this client cannot, or may have another copy by now.
            if attempt == ATTEMPTS {
                about_shards.clone_from(&failures.reasons);
                candidates.extend(shards.keys().filter_map(|id| nodes.find(id)));
            }
            while let Some(first) = candidates.front() {
                let part = receiver.next_part(chunk, || self.is_slow(first, chunk));
                let opened = self
                    .open_any(&mut candidates, chunk, &part, &mut failures)
                    .await?;
                let Some(Opened {
                    node,
                    client,
                    download,
                    load,
                }) = opened
                else {
                    break;
                };
                let rivals = if may_move {
                    self.rivals(&candidates, &holders, &overtaken)
                } else {
                    Vec::new()
                };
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
                        return Ok(receiver.into_buffer());
                    }
                    Some(CopyFault::Interrupted(Interruption::Overtaken(rival))) => {
                        overtaken.push(node.id.clone());
                        may_move = overtaken.len() < MAX_MOVES;
                        candidates.push_front(node);
                        candidates
                            .make_contiguous()
                            .sort_by_key(|other| other.id != rival);
                    }
                    // The next copy comes from one node, which then is to blame.
                    Some(CopyFault::DamagedByAny) => {
                        may_move = false;
                        candidates.push_front(node);
                    }
                    Some(CopyFault::Interrupted(Interruption::Failed(error))) => {
                        failures
                            .reasons
                            .insert(node.id.clone(), self.blame_for_break(node, &error));
                    }
                    Some(CopyFault::Damaged) => {
                        let reason = format!("{}: the content is damaged", node.address);
                        self.transfer.suspects.blame(&node.id, reason.clone());
                        failures.reasons.insert(node.id.clone(), reason);
                        // Only the node's own finding counts against its copy. A command may end soon, so this waits.
                        let checking = client.have_checked(&node.address, &chunk.id, chunk.stored_size);
                        let finding = Box::pin(checking).await;
                        tracing::debug!(?finding, node_id = node.id, "A node has sent damaged content");
                    }
                }
            }
            let mut known = shards.clone();
            let mut has_news = false;
            for (node, shard) in &failures.shards {
                has_news |= add_shard(&mut known, node, *shard);
            }
            if (has_news || !shards_are_first && !shards.is_empty())
                && let Some(content) =
                    Box::pin(self.fetch_shards(chunk, (&nodes, &known), &mut failures)).await?
            {
                return receiver.accept_verified(content, chunk).await;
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
        let mut sources = holders.iter().chain(shards.keys());
        if sources.any(|node| failures.closed_to_visitors.contains(node)) {
            return Err(ClientError::NoTrafficForVisitors);
        }
        // That an unlisted node lacks the chunk is no news.
        let mut reasons = failures.reasons;
        reasons.retain(|node, _| holders.contains(node) || chunk.holders.contains(node));
        // A node that could not assemble the chunk may well have a good shard.
        reasons.retain(|node, _| !shards.contains_key(node));
        reasons.extend(
            about_shards
                .into_iter()
                .filter(|(node, _)| shards.contains_key(node)),
        );
        let lack = shards
            .values()
            .flatten()
            .next()
            .map(|shard| format!("fewer than {} of its shards can be read", shard.data()));
        let error = ClientError::ChunkUnavailable {
            chunk_id: chunk.id.clone(),
            index: chunk.index,
            failures: lack.into_iter().chain(reasons.into_values()).collect(),
        };
        Err(error)
    }

    /// Returns the nodes to choose from. For a retry, they and the `holders` of the chunk are looked up again.
    async fn locate(
        &self,
        chunk: &StoredChunk,
        (holders, shards): (&mut Vec<String>, &mut Shards),
        is_retry: bool,
    ) -> Result<Arc<NodeList>, ClientError> {
        let transfer = &self.transfer;
        if !is_retry && let Some(nodes) = transfer.kept_nodes(holders) {
            return Ok(nodes);
        }
        if transfer.is_public() {
            let (nodes, current) = transfer.public_holders(&chunk.file_id, &chunk.id).await?;
            *shards = shards_by_node(&current.stored_at_nodes, &current.shards);
            *holders = current.stored_at_nodes;
            return Ok(nodes);
        }
        if !is_retry {
            return transfer.nodes().await;
        }
        let nodes = transfer.current_nodes().await?;
        if let Some(current) = self.current_holders(chunk).await? {
            *shards = shards_by_node(&current.stored_at_nodes, &current.shards);
            *holders = current.stored_at_nodes;
        }
        Ok(nodes)
    }

    /// Returns `None` if the coordinator does not tell. The nodes may have the chunk nevertheless.
    async fn current_holders(&self, chunk: &StoredChunk) -> Result<Option<ChunkDetails>, ClientError> {
        // The chunk is unknown if its file was just deleted or replaced.
        match self.transfer.api.chunk(&chunk.id).optional().await {
            // It is shown under a file of someone else.
            Err(error) if error.is_forbidden() => Ok(None),
            found => Ok(found?),
        }
    }

    /// Decides which copy is read: returns the nodes to ask, the most promising first. Equal ones are in random order.
    ///
    /// Unlisted nodes may have copies that do not count, for example on a read-only disk or after a drain.
    fn rank_copies<'n>(
        &self,
        nodes: &'n NodeList,
        holders: &[String],
        chunk: &StoredChunk,
        with_unlisted: bool,
        wants_little: bool,
    ) -> VecDeque<&'n ListedNode> {
        let mut candidates: Vec<&ListedNode> = holders.iter().filter_map(|id| nodes.find(id)).collect();
        if with_unlisted {
            candidates.extend(nodes.all().filter(|node| !holders.contains(&node.id)));
        }
        self.transfer.files.random.draw(|rng| candidates.shuffle(rng));
        let ids = candidates.iter().map(|node| node.id.as_str());
        let prospects = self.transfer.files.speeds.compare(ids, chunk.stored_size);
        let mut ranked: Vec<_> = candidates.into_iter().zip(prospects).collect();
        ranked.sort_by_cached_key(|(node, prospect)| {
            let is_unlisted = !holders.contains(&node.id);
            let has_failed = self.transfer.suspects.failure(&node.id).is_some();
            // A node reads the whole chunk for its first range, so all short ranges of a chunk go to the same one.
            let affinity = wants_little
                .then(|| *blake3::keyed_hash(chunk.hash.as_bytes(), node.id.as_bytes()).as_bytes());
            (
                is_unlisted,
                has_failed,
                !node.is_active,
                prospect.is_much_slower,
                node.is_relayed,
                node.distance,
                !node.is_neighbour,
                affinity,
                prospect.wait,
            )
        });
        ranked.truncate(holders.len() + MAX_UNLISTED);
        ranked.into_iter().map(|(node, _)| node).collect()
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
    fn rivals(
        &self,
        candidates: &VecDeque<&ListedNode>,
        holders: &[String],
        overtaken: &[String],
    ) -> Vec<String> {
        let mut rivals = Vec::new();
        for ListedNode { id, is_active, .. } in candidates {
            let is_dependable =
                *is_active && holders.contains(id) && self.transfer.suspects.failure(id).is_none();
            // A small transfer leaves no measurement, but its node has had its try.
            let was_tried_in_vain =
                overtaken.contains(id) && self.transfer.files.speeds.outlook(id).is_untried();
            if is_dependable && !was_tried_in_vain {
                rivals.push(id.clone());
            }
        }
        rivals
    }

    /// Returns the first node that begins to send the chunk. Those that are only slower stay candidates.
    async fn open_any<'n>(
        &self,
        candidates: &mut VecDeque<&'n ListedNode>,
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

    /// Returns false for a node that has hung, or wants no request now.
    pub(crate) fn may_ask(&self, node: &ListedNode, failures: &mut Failures) -> bool {
        let visitor = self.transfer.visitor();
        if visitor.is_some_and(|visitor| visitor.is_unwelcome_at(&node.id)) {
            failures.closed_to_visitors.insert(node.id.clone());
        }
        if failures.busy.contains_key(&node.id) || failures.closed_to_visitors.contains(&node.id) {
            return false;
        }
        match self.transfer.suspects.failure(&node.id) {
            Some(failure) if failure.has_hung => {
                failures.reasons.insert(node.id.clone(), failure.reason);
            }
            Some(failure) if failure.forbids_requests() => {
                failures.busy.insert(node.id.clone(), failure);
            }
            Some(_) | None => return true,
        }
        false
    }

    /// Records that a node has not begun to send.
    pub(crate) fn note_refusal(&self, node: &ListedNode, error: &NodeError, failures: &mut Failures) {
        let suspects = &self.transfer.suspects;
        // The node still serves users, so it is no suspect.
        if let Some(visitor) = self.transfer.visitor()
            && error.is_out_of_traffic()
        {
            visitor.note_refusal(&node.id);
            failures.closed_to_visitors.insert(node.id.clone());
            return;
        }
        if error.is_busy() {
            let failure = suspects.blame_for(&node.id, error);
            failures.busy.insert(node.id.clone(), failure);
            return;
        }
        // A node that lacks one chunk may serve others well.
        if !error.status().is_some_and(|status| status.is_client_error()) {
            suspects.blame_for(&node.id, error);
        }
        failures
            .shards
            .extend(error.only_shard().map(|shard| (node.id.clone(), shard)));
        // That also explains a transfer that has broken off.
        if error.is_out_of_traffic() {
            failures.reasons.remove(&node.id);
        }
        // A node that finds its copy damaged sets it aside, so its first answer says more.
        failures
            .reasons
            .entry(node.id.clone())
            .or_insert_with(|| error.to_string());
    }

    /// Records that a transfer has broken off, and returns the reason.
    pub(crate) fn blame_for_break(&self, node: &ListedNode, error: &NodeError) -> String {
        self.transfer.suspects.blame_for(&node.id, error);
        if error.is_stall() {
            error.to_string()
        } else {
            // A node closes the connection instead of sending the end of a damaged chunk.
            format!("{error} (its copy may be damaged)")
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

    /// Fails if the file no longer has the chunk, which explains why that cannot be read.
    async fn check_current(&self, chunk: &StoredChunk) -> Result<(), ClientError> {
        if self.owner != ChunkOwner::CurrentFile || self.transfer.is_public() {
            return Ok(());
        }
        // Without an answer, the caller's own error stands.
        let Ok(file) = self.transfer.api.file(&chunk.file_id).await else {
            return Ok(());
        };
        if file.is_some_and(|file| file.chunks.iter().any(|current| current.chunk_id == chunk.id)) {
            return Ok(());
        }
        Err(ClientError::NotFound(format!(
            "{} was replaced or deleted while it was read",
            chunk.file_id
        )))
    }
}
