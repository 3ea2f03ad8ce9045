//! Repair, run by the leader: follows changes and proposes missing copies, deletes unneeded copies, completes drains,
//! and renews or abandons due tasks.
//!
//! The planners in the core decide what to do; this module reads their input, proposes the commands and reports
//! progress. Its state is expendable: a new leader starts at the first chunk and finds the same work again. Each
//! command checks its own preconditions, so a replica that wrongly considers itself leader does no harm.

mod audits;
mod backup_mark;
mod changes;
mod chunks;
mod controls;
mod deletions;
mod disks;
mod drain_obstacle;
mod drains;
mod jobs;
mod missing_copies;
mod outages;
mod pass_schedule;
mod report;
mod supervision;
mod tasks;

use std::sync::Arc;
use std::time::{Duration, Instant};

use zephyrfs_core::engine::Freshness;
use zephyrfs_core::id::ChunkId;
use zephyrfs_core::repair::{BandwidthBudget, CongestionWindow, RepairMemory, SlowNodes, TaskLimits};
use zephyrfs_core::units::{Millis, Timestamp};
use zephyrfs_core::{NodeMap, ReadSet};
use zephyrfs_runtime::clock;

use crate::base::{Base, ServiceError, local, translate};
use crate::nodes::Nodes;
use crate::placement::Placer;
use changes::ChunkWork;
use deletions::UnknownChunks;
use disks::ReviewedDisks;
use pass_schedule::PassSchedule;
use report::RepairState;

pub use controls::{BrakeRelease, RepairChange};
pub use jobs::{RepairRounds, RestartedNodes};
pub use report::{BackupSchedule, PassReport, RepairReport, RepairStatistics, RunningPass};

pub(crate) use missing_copies::{Wait, brake_summary};

/// Latency measurements per round.
const LATENCY_SAMPLES: usize = 3;

/// Interval of measurements while nothing is repaired. Each sends a message to every replica.
const IDLE_SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

/// Timeout of a measurement. Anything slower counts as very slow, whatever the cause.
const MAX_LATENCY: Duration = Duration::from_secs(1);

/// Interval at which the policies are read. Their changes have no events.
const POLICY_INTERVAL: Duration = Duration::from_secs(3);

/// Progress of repair.
#[derive(Debug, Default)]
pub struct Repair {
    /// Term in which this replica is leader; the state is reset when it changes.
    term: u64,
    memory: RepairMemory,
    /// Start of the supervision without a long pause.
    supervised_since: Option<Timestamp>,
    pace: CongestionWindow,
    latency_measured_at: Option<Instant>,
    chunk_work: Option<ChunkWork>,
    unreferenced: PassSchedule<ChunkId>,
    unknown: UnknownChunks,
    reviewed: ReviewedDisks,
    audits: audits::Audits,
    outages: outages::Outages,
    slow_nodes: SlowNodes,
    policies_read_at: Option<Instant>,
    /// There was no leader for so long that the known node states are outdated. `None` until the first node map.
    had_leader_gap: Option<bool>,
}

/// Rounds of repair, their findings, and an operator's controls.
pub struct Repairer {
    base: Arc<Base>,
    placement: Arc<Placer>,
    nodes: Arc<Nodes>,
    findings: RepairState,
}

impl Repairer {
    pub(crate) fn new(base: &Arc<Base>, placement: &Arc<Placer>, nodes: &Arc<Nodes>) -> Arc<Self> {
        Arc::new(Self {
            base: Arc::clone(base),
            placement: Arc::clone(placement),
            nodes: Arc::clone(nodes),
            findings: RepairState::default(),
        })
    }

    /// Runs one round, which covers a bounded part of the work. `led_for` is the time for which this replica has been
    /// leader without interruption.
    ///
    /// # Errors
    /// [`ServiceError`]; a later round finds the remaining work again.
    pub async fn repair(&self, repair: &mut Repair, led_for: Duration) -> Result<(), ServiceError> {
        let term = self.base.engine.status().term;
        let result = self.run_round(repair, term, led_for).await;
        self.findings.share(&*self.base.engine, term);
        result
    }

    async fn run_round(&self, repair: &mut Repair, term: u64, led_for: Duration) -> Result<(), ServiceError> {
        if repair.term != term {
            *repair = Repair {
                term,
                memory: RepairMemory::new(BandwidthBudget::new(self.base.settings().repair_rates())),
                ..Repair::default()
            };
        }
        self.adjust_pace(repair).await?;
        self.supervise().await?;
        let supervised_since = self.base.cluster_state.get().map(|row| row.supervised_since);
        if repair.supervised_since != supervised_since {
            repair.supervised_since = supervised_since;
            repair.memory.restart_surplus();
            if let Some(work) = &mut repair.chunk_work {
                work.backlog.reassess_surplus();
            }
        }
        let node_map = self.placement.cached_node_map(None).await?;
        let settings = self.base.settings();
        let has_heard_nodes = led_for >= settings.heartbeat_interval * 2 + settings.heartbeat_flush;
        self.findings
            .set_brake(term, node_map.brake.as_ref(), has_heard_nodes);
        self.findings.set_window(repair.pace.window());
        self.follow_outages(&node_map, &mut repair.outages).await?;
        self.follow_backups(&node_map).await?;
        if repair
            .policies_read_at
            .is_none_or(|at| clock::since(at) >= POLICY_INTERVAL)
        {
            self.read_demands().await?;
            repair.policies_read_at = Some(clock::now());
        }
        self.review_disks(&node_map, &mut repair.reviewed).await?;
        let cluster = self.base.cluster_state.get();
        let is_stopped = node_map.is_repair_stopped(cluster.as_ref());
        let control = cluster.map(|row| row.repair).unwrap_or_default();
        let rate = control.rate.or(self.base.settings().repair_rates().overall);
        repair.memory.budget.set_overall_rate(rate);
        let work = self
            .follow_changes(&mut repair.chunk_work, &node_map, &mut repair.memory)
            .await?;
        repair
            .memory
            .tidy(self.base.now(), self.base.settings().task_time());
        let mut limits = TaskLimits {
            window: repair.pace.window(),
            ..TaskLimits::default()
        };
        if is_stopped {
            // Without task slots, the planner only counts: it reserves neither space nor bandwidth.
            limits.overall = 0;
        }
        let mut open = self.open_tasks(&node_map, limits, &mut repair.slow_nodes).await?;
        if is_stopped {
            self.repair_chunks(work, &mut open.workload, &mut repair.memory, true)
                .await?;
            // Health and `ok-to-stop` need audits, above all during rolling restarts and outages.
            return self
                .audit(&node_map, &mut repair.audits, &mut work.read_backs)
                .await;
        }
        repair.pace.under_way(open.workload.under_way());
        let had_leader_gap = *repair
            .had_leader_gap
            .get_or_insert_with(|| self.had_leader_gap(&node_map));
        if !had_leader_gap || has_heard_nodes {
            self.handle_due_tasks(&node_map, &open, &mut repair.memory)
                .await?;
            self.repair_chunks(work, &mut open.workload, &mut repair.memory, false)
                .await?;
        }
        self.delete_unreferenced(
            &node_map,
            &mut open,
            &mut repair.unreferenced,
            &mut repair.unknown,
        )
        .await?;
        self.audit(&node_map, &mut repair.audits, &mut work.read_backs)
            .await?;
        self.finish_drains(&node_map).await
    }

    async fn read_demands(&self) -> Result<(), ServiceError> {
        let reads = ReadSet {
            policies: true,
            ..ReadSet::default()
        };
        let policies = self
            .base
            .view("the policies", reads, local(), None)
            .await?
            .value
            .policies;
        let copies = policies.0.values().filter_map(|policy| policy.settings.copies);
        self.findings.set_policy_copies(copies.collect());
        let mut data_shards = policies
            .0
            .values()
            .filter_map(|policy| policy.settings.data_shards);
        self.findings
            .set_has_coding_policy(data_shards.any(|data| data > 1));
        Ok(())
    }

    /// Measures the latency of the coordinator and adjusts the amount of concurrent repair to it.
    async fn adjust_pace(&self, repair: &mut Repair) -> Result<(), ServiceError> {
        let pace = &mut repair.pace;
        let is_recent = |at| clock::since(at) < IDLE_SAMPLE_INTERVAL;
        if pace.is_idle() && repair.latency_measured_at.is_some_and(is_recent) {
            return Ok(());
        }
        let samples = if pace.is_idle() { 1 } else { LATENCY_SAMPLES };
        for _ in 0..samples {
            let began = clock::now();
            let view = self.base.engine.view(ReadSet::default(), Freshness::default());
            match tokio::time::timeout(MAX_LATENCY, view).await {
                Ok(Err(error)) => return Err(translate(error, false)),
                // A timeout counts as a very slow response.
                Ok(Ok(_)) | Err(_) => pace.answered(clock::since(began)),
            }
        }
        repair.latency_measured_at = Some(clock::now());
        let settles_in = self.base.settings().heartbeat_interval + self.base.settings().heartbeat_flush;
        pace.adjust(self.base.now(), settles_in.into());
        Ok(())
    }

    /// Returns true if no heartbeat was recorded for so long that there cannot have been a leader. Nodes that were
    /// silent before may have returned, and nodes that fetched copies could not report them, so they get time to do so.
    fn had_leader_gap(&self, node_map: &NodeMap) -> bool {
        let span = self.base.settings().heartbeat_interval + self.base.settings().heartbeat_flush;
        let newest = node_map.nodes().filter_map(|node| node.last).max();
        newest.is_some_and(|newest| self.base.now().since(newest) > Millis::from(span))
    }
}
