//! Implementation of the `Engine` trait. Every read is up to date, because it queries the database.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use tokio::sync::watch;
use zephyrfs_core::changed_rows::{ChangeMark, ChangedRows};
use zephyrfs_core::engine::{
    At, ChunkScan, ClusterChange, ClusterError, Engine, EngineError, EngineStatus, Events, EventsError,
    Freshness, KnownNode, NodeWithHeartbeat, Page, ScanCursor, StorageReport, TaskKey,
};
use zephyrfs_core::id::{ChunkId, FileId, NodeId, RequestId};
use zephyrfs_core::row::{ChunkRow, FileRow, NamedRow, TaskRow};
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_core::{EncodedRows, Proposal, ReadSet, Response, Totals, View};

use super::batch::MAX_COMMANDS;
use super::changed_rows::{changed_rows, last_change};
use super::errors::not_applied;
use super::node_chunks::chunks_on;
use super::reads::{
    all_nodes, chunks_after, due, dump_all, file_rows, files_after, first_files, last_sequence, nodes_by_id,
    releases_after, requests_after, storage, tasks_after, tokens_after,
};
use super::service_state::PollResult;
use super::start::PostgresEngine;
use crate::error::StoreError;
use crate::load::{LoadMode, load};
use crate::session::Session;

impl PostgresEngine {
    /// Runs a read on a connection of the pool. If the server disappears without closing the connection, the read fails
    /// after the statement timeout, and the connection is closed.
    async fn read<T>(
        &self,
        operation: &'static str,
        read: impl AsyncFnOnce(&mut Session) -> Result<T, StoreError>,
    ) -> Result<T, EngineError> {
        let began = Instant::now();
        let mut connection = self.acquire().await.map_err(not_applied)?;
        let result = self
            .with_timeout(async { read(connection.server()?).await })
            .await;
        connection.keep_unless_lost(&result);
        self.report(operation, began, &result);
        result.map_err(not_applied)
    }

    /// Waits until this instance has seen the index that the client requires. The caller sets a deadline.
    async fn wait_for(&self, freshness: Freshness) {
        if let Some(index) = freshness.at_least {
            let mut last_poll = self.last_poll.subscribe();
            let is_reached =
                |seen: &PollResult| seen.last_sequence >= index.get() || seen.unavailable_reason().is_some();
            // This ends at the latest when the engine stops.
            drop(last_poll.wait_for(is_reached).await);
        }
    }

    /// Index of most responses: the last sequence number at the previous poll, although the rows may be newer. Reading
    /// the current number for every request would be slow while a transaction keeps a snapshot for hours: the row is
    /// updated all the time, and the server has to skip all its old versions.
    pub(super) fn index(&self) -> AppliedIndex {
        AppliedIndex::new(self.last_poll.borrow().last_sequence)
    }

    /// Limits an index that was read to the last one that the poller has seen. Only then can the poller notice if the
    /// database loses it.
    fn limit_to_polled(&self, index: AppliedIndex) -> AppliedIndex {
        index.min(self.index())
    }
}

#[async_trait]
impl Engine for PostgresEngine {
    async fn execute(&self, proposal: Proposal, within: Duration) -> Result<At<Response>, EngineError> {
        self.propose(proposal, within, None).await
    }

    async fn execute_together(
        &self,
        proposals: &[Proposal],
        within: Duration,
    ) -> Option<Vec<Result<At<Response>, EngineError>>> {
        // A few commands rather share a transaction with those of other requests.
        if proposals.len() <= MAX_COMMANDS {
            return None;
        }
        Some(self.propose_together(proposals, within).await)
    }

    async fn file_rows(
        &self,
        files: &[FileId],
        max_chunks: usize,
        freshness: Freshness,
    ) -> Result<At<Vec<Option<FileRow>>>, EngineError> {
        self.wait_for(freshness).await;
        let index = self.index();
        let query = async |connection: &mut Session| file_rows(connection, files, max_chunks).await;
        let value = self.read("files", query).await?;
        Ok(At { index, value })
    }

    async fn first_files(
        &self,
        prefix: &str,
        delimiter: &str,
        after: Option<FileId>,
        limit: usize,
    ) -> Result<Option<Page<FileId, FileRow>>, EngineError> {
        let after = after.as_ref().map_or("", FileId::as_str);
        let query =
            async |connection: &mut Session| first_files(connection, prefix, delimiter, after, limit).await;
        Ok(Some(self.read("files", query).await?))
    }

    async fn view(&self, reads: ReadSet, freshness: Freshness) -> Result<At<View>, EngineError> {
        self.wait_for(freshness).await;
        if reads == ReadSet::default() {
            // An empty read set asks for the current index, and checks that the database responds.
            let query = async |connection: &mut Session| last_sequence(connection).await;
            let index = self.limit_to_polled(self.read("view", query).await?);
            let value = View::default();
            return Ok(At { index, value });
        }
        let index = self.index();
        let loading =
            async |connection: &mut Session| Ok(load(connection, &reads, LoadMode::Read).await?.view);
        let value = self.read("view", loading).await?;
        Ok(At { index, value })
    }

    async fn nodes(&self, freshness: Freshness) -> Result<At<Vec<(NodeId, NodeWithHeartbeat)>>, EngineError> {
        self.wait_for(freshness).await;
        let query = async |connection: &mut Session| all_nodes(connection).await;
        let At { index, value } = self.read("nodes", query).await?;
        Ok(At {
            index: self.limit_to_polled(index),
            value,
        })
    }

    async fn known_nodes(&self, nodes: &[NodeId]) -> Result<At<Vec<Option<KnownNode>>>, EngineError> {
        // Heartbeats are acknowledged before they are written.
        self.check_served()?;
        let index = self.index();
        let query = async |connection: &mut Session| nodes_by_id(connection, nodes).await;
        let known = self.read("beating", query).await?;
        Ok(At {
            index,
            value: nodes.iter().map(|id| known.get(id).cloned()).collect(),
        })
    }

    async fn due_nodes(&self, silent_since: Timestamp, now: Timestamp) -> Result<Vec<NodeId>, EngineError> {
        let query = async |connection: &mut Session| due(connection, silent_since, now).await;
        self.read("due_nodes", query).await
    }

    async fn files(
        &self,
        prefix: &str,
        after: Option<FileId>,
        limit: usize,
        freshness: Freshness,
    ) -> Result<At<Page<FileId, FileRow>>, EngineError> {
        self.wait_for(freshness).await;
        let index = self.index();
        let after = after.as_ref().map_or("", FileId::as_str);
        let query = async |connection: &mut Session| files_after(connection, prefix, after, limit).await;
        let value = self.read("files", query).await?;
        Ok(At { index, value })
    }

    async fn unreferenced_chunks(
        &self,
        cursor: Option<ChunkId>,
        limit: usize,
    ) -> Result<Page<ChunkId, ChunkRow>, EngineError> {
        let after = cursor.as_ref().map_or("", ChunkId::as_str);
        let query = async |connection: &mut Session| {
            chunks_after(connection, after, limit, "AND home_file_id IS NULL").await
        };
        self.read("unreferenced_chunks", query).await
    }

    async fn scan_chunks(&self, cursor: Option<ScanCursor>, limit: usize) -> Result<ChunkScan, EngineError> {
        let after = cursor
            .as_ref()
            .map_or(Ok(""), |cursor| std::str::from_utf8(cursor.as_bytes()));
        let after = after.map_err(|error| EngineError::Failed {
            reason: format!("invalid scan cursor, possibly of another engine: {error}"),
        })?;
        let query = async |connection: &mut Session| chunks_after(connection, after, limit, "").await;
        let Page { items, next } = self.read("scan_chunks", query).await?;
        let next = next.map(|id| ScanCursor::new(id.as_str().as_bytes().to_vec()));
        Ok(ChunkScan { items, next })
    }

    async fn chunks_on(
        &self,
        node: &NodeId,
        cursor: Option<ScanCursor>,
        limit: usize,
    ) -> Result<ChunkScan, EngineError> {
        let query =
            async |connection: &mut Session| chunks_on(connection, node, cursor.as_ref(), limit).await;
        self.read("chunks_on", query).await
    }

    async fn tasks(
        &self,
        node: Option<NodeId>,
        after: Option<TaskKey>,
        limit: usize,
        freshness: Freshness,
    ) -> Result<At<Page<TaskKey, TaskRow>>, EngineError> {
        self.wait_for(freshness).await;
        let index = self.index();
        let query = async |connection: &mut Session| {
            tasks_after(connection, node.as_ref(), after.as_ref(), limit).await
        };
        let value = self.read("tasks", query).await?;
        Ok(At { index, value })
    }

    async fn request_expiries(
        &self,
        after: Option<String>,
        limit: usize,
    ) -> Result<Page<String, Timestamp>, EngineError> {
        let after = after.unwrap_or_default();
        let query = async |connection: &mut Session| requests_after(connection, &after, limit).await;
        self.read("requests", query).await
    }

    async fn named_rows(
        &self,
        after: Option<String>,
        limit: usize,
    ) -> Result<Page<String, NamedRow>, EngineError> {
        let after = after.unwrap_or_default();
        let query = async |connection: &mut Session| tokens_after(connection, &after, limit).await;
        self.read("tokens", query).await
    }

    async fn releases(&self, after: Option<RequestId>, limit: usize) -> Result<Vec<RequestId>, EngineError> {
        let query = async |connection: &mut Session| releases_after(connection, after, limit).await;
        self.read("releases", query).await
    }

    async fn events(
        &self,
        after: AppliedIndex,
        limit: usize,
        within: Duration,
    ) -> Result<Events, EventsError> {
        self.events_after(after, limit, within).await
    }

    fn totals(&self) -> At<Totals> {
        At {
            index: self.index(),
            value: self.own_writes.totals(|| self.last_poll.borrow().totals),
        }
    }

    fn registry_version(&self) -> u64 {
        self.registry_version.load(Ordering::Relaxed)
    }

    fn status(&self) -> EngineStatus {
        self.engine_status()
    }

    fn leader_address(&self) -> Option<Arc<str>> {
        self.last_poll.borrow().leader_address.clone()
    }

    fn share_report(&self, term: u64, report: Vec<u8>) {
        *self.shared.own_report() = (term, report);
    }

    fn leader_report(&self) -> Option<Arc<[u8]>> {
        let seen = self.last_poll.borrow();
        let leader = seen
            .leader
            .as_ref()
            .filter(|_| seen.unavailable_reason().is_none())?;
        let leader = seen.instances.iter().find(|instance| instance.name == *leader)?;
        leader.report.clone()
    }

    async fn change_cluster(&self, change: ClusterChange, _within: Duration) -> Result<String, ClusterError> {
        let instead = match change {
            ClusterChange::TransferLeader { .. } => "stop the leader instance, and another one takes over",
            ClusterChange::RemoveMember { .. } => "stop the instance; it is removed automatically",
            ClusterChange::Resize { .. } => "start or stop instances",
            ClusterChange::Verify => {
                "all instances use the same rows, so verify the database with its own tools"
            }
        };
        Err(ClusterError::Refused {
            reason: format!("not applicable: engine postgres; {instead}"),
        })
    }

    async fn storage(&self) -> Result<StorageReport, EngineError> {
        self.read("storage", async |connection| storage(connection).await)
            .await
    }

    async fn dump(
        &self,
        take: &mut (dyn FnMut(EncodedRows) -> bool + Send),
    ) -> Result<AppliedIndex, EngineError> {
        let began = Instant::now();
        let mut connection = self.acquire().await.map_err(not_applied)?;
        // A dump may take long, but not the time between two rows.
        let received = watch::Sender::new(());
        let mut rows = received.subscribe();
        let mut failed = None;
        let mut take = |row| {
            let encoded = EncodedRows::of(&row).map_err(|error| failed = Some(error));
            let continues = encoded.is_ok_and(&mut *take);
            received.send_replace(());
            continues
        };
        let dumping = async { dump_all(connection.server()?, &mut take).await };
        let stalled = async {
            while self
                .with_timeout(async { Ok(rows.changed().await) })
                .await
                .is_ok()
            {}
        };
        let dumped = tokio::select! {
            dumped = dumping => dumped,
            () = stalled => Err(StoreError::ConnectionLost("no further rows arrived".to_owned())),
        };
        self.report("dump", began, &dumped);
        if let Some(error) = failed {
            return Err(EngineError::Failed {
                reason: error.to_string(),
            });
        }
        // The connection is closed, because it may have unread rows.
        dumped.map_err(not_applied)
    }

    async fn last_change(&self) -> Result<Option<ChangeMark>, EngineError> {
        self.read("last_change", async |connection| last_change(connection).await)
            .await
    }

    async fn changed_rows(&self, after: ChangeMark) -> Result<Option<ChangedRows>, EngineError> {
        let query = async |connection: &mut Session| changed_rows(connection, after).await;
        self.read("changed_rows", query).await
    }

    fn now(&self) -> Timestamp {
        self.shared.now()
    }

    fn follows_system_clock(&self) -> bool {
        true
    }
}
