//! Progress of node drains, and the reasons why chunks remain on a draining node.

use std::time::Instant;

use zephyrfs_core::copies::NodeLookup as _;
use zephyrfs_core::drains::{DrainProgress, check_room, is_missing_copy, progress};
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::health::first_names;
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::repair::{DrainRehearsal, assess};
use zephyrfs_core::row::{AfterDrain, ChunkRow, CopyState, DesiredState, Drain, NodeRow, NodeStatus, Usage};
use zephyrfs_core::units::{AppliedIndex, ByteSize};
use zephyrfs_core::{NodeMap, ReadSet, Rejection, View};

use super::Drains;
use crate::base::{
    InvalidField, RequestContext, ServiceError, local, local_at, validate, wait_until, with_margin,
};
use crate::repair::Wait;

/// Maximum number of chunks that a search for remaining chunks scans before it returns its findings.
const MAX_SCANNED: usize = 2_000_000;

/// Chunks read per scan.
const PAGE: usize = 1_000;

/// Maximum number of pages that are read for a sample.
const SAMPLED_PAGES: usize = 20;

/// Number of pages with which a drain is rehearsed before it begins.
const REHEARSED_PAGES: usize = 2;

/// Number of remaining chunks that are checked before the end of a drain is estimated.
const SAMPLED_CHUNKS: usize = 10;

/// Maximum number of remaining chunks that a client can request.
pub const MAX_NAMED_CHUNKS: u32 = 100;

/// Progress of a drain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DrainStatus {
    /// Node id.
    pub node: NodeId,
    /// Status of the node.
    pub status: NodeStatus,
    /// State when the drain started, and what happens to the node afterwards.
    pub drain: Drain,
    /// Progress and estimated end.
    pub progress: DrainProgress,
    /// Some of the remaining chunks, with the reason for each.
    pub left: Vec<LeftChunk>,
    /// Reason why the drain does not end, unless only single chunks wait.
    pub obstacle: Option<String>,
    /// Reason why one of the remaining chunks cannot move now.
    pub held_up: Option<String>,
}

/// A chunk that remains on a draining node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeftChunk {
    /// Chunk id.
    pub chunk: ChunkId,
    /// Reason why the node still has it.
    pub reason: String,
}

impl Drains {
    /// Returns the progress of a drain, also if it has finished and the node was unregistered. Names up to `named`
    /// remaining chunks with reasons, as far as they are found before the deadline.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the node does not exist, was unregistered before its drain finished, or is not
    /// draining.
    pub async fn drain_status(
        &self,
        node_id: String,
        named: u32,
        context: RequestContext,
    ) -> Result<At<DrainStatus>, ServiceError> {
        context.scope.check(&node_id)?;
        if named > 0 && context.scope.node().is_some() {
            context
                .scope
                .forbid("a joined node may not list the remaining chunks".to_owned())?;
        }
        let node: NodeId = validate::id(&self.base.limits, "node_id", node_id)?;
        if named > MAX_NAMED_CHUNKS {
            let problem = format!("must be at most {MAX_NAMED_CHUNKS}, got {named}");
            return Err(InvalidField::new("chunks", problem).into());
        }
        let _turn = self.base.search_turn(&context).await?;
        let reads = ReadSet {
            nodes: vec![node.clone()],
            usage: vec![node.clone()],
            ..ReadSet::default()
        };
        let At { index, value: view } = self
            .base
            .view("the node", reads, context.freshness, context.deadline)
            .await?;
        let (row, drain) =
            draining(&view, &node).map_err(|rejection| ServiceError::Rejected { rejection, index })?;
        // Copies on an unregistered node do not count. Some may exist, of chunks that were added to a file again later.
        let usage = view.usage.get(&node).filter(|_| !row.is_removed());
        let usage = usage.copied().unwrap_or_default();
        let value = self
            .assess_drain(node, (row, drain, usage), named as usize, index, context.deadline)
            .await?;
        Ok(At { index, value })
    }

    /// Returns the status of a drain whose rows were read at `index`.
    pub(crate) async fn assess_drain(
        &self,
        node: NodeId,
        (row, mut drain, usage): (&NodeRow, Drain, Usage),
        named: usize,
        index: AppliedIndex,
        deadline: Option<Instant>,
    ) -> Result<DrainStatus, ServiceError> {
        let node_map = self.placement.cached_node_map(deadline).await?;
        // Clients poll the progress, so a sound node is searched only when missing copies could be all that is left.
        let is_in_doubt = row.disk_fault().is_some() || row.disk.lost_since().is_some() || usage.is_empty();
        let remaining = if drain.done_at.is_none() && is_in_doubt {
            self.with_missing_copies(&node, (row, drain, usage), deadline)
                .await?
        } else {
            usage
        };
        let left = if remaining.is_empty() {
            Vec::new()
        } else {
            self.remaining_chunks(&node, named, index, deadline).await?
        };
        let obstacle = match self.repair.repair_obstacle(&node_map) {
            _ if drain.done_at.is_some() && row.may_refill_after_drain() => {
                self.repair.drain_obstacle(&node, &node_map, deadline).await?
            }
            _ if drain.done_at.is_some() => self.repair.hidden_copies(&node, &node_map),
            None if usage.is_empty() => self.repair.drain_obstacle(&node, &node_map, deadline).await?,
            obstacle => obstacle,
        };
        // The leader opens such a drain again, but not that of an unregistered node, and not while repair is stopped.
        drain.done_at.take_if(|_| obstacle.is_some());
        let throttle = self
            .base
            .cluster_state
            .get()
            .and_then(|cluster| cluster.repair.rate);
        let held_up = left.iter().find_map(|(_, wait)| match wait {
            Wait::HeldUp(reason) => Some(reason.clone()),
            Wait::InProgress(_) => None,
        });
        let is_held_up = obstacle.is_some() || held_up.is_some();
        let left = left.into_iter().take(named).map(|(chunk, wait)| LeftChunk {
            chunk,
            reason: wait.into_text(),
        });
        let mut value = DrainStatus {
            obstacle: obstacle.map(|obstacle| obstacle.to_string()),
            progress: progress(&drain, remaining, self.base.now()).throttled(throttle.unwrap_or_default()),
            held_up,
            node,
            status: row.status(),
            drain,
            left: left.collect(),
        };
        if is_held_up {
            (value.progress.eta, value.progress.done_permille) =
                (None, value.progress.done_permille.min(999));
        }
        Ok(value)
    }

    /// Rejects a drain if the other nodes have no space for the chunks, or if fewer than `others_needed` are in
    /// service.
    ///
    /// # Errors
    /// [`ServiceError::DrainRefused`] with the shortfall, or the error of a failed read.
    pub(super) async fn check_drain(
        &self,
        node: &NodeId,
        then: AfterDrain,
        others_needed: usize,
        deadline: Option<Instant>,
    ) -> Result<(), ServiceError> {
        let node_map = self
            .placement
            .fresh_node_map(Freshness::default(), deadline)
            .await?;
        // A repeated request, for example after a lost response, is accepted even if space has run out since.
        let is_in_progress =
            |row: &NodeRow| row.is_removed() || row.drain().is_some_and(|drain| drain.then == then);
        if node_map.node(node).is_some_and(is_in_progress) {
            return Ok(());
        }
        let leaving: Vec<NodeId> = node_map
            .nodes()
            .filter(|other| other.row.drain().is_some() && other.id != node)
            .map(|other| other.id.clone())
            .collect();
        let reads = ReadSet {
            usage: leaving.iter().chain([node]).cloned().collect(),
            ..ReadSet::default()
        };
        let view = self
            .base
            .view("the node's usage", reads, local(), deadline)
            .await?;
        let usage = |node: &NodeId| view.value.usage.get(node).copied().unwrap_or_default();
        let leaving = leaving
            .iter()
            .fold(ByteSize::ZERO, |sum, other| sum.plus(usage(other).bytes));
        let mut others = node_map.candidates.clone();
        others.retain(|other| other.id != *node);
        for other in &mut others {
            // The drain waits for a node that sleeps.
            let will_return = |row: &NodeRow| node_map.is_asleep(row) && row.drain().is_none();
            if node_map.node(&other.id).is_some_and(will_return) {
                other.unfit = None;
            }
        }
        let refusal = |shortfall| ServiceError::DrainRefused {
            node: node.clone(),
            shortfall,
            index: view.index,
        };
        check_room(usage(node), &others, leaving, others_needed).map_err(refusal)?;

        let mut sample = Vec::new();
        let mut scan = self.base.scan_node(node, deadline).at_most(REHEARSED_PAGES);
        while let Some(page) = scan.next_page().await? {
            sample.extend(page);
        }
        let rehearsal = DrainRehearsal {
            node,
            used: usage(node).bytes,
            nodes: &*node_map,
            others: &others,
            policy: &self.base.repair_policy(),
            placement: self.base.settings().placement(),
            coding: self.base.coding_rules(),
            now: self.base.now(),
        };
        rehearsal.check(&sample).map_err(refusal)
    }

    /// Returns the highest desired number of copies in a sample of a node's stored chunks; `None` if no file needs them.
    /// `drains_blocked` covers all chunks, once the leader has read them.
    pub(super) async fn copies_to_drain(
        &self,
        node: &NodeId,
        deadline: Option<Instant>,
    ) -> Result<Option<usize>, ServiceError> {
        let factor = self.base.settings().replication_factor;
        let policies = self.base.policies(Freshness::default(), deadline).await?.value;
        let highest = policies
            .0
            .values()
            .filter_map(|row| row.settings.copies)
            .fold(factor, u32::max);
        let (mut wanted, mut scan) = (None, self.base.scan_node(node, deadline).at_most(SAMPLED_PAGES));
        while wanted < Some(highest as usize)
            && let Some(page) = scan.next_page().await?
        {
            let stored = page
                .iter()
                .filter(|(_, row)| row.is_referenced() && row.state_on(node) == Some(CopyState::Stored));
            wanted = wanted.max(stored.map(|(_, row)| row.wanted(factor as usize)).max());
        }
        Ok(wanted)
    }

    /// Returns remaining chunks of a node, as far as they are found shortly before the deadline.
    async fn remaining_chunks(
        &self,
        node: &NodeId,
        named: usize,
        index: AppliedIndex,
        deadline: Option<Instant>,
    ) -> Result<Vec<(ChunkId, Wait)>, ServiceError> {
        let mut left = Vec::new();
        let search = self.find_remaining_chunks(node, named, index, deadline, &mut left);
        if let Some(ended) = wait_until(with_margin(deadline), search).await {
            ended?;
        }
        Ok(left)
    }

    /// Searches for `named` chunks that remain on a node, but at least for `SAMPLED_CHUNKS`.
    /// `left` keeps the findings if the search is cancelled.
    async fn find_remaining_chunks(
        &self,
        node: &NodeId,
        named: usize,
        index: AppliedIndex,
        deadline: Option<Instant>,
        left: &mut Vec<(ChunkId, Wait)>,
    ) -> Result<(), ServiceError> {
        // Clients poll the progress without names, which has to be cheap.
        let (node_map, pages) = match named {
            0 => (self.placement.cached_node_map(deadline).await?, SAMPLED_PAGES),
            _ => (
                self.placement.fresh_node_map(local_at(index), deadline).await?,
                MAX_SCANNED / PAGE,
            ),
        };
        let named = named.max(SAMPLED_CHUNKS);
        let mut scan = self.base.scan_node(node, deadline).at_most(pages);
        while let Some(page) = scan.next_page().await? {
            for (chunk, row) in page {
                let is_held = row.state_on(node).is_some_and(|state| {
                    let is_missing = |node| is_missing_copy(&row, state, node);
                    state == CopyState::Stored || node_map.node(node).is_some_and(is_missing)
                });
                if is_held && row.is_referenced() {
                    let reason = self
                        .remaining_reason(node, (&chunk, &row), &node_map, deadline)
                        .await?;
                    left.push((chunk.public(), reason));
                    // Explaining a chunk checks all nodes: let other tasks run, and the deadline take effect.
                    tokio::task::yield_now().await;
                }
                if left.len() == named {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Returns the reason why a draining node still has a copy of a chunk.
    async fn remaining_reason(
        &self,
        node: &NodeId,
        (id, row): (&ChunkId, &ChunkRow),
        node_map: &NodeMap,
        deadline: Option<Instant>,
    ) -> Result<Wait, ServiceError> {
        let health = assess(row, node_map, self.base.now(), &self.base.repair_policy());
        let wanted = row.wanted(self.base.settings().replication_factor as usize);
        let is_enough = health.missing == 0 && row.strength_on(&health.available) >= wanted;
        if is_enough && health.has_source && node_map.brake.is_none() {
            let is_foreign = |id| {
                node_map
                    .node(id)
                    .is_some_and(|node| node.disk.may_be_foreign(row.created_at))
            };
            let is_in_maintenance = |id: &&NodeId| {
                node_map
                    .node(id)
                    .is_some_and(|node| matches!(node.desired, DesiredState::Maintenance { .. }))
            };
            let awaited: Vec<_> = health.available.iter().filter(is_in_maintenance).collect();
            let next = if is_foreign(node) {
                "another cluster may need this one, see `coordinator deletions status`"
            } else if health.available.iter().any(is_foreign) {
                "some are on nodes from another cluster, see `coordinator deletions status`"
            } else if row.strength_on(&health.proven) < wanted && !awaited.is_empty() {
                &format!(
                    "this one stays until the maintenance of {} ends, see `coordinator node activate`",
                    first_names(&awaited)
                )
            } else if !node_map.verifiers().is_empty() {
                "they have to be read at their addresses before this one is given up"
            } else if health.forgettable.contains(node) {
                // A silent node cannot be given a task.
                "the node is inactive, so its copy will be forgotten"
            } else {
                "the node will be told to delete its copy"
            };
            let text = format!("enough copies are stored elsewhere; {next}");
            let is_held_up = row.strength_on(&health.proven) < wanted || is_foreign(node);
            return Ok(if is_held_up {
                Wait::HeldUp(text)
            } else {
                Wait::InProgress(text)
            });
        }
        self.repair
            .missing_copy_reason(id, row, &health, node_map, deadline)
            .await
    }
}

/// Returns a node with its current drain, or with the finished drain after which it was unregistered.
fn draining<'v>(view: &'v View, node: &NodeId) -> Result<(&'v NodeRow, Drain), Rejection> {
    let row = view
        .nodes
        .get(node)
        .ok_or_else(|| Rejection::NodeNotFound { node: node.clone() })?;
    match row.desired {
        DesiredState::Draining(drain) => Ok((row, drain)),
        DesiredState::Removed {
            drain: Some(drain), ..
        } if drain.done_at.is_some() => Ok((row, drain)),
        DesiredState::Removed { .. } => Err(Rejection::NodeRemoved { node: node.clone() }),
        DesiredState::InService | DesiredState::Maintenance { .. } => {
            Err(Rejection::NotDraining { node: node.clone() })
        }
    }
}
