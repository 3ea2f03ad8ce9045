//! Deletion of unreferenced chunks after their grace period.

use std::time::Duration;

use zephyrfs_core::command::{DeleteCopies, PAGE};
use zephyrfs_core::engine::Page;
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::repair::{NodeLookup as _, OpenTasks, SlowNodes, TaskLimits, deletable};
use zephyrfs_core::row::{ChunkRow, ClusterRow, DesiredState, NodeRow};
use zephyrfs_core::units::Timestamp;
use zephyrfs_core::{Command, NodeMap, ReadSet, Response, Usage};
use zephyrfs_runtime::clock;

use super::Repairer;
use super::pass_schedule::PassSchedule;
use crate::base::{ServiceError, local, unexpected_response};
use crate::copies::is_waiting;

/// Pages of unreferenced chunks processed per round.
const PAGES_PER_ROUND: usize = 10;

/// Unknown chunks that were found in the current pass, and whose deletion is not allowed yet.
#[derive(Debug, Default)]
pub(super) struct UnknownChunks {
    /// Start of the pass.
    since: Timestamp,
    /// Last decision of an operator before the pass.
    decided_at: Option<Timestamp>,
    found: Usage,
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
            unknown.count(&items, self.base.cluster_state.get().as_ref());
            if !self.delete_page(items, node_map, open).await? {
                schedule.note_unplanned_work();
            }
            if !schedule.advance(next, clock::now()) {
                self.findings.set_waiting_deletions(unknown.found.copies);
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
        if node_map.brake.is_some()
            || self
                .base
                .cluster_state
                .get()
                .is_some_and(|cluster| cluster.repair.is_paused)
        {
            return Ok(None);
        }
        let mut open = self
            .open_tasks(&node_map, TaskLimits::default(), &mut SlowNodes::default())
            .await?;
        let mut deleted = DeletionCounts::default();
        let mut scan = self.base.scan_unreferenced(None);
        while let Some(items) = scan.next_page().await? {
            let due = self.due_for_deletion(items, &node_map, &mut open).0;
            let due = self.without_kept(due).await?;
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
        let (due, is_all) = self.due_for_deletion(page, node_map, open);
        let due = self.without_kept(due).await?;
        let DeletionCounts { started, forgotten } = self.delete_copies(due).await?;
        if started + forgotten > 0 {
            tracing::info!(started, forgotten, "Deleting unreferenced chunks");
        }
        Ok(is_all)
    }

    /// Removes copies of previous content that are kept as long as the chunk exists: their nodes are unregistered, and must not
    /// confirm the current content with them when they return.
    async fn without_kept(
        &self,
        due: Vec<(ChunkId, NodeId)>,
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
        let is_reachable = |node: &NodeId| view.nodes.get(node).is_some_and(|node| node.serves_reads());
        let is_due = |(id, node): &(ChunkId, NodeId)| {
            !id.is_previous() || is_reachable(node) || DeleteCopies::can_forget(id, node, &view)
        };
        Ok(due.into_iter().filter(is_due).collect())
    }

    /// Returns the copies of a page that can be deleted now, and whether these are all that are due.
    fn due_for_deletion(
        &self,
        page: Vec<(ChunkId, ChunkRow)>,
        node_map: &NodeMap,
        open: &mut OpenTasks,
    ) -> (Vec<(ChunkId, NodeId)>, bool) {
        let unreferenced_since = self.unreferenced_since();
        let cluster = self.base.cluster_state.get();
        let is_supervised = cluster
            .as_ref()
            .is_none_or(|cluster| cluster.is_supervised_since_before(unreferenced_since, self.base.now()));
        // A decommissioned node that still runs registers again. Forgotten garbage would then look like unknown chunks.
        let stopped_before = self
            .base
            .now()
            .minus(self.base.settings().node_inactive_after.into());
        let may_return = |row: &NodeRow| {
            row.is_decommissioned()
                && matches!(row.desired, DesiredState::Removed { at, .. } if at > stopped_before)
        };
        let mut due = Vec::new();
        let mut is_all = true;
        for (id, row) in page {
            let is_kept = match &cluster {
                Some(cluster) => !cluster.may_delete(&row),
                None => row.is_unknown(),
            };
            if !is_supervised || is_kept || !row.is_unreferenced_since_before(unreferenced_since) {
                continue;
            }
            for (node, needs_task) in deletable(&row, node_map) {
                if node_map.node(node).is_some_and(may_return) || needs_task && !open.add_deletion(node) {
                    is_all = false;
                    continue;
                }
                due.push((id.clone(), node.clone()));
            }
        }
        (due, is_all)
    }

    async fn delete_copies(&self, copies: Vec<(ChunkId, NodeId)>) -> Result<DeletionCounts, ServiceError> {
        let mut deleted = DeletionCounts::default();
        for copies in copies.chunks(PAGE) {
            let command = Command::DeleteCopies(DeleteCopies {
                copies: copies.to_vec(),
                unreferenced_since: self.unreferenced_since(),
                time: self.base.settings().task_time(),
            });
            let Response::CopiesDeleted { started, forgotten } = self.base.propose_internal(command).await?
            else {
                return Err(unexpected_response("delete_copies"));
            };
            deleted.started += started;
            deleted.forgotten += forgotten;
        }
        Ok(deleted)
    }

    fn unreferenced_since(&self) -> Timestamp {
        self.base.now().minus(self.base.settings().gc_grace.into())
    }
}
