//! Metrics of watchers, read during a scrape.

use std::sync::Arc;

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntCounter, IntCounterVec, IntGauge, Opts};
use zephyrfs_service::{CutOff, Watchers};

use super::registry::gauge_value;

/// Metrics of the watchers of this process.
pub(super) struct WatcherMetrics {
    watchers: Arc<Watchers>,
    connected: IntGauge,
    sent: IntCounter,
    cut_off: IntCounterVec,
}

impl WatcherMetrics {
    /// Creates the metrics of `watchers`.
    pub(super) fn new(watchers: Arc<Watchers>) -> prometheus::Result<Self> {
        Ok(Self {
            watchers,
            connected: IntGauge::new("coordinator_watchers", "Number of connected watchers.")?,
            sent: IntCounter::new(
                "coordinator_watch_events_total",
                "Number of changes sent to watchers.",
            )?,
            cut_off: IntCounterVec::new(
                Opts::new(
                    "coordinator_watchers_cut_off_total",
                    "Number of watches ended by the coordinator, by reason.",
                ),
                &["reason"],
            )?,
        })
    }

    fn collectors(&self) -> [&dyn Collector; 3] {
        [&self.connected, &self.sent, &self.cut_off]
    }
}

impl Collector for WatcherMetrics {
    fn desc(&self) -> Vec<&Desc> {
        self.collectors().into_iter().flat_map(Collector::desc).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        self.connected.set(gauge_value(self.watchers.count() as u64));
        raise_to(&self.sent, self.watchers.sent());
        for reason in CutOff::ALL {
            let counter = self.cut_off.with_label_values(&[reason.as_str()]);
            raise_to(&counter, self.watchers.cut_off(reason));
        }
        self.collectors()
            .into_iter()
            .flat_map(Collector::collect)
            .collect()
    }
}

/// Increases a counter to `count`, which never decreases.
fn raise_to(counter: &IntCounter, count: u64) {
    counter.inc_by(count.saturating_sub(counter.get()));
}
