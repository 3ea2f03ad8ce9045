//! Metrics in the format of Prometheus.

use prometheus::{Encoder as _, GaugeVec, IntCounter, IntCounterVec, IntGauge, Opts, Registry, TextEncoder};

use crate::disks::Disks;

/// Metrics of the node.
#[derive(Debug, Clone)]
pub(crate) struct Metrics {
    registry: Registry,
    chunks: IntGauge,
    used: IntGauge,
    available: IntGauge,
    disk_up: GaugeVec,
    /// Heartbeats that a coordinator accepted.
    pub(crate) heartbeats: IntCounter,
    /// Chunks that were damaged, unreadable or missing.
    pub(crate) damaged: IntCounter,
    /// Chunks that were decoded for clients that know no shards.
    pub(crate) assembled: IntCounter,
    /// Bytes of chunks by direction.
    bytes: IntCounterVec,
    tasks: IntCounterVec,
}

impl Metrics {
    pub(crate) fn new() -> Result<Self, prometheus::Error> {
        let registry = Registry::new();
        macro_rules! register {
            ($metric:expr) => {{
                let metric = $metric;
                registry.register(Box::new(metric.clone()))?;
                metric
            }};
        }
        let disk = Opts::new(
            "store_disk_up",
            "1 if the disk can be used, 0 if it failed, hangs, is read-only or is not mounted",
        );
        let bytes = Opts::new(
            "store_transferred_bytes_total",
            "Content of chunks that was received or sent",
        );
        let tasks = Opts::new("store_tasks_total", "Tasks of the coordinator by type and result");
        Ok(Self {
            chunks: register!(IntGauge::new(
                "store_chunks",
                "Chunks and shards on usable disks"
            )?),
            used: register!(IntGauge::new("store_used_bytes", "Size of usable chunks")?),
            available: register!(IntGauge::new("store_available_bytes", "Space for new chunks")?),
            disk_up: register!(GaugeVec::new(disk, &["disk"])?),
            heartbeats: register!(IntCounter::new(
                "store_heartbeats_total",
                "Heartbeats that a coordinator accepted"
            )?),
            damaged: register!(IntCounter::new(
                "store_damaged_chunks_total",
                "Chunks that were damaged, unreadable or missing"
            )?),
            assembled: register!(IntCounter::new(
                "store_assembled_chunks_total",
                "Chunks that were decoded from shards for a client or node that asked for the whole chunk"
            )?),
            bytes: register!(IntCounterVec::new(bytes, &["direction"])?),
            tasks: register!(IntCounterVec::new(tasks, &["type", "result"])?),
            registry,
        })
    }

    pub(crate) fn received(&self, bytes: u64) {
        self.bytes.with_label_values(&["received"]).inc_by(bytes);
    }

    pub(crate) fn sent(&self, bytes: u64) {
        self.bytes.with_label_values(&["sent"]).inc_by(bytes);
    }

    pub(crate) fn task(&self, kind: &str, is_done: bool) {
        let result = if is_done { "done" } else { "failed" };
        self.tasks.with_label_values(&[kind, result]).inc();
    }

    /// Returns all metrics as text.
    pub(crate) fn render(&self, disks: &Disks) -> Result<Vec<u8>, prometheus::Error> {
        let signed = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
        if let Some(usage) = disks.usage() {
            self.chunks.set(signed(usage.chunks));
            self.used.set(signed(usage.used));
            self.available.set(signed(usage.available));
        }
        for (root, is_usable) in disks.states() {
            let gauge = self.disk_up.with_label_values(&[&root.display().to_string()]);
            gauge.set(if is_usable { 1.0 } else { 0.0 });
        }
        let mut text = Vec::new();
        TextEncoder::new().encode(&self.registry.gather(), &mut text)?;
        Ok(text)
    }
}
