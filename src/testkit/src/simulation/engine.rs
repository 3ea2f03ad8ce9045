//! An engine in memory. Its replicas share one state, so it behaves like correct consensus without lag.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use zephyrfs_core::changed_rows::{ChangeMark, ChangedRows, RowCollector, RowKey, keys_to_log};
use zephyrfs_core::command::ExpireNodes;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::engine::{
    At, ChunkScan, ClusterChange, ClusterError, ClusterVersion, EngineError, EngineStatus, Events,
    EventsError, Freshness, KnownNode, Member, NodeWithHeartbeat, Page, ScanCursor, StorageReport, TaskKey,
};
use zephyrfs_core::event::EventGroup;
use zephyrfs_core::id::{ChunkId, FileId, NodeId, RequestId};
use zephyrfs_core::model::Model;
use zephyrfs_core::row::{ChunkRow, FileRow, NamedRow, TaskRow};
use zephyrfs_core::units::{AppliedIndex, Millis, Timestamp};
use zephyrfs_core::{ClusterClock, EncodedRows, Engine, Envelope, Proposal, ReadSet, Response, Totals, View};

use super::backups::Backup;
use super::bugs::Bug;

/// Time before a command is applied, and again before its response. Other work happens in between.
const LATENCY: Duration = Duration::from_millis(2);
/// The clock at the start, in Unix milliseconds.
const START: u64 = 1_800_000_000_000;
/// Pages of a scan are short, so that a pass has several.
const SCAN_PAGE: usize = 25;
/// Few commands keep their events, so that repair sometimes misses some.
const EVENT_GROUPS: usize = 100;

/// What a backup contains.
#[derive(Debug, Clone, Default)]
pub(super) struct Stored {
    pub(super) cluster_id: String,
    pub(super) model: Model,
    /// The commands that led to the model.
    pub(super) log: Vec<Envelope>,
    /// All changes after `discarded_through`.
    events: VecDeque<Arc<EventGroup>>,
    discarded_through: AppliedIndex,
    /// The log of changed rows, if the cluster has one.
    changed_keys: Vec<(ChangeMark, Vec<RowKey>)>,
}

impl Stored {
    /// Returns the state of a new cluster that begins with these rows.
    pub(super) fn imported(model: Model) -> Self {
        Self {
            model,
            ..Self::default()
        }
    }

    pub(super) fn last_change(&self) -> Option<ChangeMark> {
        self.changed_keys.last().map(|(mark, _)| *mark)
    }
}

#[derive(Debug, Default)]
pub(super) struct Shared {
    pub(super) stored: Stored,
    /// The replicas lead in turn.
    pub(super) term: u64,
    /// Milliseconds by which the leader's clock is fast.
    pub(super) clock_error: i64,
    /// Configured settings of all replicas.
    pub(super) settings: String,
    /// The replicas report that they have different rows.
    pub(super) is_disputed: bool,
    /// The newest backup that would survive the replicas.
    pub(super) backup: Option<Backup>,
    pub(super) backups_fail: bool,
    /// There is one replica, and its nodes keep backups.
    pub(super) is_alone: bool,
    pub(super) bug: Option<Bug>,
    registry_version: u64,
    report: Option<(u64, Arc<[u8]>)>,
    clock: ClusterClock,
}

impl Shared {
    pub(super) const fn replicas(&self) -> u64 {
        if self.is_alone { 1 } else { 2 }
    }
}

pub(super) struct MemoryEngine {
    pub(super) shared: Arc<Mutex<Shared>>,
    pub(super) replica: u64,
    pub(super) began: Instant,
}

impl MemoryEngine {
    fn read<T>(&self, read: impl FnOnce(&Model) -> T) -> At<T> {
        let stored = &self.shared.lock().stored;
        At {
            index: AppliedIndex::new(stored.log.len() as u64),
            value: read(&stored.model),
        }
    }

    pub(super) fn apply(&self, proposal: Proposal) -> Result<At<Response>, EngineError> {
        let mut envelope = Envelope {
            proposed_at: self.now(),
            proposal,
        };
        let Shared {
            stored,
            registry_version,
            bug,
            is_alone,
            ..
        } = &mut *self.shared.lock();
        if let Some(bug) = bug {
            bug.distort(&mut envelope.proposal.command, &mut stored.model);
        }
        let (index, nodes) = (
            AppliedIndex::new(stored.log.len() as u64 + 1),
            stored.model.nodes().clone(),
        );
        let mut keys = Vec::new();
        if *is_alone && let Ok(effects) = stored.model.decide(&envelope, index) {
            keys = keys_to_log(&effects.mutations, &stored.model.view(&envelope.proposal.reads()));
        }
        let result = stored.model.apply(&envelope, index);
        if !keys.is_empty() {
            let at = stored.model.now();
            stored.changed_keys.push((ChangeMark { at, index }, keys));
        }
        tracing::trace!(command = ?envelope.proposal.command, ?result);
        for change in stored.model.changes() {
            tracing::debug!(command = envelope.proposal.command.name(), ?change);
        }
        *registry_version += u64::from(nodes != *stored.model.nodes());
        if !stored.model.changes().is_empty() {
            let (at, changes) = (stored.model.now(), stored.model.changes().into());
            stored
                .events
                .push_back(Arc::new(EventGroup { index, at, changes }));
        }
        if stored.events.len() > EVENT_GROUPS {
            stored.discarded_through = stored.events.pop_front().unwrap().index;
        }
        stored.log.push(envelope);
        result
            .map(|value| At { index, value })
            .map_err(|rejection| EngineError::Rejected { rejection, index })
    }
}

fn page<K: Clone, V>(rows: impl Iterator<Item = (K, V)>, limit: usize) -> Page<K, V> {
    let mut rows = rows.fuse();
    let items: Vec<_> = rows.by_ref().take(limit).collect();
    Page {
        next: rows.next().and(items.last()).map(|(key, _)| key.clone()),
        items,
    }
}

fn rows_after<K: Clone + Ord, V: Clone>(
    rows: &BTreeMap<K, V>,
    after: Option<K>,
) -> impl Iterator<Item = (K, V)> {
    rows.range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded))
        .map(|(key, row)| (key.clone(), row.clone()))
}

#[async_trait]
impl Engine for MemoryEngine {
    async fn execute(&self, proposal: Proposal, _: Duration) -> Result<At<Response>, EngineError> {
        let term = self.shared.lock().term;
        sleep(LATENCY).await;
        let result = self.apply(proposal);
        sleep(LATENCY).await;
        if self.shared.lock().term != term {
            return Err(EngineError::UnknownOutcome {
                reason: "the leader changed".to_owned(),
            });
        }
        result
    }

    async fn view(&self, reads: ReadSet, _: Freshness) -> Result<At<View>, EngineError> {
        Ok(self.read(|model| model.view(&reads)))
    }

    async fn nodes(&self, _: Freshness) -> Result<At<Vec<(NodeId, NodeWithHeartbeat)>>, EngineError> {
        Ok(self.read(|model| {
            model
                .nodes()
                .iter()
                .map(|(id, row)| (id.clone(), (Arc::clone(row), model.beats().get(id).copied())))
                .collect()
        }))
    }

    async fn known_nodes(&self, nodes: &[NodeId]) -> Result<At<Vec<Option<KnownNode>>>, EngineError> {
        let known = |model: &Model, id| {
            Some(KnownNode {
                row: Arc::clone(model.nodes().get(id)?),
                beat: model.beats().get(id).copied(),
                tasks: model.tasks().filter(|(node, ..)| *node == id).count(),
            })
        };
        Ok(self.read(|model| nodes.iter().map(|id| known(model, id)).collect()))
    }

    async fn due_nodes(&self, silent_since: Timestamp, now: Timestamp) -> Result<Vec<NodeId>, EngineError> {
        let model = &self.shared.lock().stored.model;
        let due = model
            .nodes()
            .iter()
            .filter(|(id, row)| ExpireNodes::is_due(row, model.beats().get(*id), silent_since, now));
        Ok(due.map(|(id, _)| id.clone()).collect())
    }

    async fn files(
        &self,
        prefix: &str,
        after: Option<FileId>,
        limit: usize,
        _: Freshness,
    ) -> Result<At<Page<FileId, FileRow>>, EngineError> {
        Ok(self.read(|model| {
            page(
                rows_after(model.files(), after).filter(|(id, _)| id.as_str().starts_with(prefix)),
                limit,
            )
        }))
    }

    async fn unreferenced_chunks(
        &self,
        after: Option<ChunkId>,
        limit: usize,
    ) -> Result<Page<ChunkId, ChunkRow>, EngineError> {
        let model = &self.shared.lock().stored.model;
        Ok(page(
            rows_after(model.chunks(), after).filter(|(_, row)| !row.is_referenced()),
            limit,
        ))
    }

    async fn scan_chunks(&self, cursor: Option<ScanCursor>, limit: usize) -> Result<ChunkScan, EngineError> {
        let after = cursor.map(|cursor| ChunkId::from(str::from_utf8(cursor.as_bytes()).unwrap()));
        let Page { items, next } = self
            .read(|model| page(rows_after(model.chunks(), after), limit.min(SCAN_PAGE)))
            .value;
        sleep(LATENCY).await;
        Ok(ChunkScan {
            items,
            next: next.map(|id| ScanCursor::new(id.as_str().into())),
        })
    }

    async fn tasks(
        &self,
        node: Option<NodeId>,
        after: Option<TaskKey>,
        limit: usize,
        _: Freshness,
    ) -> Result<At<Page<TaskKey, TaskRow>>, EngineError> {
        Ok(self.read(|model| {
            let tasks = model
                .tasks()
                .map(|(node, chunk, task)| ((node.clone(), chunk.clone()), task.clone()));
            page(
                tasks.filter(|(key, _)| {
                    Some(key) > after.as_ref() && node.as_ref().is_none_or(|node| *node == key.0)
                }),
                limit,
            )
        }))
    }

    async fn request_expiries(
        &self,
        after: Option<String>,
        limit: usize,
    ) -> Result<Page<String, Timestamp>, EngineError> {
        let model = &self.shared.lock().stored.model;
        Ok(page(
            rows_after(model.requests(), after).map(|(key, row)| (key, row.expires_at)),
            limit,
        ))
    }

    async fn named_rows(
        &self,
        after: Option<String>,
        limit: usize,
    ) -> Result<Page<String, NamedRow>, EngineError> {
        Ok(self
            .read(|model| page(rows_after(model.named_rows(), after), limit))
            .value)
    }

    async fn releases(&self, after: Option<RequestId>, limit: usize) -> Result<Vec<RequestId>, EngineError> {
        let model = &self.shared.lock().stored.model;
        Ok(model
            .releases()
            .copied()
            .filter(|id| Some(*id) > after)
            .take(limit)
            .collect())
    }

    async fn events(&self, after: AppliedIndex, _: usize, timeout: Duration) -> Result<Events, EventsError> {
        if self.totals().index <= after {
            sleep(timeout).await;
        }
        let stored = &self.shared.lock().stored;
        if after < stored.discarded_through {
            return Err(EventsError::TooOld {
                oldest: stored.discarded_through,
            });
        }
        let first = stored.events.partition_point(|group| group.index <= after);
        Ok(Events {
            groups: stored.events.range(first..).cloned().collect(),
            through: after.max(AppliedIndex::new(stored.log.len() as u64)),
        })
    }

    fn totals(&self) -> At<Totals> {
        self.read(|model| *model.totals())
    }

    fn registry_version(&self) -> u64 {
        self.shared.lock().registry_version
    }

    fn status(&self) -> EngineStatus {
        let shared = self.shared.lock();
        let (applied, leader) = (
            AppliedIndex::new(shared.stored.log.len() as u64),
            shared.term % shared.replicas(),
        );
        let imagined = u64::from(shared.bug == Some(Bug::AcknowledgesAtOnce));
        let member = |number: u64| Member {
            name: number.to_string(),
            raft_id: number,
            voter: true,
            address: String::new(),
            healthy: true,
            lag: 0,
            newest_version: Some(Version::NEWEST),
            program_version: String::new(),
            settings: shared.settings.clone(),
        };
        EngineStatus {
            engine: "memory",
            cluster_id: shared.stored.cluster_id.clone(),
            leader: Some(leader.to_string()),
            leads: leader == self.replica,
            term: shared.term,
            committed: applied,
            applied,
            members: (0..shared.replicas() + imagined).map(member).collect(),
            comparison: shared.is_disputed.then(|| zephyrfs_core::engine::Comparison {
                summary: "simulated dispute".to_owned(),
                is_disputed: true,
            }),
            version: ClusterVersion {
                current: Version::NEWEST,
                pending: None,
            },
            ..EngineStatus::default()
        }
    }

    fn leader_address(&self) -> Option<Arc<str>> {
        None
    }

    fn share_report(&self, term: u64, report: Vec<u8>) {
        self.shared.lock().report = Some((term, report.into()));
    }

    fn leader_report(&self) -> Option<Arc<[u8]>> {
        let shared = self.shared.lock();
        let (term, report) = shared.report.clone()?;
        (term == shared.term).then_some(report)
    }

    async fn change_cluster(&self, _: ClusterChange, _: Duration) -> Result<String, ClusterError> {
        Err(ClusterError::Refused {
            reason: "the simulation has no membership changes".to_owned(),
        })
    }

    async fn storage(&self) -> Result<StorageReport, EngineError> {
        Ok(StorageReport {
            bytes_on_disk: Vec::new(),
            rows: Vec::new(),
        })
    }

    async fn last_change(&self) -> Result<Option<ChangeMark>, EngineError> {
        Ok(self.shared.lock().stored.last_change())
    }

    async fn changed_rows(&self, after: ChangeMark) -> Result<Option<ChangedRows>, EngineError> {
        let Shared { stored, bug, .. } = &*self.shared.lock();
        let start = stored.changed_keys.iter().position(|(mark, _)| *mark == after);
        let (Some(start), Some(through)) = (start, stored.last_change()) else {
            return Ok(None);
        };
        let keys = stored.changed_keys[start + 1..]
            .iter()
            .flat_map(|(_, keys)| keys.clone());
        let load = |reads: &ReadSet| Ok::<_, Infallible>(stored.model.view(reads));
        let Ok(mut changed) = RowCollector::new(keys.collect(), through).run(load);
        if let (Some(Bug::ForgetsDeletions), Some(changed)) = (bug, &mut changed) {
            changed.deleted.clear();
        }
        Ok(changed)
    }

    async fn dump(
        &self,
        visit: &mut (dyn FnMut(EncodedRows) -> bool + Send),
    ) -> Result<AppliedIndex, EngineError> {
        let At { index, value: rows } = self.read(Model::rows);
        sleep(LATENCY * 25).await;
        let _is_complete = rows.iter().all(|row| visit(EncodedRows::of(row).unwrap()));
        Ok(index)
    }

    fn now(&self) -> Timestamp {
        let (shared, uptime) = (&mut *self.shared.lock(), Millis::from(self.began.elapsed()));
        let clock = Timestamp::from_millis(START.saturating_add_signed(shared.clock_error)).plus(uptime);
        shared.clock.read(uptime, shared.stored.model.now(), Some(clock))
    }
}
