//! Changes for watchers: plain data about nodes, files, chunks, tasks and the coordinator's own replicas, independent
//! of the layout of rows.
//!
//! A store produces them while it writes, because only then both the old and the new row are at hand ([`Recorder`]).
//! The same command on the same rows produces the same changes on every replica. Heartbeats, remembered requests,
//! sharers and releases produce none.

mod buffer;
mod recorder;
#[cfg(test)]
mod tests;

pub use buffer::{Bounds, EventBuffer, take_groups};
pub use recorder::{PreviousFile, Recorder};

use serde::{Deserialize, Serialize};

use crate::id::{ChunkId, FileId, NodeId, TaskId};
use crate::row::{ChunkCopy, NodeStatus, TaskKind, TaskReason};
use crate::units::{AppliedIndex, ByteSize, Timestamp};

/// All changes at one index. They are delivered together, so that a watcher can resume after any index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventGroup {
    /// Applied index.
    pub index: AppliedIndex,
    /// Time of the command. For changes without a command: time of the last command before them.
    pub at: Timestamp,
    /// Changes in the order of [`ChangeKind`]; never empty.
    pub changes: Box<[Change]>,
}

impl EventGroup {
    /// Returns its approximate memory in bytes, for callers that limit the size of their buffers.
    pub fn bytes(&self) -> usize {
        let heap: usize = self.changes.iter().map(Change::heap_bytes).sum();
        size_of::<Self>() + size_of_val(&*self.changes) + heap
    }
}

/// One change. Stores may persist it, so a released variant never changes its meaning or its position.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Change of the coordinator's own replicas.
    Cluster(ClusterChanged),
    /// Change of a storage node.
    Node(NodeId, NodeChanged),
    /// Change of a file.
    File(FileId, FileChanged),
    /// Change of a chunk.
    Chunk(ChunkId, ChunkChanged),
    /// Change of a node's task for a chunk.
    Task(NodeId, ChunkId, TaskChanged),
}

/// Subject of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChangeKind {
    /// Coordinator's own replicas.
    Cluster,
    /// Storage node.
    Node,
    /// File.
    File,
    /// Chunk.
    Chunk,
    /// Task.
    Task,
}

/// Change of the coordinator's own replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterChanged {
    /// A new term began: there is a new leader, or the previous one was elected again.
    TermBegan {
        /// New term.
        term: u64,
    },
    /// The members or their roles changed.
    Members {
        /// Names of the voters in ascending order. During a joint configuration, the voters of both sets.
        voters: Vec<String>,
        /// Names of the learners in ascending order.
        learners: Vec<String>,
    },
}

/// Change of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeChanged {
    /// The node is new, or registered again after it was unregistered.
    Registered {
        /// Status after the change.
        status: NodeStatus,
    },
    /// The status changed.
    Status {
        /// Previous status.
        from: NodeStatus,
        /// New status.
        to: NodeStatus,
    },
    /// The registered data or the desired state changed, beyond what a change of the status tells.
    Updated,
    /// The node was unregistered.
    Unregistered {
        /// Reason that the caller gave.
        reason: String,
    },
}

/// Change of a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileChanged {
    /// The file is new.
    Registered(FileContent),
    /// The content was replaced.
    Replaced(FileContent),
    /// The name or owner changed, but not the content.
    Updated {
        /// New name.
        name: String,
    },
    /// The file was deleted.
    Deleted,
}

/// Summary of a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileContent {
    /// Name of the file.
    pub name: String,
    /// Size of the file.
    pub size: ByteSize,
    /// Number of chunks.
    pub chunks: usize,
}

/// Change of a chunk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChunkChanged {
    /// The chunk is new.
    Created {
        /// File that references it, if any.
        file: Option<FileId>,
        /// Size of the chunk.
        size: ByteSize,
        /// Assigned and stored copies.
        replicas: Box<[ChunkCopy]>,
    },
    /// The chunk id now stands for different content.
    Replaced {
        /// New size.
        size: ByteSize,
    },
    /// A file references the chunk again.
    Held {
        /// Id of the file.
        file: FileId,
    },
    /// No file references the chunk any more.
    Released,
    /// The copies changed.
    Replicas {
        /// All current copies.
        replicas: Box<[ChunkCopy]>,
    },
    /// The chunk was deleted.
    Deleted,
    /// Repair has to read the chunk: it has a policy, or its home has changed. Watchers do not see this.
    #[serde(rename = "Reassess@10")]
    Reassess,
}

/// Change of a task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskChanged {
    /// The task is new.
    Made {
        /// Id of the task.
        id: TaskId,
        /// Action of the task.
        kind: TaskKind,
        /// Reason for the task.
        reason: TaskReason,
        /// End of the time that the node has.
        deadline: Timestamp,
    },
    /// The deadline was extended.
    Renewed {
        /// Id of the task.
        id: TaskId,
        /// Action of the task.
        kind: TaskKind,
        /// Number of attempts, including this one.
        attempt: u32,
        /// New deadline.
        deadline: Timestamp,
    },
    /// The task was completed or cancelled.
    Ended {
        /// Id of the task.
        id: TaskId,
        /// Action of the task.
        kind: TaskKind,
    },
}

impl Change {
    /// Returns the subject of the change.
    pub const fn kind(&self) -> ChangeKind {
        match self {
            Self::Cluster(_) => ChangeKind::Cluster,
            Self::Node(..) => ChangeKind::Node,
            Self::File(..) => ChangeKind::File,
            Self::Chunk(..) => ChangeKind::Chunk,
            Self::Task(..) => ChangeKind::Task,
        }
    }

    /// Returns the approximate heap size of the change in bytes.
    pub fn heap_bytes(&self) -> usize {
        // Ids may share their text with other values. This is ignored.
        match self {
            Self::Cluster(ClusterChanged::TermBegan { .. }) => 0,
            Self::Cluster(ClusterChanged::Members { voters, learners }) => {
                let names = voters.iter().chain(learners);
                names.map(|name| size_of::<String>() + name.len()).sum()
            }
            Self::Node(id, change) => {
                id.as_str().len()
                    + match change {
                        NodeChanged::Unregistered { reason } => reason.len(),
                        NodeChanged::Registered { .. }
                        | NodeChanged::Status { .. }
                        | NodeChanged::Updated => 0,
                    }
            }
            Self::File(id, change) => {
                id.as_str().len()
                    + match change {
                        FileChanged::Registered(content) | FileChanged::Replaced(content) => {
                            content.name.len()
                        }
                        FileChanged::Updated { name } => name.len(),
                        FileChanged::Deleted => 0,
                    }
            }
            Self::Chunk(id, change) => {
                id.as_str().len()
                    + match change {
                        ChunkChanged::Created { file, replicas, .. } => {
                            file.as_ref().map_or(0, |file| file.as_str().len()) + bytes_of(replicas)
                        }
                        ChunkChanged::Replicas { replicas } => bytes_of(replicas),
                        ChunkChanged::Held { file } => file.as_str().len(),
                        ChunkChanged::Replaced { .. }
                        | ChunkChanged::Released
                        | ChunkChanged::Deleted
                        | ChunkChanged::Reassess => 0,
                    }
            }
            Self::Task(node, chunk, _) => node.as_str().len() + chunk.as_str().len(),
        }
    }
}

fn bytes_of(replicas: &[ChunkCopy]) -> usize {
    let ids: usize = replicas.iter().map(|replica| replica.node.as_str().len()).sum();
    size_of_val(replicas) + ids
}

impl ChangeKind {
    /// All kinds, in the order within a group.
    pub const ALL: [Self; 5] = [Self::Cluster, Self::Node, Self::File, Self::Chunk, Self::Task];

    /// Returns the name that clients see.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Node => "node",
            Self::File => "file",
            Self::Chunk => "chunk",
            Self::Task => "task",
        }
    }
}
