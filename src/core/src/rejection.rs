//! Reasons why the rules reject a command. Failures of the engine are [`EngineError`](crate::engine::EngineError)s.

use serde::{Deserialize, Serialize};

use crate::command::MAX_POLICIES;
use crate::envelope::Idempotency;
use crate::id::{ChunkId, ContentHash, FileId, NodeId, Stage};
use crate::units::ByteSize;

/// Reason why a command was rejected. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// No node has this id.
    #[error("node {node} is not registered")]
    NodeNotFound {
        /// Requested id.
        node: NodeId,
    },
    /// The node was unregistered.
    #[error("node {node} was unregistered; it must register again")]
    NodeRemoved {
        /// Id of the node.
        node: NodeId,
    },
    /// No file has this id.
    #[error("file {file} is not registered")]
    FileNotFound {
        /// Requested id.
        file: FileId,
    },
    /// No chunk has this id.
    #[error("chunk {chunk} is not known")]
    ChunkNotFound {
        /// Requested id.
        chunk: ChunkId,
    },
    /// The chunk id is in use for different content.
    #[error("chunk {chunk} already exists with {known}; a chunk id must always refer to the same content")]
    ChunkConflict {
        /// Id of the chunk.
        chunk: ChunkId,
        /// Difference between the known content and the requested one, in words.
        known: String,
    },
    /// Two chunks of a file have the same index, or the chunks of a command are not unique.
    #[error("chunk {chunk} or its index appears twice in the file")]
    DuplicateChunk {
        /// Id of the chunk.
        chunk: ChunkId,
    },
    /// No active node has enough free space.
    #[error("no active node has room for chunk {chunk} of {size}")]
    NoRoom {
        /// First chunk without a node.
        chunk: ChunkId,
        /// Size of the chunk.
        size: ByteSize,
    },
    /// The chosen nodes are no longer active. A retry chooses new ones.
    #[error("the nodes chosen for chunk {chunk} are no longer active")]
    PlacementStale {
        /// First chunk without an active node.
        chunk: ChunkId,
    },
    /// The chunk has the maximum number of copies.
    #[error("chunk {chunk} already has {limit} copies, the limit of coordinator.max_nodes_per_chunk")]
    TooManyReplicas {
        /// Id of the chunk.
        chunk: ChunkId,
        /// Maximum number of copies.
        limit: u32,
    },
    /// The idempotency key was used for another request.
    #[error("the idempotency key {:?} was used for another request; use a new key", key.rsplit(Idempotency::SEPARATOR).next().unwrap_or(key))]
    IdempotencyKeyReused {
        /// Key that the client sent.
        key: String,
    },
    /// No unfinished release has this id: an earlier command finished it.
    #[error("the release is already finished")]
    ReleaseFinished,
    /// Every node chosen for the chunk must first delete an old copy of it.
    #[error(
        "old copies of chunk {chunk} are being deleted from every node that could store it; retry when they are gone"
    )]
    ChunkBeingDeleted {
        /// Id of the chunk.
        chunk: ChunkId,
    },
    /// The node was told to delete its copy, so it cannot report one as stored.
    #[error(
        "node {node} must delete its old copy of chunk {chunk} and report that before it can store a new one"
    )]
    CopyBeingDeleted {
        /// Id of the chunk.
        chunk: ChunkId,
        /// Id of the node.
        node: NodeId,
    },
    /// The node is not draining, so there is no drain to cancel.
    #[error("node {node} is not draining")]
    NotDraining {
        /// Id of the node.
        node: NodeId,
    },
    /// The node is drained and may be switched off at any time.
    #[error("node {node} is drained and accepts no chunks; activate it first")]
    NodeDrained {
        /// Id of the node.
        node: NodeId,
    },
    /// The file is not the version that the client wants to replace.
    #[error("file {file} has changed: {}", match hash {
        Some(hash) => format!("its hash is {hash}"),
        None => "it is not registered".to_owned(),
    })]
    #[serde(rename = "FileChanged@2")]
    FileChanged {
        /// Id of the file.
        file: FileId,
        /// Hash of the current version; `None` if there is none.
        hash: Option<ContentHash>,
    },
    /// No token has this id.
    #[error("token {token} does not exist")]
    #[serde(rename = "TokenNotFound@4")]
    TokenNotFound {
        /// Requested id.
        token: String,
    },
    /// The token belongs to another storage node, or the node existed before the token was used.
    #[error(
        "token {token} cannot admit node {node}: a token admits one new node; create one for this node with --node"
    )]
    #[serde(rename = "TokenNotForNode@4")]
    TokenNotForNode {
        /// Id of the token.
        token: String,
        /// Requested node.
        node: NodeId,
    },
    /// Another process has registered under the id of the node.
    #[error("another process uses the id {node}; stop one of them, or give it its own id and disks")]
    #[serde(rename = "NodeInUse@7")]
    NodeInUse {
        /// Id of the node.
        node: NodeId,
    },
    /// The node has reported a removal since it wrote this report.
    #[error("node {node} has reported newer changes; rescan its disks")]
    #[serde(rename = "OutdatedReport@7")]
    OutdatedReport {
        /// Id of the node.
        node: NodeId,
    },
    /// The state may differ from the disks of the node.
    #[error("node {node} must register again and send an inventory")]
    #[serde(rename = "InventoryNeeded@7")]
    InventoryNeeded {
        /// Id of the node.
        node: NodeId,
    },
    /// The upload was committed or aborted, or has expired.
    #[error("file {file} has no such upload; begin it again")]
    #[serde(rename = "UploadNotFound@10")]
    UploadNotFound {
        /// Id of the file.
        file: FileId,
    },
    /// The version was restored, has expired, or was never kept.
    #[error(
        "file {file} has no such deleted version; `coordinator file list --deleted` shows what can be restored"
    )]
    #[serde(rename = "VersionNotFound@10")]
    VersionNotFound {
        /// Id of the file.
        file: FileId,
    },
    /// A chunk lacks copies for a commit or a restore.
    #[error("chunk {chunk} has {confirmed} confirmed copies on available nodes, but needs {needed}")]
    #[serde(rename = "TooFewCopies@10")]
    TooFewCopies {
        /// First such chunk.
        chunk: ChunkId,
        /// Number of its copies.
        confirmed: u32,
        /// Number that each chunk needs.
        needed: u32,
    },
    /// The files below a prefix would be too large.
    #[error(
        "{growth} more would exceed the quota of {prefix:?}: {used} of {quota} are used; delete files, or raise the quota"
    )]
    #[serde(rename = "QuotaExceeded@10")]
    QuotaExceeded {
        /// Prefix of the policy.
        prefix: String,
        /// Its quota.
        quota: ByteSize,
        /// Size of its files.
        used: ByteSize,
        /// Size that the request adds.
        growth: ByteSize,
    },
    /// The usage of a new policy is not known yet.
    #[error("the files below {prefix:?} are being counted for a new quota; retry in a moment")]
    #[serde(rename = "QuotaPending@10")]
    QuotaPending {
        /// Prefix of the policy.
        prefix: String,
    },
    /// No policy has this prefix.
    #[error("there is no policy for {prefix:?}; `coordinator policy list` shows the prefixes")]
    #[serde(rename = "PolicyNotFound@10")]
    PolicyNotFound {
        /// Requested prefix.
        prefix: String,
    },
    /// No further policy can be created.
    #[error("there are {MAX_POLICIES} policies already; remove one first")]
    #[serde(rename = "TooManyPolicies@10")]
    TooManyPolicies,
    /// A storage node would change a file or an upload of another owner.
    #[error("file {file} belongs to someone else; a storage node may only replace files that it registered")]
    #[serde(rename = "ForeignFile@11")]
    ForeignFile {
        /// Id of the file.
        file: FileId,
    },
    /// The copies of an upload have other sizes than it declared.
    #[error("{}file {file} was declared with {} bytes, but the storage nodes received {}; begin again with the sizes in bytes",
    chunk.as_ref().map_or_else(String::new, |chunk| format!("chunk {chunk} of ")), declared.get(), measured.get())]
    #[serde(rename = "WrongSize@15")]
    WrongSize {
        /// Id of the file.
        file: FileId,
        /// First such chunk; `None` if the sizes are those of the whole file.
        chunk: Option<ChunkId>,
        /// Size in the upload.
        declared: ByteSize,
        /// Size on the nodes.
        measured: ByteSize,
    },
    /// The sources do not fit the target.
    #[error("file {file} cannot be composed: {reason}")]
    #[serde(rename = "CannotCompose@15")]
    CannotCompose {
        /// Id of the target.
        file: FileId,
        /// The rule, in words.
        reason: String,
    },
    /// A policy forbids plain content.
    #[error("the policy of {:?} requires encryption; store the file with --encryption-key", if prefix.is_empty() { "/" } else { prefix })]
    #[serde(rename = "NotEncrypted@15")]
    NotEncrypted {
        /// Prefix of the policy.
        prefix: String,
    },
    /// An invitation cannot admit a node.
    #[error("node {node} cannot join: {reason}")]
    #[serde(rename = "CannotJoin@15")]
    CannotJoin {
        /// Requested id.
        node: NodeId,
        /// The rule and the next step, in words.
        reason: String,
    },
    /// A node has asked for a change of its own state that only an operator may make.
    #[error("node {node} cannot do this itself: {reason}")]
    #[serde(rename = "NeedsOperator@16")]
    NeedsOperator {
        /// Id of the node.
        node: NodeId,
        /// The rule and the next step, in words.
        reason: String,
    },
    /// A link for dropping files has no room for another one.
    #[error("the link has no room for this file; ask its author for a new one")]
    #[serde(rename = "LinkFull@16")]
    LinkFull,
    /// The command would have destroyed a version or a copy before its time.
    #[error("{subject} must not be destroyed yet, so nothing was changed; please report this as a bug")]
    #[serde(rename = "Protected@17")]
    Protected {
        /// The version or the chunk, in words.
        subject: String,
    },
    /// The versions below a budget would take too much room.
    #[error("{}", describe_full_history(prefix.as_deref(), *history, *room, *growth))]
    #[serde(rename = "HistoryFull@17")]
    HistoryFull {
        /// Prefix of the policy; `None` for the budget that the folders without a quota share.
        prefix: Option<String>,
        /// Size of the versions.
        history: ByteSize,
        /// Room that the current files leave for them.
        room: ByteSize,
        /// Size that the request adds.
        growth: ByteSize,
    },
    /// The keys of the cluster cannot be changed like this.
    #[error("{reason}")]
    #[serde(rename = "KeysUnchanged@17")]
    KeysUnchanged {
        /// The rule and the next step, in words.
        reason: String,
    },
    /// Content would get a name that does not own its key.
    #[error(
        "{file} cannot share this content, because it is encrypted with the key of another top-level folder; read it and store \
         it again, as `coordinator file copy` and `file move` do from release 0.20 on"
    )]
    #[serde(rename = "OtherFolderKey@17")]
    OtherFolderKey {
        /// The target.
        file: FileId,
    },
    /// An upload has a key that is not the one of its folder.
    #[error(
        "{file} is not encrypted with the current key of its folder; get that key, and store the file again"
    )]
    #[serde(rename = "StaleKey@17")]
    StaleKey {
        /// Id of the file.
        file: FileId,
    },
    /// No user has this name.
    #[error("there is no user {name}; `coordinator user list` shows the names")]
    #[serde(rename = "UserNotFound@17")]
    UserNotFound {
        /// Requested name.
        name: String,
    },
    /// A user cannot be changed like this.
    #[error("{reason}")]
    #[serde(rename = "UserUnchanged@17")]
    UserUnchanged {
        /// The rule and the next step, in words.
        reason: String,
    },
    /// A lock forbids the change.
    #[error("{reason}")]
    #[serde(rename = "Locked@17")]
    Locked {
        /// The version, the rule and the next step, in words.
        reason: String,
    },
    /// A client has asked for a lock where the policy permits none.
    #[error(
        "file {file} cannot be locked; an operator can permit locks on files with `coordinator policy set FOLDER/ --versioning lockable`"
    )]
    #[serde(rename = "NotLockable@17")]
    NotLockable {
        /// Id of the file.
        file: FileId,
    },
    /// The date of a new lock has passed.
    #[error("the lock of file {file} must end in the future; check the date, and the clocks of both sides")]
    #[serde(rename = "LockInPast@17")]
    LockInPast {
        /// Id of the file.
        file: FileId,
    },
    /// The versions of a file are no longer those that the proposer has read.
    #[error("the versions of file {file} keep changing; retry")]
    #[serde(rename = "VersionsChanged@17")]
    VersionsChanged {
        /// Id of the file.
        file: FileId,
    },
}

fn describe_full_history(
    prefix: Option<&str>,
    history: ByteSize,
    room: ByteSize,
    growth: ByteSize,
) -> String {
    let owner = match prefix {
        None => "the folders without a quota".to_owned(),
        Some("") => "\"/\"".to_owned(),
        Some(prefix) => format!("{prefix:?}"),
    };
    let need = if growth == ByteSize::ZERO {
        String::new()
    } else {
        format!(", and this write needs {} more", bytesize::ByteSize(growth.get()))
    };
    let history = bytesize::ByteSize(history.get());
    let room = bytesize::ByteSize(room.get());
    format!(
        "the history budget of {owner} is used up: earlier versions take {history} of {room}{need}; wait until versions \
         expire, or ask an operator to free them with `coordinator file purge FOLDER/`, or to run `coordinator policy set \
         FOLDER/ --history-budget SIZE`"
    )
}

impl Rejection {
    /// Returns the rejection for a file in any stage that does not exist.
    pub fn missing(id: &FileId) -> Self {
        let file = id.public();
        match id.stage() {
            Stage::Current => Self::FileNotFound { file },
            Stage::Upload => Self::UploadNotFound { file },
            Stage::Deleted => Self::VersionNotFound { file },
        }
    }
}
