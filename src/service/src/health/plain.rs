//! Counts the plain content that nodes still hold in a cluster that encrypts.
//!
//! A counter in the rows would cost every write, and a pass over the older files, for a number that soon stays zero. So the leader
//! searches instead, with pauses that keep its average at a thousand rows per second.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use zephyrfs_core::health::PlainFacts;
use zephyrfs_core::id::Stage;
use zephyrfs_core::row::{PolicyRow, is_encrypted};
use zephyrfs_runtime::clock;

use super::Health;
use crate::base::{Job, JobError, local};

/// Pause between searches, and what each row adds to it.
const MIN_PAUSE: Duration = Duration::from_secs(2);
const PAUSE_PER_ROW: Duration = Duration::from_millis(1);

/// Each search that finds nothing doubles the next pause, at most this many times. New plain content is an exception.
const MAX_DOUBLINGS: u32 = 10;

/// Reports the plain files and versions.
pub struct PlainSurvey {
    health: Arc<Health>,
    facts: PlainFacts,
    next_search: Instant,
    doublings: u32,
}

impl PlainSurvey {
    /// Creates a job that searches as soon as the cluster encrypts.
    pub fn new(health: Arc<Health>) -> Self {
        Self {
            health,
            facts: PlainFacts::default(),
            next_search: clock::now(),
            doublings: 0,
        }
    }

    async fn search(&mut self) -> Result<(), JobError> {
        let base = &self.health.base;
        let policies = base.policies(local(), None).await?.value;
        let is_optional = |row: &PolicyRow| row.settings.requires_encryption == Some(false);
        let mut expects_more = policies.0.values().any(is_optional);
        let mut facts = PlainFacts::default();
        let mut pause = MIN_PAUSE;
        let mut scan = base.scan_all_stages(None);
        while let Some(page) = scan.next_page().await? {
            for (id, row) in &page {
                pause += PAUSE_PER_ROW;
                facts.count(id, row, &policies);
                // It began before the cluster encrypted, and may still be committed.
                expects_more |=
                    id.stage() == Stage::Upload && !is_encrypted(row.hash.as_str()) && row.is_encryptable();
            }
        }
        self.doublings = if expects_more || facts != PlainFacts::default() {
            0
        } else {
            MAX_DOUBLINGS.min(self.doublings + 1)
        };
        self.facts = facts;
        self.next_search = clock::now() + pause * (1 << self.doublings);
        Ok(())
    }
}

#[async_trait]
impl Job for PlainSurvey {
    fn name(&self) -> &'static str {
        "survey of plain content"
    }

    fn interval(&self) -> Duration {
        Duration::from_secs(1)
    }

    async fn run(&mut self, _led_for: Duration) -> Result<(), JobError> {
        if clock::now() >= self.next_search && self.health.keys.is_encrypting() {
            self.next_search = clock::now() + MIN_PAUSE;
            self.search().await?;
        }
        self.health.repair.report_plain(self.facts);
        Ok(())
    }
}
