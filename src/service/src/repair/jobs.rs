//! Jobs that repair chunks and check restarted nodes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use zephyrfs_runtime::clock;

use super::{Repair, Repairer};
use crate::base::{Job, JobError, Pause, SCAN_INTERVAL};

/// Runs repair rounds.
pub struct RepairRounds {
    repair: Arc<Repairer>,
    progress: Repair,
    paused_until: Instant,
}

/// After a round the job pauses as long as the round took, up to this limit, so that clients have priority.
const MAX_PAUSE: Duration = Duration::from_secs(5);

impl RepairRounds {
    /// Creates a job that runs a repair round every half second.
    pub fn new(repair: Arc<Repairer>) -> Self {
        Self {
            repair,
            progress: Repair::default(),
            paused_until: clock::now(),
        }
    }
}

#[async_trait]
impl Job for RepairRounds {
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
        let result = self.repair.repair(&mut self.progress, led_for).await;
        let ended = clock::now();
        // A search has left the thread to clients, so it counts as a part of the pause.
        let searched = self
            .progress
            .chunk_work
            .as_ref()
            .map_or(Duration::ZERO, |work| work.searched);
        let worked = ended.duration_since(began).saturating_sub(searched);
        self.paused_until = ended + worked.saturating_sub(searched).min(MAX_PAUSE);
        Ok(result?)
    }
}

/// Confirms that restarted nodes still have their chunks.
pub struct RestartedNodes {
    repair: Arc<Repairer>,
    pause: Pause,
}

impl RestartedNodes {
    /// Creates a job that checks for restarted nodes every second.
    pub fn new(repair: Arc<Repairer>) -> Self {
        // It reads the chunks of a node again and again while it is in doubt, which can take long.
        let pause = Pause::new(100);
        Self { repair, pause }
    }
}

#[async_trait]
impl Job for RestartedNodes {
    fn name(&self) -> &'static str {
        "check of restarted nodes"
    }

    fn interval(&self) -> Duration {
        SCAN_INTERVAL
    }

    async fn run(&mut self, _led_for: Duration) -> Result<(), JobError> {
        self.pause.run(self.repair.confirm_restarted_nodes()).await
    }
}
