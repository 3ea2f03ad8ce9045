//! Waiting until the local state is fresh enough for a read.

use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::{Select2, WatchReceiver};
use openraft::error::{LinearizableReadError, RaftError};
use openraft::type_config::AsyncRuntime;
use openraft::{Instant, ReadPolicy, ServerState};
use zephyrfs_core::engine::{Consistency, EngineError, Freshness};
use zephyrfs_proto::peer::{ReadIndexReply, ReadIndexRequest, read_index_reply};
use zephyrfs_trace::Stage;

use super::ReadRound;
use crate::engine::RaftEngine;
use crate::engine::proposing::no_leader;
use crate::peers::{ConnectionPurpose, retry_delay};

/// Maximum time that a read waits for an index to be applied. Callers with a shorter deadline stop waiting earlier.
const MAX_APPLY_WAIT: Duration = Duration::from_secs(30);

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Waits until the local state is as fresh as requested.
    pub(in crate::engine) async fn wait_until_fresh(&self, freshness: Freshness) -> Result<(), EngineError> {
        let Freshness {
            consistency,
            at_least,
            max_staleness,
        } = freshness;
        let needed = match (consistency, max_staleness) {
            (Consistency::Linearizable | Consistency::Leader, _) => Some(self.join_next_round().await?.index),
            (Consistency::Local, None) => {
                self.check_local()?;
                None
            }
            (Consistency::Local, Some(staleness)) => {
                // A read round proves how fresh the state is. Only the clock of this replica is used.
                let last = self
                    .read_rounds
                    .last_success()
                    .filter(|round| round.started.elapsed() <= staleness);
                match last {
                    Some(round) => Some(round.index),
                    None => Some(self.join_next_round().await?.index),
                }
            }
        };
        let needed = needed.max(at_least.map(|index| index.get())).unwrap_or(0);
        if self.applied_index() >= needed {
            return Ok(());
        }
        // A follower that can call the leader but gets no messages from it learns the index, and never gets the entries.
        match R::select2(self.wait_until_applied(needed), self.until_left_behind()).await {
            Select2::First(result) => result,
            // The index may come from a write of the same request, and `Unavailable` promises that nothing was changed.
            Select2::Second(outage) if at_least.is_some() => Err(EngineError::TimedOut {
                reason: format!("index {needed} is not applied here yet: {outage}"),
            }),
            Select2::Second(outage) => Err(outage),
        }
    }

    /// Fails if this replica has not joined a cluster yet, because it has no useful state then, not even an old one.
    fn check_local(&self) -> Result<(), EngineError> {
        if self.recovered.load(Ordering::Acquire) {
            return Ok(());
        }
        let is_voter = self.members().find(self.raft_id).is_some_and(|own| own.is_voter);
        if is_voter && self.applied_index() > 0 {
            return Ok(());
        }
        let reason = self.join_status.reason();
        Err(EngineError::Unavailable {
            reason: match reason {
                Some(reason) => format!("this replica has no data yet: {reason}"),
                None => "this replica has no data yet; try another".to_owned(),
            },
        })
    }

    /// Waits until this replica has applied the log up to an index.
    async fn wait_until_applied(&self, index: u64) -> Result<(), EngineError> {
        if self.applied_index() >= index {
            return Ok(());
        }
        let _catching_up = self.log.meter().stage(Stage::CatchUp);
        match R::timeout(MAX_APPLY_WAIT, self.store.until_applied(index)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) if self.failure().is_some() => Err(EngineError::Failed {
                reason: error.to_string(),
            }),
            Ok(Err(_)) => Err(EngineError::Unavailable {
                reason: "this replica is stopping; try another".to_owned(),
            }),
            Err(_) => Err(EngineError::TimedOut {
                reason: format!(
                    "index {index} is not applied here yet; this replica is at {}",
                    self.applied_index()
                ),
            }),
        }
    }

    /// Waits for the next read round that succeeds.
    async fn join_next_round(&self) -> Result<ReadRound<R::Instant>, EngineError> {
        let until_one_succeeds = async {
            let mut failures = 0_u32;
            loop {
                let Some(engine) = self.weak_self.upgrade() else {
                    return Err(no_leader());
                };
                let term = engine.leader().map(|leader| leader.term);
                let request = async move { engine.request_read_index().await };
                let confirming = self.log.meter().stage(Stage::ReadConfirmation);
                let round = self.read_rounds.join_next(request).await;
                drop(confirming);
                match round {
                    Err(EngineError::Unavailable { .. }) => {
                        failures = failures.saturating_add(1);
                        let _waiting = self.log.meter().stage(Stage::LeaderWait);
                        // Retries immediately when there is a new leader.
                        if let Ok(None) = R::timeout(retry_delay(failures), self.next_leader(term)).await {
                            // This replica has stopped, so further rounds would fail without a pause.
                            return Err(no_leader());
                        }
                    }
                    done => return done,
                }
            }
        };
        R::timeout(self.max_leader_wait(), until_one_succeeds)
            .await
            .unwrap_or_else(|_| Err(no_leader()))
    }

    /// Asks the leader for the index that a read must wait for.
    async fn request_read_index(&self) -> Result<u64, EngineError> {
        let leader = self.leader().ok_or_else(no_leader)?;
        if leader.id == self.raft_id {
            return self.read_index().await;
        }
        let service = self.connection_to(&leader.address);
        let request = ReadIndexRequest {
            route: Some(self.routes.route_to(leader.id)),
        };
        let unavailable = |reason: String| EngineError::Unavailable { reason };
        // Rounds run one at a time, so one that waits for a replaced leader would hold up all reads.
        let replaced = self.wait_for_leader(Some(leader.term), self.round_timeout());
        let Select2::First(reply) = R::select2(service.read_index(request), replaced).await else {
            return Err(unavailable("the leader did not answer in time".to_owned()));
        };
        let ReadIndexReply { outcome } = reply.map_err(|error| unavailable(error.to_string()))?;
        match outcome {
            Some(read_index_reply::Outcome::Index(index)) => Ok(index),
            Some(read_index_reply::Outcome::Unavailable(reason)) => Err(unavailable(reason)),
            None => Err(unavailable("the leader's reply is empty".to_owned())),
        }
    }

    /// As the leader, returns the commit index after a majority of the voters has confirmed the leadership.
    pub(in crate::engine) async fn read_index(&self) -> Result<u64, EngineError> {
        // No clock-based leases: a voter that restarts quickly forgets them.
        let read = self.raft.get_read_linearizer(ReadPolicy::ReadIndex);
        let read = R::timeout(self.round_timeout(), read)
            .await
            .map_err(|_| EngineError::Unavailable {
                reason: "the leader cannot reach a majority; try again".to_owned(),
            })?;
        read.map(|linearizer| linearizer.read_log_id().index())
            .map_err(|error| match error {
                RaftError::APIError(LinearizableReadError::ForwardToLeader(_)) => no_leader(),
                RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)) => EngineError::Unavailable {
                    reason: "the leader cannot reach a majority; try again".to_owned(),
                },
                RaftError::Fatal(fatal) => EngineError::Failed {
                    reason: format!("the Raft task ended: {fatal}"),
                },
            })
    }

    /// As the leader of `term`, waits until all entries that were committed before this call are applied.
    pub(in crate::engine) async fn wait_for_committed(&self, term: u64) -> Result<(), EngineError> {
        let leads = || {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            metrics.state == ServerState::Leader && metrics.vote.leader_id.term == term
        };
        if !leads() {
            return Err(no_leader());
        }
        let index = self.read_index().await?;
        self.wait_until_applied(index).await?;
        if leads() { Ok(()) } else { Err(no_leader()) }
    }

    /// A leader that does not answer for two election timeouts has probably been replaced.
    fn round_timeout(&self) -> Duration {
        self.timeouts.extend(self.timing.election.1) * 2
    }

    /// Returns a connection for requests to a replica.
    pub(in crate::engine) fn connection_to(
        &self,
        address: &str,
    ) -> std::sync::Arc<dyn crate::peers::PeerService> {
        let timeout = self.timeouts.connection(address, ConnectionPurpose::Requests);
        self.connections.get_or_connect(address, timeout)
    }
}
