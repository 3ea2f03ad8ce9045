//! The patrol: scans all chunks page by page, lets the planner decide on each page, and proposes the result.

use std::time::{Duration, Instant};

use zephyrfs_core::command::{AssignReplicas, ForgetReplicas, PAGE, TrimCopies};
use zephyrfs_core::engine::ChunkScan;
use zephyrfs_core::id::ChunkId;
use zephyrfs_core::repair::{ChunkCounts, Imbalance, RepairPlan, RepairRound, TaskClass, plan};
use zephyrfs_core::row::ChunkRow;
use zephyrfs_core::units::{Millis, Timestamp};
use zephyrfs_core::{Command, Response};
use zephyrfs_runtime::clock;

use super::tasks::OpenTasks;
use super::{PassReport, Repair, Repairer};
use crate::engine_error::unexpected_response;
use crate::error::ServiceError;
use crate::node_map::NodeMap;

/// Chunks per page: few enough that neither planning a page nor the resulting command delays clients.
const CHUNKS_PER_PAGE: usize = 200;

/// Scan time per round: without urgent work, if the last pass found chunks with missing copies, and after a change.
const IDLE_TIME: Duration = Duration::from_millis(25);
const BACKLOG_TIME: Duration = Duration::from_millis(50);
const URGENT_TIME: Duration = Duration::from_millis(200);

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

impl Repairer<'_> {
    /// Scans the next chunks.
    pub(super) async fn patrol(
        &self,
        node_map: &NodeMap,
        open: &mut OpenTasks,
        repair: &mut Repair,
    ) -> Result<(), ServiceError> {
        let shortest = self
            .service
            .policy()
            .repair_delay_last
            .min(self.service.policy().repair_delay_few);
        let pause = (shortest / 2).clamp(Duration::from_millis(500), Duration::from_secs(30));
        let now = self.service.engine.now();
        if !repair
            .chunks
            .is_due(pause, self.service.engine.registry_version(), (clock::now(), now))
        {
            return Ok(());
        }
        let round_began = clock::now();
        let began = *repair.pass.began.get_or_insert_with(|| {
            repair.pass.imbalance =
                self.imbalance(node_map, repair.memory.rebalances, repair.pass.has_missing_copies);
            repair.memory.rebalances = !repair.pass.imbalance.is_even();
            repair.pass.began_at = Some(now);
            round_began
        });
        let time = if repair.chunks.is_urgent() {
            URGENT_TIME
        } else if repair.pass.has_missing_copies {
            BACKLOG_TIME
        } else {
            IDLE_TIME
        };
        let mut counts = RoundCounts::default();
        loop {
            let scan = self
                .service
                .engine
                .scan_chunks(repair.chunks.cursor(), CHUNKS_PER_PAGE);
            let ChunkScan { items, next } = self.service.read("a page of chunks", None, scan).await?;
            let plan = self.plan_page(&items, node_map, open, repair);
            self.propose_plan(&plan, &mut counts).await?;
            // Counted after the proposal succeeded: a page whose plan could not be proposed is scanned again.
            repair.pass.tally.add(&plan.tally);
            repair.chunks.note(plan.has_unplanned_work, plan.due_at);
            let looked_at = repair.pass.tally.chunks;
            let rebalances = repair.memory.rebalances;
            self.findings.set_pass_progress(began, looked_at, rebalances);
            if !repair.chunks.advance(next, clock::now()) {
                if let Some(began) = repair.pass.began_at {
                    self.confirm_disks(node_map, began).await?;
                }
                self.end_pass(repair, began, now);
                return Ok(());
            }
            if clock::since(round_began) >= time {
                return Ok(());
            }
            // Let other tasks of this thread run.
            tokio::task::yield_now().await;
        }
    }

    fn imbalance(&self, node_map: &NodeMap, rebalances: bool, has_missing_copies: bool) -> Imbalance {
        if has_missing_copies || !self.service.policy().rebalance {
            return Imbalance::default();
        }
        Imbalance::of(&node_map.candidates, rebalances)
    }

    fn end_pass(&self, repair: &mut Repair, began: Instant, now: Timestamp) {
        repair.memory.end_pass();
        let pass = std::mem::take(&mut repair.pass);
        repair.pass.has_missing_copies = pass.tally.has_missing_copies();
        self.findings.finish_pass(PassReport {
            tally: pass.tally,
            took: clock::since(began),
            ended: now,
        });
    }

    /// Plans a page and reserves the space on the selected nodes.
    fn plan_page(
        &self,
        page: &[(ChunkId, ChunkRow)],
        node_map: &NodeMap,
        open: &mut OpenTasks,
        repair: &mut Repair,
    ) -> RepairPlan {
        let policy = self.service.policy().repair();
        let mut ledger = self.service.reservations.lock();
        let round = RepairRound {
            nodes: node_map,
            topology: &node_map.topology,
            policy: &policy,
            placement: self.service.policy().placement(),
            trim_after: self.service.policy().trim_after.into(),
            now: self.service.engine.now(),
            seed: self.service.ids.seed(),
            promised: ledger.since_node_map(),
        };
        let plan = plan(
            page,
            &round,
            &mut open.workload,
            &mut repair.memory,
            &mut repair.pass.imbalance,
        );
        for (node, bytes) in &plan.promises {
            ledger.reserve(node, *bytes, node_map.last_beat(node));
        }
        plan
    }

    async fn propose_plan(&self, plan: &RepairPlan, counts: &mut RoundCounts) -> Result<(), ServiceError> {
        let wanted = self.service.policy().replication_factor;
        let time = self.service.policy().task_time();
        self.record_lost(&plan.lost).await?;
        self.propose_copies(plan, counts).await?;
        for copies in plan.trims.chunks(PAGE) {
            let command = Command::TrimCopies(TrimCopies {
                copies: copies.to_vec(),
                wanted,
                not_after: self.service.engine.now().plus(PLAN_VALIDITY),
                time,
            });
            let Response::CopiesTrimmed { trimmed } = self.service.propose_internal(command).await? else {
                return Err(unexpected_response("trim_copies"));
            };
            counts.trimmed += trimmed;
        }
        for replicas in plan.forgettable.chunks(PAGE) {
            let command = Command::ForgetReplicas(ForgetReplicas {
                replicas: replicas.to_vec(),
                wanted,
                not_after: self.service.engine.now().plus(PLAN_VALIDITY),
            });
            let Response::ReplicasForgotten { forgotten } = self.service.propose_internal(command).await?
            else {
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
                wanted: self.service.policy().replication_factor,
                time: self.service.policy().task_time(),
            });
            let response = match self.service.propose_internal(command).await {
                Ok(response) => response,
                Err(error) => {
                    // If the outcome is unknown, the space may be in use.
                    if !matches!(error, ServiceError::UnknownOutcome { .. }) {
                        self.service.release_reservations(reserved);
                    }
                    reservations.for_each(|reserved| self.service.release_reservations(reserved));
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

/// State of the current pass.
#[derive(Debug, Default)]
pub(super) struct CurrentPass {
    pub(super) began: Option<Instant>,
    /// The same by the engine's clock.
    pub(super) began_at: Option<Timestamp>,
    pub(super) tally: ChunkCounts,
    /// Copies to move between nodes in this pass.
    pub(super) imbalance: Imbalance,
    /// The previous pass found chunks with missing copies, so no copies are moved for balance.
    pub(super) has_missing_copies: bool,
}
