//! What the node does with chunks, for clients as well as for the coordinator.

mod accounting;
mod challenges;
mod holding;
mod membership;
mod reserve;
mod resting;
mod shard_checks;
mod shard_sources;
mod shards;
mod system;
mod tasks;
mod upkeep;
mod verification;
mod vouchers;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt as _};
use rand::RngExt;
use tokio::sync::{Mutex, MutexGuard, Notify, watch};
use tokio::time::{Instant, timeout};
use tonic::Status;
use zephyrfs_agent::{Confirmations, Links, Process, SharedLinks, Storage, Unconfirmed};
use zephyrfs_coding::{CodingError, Shard, strength};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::task::Source;
use zephyrfs_runtime::direct::Block;
use zephyrfs_runtime::panics::{self, Panicked};
use zephyrfs_tls::TicketKey;

use crate::Limits;
use crate::chunk_id::ChunkId;
use crate::copy_name::CopyName;
use crate::disk::{ChunkReader, DiskError};
use crate::disks::{Disks, NewChunk, ReceivedChunk};
use crate::metrics::Metrics;
use crate::traffic::{OutOfTraffic, Traffic};

pub(crate) use accounting::{account, close_account};
pub(crate) use challenges::MAX_DOWNLOADED;
use holding::{Holding, chunks_in, names_of, with_exact_sizes};
pub(crate) use membership::{News, Profile, Registration, announce_stop, take_part};
pub(crate) use shard_sources::read_checked;
pub(crate) use upkeep::keep_up;
pub(crate) use vouchers::Confirmation;

/// Interval between heartbeats if the coordinator names none.
const DEFAULT_HEARTBEAT: Duration = Duration::from_secs(10);

/// Time for another node to say if it has a chunk.
const ANSWER_TIME: Duration = Duration::from_secs(2);

/// Further chunks that cannot be read are left to the next read, or to the scrub.
const MAX_SUSPECTS: usize = 10_000;

/// The storage node.
pub(crate) struct Node {
    disks: Arc<Disks>,
    links: SharedLinks,
    confirmations: Confirmations,
    process: Arc<Process>,
    /// Signs vouchers. Without one, the node reports each chunk at once.
    voucher_key: Option<TicketKey>,
    locks: ChunkLocks,
    /// Memory for the chunks that tasks code or decode.
    coding_memory: shard_sources::Memory,
    /// The same for clients, so that slow ones cannot hold up repair.
    assembly_memory: shard_sources::Memory,
    metrics: Metrics,
    traffic: Arc<Traffic>,
    restored_traffic: accounting::Restored,
    lookups: reserve::Lookups,
    /// Chunks that could not be read, and were not examined yet.
    suspects: watch::Sender<BTreeSet<ChunkId>>,
    /// Suspects for which the coordinator has another size.
    wrong_sizes: parking_lot::Mutex<BTreeSet<ChunkId>>,
    /// Changes when a damaged chunk is found.
    damage: watch::Sender<()>,
    needs_inventory: Arc<Notify>,
    /// The last registration named a fault of a disk.
    has_registered_fault: AtomicBool,
    /// The first inventory after a registration is not complete yet.
    is_listing: AtomicBool,
    /// Interval between heartbeats, and between checks of the disks.
    heartbeat: watch::Sender<Duration>,
    /// Changes with each accepted heartbeat.
    news: watch::Sender<News>,
}

/// Failure to store, read or delete a chunk.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChunkError {
    /// A disk refused it.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The content did not arrive completely.
    #[error("the content is incomplete: {0}")]
    Incomplete(String),
    /// The copy does not count.
    #[error(
        "the coordinator does not accept this copy: it is about to be deleted, or the node is drained; use another node"
    )]
    Rejected,
    /// No coordinator answered.
    #[error("the chunk is stored, but no coordinator recorded it: {0}; try again")]
    Unrecorded(String),
    /// No coordinator could be asked.
    #[error("no coordinator answers: {0}; try again")]
    Unanswered(String),
    /// A file needs the chunk.
    #[error("file {file} needs the chunk; delete the file with its versions, or drain the node")]
    Needed {
        /// Id of the file.
        file: String,
    },
    /// The other nodes served this node's file, through a link or a shared file system.
    #[error("no other node has a copy of its own")]
    LastCopy,
    /// The owner's limit forbids it.
    #[error(transparent)]
    Traffic(#[from] OutOfTraffic),
    /// The task is too old.
    #[error("the task has expired")]
    Expired,
    /// The node has not, or no longer, the shard that it is to keep.
    #[error("the shard to keep is missing or damaged")]
    NoShard,
    /// The chunk cannot be obtained, or has no shards.
    #[error("no node could provide the chunk: {0}")]
    NoSource(String),
    /// A bug in the use of the coder.
    #[error(transparent)]
    Coding(#[from] CodingError),
    /// A bug.
    #[error(transparent)]
    Panicked(#[from] Panicked),
}

impl Node {
    /// Creates the node, and the job that sends its confirmations.
    pub(crate) fn new(
        disks: Arc<Disks>,
        links: SharedLinks,
        metrics: Metrics,
        limits: Limits,
    ) -> (Arc<Self>, impl Future<Output = ()>) {
        let named = Arc::clone(&disks);
        let node_id = move || named.node_id().unwrap_or_default().to_owned();
        let process = Arc::new(Process::new(disks.random.draw(|rng| rng.random())));
        let (confirmations, confirming) =
            Confirmations::of_process(node_id, links.clone(), Some(Arc::clone(&process)));
        let node = Self {
            process,
            voucher_key: vouchers::new_key(&disks.random),
            confirmations,
            locks: ChunkLocks::default(),
            coding_memory: shard_sources::Memory::default(),
            assembly_memory: shard_sources::Memory::default(),
            traffic: Traffic::new(limits),
            restored_traffic: accounting::Restored::default(),
            lookups: reserve::Lookups::default(),
            suspects: watch::Sender::default(),
            wrong_sizes: parking_lot::Mutex::default(),
            damage: watch::Sender::default(),
            needs_inventory: Arc::default(),
            has_registered_fault: AtomicBool::new(false),
            is_listing: AtomicBool::new(false),
            heartbeat: watch::Sender::new(DEFAULT_HEARTBEAT),
            news: watch::Sender::default(),
            disks,
            links,
            metrics,
        };
        (Arc::new(node), confirming)
    }

    /// Works with the disks on a thread that may block.
    pub(crate) async fn on_disks<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Arc<Disks>) -> T + Send + 'static,
    ) -> Result<T, ChunkError> {
        let disks = Arc::clone(&self.disks);
        Ok(self
            .disks
            .unless_hung(Box::pin(panics::blocking(move || work(&disks))))
            .await??)
    }

    pub(crate) fn news(&self) -> watch::Receiver<News> {
        self.news.subscribe()
    }

    pub(crate) fn heartbeat_interval(&self) -> Duration {
        *self.heartbeat.borrow()
    }

    /// Returns the time of the newest state of the cluster that this process or an earlier one has seen; 0 if it is unknown.
    pub(crate) async fn seen_time(&self) -> u64 {
        if let Some(seen) = self.process.seen() {
            return seen.time;
        }
        let stored = self.on_disks(|disks| disks.seen(&disks.cluster_id()?)).await;
        stored.ok().flatten().map_or(0, |seen| seen.time)
    }

    pub(crate) fn disks(&self) -> &Disks {
        &self.disks
    }

    pub(crate) const fn traffic(&self) -> &Arc<Traffic> {
        &self.traffic
    }

    pub(crate) const fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// Stores a chunk, and writes whenever `part_size` bytes have arrived. Once this succeeds, the content is durable. The
    /// coordinator knows it too, unless the result is a voucher.
    pub(crate) async fn store<E: ToString>(
        &self,
        id: ChunkId,
        size: Option<u64>,
        part_size: usize,
        mut content: impl Stream<Item = Result<Bytes, E>> + Unpin,
        confirmation: Confirmation,
    ) -> Result<Option<String>, ChunkError> {
        let mut chunk = Partial(None);
        let mut block = Block::new(part_size);
        while let Some(part) = content.next().await {
            let part = part.map_err(|error| ChunkError::Incomplete(error.to_string()))?;
            let mut rest = block.fill(&part);
            while block.len() == part_size {
                let (begun, written) = (chunk.0.take(), block);
                let (begun, written) = self
                    .on_disks(move |disks| (write(disks, id, size, begun, &written), written))
                    .await?;
                (chunk.0, block) = (Some(begun?), written);
                block.resize(0);
                rest = block.fill(rest);
            }
        }
        self.finish_chunk(id, size, chunk, Bytes::from_owner(block), confirmation)
            .await
    }

    /// Stores small chunks like [`Self::store`], with one change of threads to create all their files.
    pub(crate) async fn store_all(
        &self,
        chunks: Vec<(ChunkId, Bytes, Confirmation)>,
    ) -> Result<Vec<Result<Option<String>, ChunkError>>, ChunkError> {
        let begun = self.on_disks(|disks| {
            let begin = |one: (_, Bytes, _)| (disks.begin(one.0, Some(one.1.len() as u64)), one);
            chunks.into_iter().map(begin).collect::<Vec<_>>()
        });
        let begun = begun.await?.into_iter();
        let completing = begun.map(|(chunk, (id, content, confirmation))| async move {
            self.finish_chunk(id, None, Partial(Some(chunk?)), content, confirmation)
                .await
        });
        Ok(join_all(completing).await)
    }

    async fn finish_chunk(
        &self,
        id: ChunkId,
        size: Option<u64>,
        mut chunk: Partial,
        rest: Bytes,
        confirmation: Confirmation,
    ) -> Result<Option<String>, ChunkError> {
        let registration = self.process.registration();
        // A task to delete the chunk must not come between.
        let _lock = self.locks.lock(id).await;
        let chunk = match chunk.0.take() {
            Some(chunk) => chunk,
            None => self.on_disks(move |disks| disks.begin(id, size)).await??,
        };
        let finishing = self.disks.finish(ReceivedChunk {
            id: id.into(),
            chunk,
            rest: vec![rest],
            is_fresh: confirmation == Confirmation::Voucher,
        });
        let size = self.disks.unless_hung(Box::pin(finishing)).await???;
        self.metrics.received(size);
        let holding = Holding::whole(id, size);
        match confirmation {
            Confirmation::Report => self.report(holding).await.map(|()| None),
            Confirmation::Voucher => match self.vouch(id, size, registration).await {
                Some(voucher) => Ok(Some(voucher)),
                None => self.report_fresh(holding).await.map(|()| None),
            },
        }
    }

    /// Opens a chunk, and passes it to `begin` on the same thread; `None` if the node does not have it. The coordinator learns if
    /// it should have.
    pub(crate) async fn open<T: Send + 'static>(
        &self,
        id: CopyName,
        begin: impl Fn(ChunkReader) -> T + Send + 'static,
    ) -> Result<Option<T>, ChunkError> {
        self.open_all(vec![id], begin).await?.pop().ok_or(Panicked)?
    }

    /// Like [`Self::open`], with one change of threads for all chunks.
    pub(crate) async fn open_all<T: Send + 'static>(
        &self,
        ids: Vec<CopyName>,
        begin: impl Fn(ChunkReader) -> T + Send + 'static,
    ) -> Result<Vec<Result<Option<T>, ChunkError>>, ChunkError> {
        let opening = self.on_disks(move |disks| {
            let open = |id: CopyName| {
                // An empty file is never read, so its hash is checked here.
                let is_plausible =
                    |reader: &ChunkReader| reader.size() > 0 || id.chunk.is_hash(&blake3::hash(b""));
                (
                    id,
                    disks.read(id).map(|found| found.filter(is_plausible).map(&begin)),
                )
            };
            ids.into_iter().map(open).collect::<Vec<_>>()
        });
        let opened = opening.await?.into_iter().map(|(id, opened)| {
            // A copy that was unreadable counts again once it is verified.
            let was_unreadable = self
                .disks
                .directories()
                .iter()
                .any(|directory| directory.is_unreadable(id));
            if was_unreadable || !matches!(opened, Ok(Some(_))) {
                self.suspect(id.chunk);
            }
            Ok(opened?)
        });
        Ok(opened.collect())
    }

    /// Has a chunk examined in the background, because reading it failed.
    pub(crate) fn suspect(&self, id: ChunkId) {
        self.suspects
            .send_if_modified(|suspects| suspects.len() < MAX_SUSPECTS && suspects.insert(id));
    }

    /// Deletes a chunk for the coordinator, unless the copies on `others` vanish with it. With `kept`, it deletes all files but that
    /// shard, which must be good. After `deadline`, the coordinator may have changed its mind.
    async fn delete(
        &self,
        id: ChunkId,
        kept: Option<Shard>,
        others: &[Source],
        deadline: Instant,
    ) -> Result<(), ChunkError> {
        let _permit = self.process.permit_deletion().await;
        let _lock = self.locks.lock(id).await;
        let left = match kept {
            Some(shard) => Some(self.secure_shard(id, shard).await?),
            None => None,
        };
        if Instant::now() >= deadline {
            return Err(ChunkError::Expired);
        }
        let check_time = self.disks.guard();
        let deleting = self.on_disks(move |disks| {
            let mut deleted = Vec::new();
            for name in names_of(disks, id)?
                .into_iter()
                .filter(|name| kept.is_none() || name.shard != kept)
            {
                // An open file keeps its content. One that cannot be opened is no good copy.
                let file = disks.read(name).ok().flatten();
                check_time()?;
                // Other conversions take the space that a cut frees, so the whole copy must not return.
                let was_here = if kept.is_some() {
                    disks.delete_durably(name)?
                } else {
                    disks.delete(name)?
                };
                if was_here {
                    deleted.extend(file.map(|file| (name, file)));
                }
            }
            Ok::<_, DiskError>(deleted)
        });
        let deleted = deleting.await??;
        if !deleted.is_empty() && self.are_gone(id, kept, others).await {
            let put_back = |disks: &Arc<Disks>| {
                deleted
                    .into_iter()
                    .try_for_each(|(name, file)| disks.put_back(name, file))
            };
            self.on_disks(put_back).await??;
            self.needs_inventory.notify_one();
            let nodes: Vec<_> = others.iter().map(|other| &other.node_id).collect();
            tracing::error!(chunk_id = %id, ?nodes, "Other copies vanished when a chunk was deleted here, so it was put back; check the disks of these nodes, and that they share no files with this one");
            return Err(ChunkError::LastCopy);
        }
        self.report_reduction(id, left).await
    }

    /// Returns true if a node denies having its copy, and those that have theirs cannot restore the chunk with the shard `kept`.
    /// They were just verified, so silence is no denial.
    async fn are_gone(&self, id: ChunkId, kept: Option<Shard>, others: &[Source]) -> bool {
        let ask = async |other: &Source| {
            let answer = timeout(ANSWER_TIME, verification::is_present(self, other, id)).await;
            (shard_sources::shard_of(other), answer)
        };
        let mut answers: FuturesUnordered<_> = others.iter().map(ask).collect();
        let mut present = Vec::from_iter(kept.map(Some));
        let mut is_denied = false;
        while let Some((shard, answer)) = answers.next().await {
            match answer {
                Ok(Ok(true)) => present.push(shard),
                Ok(Ok(false)) => is_denied = true,
                failure => tracing::debug!(?failure, chunk_id = %id, "Cannot ask for a remaining copy"),
            }
            if strength(present.iter().copied()) > 0 {
                return false;
            }
        }
        is_denied
    }

    /// Deletes a chunk for an operator, unless a file needs it. Returns false if the node does not have it.
    pub(crate) async fn delete_unneeded(&self, id: ChunkId) -> Result<bool, ChunkError> {
        let _lock = self.locks.lock(id).await;
        prove_unneeded(self.look_up(id).await?)?;
        let deleting = self.on_disks(move |disks| {
            let mut names = names_of(disks, id)?.into_iter();
            names.try_fold(false, |any, name| Ok::<_, DiskError>(disks.delete(name)? || any))
        });
        let is_deleted = deleting.await??;
        self.report_reduction(id, None).await?;
        Ok(is_deleted)
    }

    /// Asks the coordinator about a chunk.
    async fn look_up(&self, id: ChunkId) -> Result<wire::GetChunkResponse, ChunkError> {
        let question = wire::GetChunkRequest {
            with_deleted: true,
            chunk_id: id.to_string(),
        };
        let links = self.links();
        let known = links.coordinators.call(question, async |mut client, request| {
            client.get_chunk(request).await
        });
        known.await.map_err(|error| unanswered(&error))
    }

    /// Confirms a chunk that the node has already, whole or as a shard. Returns false if it does not have it.
    pub(crate) async fn confirm(&self, id: ChunkId) -> Result<bool, ChunkError> {
        let _lock = self.locks.lock(id).await;
        let Some(holding) = self.inspect(id).await?.holding else {
            return Ok(false);
        };
        let names = holding.names();
        self.on_disks(move |disks| names.into_iter().try_for_each(|name| disks.sync(name)))
            .await??;
        self.report(holding).await?;
        Ok(true)
    }

    fn recorded(
        &self,
        result: Result<(), Unconfirmed>,
        unavailable: fn(String) -> ChunkError,
    ) -> Result<(), ChunkError> {
        result.map_err(|unconfirmed| match unconfirmed {
            Unconfirmed::Rejected => ChunkError::Rejected,
            Unconfirmed::Unavailable(reason) => {
                // An inventory is repeated until it arrives.
                self.needs_inventory.notify_one();
                unavailable(reason)
            }
        })
    }
}

impl Storage for Node {
    /// Returns the id. It is empty only while the node has no disk, and so nothing to report.
    fn id(&self) -> String {
        self.disks.node_id().unwrap_or_default().to_owned()
    }

    fn links(&self) -> Arc<Links> {
        self.links.get()
    }

    async fn scan(&self, prefix: u8) -> Option<Vec<wire::HeldChunk>> {
        let (found, duplicates) = self
            .on_disks(move |disks| disks.scan_with_duplicates(prefix))
            .await
            .ok()?
            .ok()?;
        // A disk has returned. Its chunks must not take twice the space until the scrub comes by.
        duplicates.iter().for_each(|chunk| self.suspect(chunk.id.chunk));
        // The marks are read after the chunks, so that no fresh chunk escapes.
        if !found.is_empty()
            && let Err(error) = self.report_fresh_chunks(prefix).await
        {
            tracing::debug!(%error, "The inventory waits for the reports of fresh chunks");
            return None;
        }
        // Otherwise the coordinator would take the chunks on a faulty disk for lost, or a part of a returned disk for all of it.
        if self.disks.fault().is_some() != self.has_registered_fault.load(Ordering::Relaxed) {
            return None;
        }
        Some(chunks_in(&found))
    }

    async fn complete(&self, chunks: Vec<wire::HeldChunk>) -> Vec<wire::HeldChunk> {
        if chunks.iter().all(|chunk| !chunk.hash.is_empty()) {
            return chunks;
        }
        let inexact = chunks.clone();
        let completed = self.on_disks(move |disks| with_exact_sizes(disks, chunks)).await;
        completed.unwrap_or(inexact)
    }

    fn process(&self) -> Option<&Process> {
        Some(&self.process)
    }

    /// A late report of a voucher must not revive a copy that the inventory has missed.
    async fn before_listing(&self) {
        if let Err(error) = self.confirmations.flush().await {
            tracing::debug!(
                ?error,
                "Cannot report the chunks with vouchers; the inventory covers them"
            );
        }
    }

    fn on_listed(&self) {
        self.is_listing.store(false, Ordering::Relaxed);
    }

    fn on_wrong_size(&self, chunk_id: &str) {
        let mut wrong_sizes = self.wrong_sizes.lock();
        if let Ok(id) = chunk_id.parse()
            && wrong_sizes.len() < MAX_SUSPECTS
        {
            wrong_sizes.insert(id);
            self.suspect(id);
        }
    }
}

/// Returns an error unless the answer of the coordinator proves that no file needs the chunk.
fn prove_unneeded(known: wire::GetChunkResponse) -> Result<(), ChunkError> {
    if let Some(chunk) = known.chunk {
        return Err(ChunkError::Needed { file: chunk.file_id });
    }
    // Only a refusal with a reason says that the coordinator does not know the chunk.
    if known.success || known.message.is_empty() {
        return Err(ChunkError::Unanswered("the response is incomplete".to_owned()));
    }
    Ok(())
}

fn unanswered(error: &Status) -> ChunkError {
    ChunkError::Unanswered(error.message().to_owned())
}

/// A chunk that is still arriving. Deleting its file must not block the async runtime.
struct Partial(Option<NewChunk>);

impl Drop for Partial {
    fn drop(&mut self) {
        if let Some((chunk, runtime)) = self.0.take().zip(tokio::runtime::Handle::try_current().ok()) {
            runtime.spawn(panics::blocking(move || drop(chunk)));
        }
    }
}

fn write(
    disks: &Arc<Disks>,
    id: ChunkId,
    size: Option<u64>,
    chunk: Option<NewChunk>,
    part: &[u8],
) -> Result<NewChunk, DiskError> {
    let mut chunk = match chunk {
        Some(chunk) => chunk,
        None => disks.begin(id, size)?,
    };
    chunk.write(part)?;
    Ok(chunk)
}

/// A fixed number of locks, so that they need no bookkeeping. Sharing one only costs time.
const LOCKS: usize = 4_096;

/// Locks by the hash of the chunk. Storing and deleting the same chunk must not overlap.
struct ChunkLocks(Vec<Mutex<()>>);

impl Default for ChunkLocks {
    fn default() -> Self {
        Self((0..LOCKS).map(|_| Mutex::default()).collect())
    }
}

impl ChunkLocks {
    async fn lock(&self, id: ChunkId) -> MutexGuard<'_, ()> {
        self.0[usize::from(id.position()) % LOCKS].lock().await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::Ordering;

    use axum::http::Uri;
    use zephyrfs_agent::{Links, SharedLinks, Storage as _};
    use zephyrfs_proto::coordinator::{ChunkDetails, GetChunkResponse};
    use zephyrfs_testkit::disks::Machine;

    use super::{ChunkError, Metrics, Node, prove_unneeded};
    use crate::tests::{NoNetwork, check, start, store};

    #[tokio::test]
    async fn inventory_waits_for_a_registration_when_a_disk_goes_or_returns() {
        let machine = Machine::new(1);
        let disks = start(&machine);
        let prefix = store(&disks, b"hello").prefix();
        let links = Links::over(&[Uri::from_static("http://coordinator")], Arc::new(NoNetwork)).unwrap();
        let (node, _confirming) = Node::new(
            disks,
            SharedLinks::new(links),
            Metrics::new().unwrap(),
            crate::Limits::default(),
        );
        let mut spare = None;
        for (is_missing, chunks) in [(true, 0), (false, 1)] {
            spare = machine.mount(0, spare);
            check(&node.disks);
            assert_eq!(node.scan(prefix).await, None);
            node.has_registered_fault.store(is_missing, Ordering::Relaxed);
            assert_eq!(node.scan(prefix).await.unwrap().len(), chunks);
        }
    }

    #[test]
    fn only_a_refusal_with_a_reason_allows_the_deletion() {
        let answer = |success, message: &str| GetChunkResponse {
            success,
            message: message.to_owned(),
            ..GetChunkResponse::default()
        };
        assert!(prove_unneeded(answer(false, "chunk not found")).is_ok());
        for incomplete in [answer(false, ""), answer(true, ""), answer(true, "found")] {
            let proven = prove_unneeded(incomplete);
            assert!(matches!(proven, Err(ChunkError::Unanswered(_))), "{proven:?}");
        }
        let needed = GetChunkResponse {
            chunk: Some(ChunkDetails::default()),
            ..answer(false, "chunk not found")
        };
        let proven = prove_unneeded(needed);
        assert!(matches!(proven, Err(ChunkError::Needed { .. })), "{proven:?}");
    }
}
