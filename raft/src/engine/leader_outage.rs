//! Detects that there is no leader, or that this replica is cut off from the cluster or was removed from it.
//!
//! Heartbeats of storage nodes are acknowledged before the leader has them. A replica without a leader must stop that
//! before the nodes are declared dead, so that they send their heartbeats to another replica.

use std::time::Duration;

use openraft::Instant;
use openraft::async_runtime::WatchReceiver;
use openraft::type_config::AsyncRuntime;
use zephyrfs_core::engine::EngineError;

use super::RaftEngine;

/// Time without a leader that is tolerated in addition to an election timeout, so that heartbeats do not fail during an
/// election.
const GRACE_PERIOD: Duration = Duration::from_secs(2);

/// Requests fail after this time without a leader that reaches a majority. Elections take about a second, so a longer wait
/// means that the quorum is lost. Many clients give up after five or ten seconds, and would not learn the reason.
const MAX_LEADER_WAIT: Duration = Duration::from_secs(4);

/// The same once an outage has lasted that long. A load balancer sends requests here until it notices the outage, and their
/// callers should soon try another replica.
const MAX_WAIT_IN_OUTAGE: Duration = Duration::from_secs(1);

/// A replica that gets messages from the leader but cannot reach it for this long is not ready, because writes fail there. The
/// leader answers from memory, so this is a fault of the network or of an address.
const MAX_UNREACHABLE: Duration = Duration::from_secs(10);

/// Interval between checks for a leader while a request waits.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

impl<R: AsyncRuntime> RaftEngine<R> {
    /// [`MAX_LEADER_WAIT`], extended for slow lines, or else [`MAX_WAIT_IN_OUTAGE`].
    pub(super) fn max_leader_wait(&self) -> Duration {
        let usual = self.timeouts.extend(MAX_LEADER_WAIT);
        if self.leader_contact.has_lost_leader_for(usual) && !self.has_responsive_leader() {
            MAX_WAIT_IN_OUTAGE
        } else {
            usual
        }
    }

    /// Waits for `within`, but stops after [`Self::max_leader_wait`] without a leader that reaches a majority.
    pub(super) async fn wait_while_led(&self, within: Duration) {
        let started = R::Instant::now();
        let mut last_led = started;
        while last_led.elapsed() < self.max_leader_wait() {
            let left = within.saturating_sub(started.elapsed());
            if left.is_zero() {
                return;
            }
            R::sleep(left.min(CHECK_INTERVAL)).await;
            if self.has_responsive_leader() {
                last_led = R::Instant::now();
            }
        }
    }

    /// Records that there is a leader now, if there is one. Called several times per election timeout.
    pub(super) fn record_leader(&self) {
        if self.has_responsive_leader() {
            self.leader_contact.record_leader();
        }
    }

    /// Returns the reason if this replica cannot reach the leader.
    pub(super) fn unreachable_leader(&self) -> Option<String> {
        let error = self.leader_contact.unreachable_for(MAX_UNREACHABLE)?;
        Some(format!(
            "requests do not reach the leader, which can reach this replica: {error}"
        ))
    }

    /// Returns an error if this replica has had no leader for longer than an election takes, or cannot reach it.
    pub(super) fn check_leader_outage(&self) -> Result<(), EngineError> {
        if let Some(reason) = self.unreachable_leader() {
            return Err(EngineError::Unavailable {
                reason: format!("{reason}; use another replica"),
            });
        }
        let outage = self.leader_contact.leader_age();
        if outage < GRACE_PERIOD + self.timeouts.extend(self.timing.election.1)
            || self.has_responsive_leader()
        {
            return Ok(());
        }
        let cause = self.join_status.reason();
        let cause = cause.map_or_else(String::new, |cause| format!(" ({cause})"));
        Err(EngineError::Unavailable {
            reason: format!(
                "this replica has had no contact with a leader for {} s{cause}; use another replica",
                outage.as_secs()
            ),
        })
    }

    /// Waits until this replica gets no more entries, because of an outage of the leader or a full disk. Returns the reason.
    pub(super) async fn until_left_behind(&self) -> EngineError {
        loop {
            // Sleep first, so that entries that have already arrived can be applied.
            R::sleep(CHECK_INTERVAL).await;
            if let Err(error) = self.check_leader_outage() {
                return error;
            }
            if let Some(reason) = self.lag_for_lack_of_space() {
                return EngineError::Unavailable { reason };
            }
        }
    }

    fn has_responsive_leader(&self) -> bool {
        // Released at once: `has_quorum` borrows the same value, and a second borrow can wait for the Raft task forever.
        let leader = self.raft.server_metrics().borrow_watched().current_leader;
        match leader {
            Some(leader) if leader == self.raft_id => self.has_quorum(),
            Some(_) => {
                self.leader_contact
                    .age()
                    .is_some_and(|age| age < self.timeouts.extend(self.timing.election.1))
                    && !self.member_reports.lacks_quorum()
            }
            None => false,
        }
    }
}
