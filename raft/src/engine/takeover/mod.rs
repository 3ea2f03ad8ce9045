//! Replacing a leader that sends heartbeats but cannot commit, because its link, disk or host is slow.
//!
//! Its heartbeats prevent an election, and it cannot transfer leadership itself, because its messages arrive late.
//! Instead it reports the stall, and a follower takes over if a quorum without the leader responds faster.

mod backoff;
mod forwards;
mod stall;
mod support;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::type_config::AsyncRuntime;
use openraft::{Instant, ServerState};
use zephyrfs_proto::peer::{Ballot, StallReport};

use super::{RaftEngine, proposing};
use crate::peers::wire;
use backoff::TakeoverBackoff;
pub(super) use stall::Stalls;
use stall::{Progress, REPORT_TTL, Uncommitted};

/// Bytes per second of a slow but healthy link. The time to send pending commands at this rate does not count as a
/// stall.
const MIN_LINK_RATE: u64 = 10 << 20;

/// A leader that has exceeded the stall timeout.
#[derive(Debug, Clone, Copy)]
struct StalledLeader {
    ballot: Ballot,
    stalled: Duration,
}

/// State of the monitoring task.
struct Monitor<I> {
    uncommitted: Option<Uncommitted<I>>,
    /// The last measurement above the stall timeout.
    last_stall: Option<(Duration, I)>,
    is_stall_logged: bool,
    backoff: TakeoverBackoff<I>,
    attempts: Option<Attempts<I>>,
}

/// Failed takeovers of one leader.
struct Attempts<I> {
    term: u64,
    count: u32,
    last: I,
}

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Starts a task that sends heartbeats as the leader and monitors the leader as a follower.
    pub(super) fn monitor_leader(self: &Arc<Self>) {
        let (engine, interval) = (Arc::downgrade(self), self.timing.heartbeat);
        drop(R::spawn(async move {
            let mut monitor = Monitor {
                uncommitted: None,
                last_stall: None,
                is_stall_logged: false,
                backoff: TakeoverBackoff::default(),
                attempts: None,
            };
            let mut since_heartbeat = Duration::ZERO;
            loop {
                R::sleep(interval).await;
                let Some(engine) = engine.upgrade() else { return };
                engine.record_leader();
                let leads = engine.raft.server_metrics().borrow_watched().state == ServerState::Leader;
                if leads {
                    engine.check_commits(&mut monitor);
                    if engine.stalls.own() >= engine.stall_timeout() {
                        engine.report_stall();
                    }
                    since_heartbeat += interval;
                    if since_heartbeat + interval > engine.timeouts.heartbeat_interval() {
                        since_heartbeat = Duration::ZERO;
                        // Fails only when the Raft task has ended, which `failure` reports.
                        drop(engine.raft.trigger().heartbeat().await);
                    }
                } else {
                    monitor.is_stall_logged = false;
                    engine.stalls.own_ms.store(0, Ordering::Relaxed);
                    if engine.is_applying() {
                        // The leader applies the same commands, and answers them afterwards.
                        engine.stalls.forwards.restart();
                    }
                    engine.check_leader(&mut monitor).await;
                }
            }
        }));
    }

    /// Committed entries are not applied yet, for example a very large command.
    fn is_applying(&self) -> bool {
        let metrics = self.raft.data_metrics();
        let committed = metrics
            .borrow_watched()
            .local_committed
            .map(|committed| committed.index);
        committed > Some(self.applied_index())
    }

    /// Returns how long the current leader has been unable to commit, if that exceeds the stall timeout.
    pub(super) fn stalled(&self, leads: bool) -> Option<Duration> {
        if !leads {
            return self.stalled_leader().map(|leader| leader.stalled);
        }
        let stalled = self.stalls.own();
        (stalled >= self.stall_timeout()).then_some(stalled)
    }

    /// The leader that this replica follows, if it has stalled. Pending forwards show a stall even if the leader's
    /// report does not arrive.
    fn stalled_leader(&self) -> Option<StalledLeader> {
        let ballot = wire::ballot::<R>(&self.raft.server_metrics().borrow_watched().vote);
        if !ballot.committed || ballot.node == self.raft_id {
            return None;
        }
        let report = self.stalls.last_report().filter(|report| report.leader == ballot);
        let reported = report.map_or(Duration::ZERO, |report| report.stalled);
        let unanswered = self.stalls.forwards.unanswered_for();
        let stalled = reported.max(unanswered.saturating_sub(self.send_time()));
        (stalled >= self.stall_timeout()).then_some(StalledLeader { ballot, stalled })
    }

    fn stall_timeout(&self) -> Duration {
        self.timeouts.election().1 * 2
    }

    /// Updates and logs how long this leader has been unable to commit.
    fn check_commits(&self, monitor: &mut Monitor<R::Instant>) {
        let (term, voters) = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            let voters = metrics.membership_config.membership().voter_ids().count();
            (metrics.vote.leader_id.term, voters)
        };
        let progress = {
            let metrics = self.raft.data_metrics();
            let metrics = metrics.borrow_watched();
            Progress {
                term,
                last: metrics.last_log.map(|last| last.index),
                committed: metrics.local_committed.map(|committed| committed.index),
                quorum_age: metrics.last_quorum_acked.map(|at| at.elapsed()),
            }
        };
        let mut stalled = Uncommitted::stalled(&mut monitor.uncommitted, progress);
        stalled = stalled.saturating_sub(self.send_time());
        if voters == 1 {
            stalled = Duration::ZERO;
        }
        if stalled >= self.stall_timeout() {
            monitor.last_stall = Some((stalled, <R::Instant as Instant>::now()));
        } else if let Some((last, at)) = monitor.last_stall
            && at.elapsed() < REPORT_TTL
        {
            // An occasional commit does not end the stall.
            stalled = last;
        }
        let millis = u32::try_from(stalled.as_millis()).unwrap_or(u32::MAX);
        self.stalls.own_ms.store(millis, Ordering::Relaxed);
        let is_stalled = stalled >= self.stall_timeout();
        if is_stalled && !monitor.is_stall_logged {
            self.stalls.count.fetch_add(1, Ordering::Relaxed);
            tracing::warn!(
                term,
                stalled_ms = millis,
                "This leader cannot commit; check the other replicas, and the network, disk and CPU of this one"
            );
        }
        if monitor.is_stall_logged && !is_stalled {
            tracing::info!(term, "This leader can commit again");
        }
        monitor.is_stall_logged = is_stalled;
    }

    /// Reports the stall to the other voters. Heartbeats cannot carry the report: on a slow link they time out first.
    fn report_stall(self: &Arc<Self>) {
        if self.stalls.is_reporting.swap(true, Ordering::Relaxed) {
            return;
        }
        let engine = Arc::clone(self);
        drop(R::spawn(async move {
            let (leader, others) = {
                let metrics = engine.raft.server_metrics();
                let metrics = metrics.borrow_watched();
                let membership = metrics.membership_config.membership();
                let others = membership.voter_ids().filter(|id| *id != engine.raft_id);
                let others = others.filter_map(|id| Some((id, membership.get_node(&id)?.address.clone())));
                (wire::ballot::<R>(&metrics.vote), others.collect::<Vec<_>>())
            };
            let reports = others.into_iter().map(async |(id, address)| {
                let address = engine.addresses.find(id, &address);
                let report = StallReport {
                    route: Some(engine.routes.route_to(id)),
                    leader: Some(leader),
                    stalled_ms: engine.stalls.own_ms.load(Ordering::Relaxed),
                };
                // A lost report is repeated while the stall lasts.
                drop(
                    R::timeout(
                        engine.timeouts.extend_for(&address, REPORT_TTL / 2),
                        engine.connection_to(&address).report_stall(report),
                    )
                    .await,
                );
            });
            futures::future::join_all(reports).await;
            engine.stalls.is_reporting.store(false, Ordering::Relaxed);
        }));
    }

    /// Time to send the pending commands over a slow but healthy link.
    fn send_time(&self) -> Duration {
        let free = self.admission.available_permits() * proposing::ADMISSION_UNIT;
        let pending = self.max_pending_bytes.saturating_sub(free) as u64;
        Duration::from_millis(pending * 1_000 / MIN_LINK_RATE)
    }
}
