//! Background job that repairs chunks.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use zephyrfs_runtime::clock;

use super::runner::{Job, JobError};
use crate::{Repair as Progress, Service};

/// Runs repair rounds.
pub struct Repair {
    service: Arc<Service>,
    progress: Progress,
    paused_until: Instant,
}

/// After a round the job pauses as long as the round took, up to this limit, so that clients have priority.
const MAX_PAUSE: Duration = Duration::from_secs(5);

impl Repair {
    /// Creates a job that runs a repair round every half second.
    pub fn new(service: Arc<Service>) -> Self {
        Self {
            service,
            progress: Progress::default(),
            paused_until: clock::now(),
        }
    }
}

#[async_trait]
impl Job for Repair {
    fn name(&self) -> &'static str {
        "repair"
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(500)
    }

    async fn run(&mut self, led_for: Duration) -> Result<(), JobError> {
        let began = clock::now();
        if began < self.paused_until {
            return Ok(());
        }
        let result = self.service.repair(&mut self.progress, led_for).await;
        let ended = clock::now();
        self.paused_until = ended + ended.duration_since(began).min(MAX_PAUSE);
        Ok(result?)
    }
}
