//! The rows that have changed since a point in time. Storage nodes append them to their backups.
//!
//! An engine logs only the keys, and reads the rows from one state when they are asked for. So the result is consistent, has
//! each row once, and needs no rules to be replayed.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::effects::Mutation;
use crate::id::{ChunkId, FileId, NodeId, RequestId};
use crate::row::{
    ClusterRow, KeyRecord, MonitoringRecord, NamedRow, NodeRow, Policies, PolicyRow, Row, TaskKind, TaskRow,
    TokenKind,
};
use crate::units::{AppliedIndex, Timestamp};
use crate::view::{ReadSet, View};

/// An engine returns about this many keys at most. A node that has missed more gets a new backup.
pub const MAX_KEYS: u64 = 250_000;
/// The same limit for the chunks that the changed files list.
const MAX_LISTED_CHUNKS: usize = 4_000_000;
const KEYS_PER_READ: usize = 1_000;
/// A read looks for each of its files among the sharers of each of its chunks.
const SHARING_FILES_PER_READ: usize = 16;

/// The key of a row that a recovery needs. Engines and nodes store it, so a released variant keeps its position.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the variants of `Row` describe them")]
pub enum RowKey {
    /// A node with its last heartbeat.
    Node(NodeId),
    File(FileId),
    Chunk(ChunkId),
    Sharer(FileId, ChunkId),
    Release(RequestId),
    Task(NodeId, ChunkId),
    Named(String),
    Policy(String),
    /// The [`ClusterRow`].
    Cluster,
}

/// An entry in an engine's log of keys. After a rollback, the same index has another time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ChangeMark {
    /// Time of the change.
    pub at: Timestamp,
    /// Its index.
    pub index: AppliedIndex,
}

/// The rows that have changed after one mark, as they were at a later one.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ChangedRows {
    /// The later mark.
    pub through: ChangeMark,
    /// The state of the cluster, even if it has not changed.
    pub cluster: ClusterRow,
    /// The rows that exist.
    pub rows: Vec<Row>,
    /// The keys of the others.
    pub deleted: Vec<RowKey>,
}

impl RowKey {
    /// Returns the key of a row; `None` for a remembered request, which a recovery does not need.
    pub fn of(row: &Row) -> Option<Self> {
        Some(match row {
            Row::Node(id, _) | Row::Beat(id, _) => Self::Node(id.clone()),
            Row::File(id, _) => Self::File(id.clone()),
            Row::Chunk(id, _) => Self::Chunk(id.clone()),
            Row::Sharer(chunk, file, _) => Self::Sharer(file.clone(), chunk.clone()),
            Row::Release(id, _) => Self::Release(*id),
            Row::Task(node, chunk, _) => Self::Task(node.clone(), chunk.clone()),
            Row::Named(id, _) => Self::Named(id.clone()),
            Row::Policy(prefix, _) => Self::Policy(prefix.clone()),
            Row::Request(..) => return None,
        })
    }

    fn changed_by(mutation: &Mutation) -> Option<Self> {
        Some(match mutation {
            Mutation::PutNode(id, _) => Self::Node(id.clone()),
            Mutation::PutFile(id, _) | Mutation::DeleteFile(id) => Self::File(id.clone()),
            Mutation::PutChunk(id, _) | Mutation::DeleteChunk(id) => Self::Chunk(id.clone()),
            Mutation::PutSharer(chunk, file, _) | Mutation::DeleteSharer(chunk, file) => {
                Self::Sharer(file.clone(), chunk.clone())
            }
            Mutation::PutRelease(id, _) | Mutation::DeleteRelease(id) => Self::Release(*id),
            Mutation::PutTask(node, chunk, _) | Mutation::DeleteTask(node, chunk) => {
                Self::Task(node.clone(), chunk.clone())
            }
            Mutation::PutNamed(id, _) | Mutation::DeleteNamed(id) => Self::Named(id.clone()),
            Mutation::PutPolicy(prefix, _) | Mutation::DeletePolicy(prefix) => Self::Policy(prefix.clone()),
            Mutation::PutCluster(_) => Self::Cluster,
            Mutation::PutBeat(..) | Mutation::PutRequest(..) | Mutation::DeleteRequest(_) => return None,
        })
    }

    fn add_to(&self, reads: &mut ReadSet) {
        match self {
            Self::Node(id) => reads.nodes.push(id.clone()),
            Self::File(id) => reads.files.push(id.clone()),
            Self::Chunk(id) => reads.chunks.push(id.clone()),
            Self::Sharer(file, chunk) => {
                reads.chunks.push(chunk.clone());
                let files = reads.sharers.get_or_insert_default();
                if files.last() != Some(file) {
                    files.push(file.clone());
                }
            }
            Self::Release(id) => reads.releases.push((*id, 0)),
            Self::Task(node, chunk) => reads.tasks.push((node.clone(), chunk.clone())),
            Self::Named(id) => reads.named.push(id.clone()),
            Self::Policy(_) => reads.policies = true,
            Self::Cluster => reads.cluster = true,
        }
    }

    fn row_in(&self, view: &View) -> Option<Row> {
        Some(match self {
            Self::Node(id) => Row::Node(id.clone(), Box::new(NodeRow::clone(view.nodes.get(id)?))),
            Self::File(id) => Row::File(id.clone(), view.files.get(id)?.clone()),
            Self::Chunk(id) => Row::Chunk(id.clone(), view.chunks.get(id)?.clone()),
            Self::Sharer(file, chunk) => {
                let index = view.sharers.get(&(chunk.clone(), file.clone()))?;
                Row::Sharer(chunk.clone(), file.clone(), *index)
            }
            Self::Release(id) => Row::Release(*id, view.releases.get(id)?.clone()),
            Self::Task(node, chunk) => {
                let task = view.tasks.get(&(node.clone(), chunk.clone()))?;
                Row::Task(node.clone(), chunk.clone(), task.clone())
            }
            Self::Named(id) => Row::Named(id.clone(), view.named.get(id)?.clone()),
            Self::Policy(prefix) => Row::Policy(prefix.clone(), view.policies.0.get(prefix)?.clone()),
            Self::Cluster => return None,
        })
    }
}

/// Returns the keys that an engine logs for a decision on `view`. There are none for what happens even in an idle cluster.
pub fn keys_to_log(mutations: &[Mutation], view: &View) -> Vec<RowKey> {
    if !mutations.iter().any(|mutation| matters(mutation, view)) {
        return Vec::new();
    }
    mutations.iter().filter_map(RowKey::changed_by).collect()
}

/// Returns true if a recovered state must not have this row, because its end is not logged.
pub fn is_audit(row: &Row) -> bool {
    matches!(row, Row::Task(_, _, task) if task.kind == TaskKind::Verify)
}

/// Returns true if a recovery without the mutation would lose something that the cluster cannot find out again.
fn matters(mutation: &Mutation, view: &View) -> bool {
    let task_of = |node: &NodeId, chunk: &ChunkId| view.tasks.get(&(node.clone(), chunk.clone()));
    match mutation {
        Mutation::PutNode(id, new) => view.nodes.get(id).is_none_or(|old| node_differs(old, new)),
        Mutation::PutFile(id, new) => view.files.get(id) != Some(new),
        Mutation::PutChunk(id, new) => view.chunks.get(id) != Some(new),
        Mutation::PutTask(node, chunk, new) => {
            let is_renewed = |old: &TaskRow| (old.id, old.is_planned) == (new.id, new.is_planned);
            new.kind != TaskKind::Verify && !task_of(node, chunk).is_some_and(is_renewed)
        }
        // A command that ends a task without a look at it also changes the chunk.
        Mutation::DeleteTask(node, chunk) => {
            task_of(node, chunk).is_some_and(|task| task.kind != TaskKind::Verify)
        }
        Mutation::PutNamed(_, row) => is_needed(row),
        Mutation::DeleteNamed(id) => view.named.get(id).is_none_or(is_needed),
        Mutation::PutPolicy(prefix, new) => {
            let old = view.policies.0.get(prefix);
            old.is_none_or(|old| policy_differs(prefix, old, new))
        }
        Mutation::PutCluster(new) => view.cluster.as_ref().is_none_or(|old| cluster_differs(old, new)),
        Mutation::DeleteFile(_)
        | Mutation::DeleteChunk(_)
        | Mutation::PutSharer(..)
        | Mutation::DeleteSharer(..)
        | Mutation::PutRelease(..)
        | Mutation::DeleteRelease(_)
        | Mutation::DeletePolicy(_) => true,
        Mutation::PutBeat(..) | Mutation::PutRequest(..) | Mutation::DeleteRequest(_) => false,
    }
}

fn node_differs(old: &NodeRow, new: &NodeRow) -> bool {
    (old.registered_at, &old.desired, old.disk.foreign_since)
        != (new.registered_at, &new.desired, new.disk.foreign_since)
}

fn policy_differs(prefix: &str, old: &PolicyRow, new: &PolicyRow) -> bool {
    if prefix != Policies::SHARED_BUDGET {
        return old != new;
    }
    // The leader derives its settings from the size of the network.
    let mut counted = new.clone();
    counted.settings.clone_from(&old.settings);
    *old != counted
}

fn cluster_differs(old: &ClusterRow, new: &ClusterRow) -> bool {
    let mut decided = ClusterRow {
        supervised_at: old.supervised_at,
        supervised_since: old.supervised_since,
        gaps: old.gaps.clone(),
        outage_ended_at: old.outage_ended_at,
        backed_up_at: old.backed_up_at,
        ..new.clone()
    };
    // A recovery counts all time after the last change as a pause.
    if let (Some(history), Some(earlier)) = (&mut decided.history, &old.history) {
        history.pauses.clone_from(&earlier.pauses);
    }
    *old != decided
}

fn is_needed(row: &NamedRow) -> bool {
    match row {
        NamedRow::Token(token) => !matches!(token.kind, TokenKind::TicketKey),
        NamedRow::CertificateWarning(_) => false,
        NamedRow::Keys(row) => !matches!(*row.record, KeyRecord::Note(_)),
        NamedRow::Monitoring(row) => matches!(
            *row.record,
            MonitoringRecord::Receiver(_) | MonitoringRecord::Mirror(_)
        ),
        NamedRow::Link(_) | NamedRow::Announcement(_) | NamedRow::Recovery(_) | NamedRow::User(_) => true,
    }
}

/// Collects the rows of keys. The engine loads each read set from the same state.
#[derive(Debug)]
pub struct RowCollector {
    keys: std::collections::btree_set::IntoIter<RowKey>,
    requested: Vec<RowKey>,
    listed_chunks: usize,
    changed: ChangedRows,
}

impl RowCollector {
    /// Begins with the keys of the log up to `through`.
    pub fn new(mut keys: BTreeSet<RowKey>, through: ChangeMark) -> Self {
        keys.insert(RowKey::Cluster);
        Self {
            keys: keys.into_iter(),
            requested: Vec::new(),
            listed_chunks: 0,
            changed: ChangedRows {
                through,
                ..ChangedRows::default()
            },
        }
    }

    /// Returns the rows to load for [`Self::add`]; `None` at the end.
    pub fn next_reads(&mut self) -> Option<ReadSet> {
        let mut reads = ReadSet::default();
        while self.listed_chunks <= MAX_LISTED_CHUNKS
            && self.requested.len() < KEYS_PER_READ
            && reads.sharers.as_ref().map_or(0, Vec::len) < SHARING_FILES_PER_READ
            && let Some(key) = self.keys.next()
        {
            key.add_to(&mut reads);
            self.requested.push(key);
        }
        (!self.requested.is_empty()).then_some(reads)
    }

    /// Takes the rows of the last read set.
    pub fn add(&mut self, view: &View) {
        if let Some(cluster) = &view.cluster {
            self.changed.cluster.clone_from(cluster);
        }
        for key in self.requested.drain(..).filter(|key| *key != RowKey::Cluster) {
            let Some(row) = key.row_in(view) else {
                self.changed.deleted.push(key);
                continue;
            };
            match &row {
                Row::File(_, file) => self.listed_chunks += file.chunks.len(),
                Row::Node(id, _) => {
                    let beat = view.beats.get(id).map(|beat| Row::Beat(id.clone(), *beat));
                    self.changed.rows.extend(beat);
                }
                _ => {}
            }
            self.changed.rows.push(row);
        }
    }

    /// Returns the result; `None` if it would be too large.
    pub fn finish(self) -> Option<ChangedRows> {
        (self.listed_chunks <= MAX_LISTED_CHUNKS).then_some(self.changed)
    }

    /// Collects all rows from a store that answers at once.
    ///
    /// # Errors
    /// Those of `load`.
    pub fn run<E>(mut self, load: impl Fn(&ReadSet) -> Result<View, E>) -> Result<Option<ChangedRows>, E> {
        while let Some(reads) = self.next_reads() {
            self.add(&load(&reads)?);
        }
        Ok(self.finish())
    }
}

/// The numbers of changed things, as an operator would count them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ChangeCounts {
    /// Current files that were written or deleted.
    pub files: u64,
    /// Users, credentials, links and keys that were added or changed.
    pub grants: u64,
    /// Those that have ended.
    pub revocations: u64,
    /// Policies.
    pub policies: u64,
    /// Storage nodes.
    pub nodes: u64,
}

impl ChangedRows {
    /// Counts what has changed.
    pub fn counts(&self) -> ChangeCounts {
        let mut counts = ChangeCounts::default();
        for row in &self.rows {
            match row {
                Row::File(id, _) if id.is_current() => counts.files += 1,
                Row::Named(_, NamedRow::Token(token)) if token.kind == TokenKind::RevokedCertificate => {
                    counts.revocations += 1;
                }
                Row::Named(_, NamedRow::Announcement(_) | NamedRow::Monitoring(_)) => {}
                Row::Named(..) => counts.grants += 1,
                Row::Policy(prefix, _) if prefix != Policies::SHARED_BUDGET => counts.policies += 1,
                Row::Node(..) => counts.nodes += 1,
                _ => {}
            }
        }
        for key in &self.deleted {
            match key {
                RowKey::File(id) if id.is_current() => counts.files += 1,
                RowKey::Named(_) => counts.revocations += 1,
                RowKey::Policy(_) => counts.policies += 1,
                _ => {}
            }
        }
        counts
    }
}
