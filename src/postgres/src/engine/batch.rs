//! Executes several commands in one transaction.
//!
//! The fixed costs of a transaction (its start, its commit to disk, reading the nodes) are the same for one command as
//! for twenty. So commands that clients send frequently wait in a queue until a worker is free, and each worker takes
//! as many of them as fit. No command waits for others: with few clients, each transaction has one command.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesOrdered;
use tokio::sync::{Semaphore, mpsc};
use zephyrfs_core::engine::{At, EngineError};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_core::{Command, Context, Effects, Proposal, ReadSet, Response};

use super::batch_decisions::{Decision, decide_all};
use super::claims::{Claim, Claims};
use super::execute::backoff;
use super::queued_command::{Attempts, BatchOutcome, QueuedCommand};
use super::start::PostgresEngine;
use crate::error::StoreError;
use crate::load::{LoadMode, load, merge_read_sets};
use crate::session::Session;
use crate::write::{ProposalMutations, Write};

/// Maximum number of commands that a worker takes from the queue.
pub(super) const MAX_COMMANDS: usize = 32;

/// Maximum number of chunks that the commands of a batch name. This is enough for a few large files.
const MAX_CHUNKS: usize = 512;

/// Maximum number of chunks that are loaded of a file that is deleted or replaced. A larger file is processed alone. A
/// deletion counts as this number of chunks.
const MAX_CHUNKS_PER_FILE: usize = 64;

/// There is one batch worker for this number of connections.
const CONNECTIONS_PER_WORKER: u32 = 4;

/// Commands that wait for rows while later ones may overtake them.
const MAX_WAITING: usize = 512;

/// Conflicts after which the commands of a batch go on alone, so that a row that is in demand or locked does not delay them all.
const MAX_CONFLICTS: u32 = 6;

/// Returns true if the command may share a transaction: it reads no releases, tasks or usage.
pub(super) fn can_batch(proposal: &Proposal) -> bool {
    let is_common = matches!(
        proposal.command,
        Command::RegisterFile(_)
            | Command::UpdateChunkLocations(_)
            | Command::DeleteFile(_)
            | Command::DeleteFileIf(_)
            | Command::DeleteWithFolder(_)
            | Command::BeginUpload(_)
            | Command::PromoteFile(_)
            | Command::ComposeFile(_)
            | Command::RecordInventory(_)
    );
    is_common && chunk_count(proposal) <= MAX_CHUNKS
}

/// Approximate number of chunks to load: those that the command names, or those of a deleted file.
fn chunk_count(proposal: &Proposal) -> usize {
    match &proposal.command {
        Command::DeleteFile(_) | Command::DeleteFileIf(_) | Command::DeleteWithFolder(_) => {
            MAX_CHUNKS_PER_FILE
        }
        // Commits come in numbers only if the files are small.
        Command::PromoteFile(_) | Command::ComposeFile(_) => MAX_CHUNKS / MAX_COMMANDS,
        Command::RecordInventory(report) => report.held.len() + report.missing.len() + report.removed.len(),
        _ => proposal.reads().chunks.len().max(1),
    }
}

impl PostgresEngine {
    /// Executes queued commands until the queue is closed. Commands that arrive while all workers are busy are batched.
    pub(super) async fn run_batches(self: Arc<Self>, mut queue: mpsc::Receiver<QueuedCommand>) {
        let workers = (self.options.max_connections / CONNECTIONS_PER_WORKER).max(1);
        let idle = Arc::new(Semaphore::new(usize::try_from(workers).unwrap_or(1)));
        let (claims, mut waiting) = (Arc::<Claims>::default(), VecDeque::new());
        while let Ok(permit) = Arc::clone(&idle).acquire_owned().await {
            while waiting.len() < MAX_WAITING
                && let Ok(queued) = queue.try_recv()
            {
                waiting.push_back(queued);
            }
            let mut claim = Claim::new(&claims);
            let batch = take_batch(&mut waiting, &mut claim);
            if batch.is_empty() {
                tokio::select! {
                    queued = queue.recv(), if waiting.len() < MAX_WAITING => match queued {
                        Some(queued) => waiting.push_back(queued),
                        None => return,
                    },
                    () = claims.released.notified() => {}
                }
                continue;
            }
            let worker = Arc::clone(&self);
            tokio::spawn(async move {
                worker.execute_batch(batch, claim).await;
                drop(permit);
            });
        }
    }

    /// Executes the commands of one request as a batch of their own. The caller has limited their chunks.
    pub(super) async fn propose_together(
        &self,
        proposals: &[Proposal],
        within: Duration,
    ) -> Vec<Result<At<Response>, EngineError>> {
        let (own_queue, mut arrivals) = mpsc::channel(proposals.len().max(1));
        let propose = |proposal: &Proposal| self.propose(proposal.clone(), within, Some(own_queue.clone()));
        let proposing: FuturesOrdered<_> = proposals.iter().map(propose).collect();
        drop(own_queue);
        let executing = async {
            let mut batch = Vec::new();
            while let Some(queued) = arrivals.recv().await {
                batch.push(queued);
            }
            self.execute_batch(batch, Claim::new(&Arc::default())).await;
        };
        // Each command reports a timeout by itself.
        let (results, _in_time) = tokio::join!(proposing.collect(), tokio::time::timeout(within, executing));
        results
    }

    async fn execute_batch(&self, mut batch: Vec<QueuedCommand>, mut claim: Claim) {
        let mut conflicts = 0;
        let outcome = loop {
            batch.retain(|queued| !queued.cancellation.is_cancelled());
            if batch.is_empty() {
                return;
            }
            match self.attempt_batch(&batch, &mut claim).await {
                Err(StoreError::Conflict(_)) if conflicts < MAX_CONFLICTS => conflicts += 1,
                outcome => break outcome,
            }
            batch
                .iter()
                .for_each(|queued| self.note_retried(queued, "conflict"));
            tokio::time::sleep(backoff(conflicts)).await;
        };
        let outcomes = match outcome {
            Ok(outcomes) => outcomes,
            // A thousand transactions would burden a database that may just have been too slow for one.
            Err(error) if error.may_concern_one_command() && batch.len() > MAX_COMMANDS => {
                let second = batch.split_off(batch.len() / 2);
                for half in [batch, second] {
                    Box::pin(self.execute_batch(half, Claim::new(&Arc::default()))).await;
                }
                return;
            }
            // Retried alone, each command either succeeds or gets its own error.
            Err(error)
                if error.may_concern_one_command()
                    && (batch.len() > 1 || error.is_retryable() || error.concerns_only_writes()) =>
            {
                let cause = match &error {
                    StoreError::ConnectionLost(_) => "connection",
                    StoreError::Conflict(_) => "conflict",
                    _ => "company",
                };
                let alone = |queued: &QueuedCommand| {
                    if !queued.cancellation.is_cancelled() {
                        self.note_retried(queued, cause);
                    }
                    BatchOutcome::RetryAlone(Attempts::default())
                };
                batch.iter().map(alone).collect()
            }
            Err(error) => batch
                .iter()
                .map(|_| BatchOutcome::Failed(error.clone()))
                .collect(),
        };
        for (queued, outcome) in batch.into_iter().zip(outcomes) {
            if outcome.is_lost() {
                self.note_retried(&queued, "connection");
            }
            // The caller may have given up.
            let _sent = queued.reply.send(outcome);
        }
    }

    fn note_retried(&self, queued: &QueuedCommand, cause: &'static str) {
        let name = queued.proposal.command.name();
        self.options.observer.retried(name, cause);
    }

    /// Executes a batch in one transaction.
    async fn attempt_batch(
        &self,
        batch: &[QueuedCommand],
        claim: &mut Claim,
    ) -> Result<Vec<BatchOutcome>, StoreError> {
        let mut connection = self.acquire().await?;
        batch.iter().for_each(|queued| queued.progress.start());
        let outcomes = self.attempt_batch_on(connection.server()?, batch, claim).await;
        let any_lost = |outcomes: &Vec<BatchOutcome>| outcomes.iter().any(BatchOutcome::is_lost);
        if !outcomes.as_ref().is_ok_and(any_lost) {
            connection.keep_unless_lost(&outcomes);
        }
        outcomes
    }

    async fn attempt_batch_on(
        &self,
        connection: &mut Session,
        batch: &[QueuedCommand],
        claim: &mut Claim,
    ) -> Result<Vec<BatchOutcome>, StoreError> {
        let (index, version) = (self.index(), self.writable_version());
        let reads = merge_read_sets(batch.iter().map(|queued| &queued.reads));
        let mut loaded = self
            .with_timeout(load(connection, &reads, LoadMode::Write))
            .await?;
        let decisions = decide_all(
            batch,
            &mut loaded.view,
            &Context {
                index,
                now: loaded.now,
                version,
            },
            claim,
        );
        let (mut decided, mut writers) = (Vec::new(), Vec::new());
        for (queued, decision) in batch.iter().zip(&decisions) {
            if let Decision::Made(Ok(Effects { mutations, .. })) = decision
                && !mutations.is_empty()
            {
                decided.push(ProposalMutations {
                    id: queued.proposal.id,
                    version,
                    mutations,
                });
                writers.push(&queued.cancellation);
            }
        }
        let mut is_lost = false;
        if !decided.is_empty() {
            let write = self
                .with_timeout(Write::prepare(connection, &decided, loaded))
                .await?;
            let committed = if writers.iter().all(|writer| writer.start_commit()) {
                self.commit(&decided, write.run(connection)).await
            } else {
                Err(StoreError::Conflict("a command was cancelled".to_owned()))
            };
            // The server may have committed. The events of the transaction will show it.
            is_lost = committed.as_ref().is_err_and(StoreError::is_connection_lost);
            if !is_lost {
                committed.inspect_err(|_| writers.iter().for_each(|writer| writer.commit_failed()))?;
            }
        } else if decisions
            .iter()
            .any(|decision| matches!(decision, Decision::Made(Ok(_))))
        {
            self.wait_for_standbys(connection).await?;
        }
        Ok(decisions
            .into_iter()
            .map(|decision| outcome(decision, is_lost, index))
            .collect())
    }
}

/// Takes the first commands whose rows no other batch has. Those that share a row keep their order.
fn take_batch(waiting: &mut VecDeque<QueuedCommand>, claim: &mut Claim) -> Vec<QueuedCommand> {
    let (mut batch, mut chunks, mut awaited, mut at) = (Vec::new(), 0, HashSet::new(), 0);
    while batch.len() < MAX_COMMANDS
        && let Some(queued) = waiting.get(at)
    {
        let is_next = !queued.rows.iter().any(|row| awaited.contains(row));
        let count = if is_next { chunk_count(&queued.proposal) } else { 0 };
        if chunks + count > MAX_CHUNKS {
            break;
        }
        if is_next && claim.try_add(&queued.rows) {
            chunks += count;
            batch.extend(waiting.remove(at));
        } else {
            awaited.extend(queued.rows.iter().copied());
            at += 1;
        }
    }
    batch
}

/// Result of a command after the write. If the response `is_lost`, it is unknown whether the batch was committed.
fn outcome(decision: Decision, is_lost: bool, index: AppliedIndex) -> BatchOutcome {
    match decision {
        Decision::Later(rows) => BatchOutcome::Later(rows),
        Decision::Made(result) if !is_lost => {
            BatchOutcome::Decided(result.map(|effects| effects.response), index)
        }
        Decision::Made(Ok(effects)) if !effects.mutations.is_empty() => {
            BatchOutcome::RetryAlone(Attempts::unconfirmed(At {
                index,
                value: effects.response,
            }))
        }
        // Even a rejection may rest on an earlier command that was not committed.
        Decision::Made(_) | Decision::TooLarge => BatchOutcome::RetryAlone(Attempts::default()),
    }
}

/// Limits the number of chunks that are loaded of deleted or replaced files, because their sizes are not known in
/// advance.
pub(super) fn batch_reads(proposal: &Proposal) -> ReadSet {
    let mut reads = proposal.reads();
    for (_, limit) in &mut reads.file_chunks {
        *limit = (*limit).min(MAX_CHUNKS_PER_FILE);
    }
    reads
}

pub(super) fn shutting_down() -> EngineError {
    EngineError::Unavailable {
        reason: "this instance is stopping".to_owned(),
    }
}

#[cfg(test)]
impl PostgresEngine {
    /// Executes a batch and returns for each command whether it has to be retried alone.
    pub(crate) async fn retried_alone(&self, proposals: Vec<Proposal>) -> Vec<bool> {
        let queued = |proposal| QueuedCommand {
            reads: batch_reads(&proposal),
            rows: Vec::new(),
            proposal,
            cancellation: Arc::default(),
            reply: tokio::sync::oneshot::channel().0,
            progress: super::queued_command::BatchProgress::queued(),
        };
        let batch: Vec<_> = proposals.into_iter().map(queued).collect();
        let outcomes = self
            .attempt_batch(&batch, &mut Claim::new(&Arc::default()))
            .await
            .unwrap();
        let is_alone = |outcome| matches!(outcome, BatchOutcome::RetryAlone(_));
        outcomes.into_iter().map(is_alone).collect()
    }
}
