//! Tasks of storage nodes: copying, verifying or deleting chunks.

use serde::{Deserialize, Serialize};

use super::{DiskEvidence, NodeRow};
use crate::id::{ChunkId, NodeId, TaskId};
use crate::units::{ByteSize, Millis, Timestamp};

/// A task of one node for one chunk. There is at most one for each such pair. It ends when the node reports that it is
/// done.
///
/// Details such as the content's hash and further sources are in the chunk's row. They are read when the node fetches
/// the task, so they are never stale.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskRow {
    /// Id that nodes and operators use.
    pub id: TaskId,
    /// Action.
    pub kind: TaskKind,
    /// Reason for the task.
    pub reason: TaskReason,
    /// Creation time.
    pub created_at: Timestamp,
    /// End of the time that the node has. After that the task is renewed or cancelled.
    pub deadline: Timestamp,
    /// Number of attempts: 1 at first, and 1 more with each renewal.
    pub attempt: u32,
    /// For a copy: the preferred source, towards whose repair limits it counts. For a verification: the node that then gives up
    /// its copy. For a deletion: the node that verified the other copies.
    pub source: Option<NodeId>,
    /// Size of the chunk.
    pub size: ByteSize,
    /// A deletion that the node was certainly not told yet, so it can still be cancelled.
    #[serde(default, rename = "is_planned@2")]
    pub is_planned: bool,
}

/// Action of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TaskKind {
    /// Copy the chunk from another node and store it.
    Replicate,
    /// Delete the node's copy.
    Delete,
    /// Read the copies on other nodes, and check their hashes.
    #[serde(rename = "Verify@7")]
    Verify,
}

/// A node is expected to copy at least this many bytes per second.
const MIN_COPY_RATE: u64 = 1 << 20;

impl TaskRow {
    /// Returns the time for the first attempt: `time`, and for a copy the time to transfer the chunk.
    #[must_use]
    pub fn time_for(kind: TaskKind, size: ByteSize, time: Millis) -> Millis {
        match kind {
            TaskKind::Replicate | TaskKind::Verify => {
                let transfer = Millis::from_seconds(size.get() / MIN_COPY_RATE);
                Millis::new(time.get().saturating_add(transfer.get()))
            }
            TaskKind::Delete => time,
        }
    }

    /// Returns true if this is a deletion whose verification is valid only until the deadline.
    pub const fn is_verified_deletion(&self) -> bool {
        matches!(self.kind, TaskKind::Delete) && self.source.is_some()
    }

    /// Returns true if the node must delete a copy of a referenced chunk because there are enough others.
    pub const fn deletes_surplus_copy(&self) -> bool {
        matches!(self.kind, TaskKind::Delete)
            && matches!(
                self.reason,
                TaskReason::Surplus | TaskReason::Draining | TaskReason::Unconfirmed | TaskReason::Coding
            )
    }

    /// Returns true if the node must keep the shard that counts, and delete its other files of the chunk. All rules for deletions apply.
    pub const fn is_cut(&self) -> bool {
        matches!((self.kind, self.reason), (TaskKind::Delete, TaskReason::Coding))
    }

    /// Returns the name of the action that nodes and operators see.
    pub const fn action(&self) -> &'static str {
        if self.is_cut() { "cut" } else { self.kind.as_str() }
    }

    /// Returns true if the node could delete content of the chunk that the state does not know. After the state was restored,
    /// the node may have an earlier version, of which a client registered newer ones but never uploaded them.
    pub fn may_delete_unknown_content(&self, chunk: &ChunkId, node: &NodeRow) -> bool {
        let is_replaced = self.reason == TaskReason::Replaced || chunk.is_previous();
        self.kind == TaskKind::Delete && is_replaced && node.disk.evidence == DiskEvidence::Restored
    }
}

impl TaskKind {
    /// Kinds that change disks, in the order in which they are counted.
    pub const ALL: [Self; 2] = [Self::Replicate, Self::Delete];

    /// Returns the name that nodes and operators see.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Replicate => "replicate",
            Self::Delete => "delete",
            Self::Verify => "verify",
        }
    }
}

/// Reason for a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TaskReason {
    /// Only one copy is stored.
    LastCopy,
    /// At most half of the target number of copies are stored.
    FewCopies,
    /// The chunk is under-replicated.
    UnderTarget,
    /// A node with a copy is draining.
    Draining,
    /// No file references the chunk any more.
    Unreferenced,
    /// The chunk id now stands for different content.
    Replaced,
    /// The chunk is under-replicated and no copy is confirmed: clients may not have uploaded the first one yet.
    Unconfirmed,
    /// Copies share a failure domain although another one is free.
    Misplaced,
    /// The chunk is over-replicated.
    Surplus,
    /// A node is much fuller than the others.
    Rebalance,
    /// A sample shows whether nodes have the copies that they confirmed.
    #[serde(rename = "Audit@7")]
    Audit,
    /// Too few copies would be present while nodes sleep.
    #[serde(rename = "Extra@16")]
    Extra,
    /// The chunk is converted to shards, or back.
    #[serde(rename = "Coding@16")]
    Coding,
}

impl TaskReason {
    /// Returns the text that operators see.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::LastCopy => "one copy is stored",
            Self::FewCopies => "at most half of the copies wanted are stored",
            Self::UnderTarget => "fewer copies than wanted",
            Self::Draining => "a node with a copy is draining",
            Self::Unreferenced => "no file holds the chunk",
            Self::Replaced => "the chunk has other content now",
            Self::Unconfirmed => "no copy is known to be stored",
            Self::Misplaced => "copies share a failure domain though another is free",
            Self::Surplus => "more copies than wanted",
            Self::Rebalance => "a node with a copy is much fuller than others",
            Self::Extra => "too few copies are on nodes that never sleep",
            Self::Coding => "the chunk is converted to or from shards",
            Self::Audit => "a sample of the copies is checked",
        }
    }
}
