//! Metrics of repair, read during a scrape. Only the leader scans chunks, so only the leader has them, starting with
//! its first pass in the current term.

use std::sync::{Arc, Weak};
use std::time::Duration;

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{Gauge, IntCounterVec, IntGauge, IntGaugeVec, Opts};
use zephyrfs_core::repair::{Condition, TaskClass};
use zephyrfs_service::{PassReport, Problem, ProblemKind, RepairReport, Service};

use super::registry::gauge_value;

/// Maximum number of draining nodes with metrics, to limit the number of time series.
const MAX_DRAINS: usize = 100;

/// Metrics of repair.
pub(super) struct RepairGauges {
    /// Weak, because all references to the engine must be dropped before its files are closed.
    service: Weak<Service>,
    problems: IntGaugeVec,
    files: IntGaugeVec,
    braked: IntGauge,
    silent: IntGauge,
    waiting_deletions: IntGauge,
    unproven_nodes: IntGauge,
    rebalancing: IntGauge,
    window: IntGauge,
    chunks_by_copies: IntGaugeVec,
    waiting_chunks: IntGaugeVec,
    waiting_bytes: IntGaugeVec,
    oldest_waiting: IntGaugeVec,
    awaiting_nodes: IntGauge,
    without_source: IntGauge,
    unconfirmed: IntGauge,
    violations: IntGauge,
    drain_copies: IntGaugeVec,
    drain_bytes: IntGaugeVec,
    pass: Gauge,
    progress: Gauge,
    lag: Gauge,
    assigned_bytes: IntCounterVec,
}

fn gauge_vec(label: &'static str, name: &str, help: &str) -> prometheus::Result<IntGaugeVec> {
    IntGaugeVec::new(Opts::new(name, help), &[label])
}

impl RepairGauges {
    /// Creates the metrics of the repair of `service`.
    pub(super) fn new(service: &Arc<Service>) -> prometheus::Result<Self> {
        Ok(Self {
            service: Arc::downgrade(service),
            problems: IntGaugeVec::new(
                Opts::new(
                    "coordinator_problems",
                    "Number of chunks or nodes with a condition that `coordinator status` shows, by kind. Leader only.",
                ),
                &["kind", "severity"],
            )?,
            files: gauge_vec(
                "health",
                "coordinator_files_at_risk",
                "Number of degraded, unavailable and lost files; a lower bound if files share chunks. Leader only.",
            )?,
            braked: IntGauge::new(
                "coordinator_repair_braked",
                "1 while repair is stopped because many nodes fell silent together, otherwise 0. Leader only.",
            )?,
            silent: IntGauge::new(
                "coordinator_repair_braked_nodes",
                "Number of silent nodes that stop repair. Leader only.",
            )?,
            waiting_deletions: IntGauge::new(
                "coordinator_deletions_waiting_chunks",
                "Number of unknown chunks that are kept until an operator approves their deletion. Leader only.",
            )?,
            unproven_nodes: IntGauge::new(
                "coordinator_nodes_unproven",
                "Number of nodes whose replicas do not justify the deletion of others, because they restarted, lost their \
                disk, or share their id. Leader only.",
            )?,
            rebalancing: IntGauge::new(
                "coordinator_rebalancing",
                "1 while replicas move from full to empty nodes, otherwise 0. Leader only.",
            )?,
            window: IntGauge::new(
                "coordinator_repair_window_tasks",
                "Maximum number of concurrent non-urgent copies, and of concurrent deletions. Adapts to the response time \
                of the coordinator. Leader only.",
            )?,
            chunks_by_copies: gauge_vec(
                "copies",
                "coordinator_chunks_by_copies",
                "Number of chunks by the number of replicas on available nodes; 10 means 10 or more. Leader only.",
            )?,
            waiting_chunks: gauge_vec(
                "class",
                "coordinator_repair_waiting_chunks",
                "Number of chunks with pending or running copies or deletions by class. Leader only.",
            )?,
            waiting_bytes: gauge_vec(
                "class",
                "coordinator_repair_waiting_bytes",
                "Bytes to be copied or deleted by class. Leader only.",
            )?,
            oldest_waiting: gauge_vec(
                "class",
                "coordinator_repair_oldest_waiting_seconds",
                "Waiting time of the oldest pending chunk in seconds by class. Leader only.",
            )?,
            awaiting_nodes: IntGauge::new(
                "coordinator_chunks_awaiting_nodes",
                "Number of under-replicated chunks that wait for the return of a silent node, for example one in \
                maintenance. Leader only.",
            )?,
            without_source: IntGauge::new(
                "coordinator_chunks_without_source",
                "Number of chunks that are unavailable or lost. Leader only.",
            )?,
            unconfirmed: IntGauge::new(
                "coordinator_chunks_unconfirmed",
                "Number of chunks without a confirmed replica, for example during an upload. Leader only.",
            )?,
            violations: IntGauge::new(
                "coordinator_placement_violations",
                "Number of chunks whose replicas share a failure domain although another one is available. Leader only.",
            )?,
            drain_copies: gauge_vec(
                "node",
                "coordinator_drain_remaining_copies",
                "Number of replicas that are left on a draining node. Leader only, at most 100 nodes.",
            )?,
            drain_bytes: gauge_vec(
                "node",
                "coordinator_drain_remaining_bytes",
                "Bytes that are left on a draining node. Leader only, at most 100 nodes.",
            )?,
            pass: Gauge::new(
                "coordinator_patrol_pass_seconds",
                "Duration of the last complete pass over all chunks in seconds. Leader only.",
            )?,
            progress: Gauge::new(
                "coordinator_patrol_progress_ratio",
                "Progress of the current pass over all chunks, from 0 to 1; 0 between passes. Leader only.",
            )?,
            lag: Gauge::new(
                "coordinator_patrol_lag_seconds",
                "Seconds since the counts of chunks were last complete, or since this replica became the leader. \
                Leader only.",
            )?,
            assigned_bytes: IntCounterVec::new(
                Opts::new(
                    "coordinator_repair_bytes_total",
                    "Bytes that this replica assigned to nodes for copying as the leader, by class.",
                ),
                &["class"],
            )?,
        })
    }

    /// Returns the metrics of the current state.
    fn current_collectors(&self) -> [&dyn Collector; 11] {
        [
            &self.problems,
            &self.braked,
            &self.waiting_deletions,
            &self.unproven_nodes,
            &self.silent,
            &self.rebalancing,
            &self.window,
            &self.drain_copies,
            &self.drain_bytes,
            &self.progress,
            &self.lag,
        ]
    }

    /// Returns the metrics of the last complete pass.
    fn last_pass_collectors(&self) -> [&dyn Collector; 10] {
        [
            &self.files,
            &self.chunks_by_copies,
            &self.waiting_chunks,
            &self.waiting_bytes,
            &self.oldest_waiting,
            &self.awaiting_nodes,
            &self.without_source,
            &self.unconfirmed,
            &self.violations,
            &self.pass,
        ]
    }

    fn update_problems(&self, problems: &[Problem]) {
        for kind in ProblemKind::ALL {
            let problem = problems.iter().find(|problem| problem.kind == *kind);
            self.problems
                .with_label_values(&[kind.as_str(), kind.severity().as_str()])
                .set(gauge_value(problem.map_or(0, |problem| problem.count)));
        }
    }

    fn update(&self, report: &RepairReport, chunks: u64) {
        let silent = report.brake.as_ref().map_or(0, |brake| brake.silent.len());
        self.waiting_deletions.set(gauge_value(report.waiting_deletions));
        self.unproven_nodes.set(gauge_value(report.unproven_nodes as u64));
        self.braked.set(i64::from(report.brake.is_some()));
        self.silent.set(gauge_value(silent as u64));
        self.rebalancing.set(i64::from(report.rebalances));
        self.window.set(gauge_value(report.window as u64));
        self.drain_copies.reset();
        self.drain_bytes.reset();
        for (node, usage) in report.drains.iter().take(MAX_DRAINS) {
            let labels = [node.as_str()];
            self.drain_copies
                .with_label_values(&labels)
                .set(gauge_value(usage.copies));
            self.drain_bytes
                .with_label_values(&labels)
                .set(gauge_value(usage.bytes.get()));
        }
        self.lag
            .set(report.since.map_or(0.0, |since| since.elapsed().as_secs_f64()));
        self.progress.set(if chunks == 0 {
            0.0
        } else {
            (report.looked_at as f64 / chunks as f64).min(1.0)
        });
    }

    /// Updates the gauges of the last pass, which ended `age` ago.
    fn update_last_pass(&self, pass: &PassReport, age: Duration) {
        let tally = &pass.tally;
        self.pass.set(pass.took.as_secs_f64());
        self.chunks_by_copies.reset();
        for (copies, chunks) in &tally.by_copies {
            self.chunks_by_copies
                .with_label_values(&[copies.to_string()])
                .set(gauge_value(*chunks));
        }
        for class in TaskClass::ALL {
            let waiting = tally.waiting.get(&class).copied().unwrap_or_default();
            let waited = waiting
                .oldest
                .map_or(0, |since| pass.ended.since(since).get() / 1_000 + age.as_secs());
            let labels = [class.as_str()];
            self.waiting_chunks
                .with_label_values(&labels)
                .set(gauge_value(waiting.chunks));
            self.waiting_bytes
                .with_label_values(&labels)
                .set(gauge_value(waiting.bytes.get()));
            self.oldest_waiting
                .with_label_values(&labels)
                .set(gauge_value(waited));
        }
        for condition in [Condition::Degraded, Condition::Unavailable, Condition::Lost] {
            let files = tally.files.get(&condition).copied().unwrap_or_default();
            self.files
                .with_label_values(&[condition.as_str()])
                .set(gauge_value(files));
        }
        let misplaced = tally
            .waiting
            .get(&TaskClass::Misplaced)
            .map_or(0, |waiting| waiting.chunks);
        self.violations.set(gauge_value(misplaced));
        self.awaiting_nodes.set(gauge_value(tally.awaiting_nodes));
        self.unconfirmed.set(gauge_value(tally.unconfirmed));
        self.without_source.set(gauge_value(tally.without_source));
    }
}

impl Collector for RepairGauges {
    fn desc(&self) -> Vec<&Desc> {
        let parts = self
            .current_collectors()
            .into_iter()
            .chain(self.last_pass_collectors());
        parts
            .chain([&self.assigned_bytes as &dyn Collector])
            .flat_map(Collector::desc)
            .collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let Some(service) = self.service.upgrade() else {
            return Vec::new();
        };
        for (class, bytes) in service.repair.repair_bytes_assigned() {
            let counter = self.assigned_bytes.with_label_values(&[class.as_str()]);
            counter.inc_by(bytes.saturating_sub(counter.get()));
        }
        let mut families = self.assigned_bytes.collect();
        if let Some(report) = service.repair.repair_report() {
            if let Some(problems) = service.health.known_problems() {
                self.update_problems(&problems);
            }
            self.update(&report, service.repair.chunks());
            families.extend(self.current_collectors().into_iter().flat_map(Collector::collect));
            // Without a complete pass, zeros would wrongly report that no chunk needs repair.
            if let Some(pass) = &report.last_pass {
                let age = report.since.map_or(Duration::ZERO, |ended| ended.elapsed());
                self.update_last_pass(pass, age);
                families.extend(
                    self.last_pass_collectors()
                        .into_iter()
                        .flat_map(Collector::collect),
                );
            }
        }
        families
    }
}
