//! Rows: everything that the coordinator stores.
//!
//! This is the logical format that the rules read and that dumps, snapshots and exports contain. Each engine chooses
//! its own layout on disk.

pub mod capability;

mod announcement;
mod beat;
mod budget;
mod chunk;
mod chunk_size;
mod cluster;
mod connectivity;
mod contact;
mod disk;
mod drain;
mod edition;
mod file;
mod history;
mod holder;
mod keys;
mod knowledge;
mod link;
mod lock;
mod metadata;
mod monitoring;
mod named;
mod node;
mod packed_chunk;
mod policy;
mod reach;
mod release;
mod request;
pub mod route;
mod shard;
mod shard_set;
pub mod stored;
mod strength;
mod task;
mod terms;
mod token;
mod usage;
mod user;
mod versioning;

use serde::{Deserialize, Serialize};

pub use crate::status::{NodeStatus, ParseStatusError};
pub use announcement::{Announcement, AnnouncementRow};
pub use beat::{HeartbeatRow, NodeStats};
pub(crate) use budget::Growth;
pub use budget::HistoryBudget;
pub use capability::{DiskFault, NodeKind};
pub use chunk::{ChunkCopy, ChunkRow, CopyState};
pub use cluster::{ClusterRow, DataSettings, RepairControl};
pub use connectivity::Connectivity;
pub use contact::Contact;
pub use disk::{DiskEvidence, DiskState};
pub use drain::{AfterDrain, Drain};
pub use edition::{Edition, Stamp, Standing, VersionId};
pub use file::{
    Attributes, Fate, FileChunk, FileKind, FileRow, MovedFrom, Provenance, SEAL_PREFIX, cluster_key_of,
    content_size, has_own_key, is_encrypted, key_folder_of,
};
pub use history::{Gap, History, Timeline};
pub use holder::{Holder, Predecessor};
pub use keys::{
    FolderKey, FolderKeys, HandOver, KeyNote, KeyRecord, KeyRow, SavedKeys, Wrap, WrapKind, WrappedSecret,
};
pub use knowledge::{KeptBackup, Knowledge};
pub use link::{DropRoom, Link, LinkOperation, LinkRow};
pub use lock::{Authority, Lock, LockMode, LockTerm};
pub use metadata::Metadata;
pub use monitoring::{
    Incident, Ledger, Mirror, MonitoringRecord, MonitoringRow, News, Phase, Receiver, ReceiverKind,
};
pub use named::{CertificateWarningRow, NamedRow, RecoveryRow};
pub use node::{DesiredState, NodeRow, ObservedState};
pub use packed_chunk::{PackedChunk, PackedCopy};
pub use policy::{AppliedPolicies, Coverage, Policies, PolicyRow, PolicySettings, Publicity, Reprieve};
pub use reach::{Cause, Complaint, Reach, Sighting};
pub use release::ReleaseRow;
pub use request::{Fingerprint, RequestRow};
pub use shard::{Form, MAX_CODED_CHUNK, MAX_DATA_SHARDS, PARITY_SHARDS, Shard};
pub use shard_set::ShardSet;
pub use stored::NewRow;
pub use strength::strength_of;
pub use task::{TaskKind, TaskReason, TaskRow};
pub use terms::{Allowance, Terms, Traffic};
pub use token::{TokenDraft, TokenKind, TokenRow};
pub use usage::{Usage, users, uses};
pub use user::{Ownership, Purpose, User, UserRow};
pub use versioning::{VersionChange, VersionSettings, Versioning};

use crate::id::{ChunkId, FileId, NodeId, RequestId};
use crate::units::Timestamp;

/// A row of any kind with its key, as contained in dumps. Dumps list the kinds in the order of the variants.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Row {
    /// Storage node. Without the box, a scan would copy its size for each chunk.
    Node(NodeId, Box<NodeRow>),
    /// Last heartbeat of a storage node.
    Beat(NodeId, HeartbeatRow),
    /// File.
    File(FileId, FileRow),
    /// Chunk.
    Chunk(ChunkId, ChunkRow),
    /// File that references a chunk in addition to the chunk's home, with the index of the chunk in this file.
    Sharer(ChunkId, FileId, u32),
    /// Chunks of a deleted or replaced file that are still to be released.
    Release(RequestId, ReleaseRow),
    /// Response to a request with an idempotency key.
    Request(String, RequestRow),
    /// Task of a node for a chunk.
    Task(NodeId, ChunkId, TaskRow),
    /// Token, link or another named row, by its id.
    #[serde(rename = "Token@4")]
    Named(String, NamedRow),
    /// Policy, by its prefix.
    #[serde(rename = "Policy@10")]
    Policy(String, PolicyRow),
}

impl Row {
    /// Returns the time of the latest event that the row records. Deadlines and expiry times do not count: they may be
    /// in the future.
    pub fn latest_time(&self) -> Timestamp {
        match self {
            Self::Node(_, node) => node.registered_at,
            Self::Beat(_, beat) => beat.at,
            Self::File(id, file) => id.deleted_at().unwrap_or(file.written_at()),
            Self::Chunk(_, chunk) => chunk.created_at,
            Self::Task(_, _, task) => task.created_at,
            Self::Named(_, row) => row.created_at(),
            Self::Sharer(..) | Self::Release(..) | Self::Request(..) | Self::Policy(..) => Timestamp::EPOCH,
        }
    }
}
