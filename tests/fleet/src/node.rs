//! One simulated storage node: its status, chunks, tasks and statistics.
//!
//! No clock and no network: `runner::nodes` passes the time and calls the coordinator on behalf of the node.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use bytesize::ByteSize;
use zephyrfs_proto::coordinator::NodeStats;

use crate::chunk_id::ChunkId;

/// Status of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeStatus {
    /// Not registered yet, or about to register again.
    Starting,
    /// Registered and sending heartbeats.
    Active,
    /// In a simulated failure: it neither sends nor receives anything.
    Failed,
    /// The coordinator rejected its registration.
    Rejected,
}

/// Counts failures and recoveries of a node. Work of an earlier incarnation is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Incarnation(u32);

/// Upper limit for the time of a copy, so that times still fit into an `Instant`.
const MAX_COPY_TIME: Duration = Duration::from_secs(366 * 24 * 60 * 60);

/// Rate at which a node copies chunks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyRate {
    /// A copy takes no time.
    Instant,
    /// Bytes per second.
    PerSecond(ByteSize),
}

impl CopyRate {
    fn duration(self, size: ByteSize) -> Duration {
        match self {
            CopyRate::Instant => Duration::ZERO,
            CopyRate::PerSecond(rate) => {
                Duration::try_from_secs_f64(size.as_u64() as f64 / rate.as_u64() as f64)
                    .map_or(MAX_COPY_TIME, |duration| duration.min(MAX_COPY_TIME))
            }
        }
    }
}

/// Result of sending a chunk to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreResult {
    /// The node stores the chunk, or already did.
    Stored,
    /// The node does not have enough free space.
    NoSpace,
    /// The node has failed.
    NodeFailed,
}

/// Maximum number of unfinished tasks per node. The node ignores further tasks; the coordinator assigns them again.
pub(crate) const OPEN_TASKS_LIMIT: usize = 1024;

/// State of one node.
#[derive(Debug)]
pub struct SimNode {
    capacity: ByteSize,
    status: NodeStatus,
    incarnation: Incarnation,
    chunks: HashMap<ChunkId, u64>,
    used: u64,
    started: Instant,
    copying_until: Instant,
    /// Chunks for which the node was selected but which it has not received yet.
    pending_chunks: HashSet<ChunkId>,
    rejected_tasks: HashSet<String>,
    /// Phase of the simulated load in radians, so that nodes report different values.
    load_phase: f64,
}

impl SimNode {
    /// Creates an empty node that is not registered yet.
    #[must_use]
    pub fn new(capacity: ByteSize, load_phase: f64, now: Instant) -> Self {
        SimNode {
            capacity,
            status: NodeStatus::Starting,
            incarnation: Incarnation::default(),
            chunks: HashMap::new(),
            used: 0,
            started: now,
            copying_until: now,
            pending_chunks: HashSet::new(),
            rejected_tasks: HashSet::new(),
            load_phase,
        }
    }

    /// Returns the current status.
    #[must_use]
    pub fn status(&self) -> NodeStatus {
        self.status
    }

    /// Returns the current incarnation.
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// Records that the coordinator accepted the registration.
    pub fn set_registered(&mut self) {
        self.status = NodeStatus::Active;
    }

    /// Records that the coordinator no longer knows the node, so it must register again.
    pub fn set_unregistered(&mut self) {
        self.status = NodeStatus::Starting;
    }

    /// Records that the coordinator rejected the registration.
    pub fn set_rejected(&mut self) {
        self.status = NodeStatus::Rejected;
    }

    /// Starts a simulated failure. The node keeps its chunks and loses its tasks.
    pub fn fail(&mut self) {
        self.status = NodeStatus::Failed;
        self.incarnation.0 += 1;
        self.rejected_tasks.clear();
    }

    /// Ends a simulated failure. The node still has its chunks and must register again.
    pub fn recover(&mut self, now: Instant) {
        self.status = NodeStatus::Starting;
        self.incarnation.0 += 1;
        self.started = now;
        self.copying_until = now;
    }

    /// Stores a chunk that was uploaded or copied to the node. Idempotent.
    pub fn store_chunk(&mut self, chunk: &ChunkId, size: ByteSize) -> StoreResult {
        if self.chunks.contains_key(chunk) && self.status != NodeStatus::Failed {
            return StoreResult::Stored;
        }
        self.pending_chunks.insert(chunk.clone());
        if self.status == NodeStatus::Failed {
            return StoreResult::NodeFailed;
        }
        let used = self.used.saturating_add(size.as_u64());
        if used > self.capacity.as_u64() {
            return StoreResult::NoSpace;
        }
        self.used = used;
        self.pending_chunks.remove(chunk);
        self.chunks.insert(chunk.clone(), size.as_u64());
        StoreResult::Stored
    }

    /// Records that the node was selected for a chunk, which may arrive later or never.
    pub fn expect_chunk(&mut self, chunk: &ChunkId) {
        self.pending_chunks.insert(chunk.clone());
    }

    /// Deletes a chunk. Does nothing if the node does not store it.
    pub fn delete_chunk(&mut self, chunk: &ChunkId) {
        self.pending_chunks.remove(chunk);
        if let Some(size) = self.chunks.remove(chunk) {
            self.used -= size;
        }
    }

    /// Returns true if the node was selected for the chunk but has not received it.
    #[must_use]
    pub fn is_pending(&self, chunk: &ChunkId) -> bool {
        self.pending_chunks.contains(chunk) && !self.holds(chunk)
    }

    /// Returns true if the node stores the chunk.
    #[must_use]
    pub fn holds(&self, chunk: &ChunkId) -> bool {
        self.chunks.contains_key(chunk)
    }

    /// Iterates over the stored chunks.
    pub fn chunks(&self) -> impl Iterator<Item = &ChunkId> {
        self.chunks.keys()
    }

    /// Forgets that a task was rejected.
    pub fn finish_task(&mut self, task: &str) {
        self.rejected_tasks.remove(task);
    }

    /// Rejects a task that the node cannot carry out. Returns true the first time, because the coordinator may assign
    /// the same task repeatedly.
    pub fn reject_task(&mut self, task: &str) -> bool {
        self.rejected_tasks.len() < OPEN_TASKS_LIMIT && self.rejected_tasks.insert(task.to_owned())
    }

    /// Queues a copy of `size` bytes behind earlier copies and returns the time of its completion.
    pub fn queue_copy(&mut self, size: ByteSize, rate: CopyRate, now: Instant) -> Instant {
        let begin = self.copying_until.max(now);
        self.copying_until = begin.checked_add(rate.duration(size)).unwrap_or(begin);
        self.copying_until
    }

    /// Returns the statistics for a heartbeat.
    #[must_use]
    pub fn stats(&self, now: Instant) -> NodeStats {
        let uptime = now.saturating_duration_since(self.started);
        let wave = (uptime.as_secs_f64() / 20.0 + self.load_phase).sin();
        let copying = if self.copying_until > now { 1 } else { 0 };
        NodeStats {
            storage_used: signed(self.used),
            storage_available: signed(self.capacity.as_u64().saturating_sub(self.used)),
            chunks_stored: i64::try_from(self.chunks.len()).unwrap_or(i64::MAX),
            bandwidth_up: 125_000_000,
            bandwidth_down: 125_000_000,
            cpu_usage: 20.0 + 10.0 * wave + 30.0 * f64::from(copying),
            memory_usage: 40.0 + 5.0 * wave,
            uptime_seconds: signed(uptime.as_secs()),
        }
    }
}

/// Converts to the signed integers of the wire format.
fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use bytesize::ByteSize;

    use super::{CopyRate, NodeStatus, SimNode, StoreResult};
    use crate::chunk_id::ChunkId;

    fn node(now: Instant) -> SimNode {
        let mut node = SimNode::new(ByteSize::kib(10), 0.0, now);
        node.set_registered();
        node
    }

    #[test]
    fn used_space_matches_the_stored_chunks() {
        let now = Instant::now();
        let mut node = node(now);
        let (first, second) = (ChunkId::from("a"), ChunkId::from("b"));
        assert_eq!(node.store_chunk(&first, ByteSize::kib(6)), StoreResult::Stored);
        assert_eq!(node.store_chunk(&first, ByteSize::kib(6)), StoreResult::Stored);
        assert_eq!(node.store_chunk(&second, ByteSize::kib(6)), StoreResult::NoSpace);
        let stats = node.stats(now + Duration::from_secs(90));
        assert_eq!(
            (stats.storage_used, stats.storage_available, stats.chunks_stored),
            (6144, 4096, 1)
        );
        assert_eq!(stats.uptime_seconds, 90);
        node.delete_chunk(&first);
        node.delete_chunk(&first);
        assert_eq!(node.stats(now).storage_used, 0);
    }

    #[test]
    fn copies_run_one_after_the_other() {
        let now = Instant::now();
        let mut node = node(now);
        let rate = CopyRate::PerSecond(ByteSize::kib(1));
        assert_eq!(
            node.queue_copy(ByteSize::kib(2), rate, now),
            now + Duration::from_secs(2)
        );
        assert_eq!(
            node.queue_copy(ByteSize::kib(1), rate, now),
            now + Duration::from_secs(3)
        );
        let later = now + Duration::from_secs(60);
        assert_eq!(
            node.queue_copy(ByteSize::kib(1), rate, later),
            later + Duration::from_secs(1)
        );
        assert_eq!(
            node.queue_copy(ByteSize::kib(1), CopyRate::Instant, later),
            later + Duration::from_secs(1)
        );
    }

    #[test]
    fn rejection_is_reported_once() {
        let mut node = node(Instant::now());
        assert!(node.reject_task("t"));
        assert!(!node.reject_task("t"));
    }

    #[test]
    fn failed_node_receives_nothing_and_keeps_its_chunks() {
        let now = Instant::now();
        let mut node = node(now);
        let chunk = ChunkId::from("a");
        node.store_chunk(&chunk, ByteSize::kib(1));
        let before = node.incarnation();
        node.reject_task("t");
        node.fail();
        assert_eq!(
            node.store_chunk(&ChunkId::from("b"), ByteSize::kib(1)),
            StoreResult::NodeFailed
        );
        assert!(node.is_pending(&ChunkId::from("b")));
        node.recover(now + Duration::from_secs(5));
        assert_eq!(node.status(), NodeStatus::Starting);
        assert!(node.holds(&chunk));
        assert_ne!(node.incarnation(), before);
        assert!(node.reject_task("t"), "a failure drops rejected tasks");
        assert_eq!(node.stats(now + Duration::from_secs(6)).uptime_seconds, 1);
        assert_eq!(
            node.store_chunk(&ChunkId::from("b"), ByteSize::kib(1)),
            StoreResult::Stored
        );
        assert!(!node.is_pending(&ChunkId::from("b")));
    }
}
