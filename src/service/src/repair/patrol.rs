//! The patrol: reads the chunks of the backlog page by page, most urgent first, lets the planner decide on each page, and
//! proposes the result.

use std::collections::BTreeSet;
use std::time::Duration;

use zephyrfs_core::command::{AssignReplicas, ForgetReplicas, PAGE, TrimCopies};
use zephyrfs_core::engine::ChunkScan;
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::repair::{
    NodeLookup as _, RepairMemory, RepairPlan, RepairRound, TaskClass, Workload, plan,
};
use zephyrfs_core::row::{ChunkRow, CopyState, NodeRow};
use zephyrfs_core::units::{Millis, Timestamp};
use zephyrfs_core::{Command, NodeMap, ReadSet, Response};
use zephyrfs_runtime::clock;

use super::Repairer;
use super::backlog::{Backlog, PassReason, ScanReason};
use super::queues::{CAPACITY, Queue};
use super::report::PassReport;
use crate::base::{ServiceError, local, unexpected_response};
use crate::placement::NO_PARTY;

/// Chunks per page: few enough that neither planning a page nor the resulting command delays clients.
const CHUNKS_PER_PAGE: usize = 200;

/// Time per round for all work. After that, each source of work still gets one page.
const ROUND_TIME: Duration = Duration::from_millis(200);

/// Further time per round in which the first pass waits for the engine. Health is unknown until that pass ends, and requests are
/// served during a search, so it may fill the time until the next round.
const SEARCH_TIME: Duration = Duration::from_millis(500);

/// A blocked queue is tried completely within this many rounds, so that chunks without a suitable node do not hide others.
const ROUNDS_PER_ROTATION: usize = 10;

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

/// Source of chunks to plan.
#[derive(Debug, Clone, Copy)]
enum Source {
    Queue(Queue),
    Nodes(ScanReason),
    Pass,
}

impl Source {
    /// Returns all sources, most urgent first. Any change may reveal last copies.
    fn all() -> impl Iterator<Item = Self> {
        let of_class = |class| {
            [
                Self::Queue(Queue::Delayed(class)),
                Self::Queue(Queue::Blocked(class)),
                Self::Nodes(ScanReason::Refill(class)),
            ]
        };
        let [last_copy, others @ ..] = TaskClass::ALL;
        of_class(last_copy)
            .into_iter()
            .chain([Self::Queue(Queue::Changed)])
            .chain([ScanReason::Failed, ScanReason::LostDisk, ScanReason::Changed].map(Self::Nodes))
            .chain(others.into_iter().flat_map(of_class))
            .chain([Self::Pass])
    }

    /// Returns the time per round after which no further page is read.
    fn time(self, backlog: &Backlog) -> Duration {
        match self {
            Self::Nodes(ScanReason::Failed | ScanReason::LostDisk) => ROUND_TIME,
            Self::Queue(Queue::Changed | Queue::Delayed(_)) | Self::Nodes(ScanReason::Changed) => {
                ROUND_TIME / 2
            }
            Self::Queue(Queue::Blocked(class)) if class.is_under_replicated() => ROUND_TIME / 2,
            Self::Nodes(ScanReason::Refill(class))
                if backlog.queues.len(Queue::Blocked(class)) > CAPACITY / 2 =>
            {
                Duration::ZERO
            }
            Self::Queue(Queue::Blocked(_)) | Self::Nodes(ScanReason::Refill(_)) => ROUND_TIME / 4,
            Self::Pass => match backlog.pass.as_ref().map(|pass| pass.reason) {
                Some(PassReason::First) => ROUND_TIME,
                Some(PassReason::MissedEvents | PassReason::Spread) => ROUND_TIME / 4,
                Some(PassReason::Recount) => ROUND_TIME / 8,
                Some(PassReason::Audit) | None => ROUND_TIME / 40,
            },
        }
    }
}

/// State of one round.
struct Round<'r> {
    backlog: &'r mut Backlog,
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
    pub(super) async fn patrol(
        &self,
        backlog: &mut Backlog,
        workload: &mut Workload,
        memory: &mut RepairMemory,
        is_stopped: bool,
    ) -> Result<(), ServiceError> {
        let (now, last_pass) = (self.base.now(), backlog.last_pass);
        backlog.start_due_work(now, workload, is_stopped);
        let round = Round {
            backlog,
            workload,
            memory,
            now,
            is_stopped,
            proposed: BTreeSet::new(),
            counts: RoundCounts::default(),
        };
        let result = self.read_sources(round).await;
        let (began, chunks) = backlog
            .pass
            .as_ref()
            .map(|pass| (pass.began, pass.chunks))
            .unzip();
        self.findings
            .set_pass_progress(began, chunks.unwrap_or(0), backlog.balance.is_active);
        if let Some((_, took)) = backlog.last_pass {
            let tally = backlog.health_counts.counts(backlog.total);
            let report = PassReport {
                delay_ends_at: backlog
                    .queues
                    .first_delay_end()
                    .filter(|_| tally.awaiting_nodes > 0),
                time_left: backlog.forecast.update(tally.missing_bytes(), now),
                tally,
                took,
                ended: now,
            };
            let is_complete =
                backlog.is_current() || backlog.last_pass != last_pass && !backlog.lacks_changes();
            self.findings.set_counts(report, is_complete && result.is_ok());
        }
        result
    }

    async fn read_sources(&self, mut round: Round<'_>) -> Result<(), ServiceError> {
        let round_began = clock::now();
        for source in Source::all() {
            let (began, mut futile_pages) = (clock::now(), 0);
            loop {
                let proposed = round.proposed.len();
                let has_more = match source {
                    Source::Nodes(ScanReason::LostDisk | ScanReason::Refill(_)) if round.is_stopped => false,
                    Source::Nodes(reason) => self.read_node(reason, &mut round).await?,
                    Source::Queue(queue) => self.read_queue(queue, &mut round).await?,
                    Source::Pass => self.continue_pass(&mut round).await?,
                };
                futile_pages += usize::from(round.proposed.len() == proposed);
                let is_blocked = matches!(source, Source::Queue(queue @ Queue::Blocked(_))
                    if futile_pages * CHUNKS_PER_PAGE * ROUNDS_PER_ROTATION >= round.backlog.queues.len(queue));
                let searched = round.backlog.searched;
                if !has_more
                    || is_blocked
                    || clock::since(began) >= source.time(round.backlog) + searched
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
        let chunks = round.backlog.queues.ready(queue, CHUNKS_PER_PAGE);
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
            round.backlog.forget(deleted);
        }
        self.handle_page(rows.into_iter().collect(), false, round).await?;
        Ok(chunks.len() == CHUNKS_PER_PAGE)
    }

    /// Handles a page of a node's chunks. Returns true if there is another.
    async fn read_node(&self, reason: ScanReason, round: &mut Round<'_>) -> Result<bool, ServiceError> {
        let Some(scan) = round
            .backlog
            .scans
            .get(&reason)
            .and_then(|scans| scans.current().cloned())
        else {
            return Ok(false);
        };
        let page = self
            .base
            .engine
            .chunks_on(&scan.node, scan.cursor, CHUNKS_PER_PAGE);
        let ChunkScan { items, next } = self.base.read("the chunks of a node", None, page).await?;
        self.handle_page(items, false, round).await?;
        if next.is_none() && reason == ScanReason::LostDisk {
            self.confirm_disk(&round.backlog.nodes, &scan.node, scan.began)
                .await?;
        }
        round.backlog.scans.entry(reason).or_default().advance(next);
        Ok(round.backlog.is_scanning(reason))
    }

    /// Handles a page of the pass over all chunks. Returns true if there is another.
    async fn continue_pass(&self, round: &mut Round<'_>) -> Result<bool, ServiceError> {
        let Some(mut pass) = round.backlog.pass.clone() else {
            return Ok(false);
        };
        let (engine, backlog) = (&self.base.engine, &*round.backlog);
        let page = async {
            match pass.reason {
                // These correct what is recorded about chunks that have become settled without an event.
                PassReason::Audit | PassReason::Spread => {
                    Ok((engine.scan_chunks(pass.cursor, CHUNKS_PER_PAGE).await?, 0))
                }
                PassReason::First | PassReason::MissedEvents | PassReason::Recount => {
                    let factor = backlog.policy.replication_factor as usize;
                    engine
                        .unsettled_chunks(backlog.nodes.sieve(), factor, pass.cursor, CHUNKS_PER_PAGE)
                        .await
                }
            }
        };
        let began = clock::now();
        let (ChunkScan { items, next }, settled) = self.base.read("a page of chunks", None, page).await?;
        if pass.reason == PassReason::First {
            round.backlog.searched += clock::since(began);
        }
        pass.chunks += settled;
        pass.chunks += items.iter().filter(|(_, row)| row.is_referenced()).count() as u64;
        pass.cursor = next;
        self.handle_page(items, true, round).await?;
        if pass.cursor.is_none() {
            round.memory.end_pass();
            round.backlog.health_counts.end_pass(pass.generation);
            round.backlog.last_pass = Some((clock::now(), clock::since(pass.began)));
        }
        round.backlog.pass = pass.cursor.is_some().then_some(pass);
        Ok(round.backlog.pass.is_some())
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
            let lost = self.lost_meanwhile(&page, &round.backlog.nodes).await?;
            page.retain(|(_, row)| !row.nodes_in(CopyState::Missing).any(|node| lost.contains(node)));
        }
        for node in round.backlog.read_backs.follow(&page, &round.backlog.nodes) {
            round
                .memory
                .failed(node, round.now, self.base.settings().task_time());
        }
        let plan = self.plan_page(&page, round);
        for copy in &plan.copies {
            round
                .backlog
                .read_backs
                .note_fetch(&copy.target, &copy.chunk, &round.backlog.nodes);
        }
        if !round.is_stopped {
            self.propose_plan(&plan, &mut round.counts).await?;
            round.proposed.extend(plan.chunks().cloned());
        }
        // Recorded after the proposal succeeded: a page whose plan could not be proposed is read again.
        for ((id, row), finding) in page.iter().zip(&plan.findings) {
            round.backlog.record(id, row, finding, is_pass);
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
        let Backlog {
            nodes,
            policy,
            balance,
            ..
        } = round.backlog;
        let mut ledger = self.placement.reservations().lock();
        let input = RepairRound {
            nodes: &**nodes,
            topology: &nodes.topology,
            policy: &self.base.repair_policy(),
            placement: policy.placement(),
            trim_after: policy.trim_after.into(),
            now: round.now,
            seed: self.base.ids.seed(),
            promised: ledger.since_node_map(),
        };
        let plan = plan(page, &input, round.workload, round.memory, &mut balance.imbalance);
        for (node, bytes) in &plan.promises {
            ledger.reserve(NO_PARTY, node, *bytes, nodes.last_beat(node));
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
            let command = Command::TrimCopies(TrimCopies {
                copies: copies.to_vec(),
                wanted,
                not_after: self.base.now().plus(PLAN_VALIDITY),
                time,
            });
            let Response::CopiesTrimmed { trimmed } = self.base.propose_internal(command).await? else {
                return Err(unexpected_response("trim_copies"));
            };
            counts.trimmed += trimmed;
        }
        for replicas in plan.forgettable.chunks(PAGE) {
            let command = Command::ForgetReplicas(ForgetReplicas {
                replicas: replicas.to_vec(),
                wanted,
                not_after: self.base.now().plus(PLAN_VALIDITY),
            });
            let Response::ReplicasForgotten { forgotten } = self.base.propose_internal(command).await? else {
                return Err(unexpected_response("forget_replicas"));
            };
            counts.forgotten += forgotten;
        }
        Ok(())
    }

    /// Proposes the copies of a plan. Releases the reservations of copies that could not be proposed.
    async fn propose_copies(&self, plan: &RepairPlan, counts: &mut RoundCounts) -> Result<(), ServiceError> {
        let mut reservations = plan.promises.chunks(PAGE);
        for copies in plan.copies.chunks(PAGE) {
            let reserved = reservations.next().unwrap_or_default();
            let command = Command::AssignReplicas(AssignReplicas {
                copies: copies.to_vec(),
                wanted: self.base.settings().replication_factor,
                time: self.base.settings().task_time(),
            });
            let response = match self.base.propose_internal(command).await {
                Ok(response) => response,
                Err(error) => {
                    // If the outcome is unknown, the space may be in use.
                    if !matches!(error, ServiceError::UnknownOutcome { .. }) {
                        self.placement.release_reservations(NO_PARTY, reserved);
                    }
                    reservations.for_each(|reserved| self.placement.release_reservations(NO_PARTY, reserved));
                    return Err(error);
                }
            };
            let Response::TasksStarted { started } = response else {
                return Err(unexpected_response("assign_replicas"));
            };
            for (copy, (_, bytes)) in copies.iter().zip(reserved) {
                self.findings.add_bytes(TaskClass::from(copy.reason), *bytes);
            }
            counts.started += started;
        }
        Ok(())
    }
}
