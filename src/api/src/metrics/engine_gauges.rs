//! Metrics of the engine's data and status, read during a scrape.

use std::sync::{Arc, Weak};

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntGauge, IntGaugeVec, Opts};
use zephyrfs_core::Engine;
use zephyrfs_core::row::{NodeStatus, TaskKind};

use super::cluster_gauges::ClusterGauges;
use super::leader_changes::LeaderChanges;
use super::registry::gauge_value;
use super::removed_nodes::RemovedNodes;

/// Label of unregistered nodes.
const REMOVED: &str = "removed";

/// Metrics of an engine.
pub(super) struct EngineGauges {
    /// Weak, because all references to the engine must be dropped before its files are closed.
    engine: Weak<dyn Engine>,
    nodes: IntGaugeVec,
    removed: RemovedNodes,
    files: IntGauge,
    chunks: IntGauge,
    unreferenced_chunks: IntGauge,
    tasks: IntGaugeVec,
    cluster: ClusterGauges,
    /// Collected here instead of being registered separately, so that a scrape includes a change that it detects
    /// itself.
    leader_changes: LeaderChanges,
}

impl EngineGauges {
    /// Creates the metrics of `engine`.
    pub(super) fn new(
        engine: &Arc<dyn Engine>,
        removed: RemovedNodes,
        leader_changes: LeaderChanges,
    ) -> prometheus::Result<Self> {
        Ok(Self {
            engine: Arc::downgrade(engine),
            removed,
            // The first three names end in `_total` although they are gauges, because existing dashboards use them.
            nodes: IntGaugeVec::new(
                Opts::new("coordinator_nodes_total", "Number of storage nodes by status."),
                &["status"],
            )?,
            files: IntGauge::new("coordinator_files_total", "Number of files.")?,
            chunks: IntGauge::new(
                "coordinator_chunks_total",
                "Number of chunks that belong to files.",
            )?,
            unreferenced_chunks: IntGauge::new(
                "coordinator_unreferenced_chunks",
                "Number of chunks without a file, which are kept for a grace period.",
            )?,
            tasks: IntGaugeVec::new(
                Opts::new(
                    "coordinator_tasks",
                    "Number of unfinished tasks of storage nodes by type.",
                ),
                &["type"],
            )?,
            cluster: ClusterGauges::new()?,
            leader_changes,
        })
    }

    fn refresh(&self, engine: &dyn Engine) {
        let totals = engine.totals().value;
        let removed = self.removed.get();
        for status in NodeStatus::ALL {
            let mut count = totals.nodes_with(status);
            if status == NodeStatus::Inactive {
                count = count.saturating_sub(removed);
            }
            self.nodes
                .with_label_values(&[status.as_str()])
                .set(gauge_value(count));
        }
        self.nodes.with_label_values(&[REMOVED]).set(gauge_value(removed));
        self.files.set(gauge_value(totals.files));
        self.chunks.set(gauge_value(totals.chunks));
        self.unreferenced_chunks
            .set(gauge_value(totals.unreferenced_chunks));
        for kind in TaskKind::ALL {
            self.tasks
                .with_label_values(&[kind.as_str()])
                .set(gauge_value(totals.tasks_of(kind)));
        }
        let status = engine.status();
        self.leader_changes.observe_status(&status);
        self.cluster.update(&status);
    }

    fn collectors(&self) -> impl Iterator<Item = &dyn Collector> {
        let state: [&dyn Collector; 6] = [
            self.leader_changes.counter(),
            &self.nodes,
            &self.files,
            &self.chunks,
            &self.unreferenced_chunks,
            &self.tasks,
        ];
        state.into_iter().chain(self.cluster.collectors())
    }
}

impl Collector for EngineGauges {
    fn desc(&self) -> Vec<&Desc> {
        self.collectors().flat_map(Collector::desc).collect()
    }

    /// Returns no metrics after the engine was dropped.
    fn collect(&self) -> Vec<MetricFamily> {
        let Some(engine) = self.engine.upgrade() else {
            return Vec::new();
        };
        self.refresh(&*engine);
        self.collectors().flat_map(Collector::collect).collect()
    }
}
