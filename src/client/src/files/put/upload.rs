//! Sends the chunks of a file to storage nodes, and asks for others instead of those that fail.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{StreamExt as _, TryStreamExt as _, future, stream};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep, timeout_at};
use zephyrfs_proto::coordinator::ChunkTargets;
use zephyrfs_tls::ChunkOperation;

use super::Uploads;
use super::content::HashedFile;
use super::protocol::{Plan, RETRY_DELAY};
use crate::files::tickets::Tickets;
use crate::files::window::{IN_MEMORY, Share};
use crate::{NodeClient, NodeError, StatusCode, TransferError};

/// Chunks of one file that are sent at the same time. The window limits them further.
const CHUNKS: usize = 16;

/// Minimum time for further copies once there are enough.
const MIN_EXTRA_TIME: Duration = Duration::from_secs(1);

/// Failed nodes after which no further one is tried.
const MAX_FAILURES: usize = 12;

/// Times in a row that an upload begins again because it gets no tickets.
const MAX_RESTARTS: usize = 5;

/// Time to wait for nodes that are still deleting the same content.
pub(super) const WAITING_TIME: Duration = Duration::from_secs(90);

/// One attempt to send the chunks that lack copies.
struct Round<'r> {
    file: &'r HashedFile,
    plan: &'r Plan,
    /// Reasons why nodes get no more chunks of the file.
    refused: &'r Mutex<BTreeMap<String, String>>,
    /// Nodes that failed with other files are used too.
    is_last_resort: bool,
    /// A chunk has too few nodes, so the others wait for a new plan.
    is_short: AtomicBool,
    /// A node will take the chunk once it has deleted its old copy.
    may_improve: AtomicBool,
}

/// The content of a chunk, once a node needs it. `None` for a large one, which each node gets from the disk.
type Content<'w> = OnceCell<(Share<'w>, Option<Bytes>)>;

/// What follows a round that has left chunks with too few copies.
enum Retry {
    /// Some chunks are complete, so the others get the usual timeout again.
    AfterProgress,
    /// Another node has failed, and is avoided too.
    OtherNodes,
    /// Nodes that have failed are tried again, unless they hung.
    LastResort,
    /// Even that failed, for a reason that may pass.
    Later,
}

impl Uploads {
    /// Stores the chunks of a file. Equal ones are sent once. Returns the id of the upload, which may be a new one.
    pub(super) async fn send_file(&self, file: &HashedFile, mut plan: Plan) -> Result<String, TransferError> {
        let mut seen = HashSet::new();
        let (mut lacking, repeated): (BTreeSet<usize>, BTreeSet<usize>) =
            (0..file.chunks.len()).partition(|at| seen.insert(file.chunks[*at].hash));
        self.transfer
            .advance(repeated.iter().map(|at| file.chunks[*at].size).sum());
        let (refused, mut is_last_resort, mut advanced_at) = (Mutex::default(), false, Instant::now());
        let mut restarts = 0;
        while !lacking.is_empty() {
            let round = Round {
                file,
                plan: &plan,
                refused: &refused,
                is_last_resort,
                is_short: AtomicBool::new(false),
                may_improve: AtomicBool::new(false),
            };
            let before = (lacking.len(), refused.lock().len());
            let copies = tokio::select! {
                biased;
                copies = self.run(&round, &mut lacking) => copies,
                never = self.renew(file) => match never {},
            };
            restarts = if lacking.len() < before.0 { 0 } else { restarts };
            let copies = match copies {
                // With a prefix, tickets need the upload. An abort ends it, and so does another command that commits the same file.
                Err(TransferError::Client(error))
                    if error.is_forbidden() && self.has_uploads && restarts < MAX_RESTARTS =>
                {
                    restarts += 1;
                    self.set_apart(file);
                    plan = self.begin_alone(file, &[]).await?;
                    continue;
                }
                copies => copies?,
            };
            let Some(copies) = copies else { break };
            let has_new_failure = (before.1 + 1..MAX_FAILURES).contains(&refused.lock().len());
            let retry = if lacking.len() < before.0 {
                Retry::AfterProgress
            } else if has_new_failure {
                Retry::OtherNodes
            } else if !is_last_resort {
                Retry::LastResort
            } else if round.may_improve.into_inner() && advanced_at.elapsed() < WAITING_TIME {
                Retry::Later
            } else {
                return Err(self.too_few(copies, plan.copies, refused.into_inner()));
            };
            match retry {
                Retry::AfterProgress => (is_last_resort, advanced_at) = (false, Instant::now()),
                Retry::OtherNodes => {}
                Retry::LastResort => {
                    is_last_resort = true;
                    refused.lock().clear();
                }
                Retry::Later => {
                    sleep(RETRY_DELAY).await;
                    refused.lock().clear();
                }
            }
            let suspects = self.transfer.suspects.all().into_iter();
            let suspects = suspects.filter(|(_, failure)| failure.has_hung || !is_last_resort);
            let avoid: Vec<String> = refused
                .lock()
                .keys()
                .cloned()
                .chain(suspects.map(|(id, _)| id))
                .collect();
            plan = if self.has_uploads {
                self.begin_alone(file, &avoid).await?
            } else {
                self.complete_plan(plan, &avoid).await?
            };
        }
        Ok(plan.upload_id)
    }

    fn too_few(
        &self,
        copies: usize,
        durability: usize,
        mut reasons: BTreeMap<String, String>,
    ) -> TransferError {
        let hung = self
            .transfer
            .suspects
            .all()
            .into_iter()
            .filter(|(_, failure)| failure.has_hung);
        reasons.extend(hung.map(|(id, failure)| (id, failure.reason)));
        TransferError::TooFewCopies {
            copies,
            durability,
            failures: reasons.into_values().collect(),
        }
    }

    /// Keeps an upload from expiring.
    async fn renew(&self, file: &HashedFile) -> Infallible {
        loop {
            sleep((Duration::from_secs(self.limits.timeout_seconds.unsigned_abs()) / 4).max(RETRY_DELAY / 2))
                .await;
            if let Err(error) = self.begin_alone(file, &[]).await {
                tracing::debug!(%error, file_id = file.id, "Cannot renew an upload; the commit will show whether it is still valid");
            }
        }
    }

    /// Sends chunks, and removes those with enough copies. Returns the lowest number of copies if one has too few.
    async fn run(
        &self,
        round: &Round<'_>,
        lacking: &mut BTreeSet<usize>,
    ) -> Result<Option<usize>, TransferError> {
        let positions = stream::iter(lacking.clone());
        let mut sending = positions
            .take_while(|_| future::ready(!round.is_short.load(Ordering::Relaxed)))
            .map(|at| async move { self.send_chunk(round, at).await.map(|copies| (at, copies)) })
            .buffer_unordered(CHUNKS)
            .boxed();
        let mut fewest = None;
        while let Some((at, copies)) = sending.try_next().await? {
            if copies >= round.plan.copies {
                lacking.remove(&at);
                self.transfer.advance(round.file.chunks[at].size);
            } else {
                round.is_short.store(true, Ordering::Relaxed);
                fewest = Some(copies.min(fewest.unwrap_or(copies)));
            }
        }
        Ok(fewest)
    }

    /// Returns the number of nodes that have the chunk.
    async fn send_chunk(&self, round: &Round<'_>, at: usize) -> Result<usize, TransferError> {
        let Some(targets) = round.plan.chunks.get(at) else {
            return Ok(0);
        };
        if round.file.is_stored && !targets.needs_receipt && targets.stored.len() >= round.plan.copies {
            return Ok(targets.stored.len());
        }
        let _slot = self.transfer.window.slot().await?;
        round.may_improve.fetch_or(targets.is_waiting, Ordering::Relaxed);
        let is_usable = |id: &str| {
            let failure = self.transfer.suspects.failure(id);
            failure.is_none_or(|failure| round.is_last_resort && !failure.has_hung)
                && !round.refused.lock().contains_key(id)
        };
        let nodes = targets
            .stored
            .iter()
            .chain(&targets.assigned)
            .filter(|id| is_usable(id));
        let mut waiting: BTreeMap<&String, &String> = nodes
            .filter_map(|id| round.plan.addresses.get_key_value(id))
            .collect();
        let (ids, chunk_id) = (
            (round.file.id.as_str(), round.plan.upload_id.as_str()),
            round.file.chunks[at].hash.to_hex(),
        );
        let places = waiting.iter().map(|(id, address)| (*id, *address)).collect();
        let tickets = &self
            .transfer
            .tickets(ChunkOperation::Write, ids, &chunk_id, places)
            .await?;
        let (content, began, mut holders) = (Content::new(), Instant::now(), BTreeSet::new());
        let mut sending: FuturesUnordered<_> = waiting
            .iter()
            .map(|(&id, &address)| {
                let content = &content;
                async move {
                    (
                        id,
                        address,
                        self.send((round.file, at), (id, address), (targets, tickets), content)
                            .await,
                    )
                }
            })
            .collect();
        let mut deadline = None;
        loop {
            let next = match deadline {
                None => sending.next().await,
                Some(deadline) => timeout_at(deadline, sending.next()).await.unwrap_or_default(),
            };
            let Some((id, address, result)) = next else { break };
            waiting.remove(id);
            let reason = match result? {
                Ok(()) if holders.insert(address) => {
                    self.transfer.suspects.clear(id);
                    None
                }
                Ok(()) => Some(format!("{address}: several nodes have this address")),
                Err(error) => Some(self.examine(round, at, id, &error).await?),
            };
            round
                .refused
                .lock()
                .extend(reason.map(|reason| (id.clone(), reason)));
            if holders.len() >= round.plan.copies {
                // A slow node does not delay the file. The coordinator has the chunk copied there later.
                deadline.get_or_insert_with(|| Instant::now() + began.elapsed().max(MIN_EXTRA_TIME));
            }
        }
        drop(sending);
        // A node may only have been waiting for its share of the window.
        let has_started = content.initialized();
        for id in waiting
            .into_keys()
            .filter(|id| has_started || targets.stored.contains(id))
        {
            self.transfer.suspects.blame_if_silent(id, began);
        }
        if let Some((share, _)) = content.into_inner().filter(|_| deadline.is_some()) {
            share.finish();
        }
        Ok(holders.len())
    }

    /// Returns the reason why a node did not take a chunk.
    ///
    /// # Errors
    /// If the local file is to blame.
    async fn examine(
        &self,
        round: &Round<'_>,
        at: usize,
        node: &str,
        error: &NodeError,
    ) -> Result<String, TransferError> {
        let status = match error {
            NodeError::Refused { status, .. } => Some(*status),
            NodeError::Unreachable { .. } => None,
        };
        // A read error breaks the connection of a large chunk.
        if status == Some(StatusCode::BAD_REQUEST)
            || status.is_none() && round.file.chunks[at].size > IN_MEMORY.into()
        {
            round.file.check(at).await?;
        }
        if status == Some(StatusCode::CONFLICT) {
            round.may_improve.store(true, Ordering::Relaxed);
        } else {
            self.transfer.suspects.blame_for(node, error);
        }
        Ok(error.to_string())
    }

    /// Makes sure that a node has a chunk. One that has confirmed it reads its copy first, since that could be damaged.
    async fn send<'w>(
        &'w self,
        (file, at): (&HashedFile, usize),
        (node, address): (&str, &str),
        (targets, tickets): (&ChunkTargets, &Tickets<'_>),
        content: &Content<'w>,
    ) -> Result<Result<(), NodeError>, TransferError> {
        let (nodes, size) = (tickets.client(node), file.chunks[at].size);
        let name = NodeClient::on_node(&file.chunks[at].hash.to_hex(), node);
        if targets.stored.iter().any(|id| id == node) && !targets.needs_receipt {
            match nodes.confirm_sized(address, &name, size).await {
                Ok(true) => return Ok(Ok(())),
                Err(error @ NodeError::Unreachable { .. }) => return Ok(Err(error)),
                // The node may still take the chunk.
                Ok(false) | Err(NodeError::Refused { .. }) => {}
            }
        }
        let load = || async {
            let share = self.transfer.window.share(size).await?;
            let bytes = if size <= IN_MEMORY.into() {
                Some(file.bytes(at).await?)
            } else {
                None
            };
            Ok::<_, TransferError>((share, bytes))
        };
        let body = match &content.get_or_try_init(load).await?.1 {
            Some(bytes) => bytes.clone().into(),
            None => reqwest::Body::wrap_stream(file.stream(at)),
        };
        let sent = nodes
            .put_body(address, &name, size, body, targets.needs_receipt)
            .await;
        if sent.is_ok() {
            self.sent.fetch_add(size, Ordering::Relaxed);
        }
        Ok(sent.map(|receipt| file.receipts.lock().extend(receipt.map(|receipt| (at, receipt)))))
    }
}
