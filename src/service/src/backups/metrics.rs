//! Metrics of scheduled backups.

use std::time::Duration;

use prometheus::{Gauge, IntGauge, Registry};
use zephyrfs_core::units::Timestamp;

/// Metrics of scheduled backups. Clones share them.
#[derive(Debug, Clone)]
pub struct BackupMetrics {
    last: IntGauge,
    interval: Gauge,
}

impl BackupMetrics {
    /// Adds the metrics to a registry.
    ///
    /// # Errors
    /// If it has them already.
    pub fn register(registry: &Registry) -> prometheus::Result<Self> {
        let metrics = Self {
            last: IntGauge::new(
                "coordinator_backup_last_success_timestamp_seconds",
                "Time of the last scheduled backup that was written and verified; 0 if this replica knows none. The leader updates it.",
            )?,
            interval: Gauge::new(
                "coordinator_backup_interval_seconds",
                "Interval of scheduled backups.",
            )?,
        };
        registry.register(Box::new(metrics.last.clone()))?;
        registry.register(Box::new(metrics.interval.clone()))?;
        Ok(metrics)
    }

    /// Shows the interval.
    pub fn interval(&self, interval: Duration) {
        self.interval.set(interval.as_secs_f64());
    }

    /// Shows the time of a verified backup.
    pub fn completed(&self, at: Timestamp) {
        self.last
            .set(i64::try_from(at.as_millis() / 1_000).unwrap_or(i64::MAX));
    }
}
