//! Proposing commands, at this replica or at the leader.
//!
//! A command is sent to one leader at a time. If that leader is lost before it answers, the next one checks whether the
//! command took effect, and accepts it only if it did not: see [`crate::recent`].

mod batches;
mod groups;
mod inbound;
mod leader;
mod leader_lookup;
mod leader_stages;
mod outbound;
mod outcome;
mod send_state;

use std::sync::{Arc, Weak};
use std::time::Duration;

use openraft::Instant;
use openraft::async_runtime::Select2;
use openraft::error::ClientWriteError;
use openraft::type_config::AsyncRuntime;
use tokio::sync::{OwnedSemaphorePermit, TryAcquireError};
use zephyrfs_core::encoding::{self, DecodeError, Encoded, Version};
use zephyrfs_core::engine::{At, EngineError};
use zephyrfs_core::{Command, Proposal, Response};
use zephyrfs_trace::Stage;

pub(super) use groups::WaitingCommands;
pub(super) use leader::Leader;
pub(super) use outbound::Forwarder;
use outcome::ProposalOutcome;
use send_state::SendState;

use super::RaftEngine;
use crate::recent::{Decision, Lookup};
use crate::responder::CommandResponder;
use crate::types::{LeaderTerm, LogCommand, LogData, Outcome};

/// Unit for counting the bytes of pending commands. A small command takes one.
pub(super) const ADMISSION_UNIT: usize = 1 << 10;

/// Delay before a retry at a replica that did not accept a command.
const RETRY_DELAY: Duration = Duration::from_millis(10);

/// A command from a client of this replica.
struct OutgoingCommand {
    /// `None` after an attempt at this replica has consumed it. It can be decoded again from `encoded`.
    proposal: Option<Proposal>,
    encoded: Arc<Encoded>,
    permit: Arc<OwnedSemaphorePermit>,
    /// The command has an idempotency key, so a retry cannot apply it twice.
    has_idempotency_key: bool,
    /// If the command is decided, its log index is above this one.
    after_index: u64,
    /// Term of the last leader that was lost while it had the command.
    lost_term: Option<u64>,
    send_state: Arc<SendState>,
}

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Proposes a command and waits for its result, even during elections.
    pub(super) async fn propose(
        &self,
        proposal: Proposal,
        within: Duration,
    ) -> Result<At<Response>, EngineError> {
        let encoded = encoding::encode(&proposal).map_err(|error| EngineError::Failed {
            reason: format!("cannot encode a command: {error}"),
        })?;
        let began = <R::Instant as Instant>::now();
        self.wait_until_served(within).await?;
        let within = within.saturating_sub(began.elapsed());
        self.check_supported(encoded.version)?;
        let outgoing = OutgoingCommand {
            permit: Arc::new(self.admit(encoded.bytes.len())?),
            has_idempotency_key: proposal.idempotency.is_some(),
            proposal: Some(proposal),
            encoded: encoded.into(),
            after_index: self.applied_index(),
            lost_term: None,
            send_state: Arc::default(),
        };
        let send_state = Arc::clone(&outgoing.send_state);
        let proposed = R::select2(self.propose_with_retries(outgoing), self.wait_while_led(within));
        match proposed.await {
            Select2::First(result) => result,
            Select2::Second(()) if send_state.cancel() => Err(EngineError::Unavailable {
                reason: match self.join_status.reason() {
                    Some(reason) => format!("{reason}; nothing was changed"),
                    None => "no leader was found in time; nothing was changed".to_owned(),
                },
            }),
            Select2::Second(()) => Err(EngineError::UnknownOutcome {
                reason: "no answer in time".to_owned(),
            }),
        }
    }

    /// Sends a command to one leader after another until one decides it.
    async fn propose_with_retries(&self, mut outgoing: OutgoingCommand) -> Result<At<Response>, EngineError> {
        let mut lost: Option<String> = None;
        loop {
            // Only a later leader can tell whether a command without an idempotency key took effect.
            let after = outgoing.lost_term.filter(|_| !outgoing.has_idempotency_key);
            let waiting = self.log.meter().stage(Stage::LeaderWait);
            let Some(leader) = self.wait_for_leader(after, self.max_leader_wait()).await else {
                return Err(leader_timeout(lost));
            };
            drop(waiting);
            match self.try_leader(&leader, &mut outgoing).await {
                ProposalOutcome::Decided(decision) => return to_result(decision),
                // An earlier leader may have accepted the command, so a retry must find out.
                ProposalOutcome::Refused(EngineError::Overloaded { .. }) if lost.is_some() => {}
                ProposalOutcome::Refused(error) => return Err(refusal_error(error, lost)),
                ProposalOutcome::NotAccepted => {
                    if lost.is_none() {
                        outgoing.send_state.mark_not_accepted();
                    }
                }
                ProposalOutcome::Lost(reason) => {
                    tracing::debug!(reason, term = leader.term, "The leader did not answer a command");
                    outgoing.lost_term = Some(leader.term);
                    lost = Some(reason);
                }
            }
            // Wait before the retry, but not longer than until there is a new leader.
            let _waiting = self.log.meter().stage(Stage::LeaderWait);
            if let Ok(None) = R::timeout(RETRY_DELAY, self.next_leader(Some(leader.term))).await {
                return Err(refusal_error(stopping(), lost));
            }
        }
    }

    async fn try_leader(&self, leader: &Leader, outgoing: &mut OutgoingCommand) -> ProposalOutcome {
        let sent_before = outgoing.lost_term.map(|_| outgoing.after_index);
        if leader.id != self.raft_id {
            let command = outbound::OutboundCommand {
                encoded: Arc::clone(&outgoing.encoded),
                sent_before,
                permit: Arc::clone(&outgoing.permit),
                send_state: Arc::clone(&outgoing.send_state),
            };
            // Do not wait for a stalled leader when there is a new one: it can no longer commit the command.
            let new_leader = async {
                if self.next_leader(Some(leader.term)).await.is_none() {
                    // This replica is stopping, but the leader still answers.
                    std::future::pending::<()>().await;
                }
            };
            let forwarded = self.forwarder.forward(leader, command, self.log.meter());
            let pending = self.stalls.forwards.add();
            return match R::select2(forwarded, new_leader).await {
                Select2::First(outcome) => {
                    if !matches!(outcome, ProposalOutcome::Lost(_)) {
                        pending.answered();
                    }
                    outcome
                }
                Select2::Second(_) => {
                    ProposalOutcome::Lost("the leader changed while the write was pending".to_owned())
                }
            };
        }
        if !self.has_quorum() || !outgoing.send_state.mark_sent() {
            return ProposalOutcome::NotAccepted;
        }
        let proposal = match outgoing.proposal.take() {
            Some(proposal) => proposal,
            None => match encoding::decode(&outgoing.encoded.bytes, outgoing.encoded.version) {
                Ok(proposal) => proposal,
                Err(error) => return ProposalOutcome::Refused(decode_error(&error)),
            },
        };
        self.propose_as_leader(
            proposal,
            &outgoing.encoded,
            leader.term,
            sent_before,
            Arc::clone(&outgoing.permit),
        )
        .await
    }

    /// Proposes a command as the leader of `term`. If `sent_before` is set, an earlier leader may have accepted the
    /// command, at an index above it.
    async fn propose_as_leader(
        &self,
        proposal: Proposal,
        encoded: &Encoded,
        term: u64,
        sent_before: Option<u64>,
        permit: Arc<OwnedSemaphorePermit>,
    ) -> ProposalOutcome {
        if let Some(above) = sent_before {
            // The log does not show yet that this leader has accepted the command.
            if self.waiting_commands.contains(proposal.id) {
                return ProposalOutcome::NotAccepted;
            }
            // When a majority confirms that this replica is the leader, all entries that earlier leaders committed are
            // applied here. Their other entries can no longer be committed.
            if self.wait_for_committed(term).await.is_err() {
                return ProposalOutcome::NotAccepted;
            }
            // This leader may have accepted the command itself, before the connection was lost.
            if self.store.until_applied(self.log.last_index()).await.is_err() {
                return ProposalOutcome::NotAccepted;
            }
            match self.recent.find(proposal.id, above) {
                Lookup::Decided(decision) => return ProposalOutcome::Decided(decision),
                Lookup::NotDecided => {}
                // The state remembers the results of commands with idempotency keys, and for longer. But a repeated
                // registration restores a file that was deleted meanwhile, which only a retry by the client may do.
                Lookup::Forgotten
                    if proposal.idempotency.is_some()
                        && !matches!(proposal.command, Command::RegisterFile(_)) => {}
                Lookup::Forgotten => {
                    return ProposalOutcome::Refused(EngineError::UnknownOutcome {
                        reason:
                            "the leader was lost while the write was pending, and the next one has not been \
                                 running long enough to know its outcome"
                                .to_owned(),
                    });
                }
            }
        }
        if let Err(error) = self.check_space(&proposal.command) {
            return ProposalOutcome::Refused(error);
        }
        match LogCommand::stamped(self.cluster_time(), proposal, encoded) {
            Ok(command) => self.append_command(command, term, permit).await,
            Err(error) => ProposalOutcome::Refused(EngineError::Failed {
                reason: format!("cannot encode a command: {error}"),
            }),
        }
    }

    /// As the leader, appends an entry that is no command. The state shows whether this was successful.
    pub(super) async fn propose_entry(&self, data: LogData) {
        let Some(leader) = self.leader().filter(|leader| leader.id == self.raft_id) else {
            return;
        };
        if let Ok(permit) = self.admit(1) {
            let appended = self.append(data, leader.term, vec![Arc::new(permit)]).await;
            drop(appended.await);
        }
    }

    /// Returns an error if the cluster cannot store data of a version yet.
    fn check_supported(&self, needed: Version) -> Result<(), EngineError> {
        self.check_served()?;
        if needed <= Version::OLDEST_SERVED {
            return Ok(());
        }
        let current = self.version();
        if needed <= current {
            return Ok(());
        }
        Err(EngineError::unsupported(needed, current))
    }

    /// Appends an entry to the log, only as the leader of `term`. Returns a future of its result, which is the same for all its
    /// commands unless they are decided.
    async fn append(
        &self,
        data: LogData,
        term: u64,
        permits: Vec<Arc<OwnedSemaphorePermit>>,
    ) -> impl Future<Output = Result<Outcome, ProposalOutcome>> + use<R> {
        let (responder, result) = CommandResponder::new(permits, data.timelines().cloned().collect());
        let accepted = if self.has_quorum() {
            let write = self.raft.write(data).with_leader(LeaderTerm::new(term));
            let written = write.responder(responder).await;
            written.map_err(|fatal| stopped(Some(self), &fatal.to_string()))
        } else {
            Err(ProposalOutcome::NotAccepted)
        };
        let engine = Weak::clone(&self.weak_self);
        async move {
            accepted?;
            // No result means that the Raft task ended. The entry may be in the log.
            let Ok(written) = result.await else {
                return Err(stopped(engine.upgrade().as_deref(), "no result"));
            };
            written.map(|written| written.data).map_err(|error| match error {
                ClientWriteError::ForwardToLeader(_) => ProposalOutcome::NotAccepted,
                ClientWriteError::LogEntryDiscarded(_) => {
                    ProposalOutcome::Lost("the leader changed while the write was pending".to_owned())
                }
                ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_) => {
                    ProposalOutcome::Refused(EngineError::Failed {
                        reason: format!("a command was treated as a membership change: {error}"),
                    })
                }
            })
        }
    }

    /// Reserves memory for a command until it is applied, or rejects it if too many are pending.
    fn admit(&self, bytes: usize) -> Result<OwnedSemaphorePermit, EngineError> {
        let units = u32::try_from(bytes.div_ceil(ADMISSION_UNIT)).unwrap_or(u32::MAX);
        Arc::clone(&self.admission)
            .try_acquire_many_owned(units)
            .map_err(|error| match error {
                TryAcquireError::Closed => stopping(),
                TryAcquireError::NoPermits => EngineError::Overloaded {
                    reason: "too many pending writes; try again in a moment".to_owned(),
                },
            })
    }
}

/// The Raft task ended while it had a command.
fn stopped<R: AsyncRuntime>(engine: Option<&RaftEngine<R>>, cause: &str) -> ProposalOutcome {
    let failure = engine.and_then(RaftEngine::failure);
    let reason = failure.as_deref().unwrap_or(cause);
    ProposalOutcome::Lost(format!(
        "the leader stopped while the write was pending: {reason}"
    ))
}

fn to_result(decision: Arc<Decision>) -> Result<At<Response>, EngineError> {
    let Decision { index, result } = Arc::unwrap_or_clone(decision);
    match result {
        Ok(value) => Ok(At { index, value }),
        Err(rejection) => Err(EngineError::Rejected { rejection, index }),
    }
}

/// Returns the error for a refused command. If an earlier leader was lost while it had the command, the outcome is
/// unknown.
fn refusal_error(error: EngineError, lost: Option<String>) -> EngineError {
    match (error, lost) {
        (error @ EngineError::UnknownOutcome { .. }, _) | (error, None) => error,
        (error, Some(lost)) => EngineError::UnknownOutcome {
            reason: format!("{lost}; the retry failed: {error}"),
        },
    }
}

/// Returns the error after waiting too long for a leader.
fn leader_timeout(lost: Option<String>) -> EngineError {
    match lost {
        Some(reason) => EngineError::UnknownOutcome { reason },
        None => no_leader(),
    }
}

/// The error for a replica that is stopping.
fn stopping() -> EngineError {
    EngineError::Unavailable {
        reason: "this replica is stopping; try another".to_owned(),
    }
}

/// The error for a missing leader.
pub(super) fn no_leader() -> EngineError {
    EngineError::Unavailable {
        reason:
            "there is no leader, so nothing was done; try again when a majority of the replicas is running"
                .to_owned(),
    }
}

fn decode_error(error: &DecodeError) -> EngineError {
    EngineError::Failed {
        reason: format!("cannot decode a command: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::engine::EngineError;

    use super::refusal_error;

    #[test]
    fn refusal_after_a_lost_leader_reports_an_unknown_outcome() {
        let overloaded = || EngineError::Overloaded {
            reason: "full".to_owned(),
        };
        assert!(matches!(
            refusal_error(overloaded(), None),
            EngineError::Overloaded { .. }
        ));
        let lost = Some("the leader was lost".to_owned());
        assert!(matches!(
            refusal_error(overloaded(), lost),
            EngineError::UnknownOutcome { reason } if reason.contains("lost") && reason.contains("full")
        ));
    }
}
