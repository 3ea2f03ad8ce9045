//! Records waiting heartbeats: one command per flush interval and 1,000 nodes, and immediately if a sender waits for
//! it.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use tokio::time::{MissedTickBehavior, interval_at};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};
use zephyrfs_core::command::{Heartbeat, PAGE, RecordHeartbeats};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_core::{ReadSet, Rejection};
use zephyrfs_runtime::{Throttle, clock};

use super::pending::ReceivedBeat;
use super::urgent::UrgentBeat;
use crate::base::{ServiceError, local_at, wait_until};
use crate::nodes::Nodes;

/// Timeout of a command. Its heartbeats are then proposed again, since recording one twice is harmless.
const RECORD_TIMEOUT: Duration = Duration::from_secs(10);

/// The same if nodes wait for the result: without a leader they must learn it in time to retry.
const URGENT_RECORD_TIMEOUT: Duration = Duration::from_secs(2);

/// Interval at which a lasting failure is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Result of one command.
struct RecordedBatch {
    index: AppliedIndex,
    /// Nodes that are not registered or were unregistered.
    refused: BTreeSet<NodeId>,
}

impl Nodes {
    /// Records received heartbeats once per flush interval until `stop` is cancelled, then flushes the rest. Each
    /// process must run exactly one of these: without it heartbeats are accepted but never recorded.
    #[inline(never)]
    pub fn flush_heartbeats_until(&self, stop: CancellationToken) -> BoxFuture<'_, ()> {
        Box::pin(self.keep_flushing(stop))
    }

    async fn keep_flushing(&self, stop: CancellationToken) {
        let interval = self.base.settings().heartbeat_flush.max(Duration::from_millis(1));
        let mut ticks = interval_at((clock::now() + interval).into(), interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut failures = FailureLog::none();
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                _ = ticks.tick() => failures.note(self.record_pending().await),
                () = self.urgent_beats.arrived() => {}
            }
            // After each tick too, so that slow flushes cannot starve the senders that wait.
            self.record_urgent().await;
        }
        self.urgent_beats.close();
        self.record_urgent().await;
        if let Err(error) = self.record_pending().await {
            warn!(
                %error,
                heartbeats = self.pending_beats.all().len(),
                "Stopped before the last heartbeats were recorded; the next heartbeats of the nodes replace them"
            );
        }
    }

    async fn record_pending(&self) -> Result<(), ServiceError> {
        let mut contradicted = Vec::new();
        for batch in self.pending_beats.all().chunks(PAGE) {
            contradicted.append(&mut self.record_batch(batch).await?);
        }
        for batch in contradicted.chunks(PAGE) {
            self.record_batch(batch).await?;
        }
        Ok(())
    }

    /// Records the pending heartbeats of these nodes now. The flusher may be stuck in a slow write.
    pub(crate) async fn record_pending_of(&self, nodes: &[NodeId]) -> Result<(), ServiceError> {
        let pending = |node: &NodeId| Some((node.clone(), self.pending_beats.of(node)?));
        let batch: Vec<_> = nodes.iter().filter_map(pending).collect();
        if !batch.is_empty() {
            self.record_heartbeats(&batch, RECORD_TIMEOUT).await?;
        }
        Ok(())
    }

    /// Records heartbeats. Returns the later ones of nodes that sent contradicting ones.
    async fn record_batch(
        &self,
        batch: &[(NodeId, ReceivedBeat)],
    ) -> Result<Vec<(NodeId, ReceivedBeat)>, ServiceError> {
        let recorded = self.record_heartbeats(batch, RECORD_TIMEOUT).await?;
        self.wait_until_applied(recorded.index).await;
        Ok(self.pending_beats.recorded(batch))
    }

    /// Waits until this replica has applied the recorded heartbeats. Until then reads must still see the pending ones.
    async fn wait_until_applied(&self, index: AppliedIndex) {
        // After a timeout, reads briefly see an older heartbeat; nothing is lost.
        let _ = wait_until(
            record_deadline(),
            self.base.engine.view(ReadSet::default(), local_at(index)),
        )
        .await;
    }

    async fn record_urgent(&self) {
        let mut waiting = self.urgent_beats.take();
        while !waiting.is_empty() {
            let rest = waiting.split_off(waiting.len().min(PAGE));
            self.record_for(waiting).await;
            waiting = rest;
        }
    }

    async fn record_for(&self, waiting: Vec<UrgentBeat>) {
        let batch: Vec<_> = waiting
            .iter()
            .map(|waiting| (waiting.node.clone(), waiting.beat))
            .collect();
        let recorded = self.record_heartbeats(&batch, URGENT_RECORD_TIMEOUT).await;
        for UrgentBeat { node, answer, .. } in waiting {
            let result = match &recorded {
                Ok(recorded) if recorded.refused.contains(&node) => Err(ServiceError::Rejected {
                    rejection: Rejection::NodeRemoved { node },
                    index: recorded.index,
                }),
                Ok(recorded) => Ok(recorded.index),
                Err(error) => Err(error.clone()),
            };
            // The sender may no longer wait.
            let _ = answer.send(result);
        }
    }

    async fn record_heartbeats(
        &self,
        batch: &[(NodeId, ReceivedBeat)],
        within: Duration,
    ) -> Result<RecordedBatch, ServiceError> {
        let now = clock::now();
        let beats = batch
            .iter()
            .map(|(node, beat)| Heartbeat {
                node: node.clone(),
                age: beat.age(now),
                stats: beat.stats,
            })
            .collect();
        let command = RecordHeartbeats {
            beats,
            inactive_after: self.base.settings().node_inactive_after.into(),
        };
        let answer = self.base.propose_internal_within(command, within).await?;
        Ok(RecordedBatch {
            index: answer.index,
            refused: answer.value.refused.into_iter().collect(),
        })
    }
}

fn record_deadline() -> Option<Instant> {
    Some(clock::now() + RECORD_TIMEOUT)
}

/// Logs that recording fails, at most once per interval, and that it works again.
struct FailureLog {
    reminders: Throttle,
    since: Option<Instant>,
}

impl FailureLog {
    const fn none() -> Self {
        Self {
            reminders: Throttle::new(LOG_INTERVAL),
            since: None,
        }
    }

    fn note(&mut self, result: Result<(), ServiceError>) {
        let now = clock::now();
        match (result, self.since) {
            (Ok(()), None) => {}
            (Ok(()), Some(since)) => {
                self.since = None;
                info!(after = ?now.saturating_duration_since(since), "Heartbeats are recorded again");
            }
            (Err(error), since) => {
                self.since = since.or(Some(now));
                if self.reminders.allows(now) {
                    warn!(%error, "Cannot record heartbeats; they are kept and retried");
                }
            }
        }
    }
}
