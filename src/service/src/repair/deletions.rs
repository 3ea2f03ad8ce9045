//! Deletion of unreferenced chunks after their grace period.

use std::time::Duration;

use zephyrfs_core::command::{DeleteCopies, PAGE};
use zephyrfs_core::engine::Page;
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::repair::{DueCopies, GarbageCheck, OpenTasks, SlowNodes, TaskLimits, is_kept_copy};
use zephyrfs_core::row::{ChunkRow, ClusterRow};
use zephyrfs_core::units::Timestamp;
use zephyrfs_core::{NodeMap, ReadSet, Usage};
use zephyrfs_runtime::clock;

use super::Repairer;
use super::pass_schedule::PassSchedule;
use crate::base::{ServiceError, local};
use crate::copies::is_waiting;

/// Pages of unreferenced chunks processed per round.
const PAGES_PER_ROUND: usize = 10;

/// Chunks that were found in the current pass, and whose deletion is not allowed yet.
#[derive(Debug, Default)]
pub(super) struct UnknownChunks {
    /// Start of the pass.
    since: Timestamp,
    /// Last decision of an operator before the pass.
    decided_at: Option<Timestamp>,
    /// Unknown chunks that wait for an operator.
    found: Usage,
    /// Chunks that wait for a newer backup.
    awaiting_backup: u64,
}

impl UnknownChunks {
    fn count(&mut self, page: &[(ChunkId, ChunkRow)], cluster: Option<&ClusterRow>) {
        for (_, row) in page {
            if row.created_at <= self.since && is_waiting(row, cluster) {
                self.found.add(row.size);
            }
        }
    }
}

/// Result of deleting copies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct DeletionCounts {
    /// Tasks created for nodes to delete copies.
    pub(crate) started: u64,
    /// Chunks removed because no node had a copy.
    pub(crate) forgotten: u64,
}

impl Repairer {
    /// Processes the next unreferenced chunks.
    pub(super) async fn delete_unreferenced(
        &self,
        node_map: &NodeMap,
        open: &mut OpenTasks,
        schedule: &mut PassSchedule<ChunkId>,
        unknown: &mut UnknownChunks,
    ) -> Result<(), ServiceError> {
        let pause =
            (self.base.settings().gc_grace / 10).clamp(Duration::from_millis(500), Duration::from_secs(30));
        let decided_at = self.base.cluster_state.get().map(|cluster| cluster.decided_at);
        if decided_at != unknown.decided_at {
            schedule.end_pause();
        }
        if !schedule.is_due(pause, self.base.engine.registry_version(), clock::now()) {
            return Ok(());
        }
        if schedule.cursor().is_none() {
            *unknown = UnknownChunks {
                since: self.base.now(),
                decided_at,
                ..UnknownChunks::default()
            };
        }
        for _ in 0..PAGES_PER_ROUND {
            let Page { items, next } = self.unreferenced_after(schedule.cursor()).await?;
            let cluster = self.base.cluster_state.get();
            unknown.count(&items, cluster.as_ref());
            unknown.awaiting_backup += self
                .garbage_check(node_map, cluster.as_ref())
                .awaiting_backup(&items);
            if !self.delete_page(items, node_map, open).await? {
                schedule.note_unplanned_work();
            }
            if !schedule.advance(next, clock::now()) {
                self.findings.set_waiting_deletions(unknown.found.copies);
                self.findings.set_awaiting_backup(unknown.awaiting_backup);
                return Ok(());
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Deletes all unreferenced chunks whose grace period has expired. Returns `None`, and deletes nothing, while
    /// repair is stopped because very many nodes fell silent together.
    pub(crate) async fn delete_all_unreferenced(&self) -> Result<Option<DeletionCounts>, ServiceError> {
        let node_map = self.placement.cached_node_map(None).await?;
        if node_map.is_repair_stopped(self.base.cluster_state.get().as_ref()) {
            return Ok(None);
        }
        let mut open = self
            .open_tasks(&node_map, TaskLimits::default(), &mut SlowNodes::default())
            .await?;
        let mut deleted = DeletionCounts::default();
        let mut scan = self.base.scan_unreferenced(None);
        while let Some(items) = scan.next_page().await? {
            let due = self.due_copies(&items, &node_map, &mut open);
            let due = self.without_kept(due.copies).await?;
            let page = self.delete_copies(due).await?;
            deleted.started += page.started;
            deleted.forgotten += page.forgotten;
        }
        Ok(Some(deleted))
    }

    async fn unreferenced_after(
        &self,
        cursor: Option<ChunkId>,
    ) -> Result<Page<ChunkId, ChunkRow>, ServiceError> {
        let page = self.base.engine.unreferenced_chunks(cursor, PAGE);
        self.base.read("the unreferenced chunks", None, page).await
    }

    /// Deletes the due copies of a page. Returns false if some have to wait for free task slots.
    async fn delete_page(
        &self,
        page: Vec<(ChunkId, ChunkRow)>,
        node_map: &NodeMap,
        open: &mut OpenTasks,
    ) -> Result<bool, ServiceError> {
        let DueCopies { copies, is_all } = self.due_copies(&page, node_map, open);
        let due = self.without_kept(copies).await?;
        let DeletionCounts { started, forgotten } = self.delete_copies(due).await?;
        if started + forgotten > 0 {
            tracing::info!(started, forgotten, "Deleting unreferenced chunks");
        }
        Ok(is_all)
    }

    /// Leaves out the copies of previous content that must be remembered.
    async fn without_kept(
        &self,
        mut due: Vec<(ChunkId, NodeId)>,
    ) -> Result<Vec<(ChunkId, NodeId)>, ServiceError> {
        let previous = || due.iter().map(|(id, _)| id).filter(|id| id.is_previous());
        if previous().next().is_none() {
            return Ok(due);
        }
        let reads = ReadSet {
            chunks: previous().flat_map(|id| [id.clone(), id.counterpart()]).collect(),
            copy_nodes: true,
            ..ReadSet::default()
        };
        let view = self
            .base
            .view("the replaced chunks", reads, local(), None)
            .await?
            .value;
        due.retain(|(chunk, node)| !is_kept_copy(chunk, node, &view));
        Ok(due)
    }

    fn due_copies(&self, page: &[(ChunkId, ChunkRow)], nodes: &NodeMap, open: &mut OpenTasks) -> DueCopies {
        let cluster = self.base.cluster_state.get();
        self.garbage_check(nodes, cluster.as_ref()).due_copies(page, open)
    }

    fn garbage_check<'a>(&self, nodes: &'a NodeMap, cluster: Option<&'a ClusterRow>) -> GarbageCheck<'a> {
        let settings = self.base.settings();
        GarbageCheck {
            nodes,
            cluster,
            now: self.base.now(),
            grace: settings.gc_grace.into(),
            inactive_after: settings.node_inactive_after.into(),
        }
    }

    async fn delete_copies(&self, copies: Vec<(ChunkId, NodeId)>) -> Result<DeletionCounts, ServiceError> {
        let mut deleted = DeletionCounts::default();
        for copies in copies.chunks(PAGE) {
            let command = DeleteCopies {
                copies: copies.to_vec(),
                unreferenced_since: self.unreferenced_since(),
                time: self.base.settings().task_time(),
            };
            let done = self.base.propose_internal(command).await?;
            deleted.started += done.started;
            deleted.forgotten += done.forgotten;
        }
        Ok(deleted)
    }

    fn unreferenced_since(&self) -> Timestamp {
        self.base.now().minus(self.base.settings().gc_grace.into())
    }
}
