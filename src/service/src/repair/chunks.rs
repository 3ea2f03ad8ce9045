//! Reads the chunks of the backlog page by page, most urgent first, lets the planner decide on each page, and
//! proposes the result.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use zephyrfs_core::command::{AssignReplicas, ForgetReplicas, PAGE, TrimCopies};
use zephyrfs_core::copies::NodeLookup as _;
use zephyrfs_core::engine::ChunkScan;
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::repair::{
    PassReason, Queue, ROUND_TIME, RepairMemory, RepairPlan, RepairRound, RoundStart, ScanReason, TaskClass,
    WorkSource, Workload, plan,
};
use zephyrfs_core::row::{ChunkRow, CopyState, NodeRow};
use zephyrfs_core::units::{Millis, Timestamp};
use zephyrfs_core::{NodeMap, ReadSet};
use zephyrfs_runtime::clock;

use super::Repairer;
use super::changes::{ChunkWork, FinishedPass};
use super::report::PassReport;
use crate::base::{ServiceError, local};

/// Chunks per page: few enough that neither planning a page nor the resulting command delays clients.
const CHUNKS_PER_PAGE: usize = 200;

/// Further time per round in which the first pass waits for the engine. Health is unknown until that pass ends, and requests are
/// served during a search, so it may fill the time until the next round.
const SEARCH_TIME: Duration = Duration::from_millis(500);

/// Time for which a decision to remove copies is valid, since it depends on recent heartbeats.
const PLAN_VALIDITY: Millis = Millis::from_seconds(5);

/// Numbers of a round, logged when dropped, so also if the round ends early.
#[derive(Debug, Default)]
struct RoundCounts {
    started: u64,
    trimmed: u64,
    forgotten: u64,
}

impl Drop for RoundCounts {
    fn drop(&mut self) {
        if self.started > 0 {
            tracing::info!(
                copies = self.started,
                "Copying under-replicated or misplaced chunks"
            );
        }
        if self.trimmed > 0 {
            tracing::info!(copies = self.trimmed, "Deleting surplus copies");
        }
        if self.forgotten > 0 {
            tracing::info!(
                forgotten = self.forgotten,
                "Forgot copies that are no longer expected; enough others are stored"
            );
        }
    }
}

/// State of one round.
struct Round<'r> {
    work: &'r mut ChunkWork,
    workload: &'r mut Workload,
    memory: &'r mut RepairMemory,
    now: Timestamp,
    is_stopped: bool,
    /// Chunks with a proposal. The workload does not know all their new tasks, so they wait for the next round.
    proposed: BTreeSet<ChunkId>,
    counts: RoundCounts,
}

impl Repairer {
    /// Works on the backlog for a limited time, and publishes the counts. While repair `is_stopped`, it proposes nothing.
    pub(super) async fn repair_chunks(
        &self,
        work: &mut ChunkWork,
        workload: &mut Workload,
        memory: &mut RepairMemory,
        is_stopped: bool,
    ) -> Result<(), ServiceError> {
        let now = self.base.now();
        let earlier_pass = work.last_pass;
        memory
            .conversions
            .start_round(workload, earlier_pass.is_some(), now);
        let begins_pass = work.backlog.start_due_work(RoundStart {
            now,
            workload,
            is_stopped,
            since_last_pass: earlier_pass.map(|pass| clock::since(pass.ended)),
        });
        if begins_pass {
            work.pass_began = clock::now();
        }
        let round = Round {
            work,
            workload,
            memory,
            now,
            is_stopped,
            proposed: BTreeSet::new(),
            counts: RoundCounts::default(),
        };
        let result = self.read_sources(round).await;
        let has_ended_pass = work.last_pass != earlier_pass;
        let is_complete = work.backlog.is_current() || has_ended_pass && !work.backlog.lacks_changes();
        self.publish_counts(work, now, is_complete && result.is_ok());
        result
    }

    fn publish_counts(&self, work: &mut ChunkWork, now: Timestamp, is_complete: bool) {
        let backlog = &work.backlog;
        let is_rebalancing = backlog.is_rebalancing();
        match backlog.pass() {
            Some(pass) => self
                .findings
                .set_pass_progress(Some(work.pass_began), pass.chunks, is_rebalancing),
            None => self.findings.set_pass_progress(None, 0, is_rebalancing),
        }
        let Some(last_pass) = work.last_pass else { return };
        let tally = backlog.counts();
        let delay_ends_at = if tally.awaiting_nodes > 0 {
            backlog.first_delay_end()
        } else {
            None
        };
        let report = PassReport {
            delay_ends_at,
            time_left: work.forecast.update(tally.missing_bytes(), now),
            tally,
            took: last_pass.took,
            ended: now,
        };
        self.findings.set_counts(report, is_complete);
    }

    async fn read_sources(&self, mut round: Round<'_>) -> Result<(), ServiceError> {
        let round_began = clock::now();
        for source in WorkSource::all() {
            if round.is_stopped && source.waits_while_stopped() {
                continue;
            }
            let began = clock::now();
            let mut futile_chunks = 0;
            loop {
                let proposed = round.proposed.len();
                let has_more = match source {
                    WorkSource::Nodes(reason) => self.read_node(reason, &mut round).await?,
                    WorkSource::Queue(queue) => self.read_queue(queue, &mut round).await?,
                    WorkSource::Pass => self.continue_pass(&mut round).await?,
                };
                if round.proposed.len() == proposed {
                    futile_chunks += CHUNKS_PER_PAGE;
                }
                let backlog = &round.work.backlog;
                let searched = round.work.searched;
                if !has_more
                    || backlog.has_tried_enough(source, futile_chunks)
                    || clock::since(began) >= backlog.time_for(source) + searched
                    || clock::since(round_began) >= ROUND_TIME + searched
                    || searched >= SEARCH_TIME
                {
                    break;
                }
                // Let other tasks of this thread run.
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    /// Handles a page of a queue. Returns true if there may be another.
    async fn read_queue(&self, queue: Queue, round: &mut Round<'_>) -> Result<bool, ServiceError> {
        let chunks = round.work.backlog.ready_chunks(queue, CHUNKS_PER_PAGE);
        if chunks.is_empty() {
            return Ok(false);
        }
        let reads = ReadSet {
            chunks: chunks.clone(),
            ..ReadSet::default()
        };
        let rows = self
            .base
            .view("the queued chunks", reads, local(), None)
            .await?
            .value
            .chunks;
        for deleted in chunks.iter().filter(|id| !rows.contains_key(*id)) {
            round.work.backlog.forget(deleted);
        }
        self.handle_page(rows.into_iter().collect(), false, round).await?;
        Ok(chunks.len() == CHUNKS_PER_PAGE)
    }

    /// Handles a page of a node's chunks. Returns true if there is another.
    async fn read_node(&self, reason: ScanReason, round: &mut Round<'_>) -> Result<bool, ServiceError> {
        let Some(scan) = round.work.backlog.current_scan(reason).cloned() else {
            return Ok(false);
        };
        let page = self
            .base
            .engine
            .chunks_on(&scan.node, scan.cursor, CHUNKS_PER_PAGE);
        let ChunkScan { items, next } = self.base.read("the chunks of a node", None, page).await?;
        self.handle_page(items, false, round).await?;
        if next.is_none() && reason == ScanReason::LostDisk {
            self.confirm_disk(round.work.backlog.nodes(), &scan.node, scan.began)
                .await?;
        }
        round.work.backlog.advance_scan(reason, next);
        Ok(round.work.backlog.is_scanning(reason))
    }

    /// Handles a page of the pass over all chunks. Returns true if there is another.
    async fn continue_pass(&self, round: &mut Round<'_>) -> Result<bool, ServiceError> {
        let Some(pass) = round.work.backlog.pass().cloned() else {
            return Ok(false);
        };
        let engine = &self.base.engine;
        let work = &*round.work;
        let page = async {
            if pass.reason.skips_settled_chunks() {
                let sieve = work.backlog.nodes().sieve();
                let factor = work.settings.replication_factor as usize;
                engine
                    .unsettled_chunks(sieve, factor, pass.cursor, CHUNKS_PER_PAGE)
                    .await
            } else {
                Ok((engine.scan_chunks(pass.cursor, CHUNKS_PER_PAGE).await?, 0))
            }
        };
        let began = clock::now();
        let (ChunkScan { items, next }, settled) = self.base.read("a page of chunks", None, page).await?;
        if pass.reason == PassReason::First {
            round.work.searched += clock::since(began);
        }
        let referenced = items.iter().filter(|(_, row)| row.is_referenced()).count() as u64;
        self.handle_page(items, true, round).await?;
        let has_more = next.is_some();
        round
            .work
            .backlog
            .advance_pass(settled + referenced, next, round.memory);
        if !has_more {
            round.work.last_pass = Some(FinishedPass {
                ended: clock::now(),
                took: clock::since(round.work.pass_began),
            });
        }
        Ok(has_more)
    }

    async fn handle_page(
        &self,
        mut page: Vec<(ChunkId, ChunkRow)>,
        is_pass: bool,
        round: &mut Round<'_>,
    ) -> Result<(), ServiceError> {
        page.retain(|(id, _)| !round.proposed.contains(id));
        if !round.is_stopped {
            // The next round sees that these nodes have changed, and reads their chunks again.
            let lost = self.lost_meanwhile(&page, round.work.backlog.nodes()).await?;
            page.retain(|(_, row)| !row.nodes_in(CopyState::Missing).any(|node| lost.contains(node)));
        }
        for node in round.work.read_backs.follow(&page, round.work.backlog.nodes()) {
            round
                .memory
                .failed(node, round.now, self.base.settings().task_time());
        }
        let plan = self.plan_page(&page, round);
        for copy in &plan.copies {
            round
                .work
                .read_backs
                .note_fetch(&copy.target, &copy.chunk, round.work.backlog.nodes());
        }
        if !round.is_stopped {
            self.propose_plan(&plan, &mut round.counts).await?;
            round.proposed.extend(plan.chunks().cloned());
        }
        // Recorded after the proposal succeeded: a page whose plan could not be proposed is read again.
        for ((id, row), finding) in page.iter().zip(&plan.findings) {
            round.work.backlog.record(id, row, finding, is_pass);
        }
        Ok(())
    }

    /// Returns the nodes with missing copies whose disks were lost after the node map was built. The planner would take these for
    /// single losses, and repair them without the delay and the brake.
    async fn lost_meanwhile(
        &self,
        page: &[(ChunkId, ChunkRow)],
        node_map: &NodeMap,
    ) -> Result<BTreeSet<NodeId>, ServiceError> {
        let is_awaited = |node: &NodeRow| node.disk.lost_since().is_some() && !node.disk.written_off;
        let missing = page.iter().flat_map(|(_, row)| row.nodes_in(CopyState::Missing));
        let mut nodes: BTreeSet<_> = missing
            .filter(|id| node_map.node(id).is_some_and(|node| !is_awaited(node)))
            .cloned()
            .collect();
        if !nodes.is_empty() {
            let reads = ReadSet {
                nodes: nodes.iter().cloned().collect(),
                ..ReadSet::default()
            };
            let view = self
                .base
                .view("the nodes with missing copies", reads, local(), None)
                .await?
                .value;
            nodes.retain(|id| view.nodes.get(id).is_some_and(|node| is_awaited(node)));
        }
        Ok(nodes)
    }

    /// Plans a page and reserves the space on the selected nodes.
    fn plan_page(&self, page: &[(ChunkId, ChunkRow)], round: &mut Round<'_>) -> RepairPlan {
        let nodes = Arc::clone(round.work.backlog.nodes());
        let settings = &round.work.settings;
        let mut ledger = self.placement.reservations().lock();
        let input = RepairRound {
            nodes: &*nodes,
            topology: &nodes.topology,
            policy: &self.base.repair_policy(),
            placement: settings.placement(),
            trim_after: settings.trim_after.into(),
            is_on_hold: settings.is_on_hold,
            coding: self.base.coding_rules(),
            now: round.now,
            seed: self.base.ids.seed(),
            promised: ledger.since_node_map(),
        };
        let imbalance = round.work.backlog.imbalance_mut();
        let plan = plan(page, &input, round.workload, round.memory, imbalance);
        for (copy, bytes) in plan.copies.iter().zip(&plan.promises) {
            ledger.reserve_for_task(&copy.target, &copy.chunk, *bytes, round.now);
        }
        plan
    }

    async fn propose_plan(&self, plan: &RepairPlan, counts: &mut RoundCounts) -> Result<(), ServiceError> {
        let wanted = self.base.settings().replication_factor;
        let time = self.base.settings().task_time();
        self.record_lost(&plan.lost).await?;
        self.propose_copies(plan, counts).await?;
        self.propose_verifications(&plan.verifications).await?;
        for copies in plan.trims.chunks(PAGE) {
            let command = TrimCopies {
                copies: copies.to_vec(),
                wanted,
                not_after: self.base.now().plus(PLAN_VALIDITY),
                time,
            };
            counts.trimmed += self.base.propose_internal(command).await?;
        }
        for replicas in plan.forgettable.chunks(PAGE) {
            let command = ForgetReplicas {
                replicas: replicas.to_vec(),
                wanted,
                not_after: self.base.now().plus(PLAN_VALIDITY),
            };
            counts.forgotten += self.base.propose_internal(command).await?;
        }
        Ok(())
    }

    async fn propose_copies(&self, plan: &RepairPlan, counts: &mut RoundCounts) -> Result<(), ServiceError> {
        for (copies, sizes) in plan.copies.chunks(PAGE).zip(plan.promises.chunks(PAGE)) {
            let command = AssignReplicas {
                copies: copies.to_vec(),
                wanted: self.base.settings().replication_factor,
                time: self.base.settings().task_time(),
            };
            let started = self.base.propose_internal(command).await?;
            for (copy, bytes) in copies.iter().zip(sizes) {
                self.findings.add_bytes(TaskClass::from(copy.reason), *bytes);
            }
            counts.started += started;
        }
        Ok(())
    }
}
