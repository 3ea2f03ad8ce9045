//! Metrics of scheduled backups.

use std::time::Duration;

use prometheus::{Gauge, IntGauge, Registry};
use zephyrfs_core::units::Timestamp;

/// Metrics of scheduled backups. Clones share them.
#[derive(Debug, Clone)]
pub struct BackupMetrics {
    registry: Registry,
    last: IntGauge,
    interval: Gauge,
}

impl BackupMetrics {
    /// Creates the metrics for a registry. They appear there once backups are [scheduled](Self::show), because alerts take them
    /// as a promise of backups.
    ///
    /// # Errors
    /// If their names are invalid.
    pub fn new(registry: &Registry) -> prometheus::Result<Self> {
        Ok(Self {
            registry: registry.clone(),
            last: IntGauge::new(
                "coordinator_backup_last_success_timestamp_seconds",
                "Time of the last scheduled backup that was written and verified; 0 if this replica knows none. The leader updates it.",
            )?,
            interval: Gauge::new(
                "coordinator_backup_interval_seconds",
                "Interval of scheduled backups.",
            )?,
        })
    }

    /// Adds the metrics to their registry, with the interval.
    pub fn show(&self, interval: Duration) {
        self.interval.set(interval.as_secs_f64());
        let last = self.registry.register(Box::new(self.last.clone()));
        if let Err(error) = last.and(self.registry.register(Box::new(self.interval.clone()))) {
            tracing::warn!(%error, "Cannot show the metrics of backups");
        }
    }

    /// Shows the time of a verified backup.
    pub fn completed(&self, at: Timestamp) {
        self.last
            .set(i64::try_from(at.as_millis() / 1_000).unwrap_or(i64::MAX));
    }
}
