//! Implementation of the `Engine` trait, mainly reads.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt;
use futures::channel::oneshot;
use openraft::type_config::AsyncRuntime;
use zephyrfs_core::changed_rows::{ChangeMark, ChangedRows, RowCollector};
use zephyrfs_core::command::ExpireNodes;
use zephyrfs_core::copies::Sieve;
use zephyrfs_core::engine::{
    At, ChunkScan, ClusterChange, ClusterError, Consistency, Engine, EngineError, EngineStatus, Events,
    EventsError, Freshness, KnownNode, NodeWithHeartbeat, Page, ScanCursor, StorageReport, TaskKey,
};
use zephyrfs_core::id::{ChunkId, FileId, NodeId, RequestId};
use zephyrfs_core::row::{ChunkRow, FileRow, NamedRow, TaskRow};
use zephyrfs_core::store::RowStore;
use zephyrfs_core::units::{AppliedIndex, ByteSize, Timestamp};
use zephyrfs_core::{EncodedRows, Proposal, ReadSet, Response, Totals, View};
use zephyrfs_trace::Stage;

use super::RaftEngine;
use crate::error::StoreError;
use crate::machine::{StateStore, WatchError};
use crate::state::{KeysAfter, State};

/// Reads of files with more chunks than this take turns, with a pause after each.
const MAX_CHUNKS_WITHOUT_PAUSE: usize = 1_000;

/// Less than it takes to read a chunk and send it to a client.
const PAUSE_PER_CHUNK: Duration = Duration::from_micros(1);

/// The local state, however old.
const LOCAL: Freshness = Freshness {
    consistency: Consistency::Local,
    at_least: None,
    max_staleness: None,
};

/// Limits of one search for unsettled chunks or files. It takes a few hundredths of a second.
const PAGES_PER_SEARCH: usize = 100;
const CHUNKS_PER_SEARCH: usize = 50_000;

/// More changed rows than this are read on a thread of their own.
const KEYS_WITHOUT_THREAD: usize = 2_000;

/// Number of nodes to check per lock. This takes less than a millisecond.
const NODES_AT_ONCE: usize = 10_000;

impl<R: AsyncRuntime> RaftEngine<R> {
    fn read<T>(&self, read: impl FnOnce(&State) -> Result<T, StoreError>) -> Result<At<T>, EngineError> {
        self.check_trusted()?;
        let _reading = self.log.meter().stage(Stage::Reading);
        let state = self.store.read();
        let value = read(&state).map_err(|error| self.store_error(&error))?;
        Ok(At {
            index: applied(&state),
            value,
        })
    }

    /// Searches on a thread of its own, so that requests wait neither for it nor for its reads from the disk. Writes do wait while it
    /// holds the state, so it has to work in short steps.
    async fn search<T: Send + 'static>(
        &self,
        search: impl FnOnce(&StateStore) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, EngineError> {
        self.check_trusted()?;
        let (store, (send, found)) = (Arc::clone(&self.store), oneshot::channel());
        // The caller may have left.
        let work = async move { drop(send.send(search(&store))) };
        self.store
            .workers()
            .start("search", Box::pin(work))
            .map_err(|error| EngineError::Overloaded {
                reason: format!("cannot start a thread: {error}"),
            })?;
        let found = found.await.map_err(|_| EngineError::Unavailable {
            reason: "a search of the state ended early".to_owned(),
        })?;
        found.map_err(|error| self.store_error(&error))
    }

    /// Fails if the other replicas have shown that the data of this one is wrong.
    fn check_trusted(&self) -> Result<(), EngineError> {
        self.lost_data.get().map_or(Ok(()), |reason| {
            Err(EngineError::Unavailable {
                reason: reason.clone(),
            })
        })
    }

    fn store_error(&self, error: &StoreError) -> EngineError {
        match self.store.failure() {
            // This replica is about to stop, and another one can answer.
            Some(reason) => EngineError::Unavailable { reason },
            None => EngineError::Failed {
                reason: error.to_string(),
            },
        }
    }
}

fn applied(state: &State) -> AppliedIndex {
    AppliedIndex::new(state.header().applied.map_or(0, |applied| applied.index))
}

fn rows_of(state: &State, keys: KeysAfter) -> Result<Option<ChangedRows>, StoreError> {
    let (KeysAfter::Known(keys), Some(through)) = (keys, state.last_change()) else {
        return Ok(None);
    };
    RowCollector::new(keys, through).run(|reads| state.load(reads))
}

fn events_error(error: WatchError) -> EventsError {
    match error {
        WatchError::TooOld { oldest } => EventsError::TooOld { oldest },
        WatchError::Stopped(error) => EventsError::Engine(EngineError::Unavailable {
            reason: error.to_string(),
        }),
    }
}

/// Creates a page of at most `limit` rows. `items` may contain one more row, which shows that there is a next page.
fn to_page<K: Clone, V>(mut items: Vec<(K, V)>, limit: usize) -> Page<K, V> {
    let more = items.len() > limit;
    items.truncate(limit);
    let next = items.last().filter(|_| more).map(|(key, _)| key.clone());
    Page { items, next }
}

#[async_trait]
impl<R: AsyncRuntime> Engine for RaftEngine<R> {
    async fn execute(&self, proposal: Proposal, within: Duration) -> Result<At<Response>, EngineError> {
        self.propose(proposal, within).await
    }

    async fn view(&self, reads: ReadSet, freshness: Freshness) -> Result<At<View>, EngineError> {
        self.wait_until_fresh(freshness).await?;
        let At { index, value } = self.read(|state| {
            let files = reads.file_chunks.iter().map(|(id, _)| id);
            let is_small = state.pages().count_chunks(files)? <= MAX_CHUNKS_WITHOUT_PAUSE;
            is_small.then(|| state.load(&reads)).transpose()
        })?;
        if let Some(value) = value {
            return Ok(At { index, value });
        }
        // A large file keeps its thread busy. Without pauses, many reads of it would hold up Raft, heartbeats and probes.
        let _turn = self.large_reads.acquire().await;
        let view = self.read(|state| state.load(&reads))?;
        let chunks = u32::try_from(view.value.chunks.len()).unwrap_or(u32::MAX);
        R::sleep(PAUSE_PER_CHUNK.saturating_mul(chunks)).await;
        Ok(view)
    }

    async fn nodes(&self, freshness: Freshness) -> Result<At<Vec<(NodeId, NodeWithHeartbeat)>>, EngineError> {
        self.wait_until_fresh(freshness).await?;
        self.read(|state| {
            let nodes = state.registry().iter();
            Ok(nodes
                .map(|(id, known)| (id.clone(), (Arc::clone(&known.row), known.beat)))
                .collect())
        })
    }

    async fn known_nodes(&self, nodes: &[NodeId]) -> Result<At<Vec<Option<KnownNode>>>, EngineError> {
        // Heartbeats are acknowledged before they are written.
        self.check_leader_outage()?;
        self.check_served()?;
        self.read(|state| {
            let registry = state.registry();
            Ok(nodes.iter().map(|id| registry.known_node(id)).collect())
        })
    }

    async fn due_nodes(&self, silent_since: Timestamp, now: Timestamp) -> Result<Vec<NodeId>, EngineError> {
        let mut due = Vec::new();
        let mut after: Option<NodeId> = None;
        loop {
            // Releases the lock after each part, so that applying entries does not wait for the whole scan.
            let part = self.read(|state| {
                let mut last = None;
                for (id, known) in state.registry().after(after.as_ref()).take(NODES_AT_ONCE) {
                    if ExpireNodes::is_due(&known.row, known.beat.as_ref(), silent_since, now) {
                        due.push(id.clone());
                    }
                    last = Some(id);
                }
                Ok(last.cloned())
            })?;
            match part.value {
                Some(last) => after = Some(last),
                None => return Ok(due),
            }
        }
    }

    async fn files(
        &self,
        prefix: &str,
        after: Option<FileId>,
        limit: usize,
        freshness: Freshness,
    ) -> Result<At<Page<FileId, FileRow>>, EngineError> {
        self.wait_until_fresh(freshness).await?;
        self.read(|state| {
            let (items, more) = state.pages().files_after(prefix, after.as_ref(), limit)?;
            let next = items.last().filter(|_| more).map(|(id, _)| id.clone());
            Ok(Page { items, next })
        })
    }

    async fn file_sizes(
        &self,
        prefix: &str,
        after: &FileId,
        limit: usize,
    ) -> Result<Option<Page<FileId, ByteSize>>, EngineError> {
        let page = self.read(|state| state.pages().sizes_after(prefix, after, limit))?;
        Ok(Some(page.value))
    }

    async fn unreferenced_chunks(
        &self,
        cursor: Option<ChunkId>,
        limit: usize,
    ) -> Result<Page<ChunkId, ChunkRow>, EngineError> {
        let page = self.read(|state| {
            state
                .pages()
                .orphans_after(cursor.as_ref(), limit.saturating_add(1))
        })?;
        Ok(to_page(page.value, limit))
    }

    async fn scan_chunks(&self, cursor: Option<ScanCursor>, limit: usize) -> Result<ChunkScan, EngineError> {
        let scan = self.read(|state| state.pages().chunks_after(cursor.as_ref(), limit))?;
        Ok(scan.value)
    }

    async fn unsettled_chunks(
        &self,
        sieve: &Sieve,
        factor: usize,
        cursor: Option<ScanCursor>,
        limit: usize,
    ) -> Result<(ChunkScan, u64), EngineError> {
        let sieve = sieve.clone();
        self.search(move |store| {
            let (mut scan, mut settled) = (
                ChunkScan {
                    items: Vec::new(),
                    next: cursor,
                },
                0,
            );
            for _ in 0..PAGES_PER_SEARCH {
                let (page, skipped) =
                    store
                        .read()
                        .pages()
                        .unsettled_after(&sieve, factor, scan.next.as_ref(), limit)?;
                scan.items.extend(page.items);
                (scan.next, settled) = (page.next, settled + skipped);
                if scan.next.is_none() || scan.items.len() >= limit {
                    break;
                }
            }
            Ok((scan, settled))
        })
        .await
    }

    async fn are_settled(
        &self,
        sieve: &Sieve,
        factor: usize,
        files: Vec<FileId>,
    ) -> Result<Vec<bool>, EngineError> {
        let sieve = sieve.clone();
        self.search(move |store| {
            let (mut answers, mut chunks) = (Vec::new(), 0);
            for file in &files {
                let (read, is_settled) = store.read().pages().is_settled(file, &sieve, factor)?;
                answers.push(is_settled);
                chunks += read;
                if chunks >= CHUNKS_PER_SEARCH {
                    break;
                }
            }
            Ok(answers)
        })
        .await
    }

    async fn chunks_on(
        &self,
        node: &NodeId,
        cursor: Option<ScanCursor>,
        limit: usize,
    ) -> Result<ChunkScan, EngineError> {
        let scan = self.read(|state| state.pages().chunks_on(node, cursor.as_ref(), limit))?;
        Ok(scan.value)
    }

    async fn tasks(
        &self,
        node: Option<NodeId>,
        after: Option<TaskKey>,
        limit: usize,
        freshness: Freshness,
    ) -> Result<At<Page<TaskKey, TaskRow>>, EngineError> {
        self.wait_until_fresh(freshness).await?;
        let At { index, value } = self.read(|state| {
            let limit = limit.saturating_add(1);
            state.pages().tasks_after(node.as_ref(), after.as_ref(), limit)
        })?;
        let value = to_page(value, limit);
        Ok(At { index, value })
    }

    async fn request_expiries(
        &self,
        after: Option<String>,
        limit: usize,
    ) -> Result<Page<String, Timestamp>, EngineError> {
        let page = self.read(|state| state.pages().expiries_after(after.as_deref(), limit))?;
        Ok(page.value)
    }

    async fn named_rows(
        &self,
        after: Option<String>,
        limit: usize,
    ) -> Result<Page<String, NamedRow>, EngineError> {
        let page = self.read(|state| {
            state
                .pages()
                .tokens_after(after.as_deref(), limit.saturating_add(1))
        })?;
        Ok(to_page(page.value, limit))
    }

    async fn releases(&self, after: Option<RequestId>, limit: usize) -> Result<Vec<RequestId>, EngineError> {
        Ok(self.read(|state| state.pages().releases(after, limit))?.value)
    }

    async fn events(
        &self,
        after: AppliedIndex,
        limit: usize,
        within: Duration,
    ) -> Result<Events, EventsError> {
        // Fails immediately if this replica has no state yet; waiting would not help.
        self.wait_until_fresh(LOCAL).await?;
        let waited = R::timeout(within, self.store.events(after, limit)).await;
        let events = waited.unwrap_or_else(|_| self.store.events_now(after, limit));
        events.map_err(events_error)
    }

    fn totals(&self) -> At<Totals> {
        let state = self.store.read();
        At {
            index: applied(&state),
            value: state.header().totals,
        }
    }

    fn registry_version(&self) -> u64 {
        self.store.read().registry().version()
    }

    fn status(&self) -> EngineStatus {
        self.engine_status()
    }

    fn leader_address(&self) -> Option<Arc<str>> {
        let leader = self.leader()?;
        // A leader without a majority does not count.
        let leads = leader.id != self.raft_id || self.has_quorum();
        (leads && !leader.client_address.is_empty()).then(|| leader.client_address.into())
    }

    fn share_report(&self, term: u64, report: Vec<u8>) {
        *self.own_report.lock() = (term, report);
    }

    fn leader_report(&self) -> Option<Arc<[u8]>> {
        self.member_reports.of_service()
    }

    async fn change_cluster(&self, change: ClusterChange, within: Duration) -> Result<String, ClusterError> {
        self.make_change(change, within).await
    }

    async fn storage(&self) -> Result<StorageReport, EngineError> {
        let rows = self.read(State::rows)?.value;
        Ok(StorageReport {
            bytes_on_disk: self.bytes_on_disk(),
            rows,
        })
    }

    async fn dump(
        &self,
        take: &mut (dyn FnMut(EncodedRows) -> bool + Send),
    ) -> Result<AppliedIndex, EngineError> {
        self.check_trusted()?;
        self.store
            .flush()
            .await
            .map_err(|error| self.store_error(&error))?;
        let (header, mut batches) = self.store.dump().map_err(|error| self.store_error(&error))?;
        while let Some(batch) = batches.next().await {
            let batch = batch.map_err(|error| self.store_error(&error))?;
            if batch.bytes() == 0 || !take(batch) {
                return Ok(AppliedIndex::new(
                    header.applied.map_or(0, |applied| applied.index),
                ));
            }
        }
        Err(EngineError::Failed {
            reason: "the rows ended before the dump was complete".to_owned(),
        })
    }

    async fn last_change(&self) -> Result<Option<ChangeMark>, EngineError> {
        Ok(self.read(|state| Ok(state.last_change()))?.value)
    }

    async fn changed_rows(&self, after: ChangeMark) -> Result<Option<ChangedRows>, EngineError> {
        let few = self.read(|state| match state.keys_after(after, KEYS_WITHOUT_THREAD)? {
            KeysAfter::Many => Ok(None),
            keys => rows_of(state, keys).map(Some),
        })?;
        if let Some(rows) = few.value {
            return Ok(rows);
        }
        self.search(move |store| {
            let state = store.read();
            rows_of(&state, state.keys_after(after, usize::MAX)?)
        })
        .await
    }

    fn now(&self) -> Timestamp {
        self.cluster_time()
    }

    fn follows_system_clock(&self) -> bool {
        true
    }
}
