//! Scripted engine of replica `a` in a cluster of three. It stores rows in the in-memory model; the test decides which
//! replica leads and how requests end.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::Notify;
use zephyrfs_core::changed_rows::{ChangeMark, ChangedRows};
use zephyrfs_core::encoding::Version;
use zephyrfs_core::engine::{
    At, ChunkScan, ClusterChange, ClusterError, ClusterVersion, Consistency, EngineError, EngineStatus,
    Events, EventsError, Freshness, KnownNode, Member, NodeWithHeartbeat, Page, ScanCursor, StorageReport,
    TaskKey,
};
use zephyrfs_core::event::{Change, ClusterChanged, EventGroup};
use zephyrfs_core::id::{ChunkId, FileId, NodeId, RequestId};
use zephyrfs_core::model::Model;
use zephyrfs_core::row::{ChunkRow, FileRow, HeartbeatRow, NamedRow, Row, TaskRow};
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_core::{EncodedRows, Engine, Envelope, Proposal, ReadSet, Response, Totals, View};

use crate::harness::START;

/// Constant time of the engine.
const NOW: Timestamp = Timestamp::from_millis(START);

/// State of the cluster, set by the test.
#[derive(Debug, Clone)]
pub(crate) struct Script {
    /// Name of the leader.
    pub(crate) leader: Option<&'static str>,
    /// Raft term.
    pub(crate) term: u64,
    /// Address of the leader for clients.
    pub(crate) leader_address: Option<&'static str>,
    /// Reason why this replica is not ready.
    pub(crate) not_ready: Option<&'static str>,
    /// Time since the leader last could commit.
    pub(crate) stalled: Option<Duration>,
    /// Without a leader, reads wait forever instead of failing.
    pub(crate) waits_for_leader: bool,
    /// Writes reach the leader but get no response.
    pub(crate) loses_writes: bool,
    /// A scan of all chunks never returns its second page.
    pub(crate) scan_hangs: bool,
    /// Lists of files never return.
    pub(crate) file_lists_hang: bool,
    /// Fixed version of the list of nodes. Otherwise every write counts as a change to it.
    pub(crate) registry_version: Option<u64>,
    /// Reads panic.
    pub(crate) panics: bool,
    /// Writes fail immediately.
    pub(crate) rejects_writes: bool,
    /// Events up to this index were discarded.
    pub(crate) discarded_through: u64,
    /// Every index has an event, without end.
    pub(crate) has_endless_events: bool,
    /// Result of cluster membership changes.
    pub(crate) change: Result<&'static str, ClusterError>,
    /// Report that another replica shares as the leader.
    pub(crate) leader_report: Option<Vec<u8>>,
}

impl Script {
    /// Removes the leader, so that reads wait for one.
    pub(crate) fn lose_quorum(&mut self) {
        self.leader = None;
        self.waits_for_leader = true;
    }
}

/// Engine whose behaviour is set by a [`Script`].
pub(crate) struct ScriptedEngine {
    model: Mutex<(Model, u64)>,
    events: Mutex<Vec<Arc<EventGroup>>>,
    script: Mutex<Script>,
    /// Requested membership changes, each with its time limit.
    changes: Mutex<Vec<(ClusterChange, Duration)>>,
    /// Last report that this replica shared, and its term.
    shared_report: Mutex<(u64, Vec<u8>)>,
    /// Notified by each request that blocks.
    blocked: Notify,
    node_scans: AtomicUsize,
}

impl ScriptedEngine {
    /// Creates a follower of `b` without rows.
    pub(crate) fn follower() -> Self {
        Self {
            model: Mutex::default(),
            events: Mutex::default(),
            script: Mutex::new(Script {
                leader: Some("b"),
                term: 3,
                leader_address: Some("b.example:8080"),
                not_ready: None,
                stalled: None,
                waits_for_leader: false,
                loses_writes: false,
                scan_hangs: false,
                file_lists_hang: false,
                registry_version: None,
                panics: false,
                rejects_writes: false,
                discarded_through: 0,
                has_endless_events: false,
                change: Ok("done"),
                leader_report: None,
            }),
            changes: Mutex::default(),
            shared_report: Mutex::default(),
            blocked: Notify::new(),
            node_scans: AtomicUsize::new(0),
        }
    }

    /// Waits until a request blocks.
    pub(crate) async fn wait_until_blocked(&self) {
        self.blocked.notified().await;
    }

    /// Returns how often all nodes were read.
    pub(crate) fn node_scans(&self) -> usize {
        self.node_scans.load(Ordering::Relaxed)
    }

    /// Changes the script.
    pub(crate) fn configure(&self, change: impl FnOnce(&mut Script)) {
        change(&mut self.script.lock().unwrap());
    }

    /// Returns the requested membership changes.
    pub(crate) fn changes(&self) -> Vec<(ClusterChange, Duration)> {
        self.changes.lock().unwrap().clone()
    }

    /// Returns the last report that this replica shared, and its term.
    pub(crate) fn shared_report(&self) -> (u64, Vec<u8>) {
        self.shared_report.lock().unwrap().clone()
    }

    fn script(&self) -> Script {
        self.script.lock().unwrap().clone()
    }

    fn read<T>(&self, read: impl FnOnce(&Model) -> T) -> At<T> {
        let model = self.model.lock().unwrap();
        At {
            index: AppliedIndex::new(model.1),
            value: read(&model.0),
        }
    }

    /// Fails reads that need a leader while there is none, and waits forever for an index that has not been applied.
    async fn freshen(&self, freshness: Freshness) -> Result<(), EngineError> {
        let script = self.script();
        assert!(!script.panics, "on purpose");
        if freshness.consistency != Consistency::Local && script.leader.is_none() {
            if script.waits_for_leader {
                self.blocked.notify_one();
                std::future::pending::<()>().await;
            }
            return Err(no_leader());
        }
        if freshness
            .at_least
            .is_some_and(|index| index > self.totals().index)
        {
            self.blocked.notify_one();
            std::future::pending::<()>().await;
        }
        Ok(())
    }
}

fn group(index: AppliedIndex, changes: Vec<Change>) -> Arc<EventGroup> {
    Arc::new(EventGroup {
        index,
        at: NOW,
        changes: changes.into(),
    })
}

fn no_leader() -> EngineError {
    EngineError::Unavailable {
        reason: "there is no leader".to_owned(),
    }
}

#[async_trait]
impl Engine for ScriptedEngine {
    async fn execute(&self, proposal: Proposal, within: Duration) -> Result<At<Response>, EngineError> {
        let script = self.script();
        if script.rejects_writes {
            return Err(no_leader());
        }
        if script.loses_writes {
            self.blocked.notify_one();
            tokio::time::sleep(within).await;
            return Err(EngineError::UnknownOutcome {
                reason: "the leader did not answer".to_owned(),
            });
        }
        if script.leader.is_none() {
            self.blocked.notify_one();
            tokio::time::sleep(within).await;
            return Err(no_leader());
        }
        let mut model = self.model.lock().unwrap();
        model.1 += 1;
        let index = AppliedIndex::new(model.1);
        let envelope = Envelope {
            proposed_at: NOW,
            proposal,
        };
        let applied = model.0.apply(&envelope, index);
        if !model.0.changes().is_empty() {
            let changes = model.0.changes().to_vec();
            self.events.lock().unwrap().push(group(index, changes));
        }
        match applied {
            Ok(value) => Ok(At { index, value }),
            Err(rejection) => Err(EngineError::Rejected { rejection, index }),
        }
    }

    async fn view(&self, reads: ReadSet, freshness: Freshness) -> Result<At<View>, EngineError> {
        self.freshen(freshness).await?;
        Ok(self.read(|model| model.view(&reads)))
    }

    async fn nodes(&self, freshness: Freshness) -> Result<At<Vec<(NodeId, NodeWithHeartbeat)>>, EngineError> {
        self.freshen(freshness).await?;
        let At { index, value: rows } = self.read(Model::rows);
        self.node_scans.fetch_add(1, Ordering::Relaxed);
        // With a real engine, other requests run in the meantime.
        tokio::task::yield_now().await;
        let beat_of = |id: &NodeId| -> Option<HeartbeatRow> {
            rows.iter().find_map(|row| match row {
                Row::Beat(node, beat) if node == id => Some(*beat),
                _ => None,
            })
        };
        let nodes = rows.iter().filter_map(|row| match row {
            Row::Node(id, node) => Some((id.clone(), (Arc::from(node.clone()), beat_of(id)))),
            _ => None,
        });
        let value = nodes.collect();
        Ok(At { index, value })
    }

    async fn known_nodes(&self, nodes: &[NodeId]) -> Result<At<Vec<Option<KnownNode>>>, EngineError> {
        let reads = ReadSet {
            nodes: nodes.to_vec(),
            node_tasks: nodes.iter().map(|id| (id.clone(), usize::MAX)).collect(),
            ..ReadSet::default()
        };
        let At { index, value: view } = self.read(|model| model.view(&reads));
        let known_node = |id: &NodeId| {
            view.nodes.get(id).map(|row| KnownNode {
                row: Arc::clone(row),
                beat: view.beats.get(id).copied(),
                tasks: view.tasks.keys().filter(|(node, _)| node == id).count(),
            })
        };
        let value = nodes.iter().map(known_node).collect();
        Ok(At { index, value })
    }

    async fn due_nodes(&self, _: Timestamp, _: Timestamp) -> Result<Vec<NodeId>, EngineError> {
        Ok(Vec::new())
    }

    async fn files(
        &self,
        prefix: &str,
        _: Option<FileId>,
        limit: usize,
        freshness: Freshness,
    ) -> Result<At<Page<FileId, FileRow>>, EngineError> {
        self.freshen(freshness).await?;
        if self.script().file_lists_hang {
            self.blocked.notify_one();
            std::future::pending::<()>().await;
        }
        Ok(self.read(|model| {
            let files = model.rows().into_iter().filter_map(|row| match row {
                Row::File(id, file) if id.as_str().starts_with(prefix) => Some((id, file)),
                _ => None,
            });
            Page {
                items: files.take(limit).collect(),
                next: None,
            }
        }))
    }

    async fn unreferenced_chunks(
        &self,
        _: Option<ChunkId>,
        _: usize,
    ) -> Result<Page<ChunkId, ChunkRow>, EngineError> {
        let (items, next) = (Vec::new(), None);
        Ok(Page { items, next })
    }

    async fn scan_chunks(&self, cursor: Option<ScanCursor>, _: usize) -> Result<ChunkScan, EngineError> {
        if cursor.is_some() {
            self.blocked.notify_one();
            std::future::pending::<()>().await;
        }
        let rows = self.read(Model::rows).value.into_iter();
        let items = rows.filter_map(|row| match row {
            Row::Chunk(id, chunk) => Some((id, chunk)),
            _ => None,
        });
        Ok(ChunkScan {
            items: items.collect(),
            next: self.script().scan_hangs.then(|| ScanCursor::new(Vec::new())),
        })
    }

    async fn tasks(
        &self,
        _: Option<NodeId>,
        _: Option<TaskKey>,
        _: usize,
        freshness: Freshness,
    ) -> Result<At<Page<TaskKey, TaskRow>>, EngineError> {
        self.freshen(freshness).await?;
        let (items, next) = (Vec::new(), None);
        Ok(self.read(|_| Page { items, next }))
    }

    async fn request_expiries(
        &self,
        _: Option<String>,
        _: usize,
    ) -> Result<Page<String, Timestamp>, EngineError> {
        let (items, next) = (Vec::new(), None);
        Ok(Page { items, next })
    }

    async fn named_rows(&self, _: Option<String>, _: usize) -> Result<Page<String, NamedRow>, EngineError> {
        let (items, next) = (Vec::new(), None);
        Ok(Page { items, next })
    }

    async fn releases(&self, _: Option<RequestId>, _: usize) -> Result<Vec<RequestId>, EngineError> {
        Ok(Vec::new())
    }

    async fn events(
        &self,
        after: AppliedIndex,
        limit: usize,
        within: Duration,
    ) -> Result<Events, EventsError> {
        let until = tokio::time::Instant::now() + within;
        loop {
            let script = self.script();
            if after.get() < script.discarded_through {
                let oldest = AppliedIndex::new(script.discarded_through);
                return Err(EventsError::TooOld { oldest });
            }
            if script.has_endless_events {
                let indexes = (after.get() + 1..).take(limit).map(AppliedIndex::new);
                let groups: Vec<_> = indexes
                    .map(|index| {
                        let term = index.get();
                        group(index, vec![Change::Cluster(ClusterChanged::TermBegan { term })])
                    })
                    .collect();
                let through = groups[groups.len() - 1].index;
                return Ok(Events { groups, through });
            }
            let index = self.totals().index;
            let mut groups = self.events.lock().unwrap().clone();
            groups.retain(|group| group.index > after);
            if !groups.is_empty() || tokio::time::Instant::now() >= until {
                let through = after.max(index);
                return Ok(Events { groups, through });
            }
            tokio::time::sleep(Duration::from_millis(5).min(within)).await;
        }
    }

    fn totals(&self) -> At<Totals> {
        self.read(|model| *model.totals())
    }

    fn registry_version(&self) -> u64 {
        self.script()
            .registry_version
            .unwrap_or(self.totals().index.get())
    }

    fn status(&self) -> EngineStatus {
        let script = self.script();
        let applied = self.totals().index;
        let leads = script.leader == Some("a");
        let member = |name: &str, voter, healthy, lag| Member {
            name: name.to_owned(),
            raft_id: name.bytes().map(u64::from).sum(),
            voter,
            address: format!("{name}.example:8092"),
            healthy,
            lag,
            newest_version: Some(Version::NEWEST),
            program_version: String::new(),
            settings: String::new(),
        };
        EngineStatus {
            engine: "raft",
            cluster_id: "cluster".to_owned(),
            leader: script.leader.map(str::to_owned),
            leader_address: script.leader_address.map(str::to_owned),
            leads,
            term: script.term,
            committed: applied,
            applied,
            failure_tolerance: 1,
            stalled: script.stalled,
            stalls: script.stalled.map_or(0, |_| 2),
            members: vec![
                member("a", true, true, 0),
                member("b", true, true, 2),
                member("c", true, false, 40),
                member("d", false, true, 900),
            ],
            not_ready: script.not_ready.map(str::to_owned),
            version: ClusterVersion {
                current: Version::NEWEST,
                pending: None,
            },
            ..EngineStatus::default()
        }
    }

    fn leader_address(&self) -> Option<Arc<str>> {
        self.script().leader_address.map(Arc::from)
    }

    fn share_report(&self, term: u64, report: Vec<u8>) {
        *self.shared_report.lock().unwrap() = (term, report);
    }

    fn leader_report(&self) -> Option<Arc<[u8]>> {
        self.script().leader_report.map(Arc::from)
    }

    async fn change_cluster(&self, change: ClusterChange, within: Duration) -> Result<String, ClusterError> {
        self.changes.lock().unwrap().push((change, within));
        self.script().change.map(str::to_owned)
    }

    async fn storage(&self) -> Result<StorageReport, EngineError> {
        Ok(StorageReport {
            bytes_on_disk: Vec::new(),
            rows: Vec::new(),
        })
    }

    async fn dump(
        &self,
        _: &mut (dyn FnMut(EncodedRows) -> bool + Send),
    ) -> Result<AppliedIndex, EngineError> {
        Ok(self.totals().index)
    }

    async fn last_change(&self) -> Result<Option<ChangeMark>, EngineError> {
        Ok(None)
    }

    async fn changed_rows(&self, _: ChangeMark) -> Result<Option<ChangedRows>, EngineError> {
        Ok(None)
    }

    fn now(&self) -> Timestamp {
        NOW
    }
}
