//! Marks silent nodes inactive and ends expired maintenance.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use zephyrfs_core::SilenceTimer;
use zephyrfs_core::command::{ExpireNodes, PAGE};
use zephyrfs_core::id::NodeId;
use zephyrfs_runtime::duration;

use super::Nodes;
use crate::base::{Job, JobError};

/// Checks per `node_inactive_after`; the interval is at most one second.
const CHECKS_PER_TIMEOUT: u32 = 10;

/// Marks silent nodes inactive and ends expired maintenance.
pub struct Expiry {
    nodes: Arc<Nodes>,
    inactive_after: Duration,
    silence: SilenceTimer,
}

impl Expiry {
    /// Creates a job that marks nodes inactive after `inactive_after` without a heartbeat.
    pub fn new(nodes: Arc<Nodes>, inactive_after: Duration) -> Self {
        Self {
            nodes,
            inactive_after,
            silence: SilenceTimer::new(inactive_after.into()),
        }
    }
}

#[async_trait]
impl Job for Expiry {
    fn name(&self) -> &'static str {
        "node expiry"
    }

    fn interval(&self) -> Duration {
        (self.inactive_after / CHECKS_PER_TIMEOUT).clamp(Duration::from_millis(10), Duration::from_secs(1))
    }

    async fn run(&mut self, led_for: Duration) -> Result<(), JobError> {
        let now = self.nodes.base.now();
        let silent_since = self.silence.check(now, led_for.into());
        let due = self.nodes.base.engine.due_nodes(silent_since, now).await?;
        for page in due.chunks(PAGE) {
            // A node is not silent just because its heartbeat waits here.
            self.nodes.record_pending_of(page).await?;
            let command = ExpireNodes {
                nodes: page.to_vec(),
                silent_since,
            };
            let expired = self.nodes.base.propose_internal(command).await?;
            log_changes(&expired.inactive, &expired.back_in_service, self.inactive_after);
        }
        Ok(())
    }
}

fn log_changes(inactive: &[NodeId], back_in_service: &[NodeId], after: Duration) {
    let silent_for = duration::with_spaces(after);
    for node in inactive {
        tracing::warn!(node_id = %node, silent_for, "Node inactive");
    }
    for node in back_in_service {
        tracing::info!(node_id = %node, "Maintenance over");
    }
}
