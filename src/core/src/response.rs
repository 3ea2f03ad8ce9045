//! Responses of commands. They are stored with idempotency keys, so a released variant never changes its meaning.

use serde::{Deserialize, Serialize};

use crate::id::{ChunkId, NodeId};
use crate::row::VersionId;
use crate::status::NodeStatus;

/// Response to a command that took effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// The node was registered.
    NodeRegistered {
        /// Id of the node.
        node: NodeId,
        /// First addresses of other active nodes, as bootstrap peers.
        peers: Vec<String>,
        /// The id was registered before.
        known: bool,
    },
    /// The node was unregistered.
    NodeUnregistered,
    /// The desired state of the node was changed.
    NodeStateSet {
        /// New status of the node.
        status: NodeStatus,
    },
    /// The heartbeats were recorded.
    HeartbeatsRecorded {
        /// Nodes that are unknown or unregistered.
        refused: Vec<NodeId>,
    },
    /// Silent nodes were marked inactive.
    NodesExpired {
        /// Nodes that became inactive.
        inactive: Vec<NodeId>,
        /// Nodes whose maintenance ended.
        back_in_service: Vec<NodeId>,
    },
    /// The file was registered.
    FileRegistered {
        /// Nodes for each chunk, by ascending chunk index.
        placements: Vec<Placement>,
        /// Target number of copies per chunk.
        wanted: u32,
        /// The file had other content before.
        #[serde(default, rename = "is_replaced@11")]
        is_replaced: bool,
    },
    /// The file was deleted.
    FileDeleted,
    /// The locations of the chunk were updated.
    ChunkLocationsUpdated,
    /// A page of chunks was released.
    ChunksReleased {
        /// Number of chunks still to be released.
        left: u64,
    },
    /// Expired data was deleted.
    Forgotten {
        /// Number of deleted requests.
        requests: u64,
    },
    /// Tasks to copy chunks were created.
    TasksStarted {
        /// Number of new tasks.
        started: u64,
    },
    /// Tasks to delete copies of unreferenced chunks were created.
    CopiesDeleted {
        /// Number of new tasks.
        started: u64,
        /// Number of deleted chunks: no node has a copy of them.
        forgotten: u64,
    },
    /// Deadlines of tasks were extended.
    TasksRenewed {
        /// Number of renewed tasks.
        renewed: u64,
    },
    /// Tasks were cancelled.
    TasksAbandoned {
        /// Number of cancelled tasks.
        abandoned: u64,
    },
    /// Copies that are no longer expected were removed from their chunks.
    ReplicasForgotten {
        /// Number of removed copies.
        forgotten: u64,
    },
    /// Tasks to delete surplus copies were created.
    CopiesTrimmed {
        /// Number of copies to delete.
        trimmed: u64,
    },
    /// Drains were finished.
    DrainsFinished {
        /// Nodes that are now drained and stay registered.
        drained: Vec<NodeId>,
        /// Nodes that were drained and unregistered.
        removed: Vec<NodeId>,
    },
    /// The inventory of a node was recorded.
    InventoryRecorded {
        /// Number of copies of known chunks that were not recorded for this node.
        found: u64,
        /// Number of recorded copies that the node does not have, or has with different content.
        missing: u64,
        /// Number of unknown chunks. They are kept for the quarantine period and then deleted.
        quarantined: u64,
    },
    /// Silent nodes were written off.
    NodesWrittenOff {
        /// Number of nodes.
        nodes: u64,
    },
    /// The disks of nodes that started again were reviewed.
    #[serde(rename = "DisksReviewed@2")]
    DisksReviewed {
        /// Nodes that still have their copies.
        confirmed: Vec<NodeId>,
        /// Nodes that have lost their copies.
        lost: Vec<NodeId>,
    },
    /// The state of the whole cluster was updated.
    #[serde(rename = "ClusterUpdated@2")]
    ClusterUpdated,
    /// Planned deletions were checked again.
    #[serde(rename = "DeletionsStarted@2")]
    DeletionsStarted {
        /// Number of copies that nodes may be told to delete.
        started: u64,
        /// Number of copies that are kept.
        cancelled: u64,
    },
    /// The token was changed.
    #[serde(rename = "TokenChanged@4")]
    TokenChanged,
    /// The node was not registered, because a newer process with its id is running.
    #[serde(rename = "NodeInUse@7")]
    NodeInUse,
    /// The upload has begun, or was renewed.
    #[serde(rename = "UploadBegun@10")]
    UploadBegun {
        /// Nodes for each chunk of the command.
        chunks: Vec<UploadTargets>,
    },
    /// The upload or the deleted version is the current file now.
    #[serde(rename = "FilePromoted@10")]
    FilePromoted {
        /// Difference from the previous file.
        outcome: FileOutcome,
        /// Its id, if the folder has versioning.
        #[serde(default, rename = "version@17")]
        version: Option<VersionId>,
    },
    /// Uploads and deleted versions were discarded.
    #[serde(rename = "FilesDiscarded@10")]
    FilesDiscarded {
        /// Their number.
        files: u64,
    },
    /// A policy was changed or applied.
    #[serde(rename = "PoliciesChanged@10")]
    PoliciesChanged,
    /// The file has the marker of a deletion now.
    #[serde(rename = "FileMarked@17")]
    FileMarked {
        /// Id of the marker.
        version: VersionId,
    },
    /// A version was withdrawn, or its lock was changed.
    #[serde(rename = "VersionChanged@17")]
    VersionChanged,
}

/// Nodes that a client can use for a chunk of its upload.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadTargets {
    /// Nodes that have confirmed a copy.
    pub stored: Vec<NodeId>,
    /// Nodes that should get one.
    pub assigned: Vec<NodeId>,
    /// Further nodes can be used soon: they are deleting an old copy, or owe an inventory.
    pub is_waiting: bool,
}

/// Effect of a commit or a restore on the current file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileOutcome {
    /// There was none.
    New,
    /// It had other content.
    Replaced,
    /// It had other attributes.
    Updated,
    /// It was equal.
    Unchanged,
}

impl FileOutcome {
    /// Returns the name that clients see.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::New => "new",
            Self::Replaced => "replaced",
            Self::Updated => "updated",
            Self::Unchanged => "unchanged",
        }
    }
}

/// Nodes for one chunk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// Id of the chunk.
    pub chunk: ChunkId,
    /// Nodes that store the chunk or are assigned to store it.
    pub nodes: Vec<NodeId>,
}
