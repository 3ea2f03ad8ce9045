//! Interface between the service and the engine that orders, stores and loads data. The Raft engine and the PostgreSQL
//! engine implement it.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use crate::changed_rows::{ChangeMark, ChangedRows};
use crate::copies::Sieve;
use crate::dump::EncodedRows;
use crate::encoding::Version;
use crate::envelope::Proposal;
use crate::event::EventGroup;
use crate::id::{ChunkId, FileId, NodeId, RequestId};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{ChunkRow, FileRow, HeartbeatRow, NamedRow, NodeRow, TaskRow};
use crate::totals::Totals;
use crate::units::{AppliedIndex, ByteSize, Timestamp};
use crate::view::{ReadSet, View};

/// A value with the applied index at which it took effect or was read.
#[derive(Debug, Clone, PartialEq)]
pub struct At<T> {
    /// Applied index.
    pub index: AppliedIndex,
    /// Value at that index.
    pub value: T,
}

/// Required freshness of a read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Freshness {
    /// Consistency level.
    pub consistency: Consistency,
    /// The read waits until the state contains this index.
    pub at_least: Option<AppliedIndex>,
    /// Maximum lag of a local answer behind the leader.
    pub max_staleness: Option<Duration>,
}

/// Consistency level of a read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Consistency {
    /// The answer contains every write that was acknowledged before the read began, by any replica.
    #[default]
    Linearizable,
    /// Like `Linearizable`, but answered by the leader itself.
    Leader,
    /// This replica answers from its own state, even if it cannot reach any other replica.
    Local,
}

/// Error of an engine operation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EngineError {
    /// The rules rejected the command. It had no effect.
    #[error("{rejection}")]
    Rejected {
        /// Reason.
        rejection: Rejection,
        /// Index at which the command was rejected.
        index: AppliedIndex,
    },
    /// Nothing happened and a retry is safe: there is no leader, or the engine is starting or stopping.
    #[error("{reason}")]
    Unavailable {
        /// Cause, in words.
        reason: String,
    },
    /// Nothing happened: a queue or a limit is full.
    #[error("{reason}")]
    Overloaded {
        /// Cause, in words.
        reason: String,
    },
    /// The command was sent but not answered: it may or may not take effect.
    #[error("{reason}")]
    UnknownOutcome {
        /// Cause, in words.
        reason: String,
    },
    /// The read timed out.
    #[error("{reason}")]
    TimedOut {
        /// Condition that was not met in time, in words.
        reason: String,
    },
    /// Nothing happened: the command needs a newer version of the cluster.
    #[error("{reason}")]
    Unsupported {
        /// Needed and current version, and how to continue.
        reason: String,
    },
    /// The engine cannot continue. An operator must intervene.
    #[error("{reason}")]
    Failed {
        /// Cause, in words.
        reason: String,
    },
}

impl EngineError {
    /// Error for a command with content that the cluster cannot store yet.
    pub fn unsupported(needed: Version, current: Version) -> Self {
        Self::Unsupported {
            reason: format!(
                "this needs data version {needed}, but the cluster still has version {current}; `coordinator cluster \
                 status` shows when the cluster upgrades"
            ),
        }
    }
}

/// Status of the cluster as one replica sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EngineStatus {
    /// `raft` or `postgres`.
    pub engine: &'static str,
    /// Id that all replicas of a cluster share.
    pub cluster_id: String,
    /// Name of the leader, if there is one.
    pub leader: Option<String>,
    /// Address of the leader's gRPC API, if the leader announces one.
    pub leader_address: Option<String>,
    /// This replica believes that it is the leader. Only a hint: a command that it commits proves it.
    pub leads: bool,
    /// Current term.
    pub term: u64,
    /// Last index known to be committed.
    pub committed: AppliedIndex,
    /// Last index that this replica applied.
    pub applied: AppliedIndex,
    /// Number of responding voters that can fail without loss of the quorum.
    pub failure_tolerance: u32,
    /// Time for which the leader has been unable to commit; `None` below the stall timeout.
    pub stalled: Option<Duration>,
    /// Number of times this replica stalled as the leader since it started.
    pub stalls: u64,
    /// Replicas of the cluster.
    pub members: Vec<Member>,
    /// Replicas of other clusters that answer at the addresses of this one.
    pub foreign: Vec<ForeignReplica>,
    /// Last comparison of the rows of all replicas, if there was one since this replica started.
    pub comparison: Option<Comparison>,
    /// Version of the cluster.
    pub version: ClusterVersion,
    /// Settings of the cluster that decide about data. The service adds them; empty before the first leader.
    pub settings: String,
    /// Reason why an external database takes no writes, although it may serve reads.
    pub database_problem: Option<String>,
    /// Replicas whose disks are nearly full.
    pub full_disks: FullDisks,
    /// Reason not to send requests to this replica now; `None` if it is ready.
    pub not_ready: Option<String>,
    /// Reason why this process cannot continue without intervention; `None` if it can.
    pub failed: Option<String>,
}

impl EngineStatus {
    /// Returns true if an acknowledged write is on the disk of one machine only.
    pub fn has_single_voter(&self) -> bool {
        self.engine != "postgres" && self.members.iter().filter(|member| member.voter).count() == 1
    }

    /// Returns true if the replicas have different rows and no majority agrees. Nothing may be deleted then.
    pub fn is_disputed(&self) -> bool {
        self.comparison
            .as_ref()
            .is_some_and(|comparison| comparison.is_disputed)
    }
}

/// The replicas that have less free disk space than their reserve.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FullDisks {
    /// Their names.
    pub replicas: Vec<String>,
    /// The leader is among them, or the others are no majority. Commands that [add data](crate::Command::adds_data) are refused.
    pub block_new_data: bool,
}

/// Result of a comparison of the rows of all replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Comparison {
    /// Its age and result, in words.
    pub summary: String,
    /// The rows differ, and no majority agrees.
    pub is_disputed: bool,
}

/// Version of the data that the cluster writes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterVersion {
    /// Current version.
    pub current: Version,
    /// Reason why the version has not risen to the newest one that this replica supports; `None` if it has.
    pub pending: Option<String>,
}

/// A replica of the coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Stable name.
    pub name: String,
    /// Id in the consensus protocol. A replica that lost its disk gets a new one.
    pub raft_id: u64,
    /// True for a voter, false for a learner.
    pub voter: bool,
    /// Address for the other replicas.
    pub address: String,
    /// The leader receives answers from it, and it has disk space for new entries.
    pub healthy: bool,
    /// Number of log entries behind the leader.
    pub lag: u64,
    /// Newest version that it supports, if it has reported one since this replica started.
    pub newest_version: Option<Version>,
    /// Version of its program; empty if it has not reported one.
    pub program_version: String,
    /// Its configured settings that decide about data; empty if it has not reported them.
    pub settings: String,
}

/// A replica of another cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForeignReplica {
    /// Its name.
    pub name: String,
    /// Its address for other replicas.
    pub address: String,
    /// Id of its cluster.
    pub cluster_id: String,
}

/// A change of the cluster's members or leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClusterChange {
    /// Transfers leadership to the named replica, or to the most up-to-date one.
    TransferLeader {
        /// Name of the new leader.
        to: Option<String>,
    },
    /// Removes a replica from the cluster.
    RemoveMember {
        /// Name of the replica.
        name: String,
    },
    /// Changes the number of voters.
    Resize {
        /// New number of voters.
        replicas: u32,
    },
    /// Changes nothing, but compares the rows of all replicas.
    Verify,
}

/// Error of a cluster change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClusterError {
    /// No replica has this name. Nothing changed.
    #[error("no member named {name:?}; members: {}", known.join(", "))]
    NoSuchMember {
        /// Requested name.
        name: String,
        /// Names of the members.
        known: Vec<String>,
    },
    /// The change is unsafe or impossible. Nothing changed.
    #[error("{reason}")]
    Refused {
        /// Reason, with a safe command to run next.
        reason: String,
    },
    /// Nothing changed and a retry is safe: there is no leader or no quorum.
    #[error("{reason}")]
    Unavailable {
        /// Cause, in words.
        reason: String,
    },
    /// The change began but did not finish in time: the outcome is unknown.
    #[error("{reason}")]
    UnknownOutcome {
        /// Cause, in words.
        reason: String,
    },
}

/// Storage statistics for operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StorageReport {
    /// Bytes on disk by content, such as `state` and `log`.
    pub bytes_on_disk: Vec<(&'static str, u64)>,
    /// Rows by table.
    pub rows: Vec<(&'static str, u64)>,
}

/// A page of rows of one kind, in ascending order of their ids.
#[derive(Debug, Clone, PartialEq)]
pub struct Page<K, V> {
    /// Rows of the page.
    pub items: Vec<(K, V)>,
    /// Cursor: the next page starts after this id. `None` on the last page.
    pub next: Option<K>,
}

/// Cursor of a scan of all chunks. Only the engine understands it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScanCursor(Vec<u8>);

impl ScanCursor {
    /// Creates a cursor from the engine's encoding of a position.
    pub const fn new(position: Vec<u8>) -> Self {
        Self(position)
    }

    /// Returns the engine's encoding of the position.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

/// A page of a scan of all chunks.
#[derive(Debug, Clone, PartialEq)]
pub struct ChunkScan {
    /// Chunks of the page.
    pub items: Vec<(ChunkId, ChunkRow)>,
    /// Cursor of the next page; `None` at the end.
    pub next: Option<ScanCursor>,
}

/// Key of a task: a node has at most one task for each chunk.
pub type TaskKey = (NodeId, ChunkId);

/// A node with its last heartbeat.
pub type NodeWithHeartbeat = (Arc<NodeRow>, Option<HeartbeatRow>);

/// Changes after an index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Events {
    /// Changes by ascending index. They are shared, not copied.
    pub groups: Vec<Arc<EventGroup>>,
    /// Last index that is covered: continue after it. Never less than the requested index.
    pub through: AppliedIndex,
}

/// Error of a request for changes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EventsError {
    /// The changes after the requested index are no longer kept. The caller must read the state and continue from its
    /// index.
    #[error("changes up to index {oldest} are no longer available")]
    TooOld {
        /// Lowest index to continue from.
        oldest: AppliedIndex,
    },
    /// The engine cannot answer now.
    #[error(transparent)]
    Engine(#[from] EngineError),
}

/// State of a node that sent a heartbeat.
#[derive(Debug, Clone, PartialEq)]
pub struct KnownNode {
    /// Row of the node.
    pub row: Arc<NodeRow>,
    /// Last recorded heartbeat.
    pub beat: Option<HeartbeatRow>,
    /// Number of its tasks.
    pub tasks: usize,
}

/// Rows of files that [`Engine::file_rows`] loads at the same time. Each can be large.
const FILES_AT_ONCE: usize = 4;

/// Orders commands, applies them, and serves reads from the resulting state.
#[async_trait]
pub trait Engine: Send + Sync + 'static {
    /// Orders a command and applies it, on another replica if necessary. Waits at most `timeout`, including any
    /// election.
    ///
    /// # Errors
    /// [`EngineError`]. Only [`EngineError::UnknownOutcome`] leaves open whether the command takes effect.
    async fn execute(&self, proposal: Proposal, timeout: Duration) -> Result<At<Response>, EngineError>;

    /// Like [`Engine::execute`] for each proposal, in any order. `None` if that would not be cheaper; nothing was changed then.
    async fn execute_together(
        &self,
        _proposals: &[Proposal],
        _timeout: Duration,
    ) -> Option<Vec<Result<At<Response>, EngineError>>> {
        None
    }

    /// Returns the rows of the first of these files, in their order, from one state or several. It stops soon after they list
    /// `max_chunks` chunks, but reads at least one file.
    ///
    /// # Errors
    /// Same as [`Engine::view`].
    async fn file_rows(
        &self,
        files: &[FileId],
        max_chunks: usize,
        mut freshness: Freshness,
    ) -> Result<At<Vec<Option<FileRow>>>, EngineError> {
        let mut rows = Vec::new();
        let mut chunks = 0;
        for group in files.chunks(FILES_AT_ONCE) {
            let reads = ReadSet {
                files: group.to_vec(),
                ..ReadSet::default()
            };
            let At { index, value: view } = self.view(reads, freshness).await?;
            freshness = Freshness {
                consistency: Consistency::Local,
                at_least: Some(index),
                max_staleness: None,
            };
            for file in group {
                let row = view.files.get(file);
                chunks += row.map_or(0, |row| row.chunks.len());
                rows.push(row.cloned());
            }
            if chunks >= max_chunks {
                break;
            }
        }
        Ok(At {
            index: freshness.at_least.unwrap_or_default(),
            value: rows,
        })
    }

    /// Loads rows by key from one consistent state.
    ///
    /// # Errors
    /// [`EngineError`], except `Rejected` and `UnknownOutcome`.
    async fn view(&self, reads: ReadSet, freshness: Freshness) -> Result<At<View>, EngineError>;

    /// Returns all nodes by id, each with its last heartbeat.
    ///
    /// # Errors
    /// Same as [`Engine::view`].
    async fn nodes(&self, freshness: Freshness) -> Result<At<Vec<(NodeId, NodeWithHeartbeat)>>, EngineError>;

    /// Returns the given nodes from this replica's state, in the same order; `None` for an unknown node. Cheap enough
    /// to call for every heartbeat.
    ///
    /// # Errors
    /// Same as [`Engine::view`]. [`EngineError::Unavailable`] if this replica has had no leader for some seconds, so that
    /// heartbeats could not be recorded.
    async fn known_nodes(&self, nodes: &[NodeId]) -> Result<At<Vec<Option<KnownNode>>>, EngineError>;

    /// Returns the nodes for which [`ExpireNodes::is_due`](crate::command::ExpireNodes::is_due) is true in this
    /// replica's state, by id. It is called every second, so it copies no rows.
    ///
    /// # Errors
    /// Same as [`Engine::view`].
    async fn due_nodes(&self, silent_since: Timestamp, now: Timestamp) -> Result<Vec<NodeId>, EngineError>;

    /// Returns a page of the files whose ids start with a prefix, after an id. It reads no other files.
    ///
    /// # Errors
    /// Same as [`Engine::view`].
    async fn files(
        &self,
        prefix: &str,
        after: Option<FileId>,
        limit: usize,
        freshness: Freshness,
    ) -> Result<At<Page<FileId, FileRow>>, EngineError>;

    /// Like [`Engine::files`] for this replica's state, with only the first file of each subfolder. `None` if that would not be
    /// cheaper than a read for each subfolder.
    ///
    /// # Errors
    /// Same as [`Engine::view`].
    async fn first_files(
        &self,
        _prefix: &str,
        _delimiter: &str,
        _after: Option<FileId>,
        _limit: usize,
    ) -> Result<Option<Page<FileId, FileRow>>, EngineError> {
        Ok(None)
    }

    /// Like [`Engine::files`] for this replica's state, with only the sizes, and without the entries of folders. `None` if that
    /// would not be cheaper.
    ///
    /// # Errors
    /// Same as [`Engine::view`].
    async fn file_sizes(
        &self,
        _prefix: &str,
        _after: &FileId,
        _limit: usize,
    ) -> Result<Option<Page<FileId, ByteSize>>, EngineError> {
        Ok(None)
    }

    /// Returns a page of chunks that no file references, from this replica's state, for garbage collection. The order
    /// is up to the engine; `cursor` comes from the previous page.
    ///
    /// # Errors
    /// Same as [`Engine::view`].
    async fn unreferenced_chunks(
        &self,
        cursor: Option<ChunkId>,
        limit: usize,
    ) -> Result<Page<ChunkId, ChunkRow>, EngineError>;

    /// Returns a page of all chunks, from this replica's state, for a pass of repair. It has about `limit` chunks, or
    /// fewer if they are stored far apart. Chunks that are created or deleted during the scan may be missed or
    /// included.
    ///
    /// # Errors
    /// Same as [`Engine::view`].
    async fn scan_chunks(&self, cursor: Option<ScanCursor>, limit: usize) -> Result<ChunkScan, EngineError>;

    /// Like [`Engine::scan_chunks`], without the chunks that [`Sieve::is_settled`] accepts. Also returns their number, which can be far
    /// above `limit`.
    ///
    /// # Errors
    /// Same as [`Engine::view`].
    async fn unsettled_chunks(
        &self,
        sieve: &Sieve,
        factor: usize,
        cursor: Option<ScanCursor>,
        limit: usize,
    ) -> Result<(ChunkScan, u64), EngineError> {
        let mut scan = self.scan_chunks(cursor, limit).await?;
        let settled = scan
            .items
            .extract_if(.., |(_, row)| sieve.is_settled(row, factor))
            .count();
        Ok((scan, settled as u64))
    }

    /// Says for each of the first files if all its chunks are settled in this replica's state. Engines answer only as far as that costs
    /// less than loading the chunks, and for a limited time.
    ///
    /// # Errors
    /// Same as [`Engine::view`].
    async fn are_settled(
        &self,
        _sieve: &Sieve,
        _factor: usize,
        _files: Vec<FileId>,
    ) -> Result<Vec<bool>, EngineError> {
        Ok(Vec::new())
    }

    /// Returns a page of the chunks with a replica on a node, in any state, referenced or not. It behaves like
    /// [`Engine::scan_chunks`]; a page before the last may be empty. Engines with an index do not read the other chunks.
    ///
    /// # Errors
    /// Same as [`Engine::view`].
    async fn chunks_on(
        &self,
        node: &NodeId,
        cursor: Option<ScanCursor>,
        limit: usize,
    ) -> Result<ChunkScan, EngineError> {
        let mut scan = self.scan_chunks(cursor, limit).await?;
        scan.items.retain(|(_, row)| row.copy_on(node).is_some());
        Ok(scan)
    }

    /// Returns a page of the tasks of one node, or of all nodes. The order is up to the engine.
    ///
    /// # Errors
    /// Same as [`Engine::view`].
    async fn tasks(
        &self,
        node: Option<NodeId>,
        after: Option<TaskKey>,
        limit: usize,
        freshness: Freshness,
    ) -> Result<At<Page<TaskKey, TaskRow>>, EngineError>;

    /// Returns a page of idempotency keys with their expiry times, from this replica's state. It may be shorter than `limit`.
    ///
    /// # Errors
    /// Same as [`Engine::view`].
    async fn request_expiries(
        &self,
        after: Option<String>,
        limit: usize,
    ) -> Result<Page<String, Timestamp>, EngineError>;

    /// Returns a page of named rows by ascending id, from this replica's state.
    ///
    /// # Errors
    /// Same as [`Engine::view`].
    async fn named_rows(
        &self,
        after: Option<String>,
        limit: usize,
    ) -> Result<Page<String, NamedRow>, EngineError>;

    /// Returns at most `limit` unfinished releases of this replica's state, in ascending order after `after`.
    ///
    /// # Errors
    /// Same as [`Engine::view`].
    async fn releases(&self, after: Option<RequestId>, limit: usize) -> Result<Vec<RequestId>, EngineError>;

    /// Returns the changes after an index that this replica has applied: about `limit` changes, and always all changes
    /// of an index. If there are none, or the index is in the future, it waits for at most `timeout` and then returns
    /// an empty list.
    ///
    /// # Errors
    /// [`EventsError`].
    async fn events(
        &self,
        after: AppliedIndex,
        limit: usize,
        timeout: Duration,
    ) -> Result<Events, EventsError>;

    /// Returns the totals of this replica's state.
    fn totals(&self) -> At<Totals>;

    /// Returns a number that grows whenever a node registers or changes its state on this replica. A cached list of
    /// nodes is up to date while the number stays the same.
    fn registry_version(&self) -> u64;

    /// Returns the status of the cluster as this replica sees it.
    fn status(&self) -> EngineStatus;

    /// Returns the address of the leader's gRPC API, if there is a leader that announces one. Same value as in
    /// [`Engine::status`], but cheap enough to call for every request.
    fn leader_address(&self) -> Option<Arc<str>>;

    /// Sends a report to the other replicas, which get it from [`Engine::leader_report`] while this replica leads `term`. It
    /// is not kept when the leader changes.
    fn share_report(&self, term: u64, report: Vec<u8>);

    /// Returns the last report of the leader, if this is another replica; `None` if there is no recent one.
    fn leader_report(&self) -> Option<Arc<[u8]>>;

    /// Changes the cluster's members or leader. Returns a description of what was done.
    ///
    /// # Errors
    /// [`ClusterError`]. Only [`ClusterError::UnknownOutcome`] leaves open whether the change takes effect.
    async fn change_cluster(&self, change: ClusterChange, timeout: Duration) -> Result<String, ClusterError>;

    /// Returns storage statistics for operators.
    ///
    /// # Errors
    /// Same as [`Engine::view`].
    async fn storage(&self) -> Result<StorageReport, EngineError>;

    /// Passes all rows of one consistent state to `visit`, kind by kind, until it returns `false`.
    ///
    /// # Errors
    /// Same as [`Engine::view`].
    async fn dump(
        &self,
        visit: &mut (dyn FnMut(EncodedRows) -> bool + Send),
    ) -> Result<AppliedIndex, EngineError>;

    /// Returns the newest entry in this replica's log of [changed rows](crate::changed_rows); `None` if it has none.
    ///
    /// # Errors
    /// Same as [`Engine::view`].
    async fn last_change(&self) -> Result<Option<ChangeMark>, EngineError>;

    /// Returns the rows that have changed after an entry of that log, from one state. `None` if the log no longer has the
    /// entry or never had it, or if the rows are too many.
    ///
    /// # Errors
    /// Same as [`Engine::view`].
    async fn changed_rows(&self, after: ChangeMark) -> Result<Option<ChangedRows>, EngineError>;

    /// Returns the engine's clock: the timestamp that a command would get now.
    fn now(&self) -> Timestamp;

    /// Returns true if the engine's time should follow this machine's clock, and false if it is simulated.
    fn follows_system_clock(&self) -> bool {
        false
    }
}
