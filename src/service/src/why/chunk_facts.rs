//! Facts about a chunk in an explanation.

use zephyrfs_core::id::{FileId, NodeId};
use zephyrfs_core::repair::TaskClass;
use zephyrfs_core::row::{NodeStatus, ReplicaState};
use zephyrfs_core::units::{ByteSize, Timestamp};

/// State of a chunk and its assessment by repair.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChunkFacts {
    /// Length.
    pub size: ByteSize,
    /// Registration time.
    pub created_at: Timestamp,
    /// File under which the chunk is listed; `None` if no file contains it.
    pub home: Option<FileId>,
    /// Number of other files that contain it.
    pub sharers: u32,
    /// Time since which no file contains it.
    pub unreferenced_since: Option<Timestamp>,
    /// Time until which an unknown chunk is kept.
    pub quarantine_until: Option<Timestamp>,
    /// Replicas with their assessment.
    pub replicas: Vec<WhyReplica>,
    /// Desired number of copies.
    pub wanted: usize,
    /// Copies on nodes that are in service and send heartbeats.
    pub sure: usize,
    /// Missing copies that are not assigned to a node yet.
    pub missing: usize,
    /// Urgency of the repair; `None` if no copies are missing.
    pub class: Option<TaskClass>,
    /// Time since which copies are missing.
    pub lacking_since: Option<Timestamp>,
    /// Time until which repair waits for a silent node.
    pub waits_until: Option<Timestamp>,
}

/// A replica with its assessment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WhyReplica {
    /// Node id.
    pub node: NodeId,
    /// State of the replica: assigned, stored or deleting.
    pub state: ReplicaState,
    /// Status of the node; `None` if it does not exist.
    pub node_status: Option<NodeStatus>,
    /// Explanation of how the copy counts for repair.
    pub counts: &'static str,
}
