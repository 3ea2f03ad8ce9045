//! Checks the copies of a chunk on other nodes, with challenges where that is possible, and otherwise by reading them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::http::StatusCode;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout};
use zephyrfs_agent::Storage as _;
use zephyrfs_api_client::shards::ShardPart;
use zephyrfs_api_client::{NodeClient, NodeError};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::task::{REPLICATE, Source, Task};

use super::challenges::{Examination, MAX_DOWNLOADED};
use super::shard_sources::{shard_of, with_shards};
use super::{ChunkError, Node, shard_checks};
use crate::chunk_id::ChunkId;
use crate::traffic::{Allowance, Flow, MeteredDownload};

/// Verifications at the same time. Large chunks count several times, so that each is finished soon on a slow line.
const SLOTS: u32 = 8;
const BYTES_PER_SLOT: u64 = 2 << 20;

/// Time to read a copy, and the rate in bytes per second by which it grows. Another node must not keep a task open.
const READ_TIME: Duration = Duration::from_secs(20);
const MIN_READ_RATE: u64 = 8 << 10;

/// Reads that were faster are not worth remembering.
const SLOW_READ: Duration = Duration::from_secs(1);

/// Executes tasks to verify copies.
///
/// The coordinator ignores a result that misses its deadline, and repeats the task with a later one. The copies that were just
/// read are then only asked for their presence, so a slow line carries each of them once.
pub(super) struct Verifier {
    slots: Semaphore,
    /// The last verification took so long that the next one should have the line for itself.
    is_slow: AtomicBool,
    /// By task: the good copies, and the time until which that finding can be used.
    recent: Mutex<BTreeMap<String, (GoodCopies, Instant)>>,
}

/// The `host:port` at which a good copy was read, by its [key](key_of). It is empty if the node has only one address.
type GoodCopies = BTreeMap<(String, String), String>;

/// Returns the node and the shard. The form of a copy can change while its task is repeated.
fn key_of(source: &Source) -> (String, String) {
    (source.node_id.clone(), source.shard.clone())
}

/// Returns the time to read one copy of a task's chunk.
pub(super) const fn read_time(task: &Task) -> Duration {
    READ_TIME.saturating_add(Duration::from_secs(task.size / MIN_READ_RATE))
}

/// What a verification has found out about one copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Reading {
    /// It was read at this address, as in [`GoodCopies`].
    Good(String),
    /// A whole copy has other content.
    Wrong,
    Absent,
    /// A shard differs from the encoding of the verified chunk.
    Refuted,
    /// A shard has arrived, but nothing shows whether it is good.
    Undecided,
    /// The name of the cause; `None` if the time for the copy has run out.
    Unreachable(Option<&'static str>),
}

impl Reading {
    /// Classifies the result of a function like [`check_content`].
    pub(super) fn of(source: &Source, read: Result<Result<Option<String>, NodeError>, Elapsed>) -> Self {
        match read {
            Ok(Ok(Some(address))) => Self::Good(address),
            Ok(Ok(None)) => Self::Wrong,
            Ok(Err(NodeError::Refused {
                status: StatusCode::NOT_FOUND,
                ..
            })) => Self::Absent,
            failure => {
                tracing::debug!(?failure, node_id = source.node_id, "Cannot read a copy");
                let error = failure.ok().and_then(Result::err);
                Self::Unreachable(error.as_ref().map(NodeError::cause_name))
            }
        }
    }

    /// Returns true if the request has failed in time.
    const fn is_error(&self) -> bool {
        matches!(self, Self::Absent | Self::Unreachable(Some(_)))
    }
}

impl Verifier {
    pub(super) fn new() -> Self {
        Self {
            slots: Semaphore::new(SLOTS as usize),
            is_slow: AtomicBool::new(false),
            recent: Mutex::default(),
        }
    }

    pub(super) async fn verify(
        &self,
        node: &Node,
        id: ChunkId,
        task: &Task,
        begin_by: Instant,
    ) -> Result<wire::Verification, ChunkError> {
        let known = self.good_copies(task);
        let slots = if self.is_slow.load(Ordering::Relaxed) {
            SLOTS
        } else {
            (task.size / BYTES_PER_SLOT).clamp(1, (SLOTS / 2).into()) as u32
        };
        let _turn = if known.is_empty() {
            Some(self.slots.acquire_many(slots).await)
        } else {
            None
        };
        let began = Instant::now();
        if began >= begin_by {
            return Err(ChunkError::Expired);
        }
        let has_whole = task.sources.iter().any(|source| shard_of(source).is_none());
        let examination = if known.is_empty() && has_whole {
            Examination::prepare(node, id, task).await
        } else {
            None
        };
        // The reserve is for last copies, so other nodes download large chunks.
        if known.is_empty() && has_whole && examination.is_none() && task.size > MAX_DOWNLOADED {
            node.traffic.require(Allowance::Available)?;
        }
        let check = async |source: &Source| {
            if shard_of(source).is_none() && is_read_from_disk(node, source, task) {
                read_own_copy(node, source, id).await
            } else if let Some(address) = known.get(&key_of(source)) {
                Ok(is_present(node, source, id).await?.then(|| address.clone()))
            } else if let Some(examination) = &examination {
                Box::pin(examination.put_to(node, &reader(node, source, task).await?, source)).await
            } else {
                check_content(open(node, source, task).await?, id).await
            }
        };
        // Shards are judged together, so one unknown shard needs all of them again.
        let mut shards = with_shards(&task.sources);
        if shards
            .iter()
            .all(|(source, _)| known.contains_key(&key_of(source)))
        {
            shards.clear();
        }
        let is_single = |source: &&Source| shards.is_empty() || shard_of(source).is_none();
        let singles: Vec<_> = task.sources.iter().filter(is_single).collect();
        let reads = join_all(
            singles
                .iter()
                .map(|source| timeout(read_time(task), check(source))),
        )
        .await;
        let mut readings: Vec<_> = singles
            .into_iter()
            .zip(reads)
            .map(|(source, read)| (source, Reading::of(source, read)))
            .collect();
        let of_shards = Box::pin(shard_checks::check(node, id, task, &shards)).await?;
        readings.extend(shards.iter().map(|(source, _)| *source).zip(of_shards));
        // A node that hangs says nothing about the line.
        if known.is_empty() && !readings.iter().any(|(_, reading)| reading.is_error()) {
            self.is_slow
                .store(began.elapsed() > *node.heartbeat.borrow() * 2, Ordering::Relaxed);
        }
        let mut result = report_for(task);
        let mut good = GoodCopies::new();
        for (source, reading) in readings {
            let node_id = source.node_id.clone();
            match reading {
                Reading::Good(address) => {
                    // Only a new connection shows that the address is open.
                    let address = if task.is_audit { address } else { String::new() };
                    good.insert(key_of(source), address.clone());
                    result.addresses.push(address);
                    result.good.push(node_id);
                }
                Reading::Wrong | Reading::Absent => result.bad.push(node_id),
                Reading::Refuted => {
                    result.refuted.push(node_id.clone());
                    result.bad.push(node_id);
                }
                Reading::Unreachable(cause) => {
                    result.causes.push(cause.unwrap_or("timeout").to_owned());
                    result.unreachable.push(node_id);
                }
                Reading::Undecided => {}
            }
        }
        if known.is_empty() && began.elapsed() >= SLOW_READ {
            // The repeated task comes with one of the next heartbeats.
            let until = Instant::now() + SLOW_READ + *node.heartbeat.borrow() * 2;
            self.recent.lock().insert(task.id.clone(), (good, until));
        }
        Ok(result)
    }

    fn good_copies(&self, task: &Task) -> GoodCopies {
        let mut recent = self.recent.lock();
        recent.retain(|_, (_, until)| Instant::now() < *until);
        recent
            .get(&task.id)
            .map(|(good, _)| good.clone())
            .unwrap_or_default()
    }
}

/// Returns the client for a source of a task.
///
/// An audit must show that a client could connect now. A router or firewall that was closed still passes older connections.
pub(super) async fn reader(node: &Node, source: &Source, task: &Task) -> Result<NodeClient, NodeError> {
    let nodes = node.links().reader(&task.chunk_id, source).await?;
    Ok(if task.is_audit {
        nodes.without_reuse()
    } else {
        nodes
    })
}

/// Opens a copy on another node.
pub(super) async fn open(node: &Node, source: &Source, task: &Task) -> Result<MeteredDownload, NodeError> {
    let chunk = NodeClient::on_node(&task.chunk_id, &source.node_id);
    let nodes = reader(node, source, task).await?;
    let download = if task.kind == REPLICATE {
        nodes.get_sized(&source.address, &chunk, task.size).await?
    } else {
        nodes.get_from_disk(&source.address, &chunk).await?
    };
    Ok(node.traffic.meter(download, &source.address))
}

/// Asks another node if it has a file for a chunk.
pub(super) async fn is_present(node: &Node, source: &Source, id: ChunkId) -> Result<bool, NodeError> {
    if source.node_id == node.id()
        && let Some(shard) = shard_of(source)
    {
        return Ok(node.shards_of(id).await.is_ok_and(|own| own.contains(&shard)));
    }
    let nodes = node.links().reader(&id.to_string(), source).await?;
    node.traffic.note_requests(1, Flow::default());
    let chunk = NodeClient::on_node(&id.to_string(), &source.node_id);
    let Some(shard) = shard_of(source) else {
        return nodes.has(&source.address, &chunk).await;
    };
    match nodes
        .get_shard(&source.address, (&chunk, 0), shard, ShardPart::Presence)
        .await
    {
        Ok(_) => Ok(true),
        Err(NodeError::Refused {
            status: StatusCode::NOT_FOUND,
            ..
        }) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Many routers do not let a node reach its own public address.
///
/// A task with no other source tests that very address. And without TLS, the node's own copy shows whether its network damages
/// what it reads.
fn is_read_from_disk(node: &Node, source: &Source, task: &Task) -> bool {
    // Only a cluster with a directory has the data version that allows for this.
    let is_expected = node.news.borrow().directory.is_some();
    is_expected
        && source.node_id == node.id()
        && task.sources.len() > 1
        && NodeClient::is_encrypted(&source.address)
}

/// Like [`check_content`], from this node's disk.
async fn read_own_copy(node: &Node, source: &Source, id: ChunkId) -> Result<Option<String>, NodeError> {
    let _lock = node.locks.lock(id).await;
    let inspection = node
        .inspect(id)
        .await
        .map_err(|error| NodeError::unreachable(&source.address, error.to_string()))?;
    Ok(inspection
        .holding
        .filter(|holding| holding.is_whole)
        .map(|_| String::new()))
}

/// Reads a whole copy. Returns the address at which it was read, as in [`GoodCopies`]; `None` if the content is wrong.
pub(super) async fn check_content(
    mut download: MeteredDownload,
    id: ChunkId,
) -> Result<Option<String>, NodeError> {
    let mut hasher = blake3::Hasher::new();
    while let Some(part) = download.next().await? {
        hasher.update(&part);
    }
    let address = download.reached_at().unwrap_or_default();
    Ok(id.is_hash(&hasher.finalize()).then(|| address.to_owned()))
}

/// Returns a report without results.
pub(super) fn report_for(task: &Task) -> wire::Verification {
    let of_shards = with_shards(&task.sources).into_iter();
    let (shard_nodes, shards) = of_shards.map(|(source, _)| key_of(source)).unzip();
    wire::Verification {
        shard_nodes,
        shards,
        task_id: task.id.clone(),
        chunk_id: task.chunk_id.clone(),
        deadline: task.deadline,
        ..Default::default()
    }
}
