//! Records the used space once a day, so that `status` can say when it will run out.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use zephyrfs_core::health::{add_space_sample, daily_growth};
use zephyrfs_core::row::MonitoringRecord;
use zephyrfs_core::units::ByteSize;
use zephyrfs_runtime::clock;

use super::{Monitoring, creation};
use crate::base::{Job, JobError, ServiceError};

const START: &str = "space-";

/// Pause between reads of the samples. A new leader also waits this long for heartbeats before it adds one.
const PAUSE: Duration = Duration::from_secs(60 * 60);

/// Reports the daily growth of the used space.
pub struct SpaceWatch {
    monitoring: Arc<Monitoring>,
    growth: ByteSize,
    next_read: Instant,
}

impl SpaceWatch {
    /// Creates a job that reads the samples at once.
    pub fn new(monitoring: Arc<Monitoring>) -> Self {
        Self {
            monitoring,
            growth: ByteSize::ZERO,
            next_read: clock::now(),
        }
    }

    async fn update(&mut self, may_add: bool) -> Result<(), ServiceError> {
        let base = &self.monitoring.base;
        let mut samples = match self.monitoring.local_records(START).await?.pop() {
            Some((_, MonitoringRecord::UsedSpace(samples))) => samples,
            _ => Vec::new(),
        };
        if may_add
            && let Some(used) = self.monitoring.health.used_space()
            && add_space_sample(&mut samples, base.now(), used)
        {
            let record = MonitoringRecord::UsedSpace(samples.clone());
            base.propose_internal(creation(format!("{START}used"), record))
                .await?;
        }
        self.growth = daily_growth(&samples);
        Ok(())
    }
}

#[async_trait]
impl Job for SpaceWatch {
    fn name(&self) -> &'static str {
        "watch over space"
    }

    fn interval(&self) -> Duration {
        Duration::from_secs(1)
    }

    async fn run(&mut self, led_for: Duration) -> Result<(), JobError> {
        if clock::now() >= self.next_read {
            self.update(led_for >= PAUSE).await?;
            self.next_read = clock::now() + PAUSE;
        }
        // Each term starts with an empty report.
        self.monitoring
            .repair
            .report_watched(|facts| facts.daily_growth = self.growth);
        Ok(())
    }
}
