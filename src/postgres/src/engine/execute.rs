//! Executes commands. Each is a transaction, which is retried after a conflict.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use rand::RngExt as _;
use sqlx::{query, query_scalar};
use tokio::sync::{mpsc, oneshot};
use zephyrfs_core::engine::{At, EngineError};
use zephyrfs_core::event::ChangeKind;
use zephyrfs_core::id::RequestId;
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_core::{Context, Envelope, Proposal, Rejection, Response, decide};
use zephyrfs_trace::{Stage, StageTimer};

use super::batch::{batch_reads, can_batch, shutting_down};
use super::batch_decisions::named_rows;
use super::errors::not_applied;
use super::queued_command::{
    Attempts, BatchOutcome, BatchProgress, Cancellation, QueuedCommand, ReportOnDrop,
};
use super::start::PostgresEngine;

use crate::columns::Uuid;
use crate::error::StoreError;
use crate::load::{LoadMode, load, lock_nodes};
use crate::session::Session;
use crate::session::Transaction;
use crate::tables::events;
use crate::write::{ChangeRecord, ProposalMutations, Write};

/// Limits of the backoff after a conflict. It doubles with every attempt and is random.
const MIN_BACKOFF: Duration = Duration::from_millis(2);
const MAX_BACKOFF: Duration = Duration::from_millis(200);

/// Added to the statement timeout, so that the server's own timeout takes effect first.
const TIMEOUT_MARGIN: Duration = Duration::from_secs(5);

/// Result of an attempt.
enum AttemptResult {
    Committed(At<Response>),
    /// The decision changes no rows.
    Decided(Result<Response, Rejection>, AppliedIndex),
    /// An earlier attempt was committed.
    AlreadyCommitted,
    /// No earlier attempt was committed or can still be committed, so the later decision is valid.
    Blocked,
}

/// Event that has the id of a proposal.
enum ProposalEvent {
    Committed,
    Tombstone,
}

impl PostgresEngine {
    /// The first attempt goes to `own_queue` instead of the common one.
    pub(super) async fn propose(
        &self,
        proposal: Proposal,
        within: Duration,
        own_queue: Option<mpsc::Sender<QueuedCommand>>,
    ) -> Result<At<Response>, EngineError> {
        self.check_supported(&proposal)?;
        if let Some(reason) = self.writes.refusal() {
            return Err(EngineError::Unavailable { reason });
        }
        let began = Instant::now();
        let name = proposal.command.name();
        let cancellation = Arc::new(Cancellation::default());
        let executing = async {
            if can_batch(&proposal) {
                self.execute_batched(proposal, &cancellation, own_queue).await
            } else {
                // Its batch begins when all senders are gone.
                drop(own_queue);
                self.retry_until_done(&proposal, &cancellation, Attempts::default())
                    .await
            }
        };
        let result = match tokio::time::timeout(within, executing).await {
            Ok(result) => result,
            Err(_) if cancellation.cancel() => Err(EngineError::Unavailable {
                reason: "the database did not finish before the deadline; nothing was changed".to_owned(),
            }),
            Err(_) => Err(EngineError::UnknownOutcome {
                reason: "the deadline passed while the database was writing".to_owned(),
            }),
        };
        let is_ok = matches!(result, Ok(_) | Err(EngineError::Rejected { .. }));
        self.options.observer.ended(name, began.elapsed(), is_ok);
        result
    }

    /// Queues a command for a batch, and executes it alone if the batch cannot.
    async fn execute_batched(
        &self,
        proposal: Proposal,
        cancellation: &Arc<Cancellation>,
        mut own_queue: Option<mpsc::Sender<QueuedCommand>>,
    ) -> Result<At<Response>, EngineError> {
        let mut rows = None;
        loop {
            let reads = batch_reads(&proposal);
            let (reply, outcome) = oneshot::channel();
            let progress = BatchProgress::queued();
            let waiting = ReportOnDrop(Arc::clone(&progress));
            let command = QueuedCommand {
                rows: rows.unwrap_or_else(|| named_rows(&reads)),
                reads,
                proposal: proposal.clone(),
                cancellation: Arc::clone(cancellation),
                reply,
                progress,
            };
            let queued = match own_queue.take() {
                Some(queue) => queue.send(command).await,
                None => self.queue.send(command).await,
            };
            queued.map_err(|_| shutting_down())?;
            // A worker that was stopped sends no result.
            let no_result = |_| {
                if cancellation.cancel() {
                    shutting_down()
                } else {
                    unknown_outcome(&StoreError::Unavailable("this instance is stopping".to_owned()))
                }
            };
            let outcome = outcome.await.map_err(no_result)?;
            drop(waiting);
            return match outcome {
                BatchOutcome::Later(needed) => {
                    rows = Some(needed);
                    continue;
                }
                BatchOutcome::Decided(Ok(value), index) => Ok(At { index, value }),
                BatchOutcome::Decided(Err(rejection), index) => {
                    Err(EngineError::Rejected { rejection, index })
                }
                BatchOutcome::Failed(error) => Err(not_applied(error)),
                BatchOutcome::RetryAlone(attempts) => {
                    self.retry_until_done(&proposal, cancellation, attempts).await
                }
            };
        }
    }

    async fn retry_until_done(
        &self,
        proposal: &Proposal,
        cancellation: &Cancellation,
        mut attempts: Attempts,
    ) -> Result<At<Response>, EngineError> {
        loop {
            let error = match self.attempt(proposal, &mut attempts, cancellation).await {
                Ok(AttemptResult::Committed(response)) => return Ok(response),
                Ok(AttemptResult::Decided(Ok(value), index)) => return Ok(At { index, value }),
                Ok(AttemptResult::Decided(Err(rejection), index)) => {
                    return Err(EngineError::Rejected { rejection, index });
                }
                Ok(AttemptResult::AlreadyCommitted) => match attempts.unconfirmed.take() {
                    Some(response) => return Ok(response),
                    None => StoreError::corrupt("found the event of a proposal that was never committed"),
                },
                Ok(AttemptResult::Blocked) => match attempts.later_decision.take() {
                    Some((Ok(value), index)) => return Ok(At { index, value }),
                    Some((Err(rejection), index)) => {
                        return Err(EngineError::Rejected { rejection, index });
                    }
                    None => StoreError::corrupt("found an unexpected tombstone of a proposal"),
                },
                Err(error) => error,
            };
            let cause = match &error {
                StoreError::Conflict(_) => "conflict",
                StoreError::ConnectionLost(_) => "connection",
                // Another connection may accept the write: this one began while the database was read-only.
                StoreError::ReadOnly(_) if !std::mem::replace(&mut attempts.was_read_only, true) => {
                    "connection"
                }
                // The database knows the outcome, so this retries. In a lasting outage, another instance may reach it sooner.
                _ if attempts.unconfirmed.is_some() && error.is_transient() && !self.has_lasting_outage() => {
                    "connection"
                }
                _ if attempts.unconfirmed.is_some() => return Err(unknown_outcome(&error)),
                _ => return Err(not_applied(error)),
            };
            self.options.observer.retried(proposal.command.name(), cause);
            attempts.number += 1;
            let _waiting = StageTimer::start(Stage::DatabaseRetry);
            tokio::time::sleep(backoff(attempts.number)).await;
        }
    }

    async fn attempt(
        &self,
        proposal: &Proposal,
        attempts: &mut Attempts,
        cancellation: &Cancellation,
    ) -> Result<AttemptResult, StoreError> {
        let mut connection = self.acquire().await?;
        let mut outcome = self
            .attempt_on(connection.server()?, proposal, attempts, cancellation)
            .await;
        if let Ok(
            AttemptResult::Decided(Ok(_), _) | AttemptResult::AlreadyCommitted | AttemptResult::Blocked,
        ) = outcome
        {
            outcome = self.wait_for_standbys(connection.server()?).await.and(outcome);
        }
        connection.keep_unless_lost(&outcome);
        outcome
    }

    async fn attempt_on(
        &self,
        connection: &mut Session,
        proposal: &Proposal,
        attempts: &mut Attempts,
        cancellation: &Cancellation,
    ) -> Result<AttemptResult, StoreError> {
        let index = self.index();
        let reads = proposal.reads();
        let begin = async {
            Ok(connection
                .begin_with("BEGIN ISOLATION LEVEL READ COMMITTED")
                .await?)
        };
        let mut transaction = self.with_timeout(begin).await?;
        if !reads.usage.is_empty() {
            self.with_timeout(lock_nodes(&mut transaction, &reads.nodes))
                .await?;
        }
        let loaded = self
            .with_timeout(load(&mut transaction, &reads, LoadMode::Write))
            .await?;
        if attempts.unconfirmed.is_some() {
            match self
                .with_timeout(find_proposal_event(&mut transaction, proposal.id))
                .await?
            {
                None => {}
                Some(found) => {
                    self.roll_back(transaction).await?;
                    return Ok(match found {
                        ProposalEvent::Committed => AttemptResult::AlreadyCommitted,
                        ProposalEvent::Tombstone => AttemptResult::Blocked,
                    });
                }
            }
        }
        let envelope = Envelope {
            proposed_at: loaded.now,
            proposal: proposal.clone(),
        };
        let context = Context {
            index,
            now: loaded.now,
            version: self.writable_version(),
        };
        let effects = match decide(&envelope, &loaded.view, &context) {
            Ok(effects) if !effects.mutations.is_empty() => effects,
            no_writes => {
                self.roll_back(transaction).await?;
                let response = no_writes.map(|effects| effects.response);
                if attempts.unconfirmed.is_none() {
                    return Ok(AttemptResult::Decided(response, index));
                }
                // An attempt that writes nothing does not conflict with the event of an earlier attempt, which may
                // still be running.
                attempts.later_decision = Some((response, index));
                return self.block_proposal(connection, proposal.id).await;
            }
        };
        let decided = [ProposalMutations {
            id: proposal.id,
            version: context.version,
            mutations: &effects.mutations,
        }];
        let write = self
            .with_timeout(Write::prepare(&mut transaction, &decided, loaded))
            .await?;
        let written = self.with_timeout(write.run(&mut transaction)).await?;
        if !cancellation.start_commit() {
            self.roll_back(transaction).await?;
            return Err(StoreError::Conflict("the command was cancelled".to_owned()));
        }
        let commit = async { Ok(transaction.commit().await.map(|()| written)?) };
        if let Err(error) = self.commit(&decided, commit).await {
            if error.is_connection_lost() {
                // The server may have committed. The event of the transaction will show it.
                attempts.unconfirmed = Some(At {
                    index,
                    value: effects.response,
                });
            } else if attempts.unconfirmed.is_none() {
                cancellation.commit_failed();
            }
            return Err(error);
        }
        Ok(AttemptResult::Committed(At {
            index,
            value: effects.response,
        }))
    }
}

impl PostgresEngine {
    /// Inserts a tombstone with the id of a proposal, so that an attempt that is still running can no longer be
    /// committed. The insert waits for such an attempt until the lock timeout, and is then retried.
    async fn block_proposal(
        &self,
        connection: &mut Session,
        id: RequestId,
    ) -> Result<AttemptResult, StoreError> {
        let inserting = async {
            let done = query(events::INSERT_TOMBSTONE)
                .bind(Uuid(*id.as_bytes()))
                .execute(&mut *connection)
                .await?;
            Ok(done.rows_affected() > 0)
        };
        // If the response is lost, the next attempt finds the tombstone. If there was a conflicting event, it is
        // committed, so the query below finds it.
        if self.with_timeout(inserting).await? {
            return Ok(AttemptResult::Blocked);
        }
        match self.with_timeout(find_proposal_event(connection, id)).await? {
            Some(ProposalEvent::Tombstone) => Ok(AttemptResult::Blocked),
            Some(ProposalEvent::Committed) => Ok(AttemptResult::AlreadyCommitted),
            None => Err(StoreError::Conflict(
                "the event of the proposal was deleted".to_owned(),
            )),
        }
    }

    /// Waits until the synchronous standbys have all that is visible. A commit becomes visible without them if its wait is
    /// interrupted, as by a restart. So a write that finds its work done needs a later commit as proof.
    pub(super) async fn wait_for_standbys(&self, connection: &mut Session) -> Result<(), StoreError> {
        // Each attempt would leave a server process waiting.
        if let Some(reason) = self.writes.refusal() {
            return Err(StoreError::Unavailable(reason));
        }
        let write = query(events::INSERT_FOR_STANDBYS).bind(Uuid(rand::random()));
        self.commit(&[], async {
            Ok(write.execute(connection).await.map(|_| Vec::new())?)
        })
        .await
    }

    /// Tries to write a tombstone. Returns true if the proposal can no longer be committed.
    #[cfg(test)]
    pub(crate) async fn blocks_proposal(&self, id: RequestId) -> bool {
        let mut connection = self.acquire().await.unwrap();
        let outcome = self.block_proposal(connection.server().unwrap(), id).await;
        matches!(outcome, Ok(AttemptResult::Blocked))
    }

    /// Rolls back at once. Otherwise the rows would stay locked until the connection is used again.
    pub(super) async fn roll_back(&self, transaction: Transaction<'_>) -> Result<(), StoreError> {
        self.with_timeout(async { Ok(transaction.rollback().await?) })
            .await
    }

    /// Waits for the server with a timeout, because it may have disappeared without closing the connection. The poller
    /// usually notices that first, and the caller can then try another instance.
    pub(super) async fn with_timeout<T>(
        &self,
        work: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        let timeout = self.options.statement_timeout + TIMEOUT_MARGIN;
        let result = tokio::select! {
            biased;
            result = tokio::time::timeout(timeout, work) => result,
            Some(reason) = self.until_lasting_outage() => return Err(StoreError::ConnectionLost(reason)),
        };
        if let Ok(Err(error @ StoreError::DiskFull(_))) = &result {
            self.writes.note_full_disk(error);
        }
        result.unwrap_or_else(|_| Err(StoreError::no_response(timeout)))
    }

    fn has_lasting_outage(&self) -> bool {
        self.last_poll.borrow().lasting_outage().is_some()
    }

    /// Waits for a lasting outage, and returns its reason.
    async fn until_lasting_outage(&self) -> Option<String> {
        let mut last_poll = self.last_poll.subscribe();
        let seen = last_poll.wait_for(|seen| seen.lasting_outage().is_some()).await;
        seen.ok()?.lasting_outage()
    }

    /// Commits proposals, and updates the local state. While the database confirms no commit, the connection is given up,
    /// so that reads can use others.
    pub(super) async fn commit(
        &self,
        decided: &[ProposalMutations<'_>],
        commit: impl Future<Output = Result<Vec<ChangeRecord>, StoreError>>,
    ) -> Result<(), StoreError> {
        let ids = decided.iter().map(|one| Uuid(*one.id.as_bytes()));
        let committing = self.own_writes.begin(ids.collect());
        let written = tokio::select! {
            biased;
            result = self.with_timeout(commit) => result,
            () = self.writes.closed() => {
                Err(StoreError::ConnectionLost(StoreError::Unconfirmed.to_string()))
            }
        }?;
        committing.confirm(written.iter().map(|written| &written.delta));
        let mut changes = written.iter().flat_map(|written| &written.changes);
        if changes.any(|change| change.kind() == ChangeKind::Node) {
            self.registry_version.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// Looks for the event or the tombstone of a proposal. An attempt that is still running is not visible, but then its
/// event makes this attempt fail, because no proposal can be written twice.
async fn find_proposal_event(
    connection: &mut Session,
    id: RequestId,
) -> Result<Option<ProposalEvent>, StoreError> {
    let is_tombstone: Option<bool> = query_scalar(events::IS_TOMBSTONE)
        .bind(Uuid(*id.as_bytes()))
        .fetch_optional(connection)
        .await?;
    Ok(is_tombstone.map(|is_tombstone| {
        if is_tombstone {
            ProposalEvent::Tombstone
        } else {
            ProposalEvent::Committed
        }
    }))
}

fn unknown_outcome(error: &StoreError) -> EngineError {
    EngineError::UnknownOutcome {
        reason: format!(
            "the connection was lost while the database was writing, and the retry failed: {error}"
        ),
    }
}

pub(super) fn backoff(attempt: u32) -> Duration {
    let max = (MIN_BACKOFF * 2_u32.saturating_pow(attempt)).min(MAX_BACKOFF);
    max.mul_f64(rand::rng().random_range(0.2..1.0))
}
