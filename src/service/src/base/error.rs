//! Errors of the service.
//!
//! `api::error` maps them to gRPC and HTTP statuses in one table.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use zephyrfs_core::Rejection;
use zephyrfs_core::drains::Shortfall;
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::units::{AppliedIndex, ByteSize};
use zephyrfs_core::window::TooOld;

/// An invalid value in a request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {problem}")]
pub struct InvalidField {
    /// Path of the field, as the client wrote it: `chunks[3].size`.
    pub field: String,
    /// Description that follows the field's name: `must not be negative, got -1`.
    pub problem: String,
}

impl InvalidField {
    /// Creates an error for a field.
    pub fn new(field: impl Into<String>, problem: impl Into<String>) -> Self {
        Self {
            field: field.into(),
            problem: problem.into(),
        }
    }
}

/// The reason for which the rules of a write refuse an id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NameRefusal {
    /// A name in the path is empty, `.` or `..`.
    #[error("the names in a path must not be empty, `.` or `..`")]
    Special,
    /// One of its folders has the name of a file.
    #[error(
        "{stored} is a stored file, so a folder cannot have its name; use another name, or delete it first"
    )]
    BelowFile {
        /// Id of that file.
        stored: String,
    },
    /// A folder has its name.
    #[error(
        "{stored} is a stored folder, so a file cannot have its name; use another name, such as {stored}NAME, or delete it first"
    )]
    IsFolder {
        /// Prefix of that folder.
        stored: String,
    },
    /// It differs from a stored name only in the Unicode form of its accents.
    #[error(
        "a stored name looks the same, but its accents are encoded differently, as macOS does; use the id {}",
        utf8_percent_encode(stored, PATH)
    )]
    LookAlike {
        /// The id in the stored spelling.
        stored: String,
    },
}

/// Characters to encode in the path of a URL.
const PATH: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b'/');

/// Error of a request. Nothing was changed, except possibly after [`Self::UnknownOutcome`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ServiceError {
    /// A value is malformed; a retry cannot succeed.
    #[error("{0}")]
    Invalid(InvalidField),
    /// A well-formed value exceeds a limit.
    #[error("{0}")]
    TooLarge(InvalidField),
    /// The request contradicts stored data.
    #[error("{field}")]
    Conflict {
        /// The conflicting field and the stored value.
        field: InvalidField,
        /// Index of the state that was compared.
        index: AppliedIndex,
    },
    /// The requested operation does not exist.
    #[error("unknown operation {operation:?}: use \"add\" or \"remove\"")]
    UnknownOperation {
        /// Name of the operation.
        operation: String,
    },
    /// A storage node acts for another one.
    #[error("{node}: this request may act only for the storage node {own}, whose credentials it has")]
    ForeignNode {
        /// Node in the request.
        node: String,
        /// Node that the client is.
        own: String,
    },
    /// The caller may call the operation, but not for this target.
    #[error("{reason}")]
    Forbidden {
        /// The target, and the limit of the credentials.
        reason: String,
    },
    /// A caller with prefixes has not shown that it had a chunk of its upload.
    #[error(
        "chunk {chunk} needs a receipt: send it to a node with the header `receipt: wanted`, and commit with the value of that header in the response"
    )]
    NoReceipt {
        /// First such chunk.
        chunk: ChunkId,
    },
    /// The core rejected the command, for example because a node does not exist or has no space.
    #[error("{rejection}")]
    Rejected {
        /// Reason given by the core.
        rejection: Rejection,
        /// Index of the state in which it was rejected.
        index: AppliedIndex,
    },
    /// No node can take a chunk.
    #[error("{rejection}: {nodes}")]
    NoRoom {
        /// Reason given by the core.
        rejection: Rejection,
        /// States of the nodes, in words.
        nodes: String,
        /// Some nodes are in service, and only lack space. Otherwise the error can end when nodes return.
        has_full_nodes: bool,
        /// Index of the state in which it was rejected.
        index: AppliedIndex,
    },
    /// There are enough nodes for the copies of an upload, but too few of them have room.
    #[error(
        "the file needs {wanted} copies, but the storage nodes have room for only {targets}; add nodes or disks, purge earlier \
         versions (deleting a file only makes it one), abort unfinished uploads, or ask for fewer copies with `coordinator policy set`"
    )]
    NodesFull {
        /// Number of nodes with room for one of its chunks.
        targets: usize,
        /// Desired number of copies.
        wanted: usize,
    },
    /// An upload is plain, but the files of its folder are all encrypted.
    #[error(
        "the files in {folder:?} are encrypted, but this one is not; give the command or the gateway its --encryption-key. To store \
         plain files there, add --allow-unencrypted, or have an operator run `coordinator policy set FOLDER/ --encryption optional`"
    )]
    FolderEncrypted {
        /// Prefix of the folder.
        folder: String,
    },
    /// The cluster encrypts, and a write has plain content.
    #[error(
        "this cluster encrypts its files, but {file} is plain, so nothing was stored; upgrade this client or gateway to release \
         0.20 or later. To store plain files there, have an operator run `coordinator policy set FOLDER/ --encryption optional`"
    )]
    PlainRefused {
        /// Id of the file.
        file: String,
    },
    /// The rules of a write refuse its id.
    #[error(transparent)]
    Name(NameRefusal),
    /// A write would replace an encrypted file that its rules spare.
    #[error(
        "{file} is encrypted, so nothing was stored; add --encryption-key, or --allow-unencrypted to store plain content"
    )]
    FileEncrypted {
        /// Id of the file.
        file: String,
    },
    /// A new file would join some that need a key which its writer lacks.
    #[error("{reason}")]
    OtherKey {
        /// One of these files, and the options that help.
        reason: String,
    },
    /// The rules of a write demand a folder that does not exist.
    #[error("there is no folder {prefix}")]
    NoFolder {
        /// Prefix of the folder.
        prefix: String,
    },
    /// The open multipart uploads below a quota would be larger than it.
    #[error(
        "open multipart uploads hold {held} below {prefix:?}, and together they may not exceed its quota of {quota}; complete or \
         abort some, or raise the quota"
    )]
    TooManyOpenParts {
        /// Prefix of the policy.
        prefix: String,
        /// Size of their parts.
        held: ByteSize,
        /// Its quota.
        quota: ByteSize,
    },
    /// There is no leader, or the replica is not ready. Nothing was changed, so the request can be retried at once.
    #[error("{reason}")]
    Unavailable {
        /// Missing condition.
        reason: String,
    },
    /// A queue is full. Nothing was changed; retry after a short wait.
    #[error("{reason}")]
    Overloaded {
        /// Name of the queue or resource that is full.
        reason: String,
    },
    /// This replica has reached its watcher limit; another one may have capacity.
    #[error("watcher limit ({limit}) reached; use another replica")]
    TooManyWatchers {
        /// Maximum number of watchers.
        limit: usize,
    },
    /// The changes after an index are no longer available on this replica.
    #[error(
        "changes after index {after} are gone: read the current state, then watch after its index (at least {oldest})"
    )]
    TooOld {
        /// Requested start of the watch.
        after: AppliedIndex,
        /// Earliest index from which a watch can start.
        oldest: AppliedIndex,
    },
    /// Files are requested as of a moment whose history has expired, or was never recorded.
    #[error("the history of {prefix:?} is not kept that far back; the earliest moment is {earliest}")]
    HistoryGone {
        /// The file or the prefix with the shortest history.
        prefix: String,
        /// In RFC 3339.
        earliest: String,
    },
    /// Files are requested as of a moment whose changes a restore has lost.
    #[error(
        "the changes between {from} and {until} were lost when the coordinator was restored; choose a moment outside of that time"
    )]
    HistoryLost {
        /// Time of the backup, in RFC 3339.
        from: String,
        /// Time of the restore, in RFC 3339.
        until: String,
    },
    /// A file is requested as of a moment whose version an operator has purged.
    #[error("the version of {file:?} at that moment was purged")]
    VersionPurged {
        /// Id of the file.
        file: String,
    },
    /// The coordinator ended a watch. It can be resumed on any replica without losing changes.
    #[error("{reason}; watch again after index {resume_after}")]
    WatchInterrupted {
        /// Cause.
        reason: String,
        /// All requested changes up to this index were delivered.
        resume_after: AppliedIndex,
    },
    /// The write was sent and not answered in time: it may or may not take effect.
    #[error("{reason}")]
    UnknownOutcome {
        /// Cause, and advice on how to retry.
        reason: String,
    },
    /// The client's deadline passed before anything was sent.
    #[error("{reason}")]
    DeadlineExceeded {
        /// Operation that was in progress.
        reason: String,
    },
    /// The cluster has no member with this name.
    #[error("{reason}")]
    NoSuchMember {
        /// The requested name and the existing members.
        reason: String,
    },
    /// The cluster has no such receiver or mirror.
    #[error("{reason}")]
    NoSuchItem {
        /// The item, and the command that lists them.
        reason: String,
    },
    /// A change of the coordinator cluster is unsafe or impossible.
    #[error("{reason}")]
    ClusterRefused {
        /// Cause, and a safe next command.
        reason: String,
    },
    /// The folder of a new user has content, or others can read it.
    #[error("{reason}")]
    FolderInUse {
        /// The folder and its uses.
        reason: String,
    },
    /// The request needs a newer version of the cluster than the current one.
    #[error("{reason}")]
    Unsupported {
        /// Both versions, and how to see when the version rises.
        reason: String,
    },
    /// The other nodes cannot take over the chunks of a node, so it was not drained.
    #[error(
        "node {node} is not drained: {shortfall}; add nodes or return some to service, or use force to drain it anyway"
    )]
    DrainRefused {
        /// The node.
        node: NodeId,
        /// Missing capacity or nodes.
        shortfall: Shortfall,
        /// Index of the state in which it was refused.
        index: AppliedIndex,
    },
    /// The task does not exist, or no longer.
    #[error("{reason}")]
    NoSuchTask {
        /// What recent events say about the task.
        reason: String,
        /// Index of the state that was searched.
        index: AppliedIndex,
    },
    /// Internal error. The details are only in the log.
    #[error("the request failed; see the log of the coordinator")]
    Internal,
}

impl From<InvalidField> for ServiceError {
    fn from(field: InvalidField) -> Self {
        Self::Invalid(field)
    }
}

impl From<TooOld> for ServiceError {
    fn from(refusal: TooOld) -> Self {
        let reason = refusal.to_string();
        Self::ClusterRefused { reason }
    }
}

impl ServiceError {
    /// Returns the index of the state that the error is based on, if any.
    pub const fn applied_index(&self) -> Option<AppliedIndex> {
        match self {
            Self::Conflict { index, .. }
            | Self::Rejected { index, .. }
            | Self::NoRoom { index, .. }
            | Self::NoSuchTask { index, .. }
            | Self::DrainRefused { index, .. } => Some(*index),
            Self::ForeignNode { .. }
            | Self::Forbidden { .. }
            | Self::NoReceipt { .. }
            | Self::NodesFull { .. }
            | Self::FolderEncrypted { .. }
            | Self::PlainRefused { .. }
            | Self::Name(_)
            | Self::FileEncrypted { .. }
            | Self::OtherKey { .. }
            | Self::NoFolder { .. }
            | Self::TooManyOpenParts { .. }
            | Self::Invalid(_)
            | Self::TooLarge(_)
            | Self::UnknownOperation { .. }
            | Self::Unavailable { .. }
            | Self::Overloaded { .. }
            | Self::TooManyWatchers { .. }
            | Self::TooOld { .. }
            | Self::HistoryGone { .. }
            | Self::HistoryLost { .. }
            | Self::VersionPurged { .. }
            | Self::WatchInterrupted { .. }
            | Self::UnknownOutcome { .. }
            | Self::DeadlineExceeded { .. }
            | Self::NoSuchMember { .. }
            | Self::NoSuchItem { .. }
            | Self::ClusterRefused { .. }
            | Self::FolderInUse { .. }
            | Self::Unsupported { .. }
            | Self::Internal => None,
        }
    }
}
