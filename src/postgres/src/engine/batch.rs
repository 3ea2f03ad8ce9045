//! Executes independent commands in one transaction.
//!
//! The fixed costs of a transaction (its start, its commit to disk, reading the nodes) are the same for one command as
//! for twenty. So commands that clients send frequently wait in a queue until a worker is free, and each worker takes
//! as many of them as fit. No command waits for others: with few clients, each transaction has one command.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::{Semaphore, mpsc};
use zephyrfs_core::encoding::Version;
use zephyrfs_core::engine::{At, EngineError};
use zephyrfs_core::row::Policies;
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_core::{Command, Context, Effects, Envelope, Mutation, Proposal, ReadSet, Rejection, decide};

use super::queued_command::{Attempts, BatchOutcome, QueuedCommand};
use super::start::PostgresEngine;
use super::transaction::{SNAPSHOT, begin_transaction};
use crate::error::StoreError;
use crate::load::{LoadMode, Loaded, load, load_for_insert, merge_read_sets};
use crate::session::Session;
use crate::write::{InsertOnlyWrite, ProposalMutations, write};

/// Maximum number of commands in a batch.
const MAX_COMMANDS: usize = 32;

/// Maximum number of chunks that the commands of a batch name. This is enough for a few large files.
const MAX_CHUNKS: usize = 512;

/// Maximum number of chunks that are loaded of a file that is deleted or replaced. A larger file is processed alone. A
/// deletion counts as this number of chunks.
const MAX_CHUNKS_PER_FILE: usize = 64;

/// There is one batch worker for this number of connections.
const CONNECTIONS_PER_WORKER: u32 = 4;

/// Returns true if the command may share a transaction: it writes only files and chunks that it names, and their policies.
pub(super) fn can_batch(proposal: &Proposal) -> bool {
    let is_common = matches!(
        proposal.command,
        Command::RegisterFile(_)
            | Command::UpdateChunkLocations(_)
            | Command::DeleteFile(_)
            | Command::BeginUpload(_)
            | Command::PromoteFile(_)
            | Command::ComposeFile(_)
    );
    is_common && chunk_count(proposal) <= MAX_CHUNKS
}

/// Approximate number of chunks to load: those that the command names, or those of a deleted file.
fn chunk_count(proposal: &Proposal) -> usize {
    match &proposal.command {
        Command::DeleteFile(_) => MAX_CHUNKS_PER_FILE,
        // Commits come in numbers only if the files are small.
        Command::PromoteFile(_) | Command::ComposeFile(_) => MAX_CHUNKS / MAX_COMMANDS,
        _ => proposal.reads().chunks.len().max(1),
    }
}

impl PostgresEngine {
    /// Executes queued commands until the queue is closed. Commands that arrive while all workers are busy are batched.
    pub(super) async fn run_batches(self: Arc<Self>, mut queue: mpsc::Receiver<QueuedCommand>) {
        let workers = (self.options.max_connections / CONNECTIONS_PER_WORKER).max(1);
        let idle = Arc::new(Semaphore::new(usize::try_from(workers).unwrap_or(1)));
        let mut next: Option<QueuedCommand> = None;
        while let Ok(permit) = Arc::clone(&idle).acquire_owned().await {
            let mut batch = match next.take() {
                Some(queued) => vec![queued],
                None => match queue.recv().await {
                    Some(queued) => vec![queued],
                    None => return,
                },
            };
            let mut chunks = chunk_count(&batch[0].proposal);
            while batch.len() < MAX_COMMANDS
                && let Ok(queued) = queue.try_recv()
            {
                chunks += chunk_count(&queued.proposal);
                if chunks > MAX_CHUNKS {
                    next = Some(queued);
                    break;
                }
                batch.push(queued);
            }
            let worker = Arc::clone(&self);
            tokio::spawn(async move {
                worker.execute_batch(batch).await;
                drop(permit);
            });
        }
    }

    async fn execute_batch(&self, batch: Vec<QueuedCommand>) {
        let batch: Vec<_> = batch
            .into_iter()
            .filter(|queued| !queued.cancellation.is_cancelled())
            .collect();
        let outcome = self.attempt_batch(&batch).await;
        let outcomes = match outcome {
            Ok(outcomes) => outcomes,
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

    /// Executes a batch in one transaction. Commands that access the same rows as an earlier one have to be retried
    /// alone.
    async fn attempt_batch(&self, batch: &[QueuedCommand]) -> Result<Vec<BatchOutcome>, StoreError> {
        let _turn = self
            .usage_turns
            .wait(batch.iter().map(|queued| &queued.proposal))
            .await;
        let mut connection = self.acquire().await?;
        batch.iter().for_each(|queued| queued.progress.start());
        let outcomes = self.attempt_batch_on(connection.server()?, batch).await;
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
    ) -> Result<Vec<BatchOutcome>, StoreError> {
        let decider = Decider {
            index: self.index(),
            version: self.writable_version(),
        };
        let reads: Vec<ReadSet> = batch
            .iter()
            .map(|queued| limit_file_chunks(queued.proposal.reads()))
            .collect();
        let merged = merge_read_sets(&reads);
        if batch.iter().all(|queued| usually_inserts(&queued.proposal))
            && let Some(loaded) = self.with_timeout(load_for_insert(connection, &merged)).await?
        {
            let decisions = decider.decide_all(batch, &reads, &loaded);
            let decided = to_write(batch, &decisions, decider.version);
            if let Some(insert) = InsertOnlyWrite::of(&decided, &loaded)? {
                let lost = self.add(connection, batch, &decided, insert).await?;
                self.confirm_unchanged(connection, &decisions).await?;
                return Ok(outcomes(batch, decisions, lost, decider.index));
            }
        }
        let mut transaction = self.with_timeout(begin_transaction(connection, SNAPSHOT)).await?;
        let loaded = self
            .with_timeout(load(&mut transaction, &merged, LoadMode::Snapshot))
            .await?;
        self.usage_turns.learn(&merged, &loaded.view);
        let decisions = decider.decide_all(batch, &reads, &loaded);
        let decided = to_write(batch, &decisions, decider.version);
        let mut lost = false;
        if decided.is_empty() {
            self.roll_back(transaction).await?;
            self.confirm_unchanged(connection, &decisions).await?;
        } else {
            let written = self
                .with_timeout(write(&mut transaction, &decided, &loaded))
                .await?;
            if !batch.iter().all(|queued| queued.cancellation.start_commit()) {
                batch
                    .iter()
                    .for_each(|queued| queued.cancellation.commit_failed());
                self.roll_back(transaction).await?;
                return Err(StoreError::Conflict("a command was cancelled".to_owned()));
            }
            let commit = async { Ok(transaction.commit().await.map(|()| written)?) };
            match self.commit(&decided, commit).await {
                Ok(()) => {}
                // The server may have committed. The events of the transaction will show it.
                Err(error) if error.is_connection_lost() => lost = true,
                Err(error) => {
                    batch
                        .iter()
                        .for_each(|queued| queued.cancellation.commit_failed());
                    return Err(error);
                }
            }
        }
        Ok(outcomes(batch, decisions, lost, decider.index))
    }

    /// Waits for the standbys if commands succeed although the batch commits nothing.
    async fn confirm_unchanged(
        &self,
        connection: &mut Session,
        decisions: &[Option<Result<Effects, Rejection>>],
    ) -> Result<(), StoreError> {
        let accepted = || decisions.iter().flatten().flatten();
        if accepted().next().is_some() && accepted().all(|effects| effects.mutations.is_empty()) {
            self.wait_for_standbys(connection).await?;
        }
        Ok(())
    }

    /// Inserts rows with one statement. Returns true if the response was lost.
    async fn add(
        &self,
        connection: &mut Session,
        batch: &[QueuedCommand],
        decided: &[ProposalMutations<'_>],
        insert: InsertOnlyWrite,
    ) -> Result<bool, StoreError> {
        if decided.is_empty() {
            return Ok(false);
        }
        if !batch.iter().all(|queued| queued.cancellation.start_commit()) {
            batch
                .iter()
                .for_each(|queued| queued.cancellation.commit_failed());
            return Err(StoreError::Conflict("a command was cancelled".to_owned()));
        }
        match self.commit(decided, insert.write(connection)).await {
            Ok(()) => Ok(false),
            // The server may have committed. The events of the transaction will show it.
            Err(error) if error.is_connection_lost() => Ok(true),
            Err(error) => {
                batch
                    .iter()
                    .for_each(|queued| queued.cancellation.commit_failed());
                Err(error)
            }
        }
    }
}

/// Returns true if the command usually inserts rows and changes none.
const fn usually_inserts(proposal: &Proposal) -> bool {
    matches!(proposal.command, Command::RegisterFile(_))
}

/// What the decisions of a batch depend on besides the rows.
struct Decider {
    index: AppliedIndex,
    version: Version,
}

impl Decider {
    /// Decides the commands. The result is `None` for a command that accesses the same rows as an earlier one, or whose
    /// rows were not all loaded.
    fn decide_all(
        &self,
        batch: &[QueuedCommand],
        reads: &[ReadSet],
        loaded: &Loaded,
    ) -> Vec<Option<Result<Effects, Rejection>>> {
        let mut accessed = AccessedRows::default();
        let mut policies = loaded.view.policies.clone();
        batch
            .iter()
            .zip(reads)
            .map(|(queued, reads)| {
                (is_complete(reads, loaded) && accessed.add_if_unused(reads, loaded))
                    .then(|| self.decide(&queued.proposal, reads, loaded, &mut policies))
            })
            .collect()
    }

    /// `policies` have the usage after the previous commands, and are updated.
    fn decide(
        &self,
        proposal: &Proposal,
        reads: &ReadSet,
        loaded: &Loaded,
        policies: &mut Policies,
    ) -> Result<Effects, Rejection> {
        let envelope = Envelope {
            proposed_at: loaded.now,
            proposal: proposal.clone(),
        };
        let context = Context {
            index: self.index,
            now: loaded.now,
            version: self.version,
        };
        let mut view = loaded.view_for(reads);
        if reads.policies {
            view.policies.clone_from(policies);
        }
        let effects = decide(&envelope, &view, &context)?;
        for mutation in &effects.mutations {
            if let Mutation::PutPolicy(prefix, row) = mutation {
                policies.0.insert(prefix.clone(), row.clone());
            }
        }
        Ok(effects)
    }
}

/// Collects the mutations to write.
fn to_write<'d>(
    batch: &[QueuedCommand],
    decisions: &'d [Option<Result<Effects, Rejection>>],
    version: Version,
) -> Vec<ProposalMutations<'d>> {
    batch
        .iter()
        .zip(decisions)
        .filter_map(|(queued, decision)| match decision {
            Some(Ok(effects)) if !effects.mutations.is_empty() => Some(ProposalMutations {
                id: queued.proposal.id,
                mutations: &effects.mutations,
                version,
            }),
            _ => None,
        })
        .collect()
}

/// Results of the commands after the write. If the response was `lost`, it is unknown whether they were committed.
fn outcomes(
    batch: &[QueuedCommand],
    decisions: Vec<Option<Result<Effects, Rejection>>>,
    lost: bool,
    index: AppliedIndex,
) -> Vec<BatchOutcome> {
    // Skipped commands were not committed.
    let left_out = batch
        .iter()
        .zip(&decisions)
        .filter(|(_, decision)| decision.is_none());
    left_out.for_each(|(queued, _)| queued.cancellation.commit_failed());
    let outcome = |decision: Option<Result<Effects, Rejection>>| match decision {
        None => BatchOutcome::RetryAlone(Attempts::default()),
        Some(Err(rejection)) => BatchOutcome::Decided(Err(rejection), index),
        Some(Ok(effects)) if lost && !effects.mutations.is_empty() => {
            BatchOutcome::RetryAlone(Attempts::unconfirmed(At {
                index,
                value: effects.response,
            }))
        }
        Some(Ok(_)) if lost => BatchOutcome::RetryAlone(Attempts::default()),
        Some(Ok(effects)) => BatchOutcome::Decided(Ok(effects.response), index),
    };
    decisions.into_iter().map(outcome).collect()
}

/// Limits the number of chunks that are loaded of deleted or replaced files, because their sizes are not known in
/// advance.
fn limit_file_chunks(mut reads: ReadSet) -> ReadSet {
    for (_, limit) in &mut reads.file_chunks {
        *limit = (*limit).min(MAX_CHUNKS_PER_FILE);
    }
    reads
}

/// Returns true if all rows for the command were loaded: none of its files has more chunks than the limit.
fn is_complete(reads: &ReadSet, loaded: &Loaded) -> bool {
    reads.file_chunks.iter().all(|(file, limit)| {
        let file = loaded.view.files.get(file);
        file.is_none_or(|file| file.chunks.len() <= *limit)
    })
}

/// Files, chunks and idempotency keys that the commands of a batch access.
#[derive(Default)]
struct AccessedRows<'r> {
    files: BTreeSet<&'r str>,
    chunks: BTreeSet<&'r str>,
    keys: BTreeSet<&'r str>,
}

impl<'r> AccessedRows<'r> {
    /// Returns true if no earlier command accesses any of these rows, and adds them in that case.
    fn add_if_unused(&mut self, reads: &'r ReadSet, loaded: &'r Loaded) -> bool {
        let of_files = reads.file_chunks.iter().filter_map(|(file, limit)| {
            let chunks = &loaded.view.files.get(file)?.chunks;
            Some(chunks.iter().take(*limit))
        });
        let held = of_files.flatten().map(|chunk| chunk.id.as_str());
        let chunks: Vec<&str> = reads
            .chunks
            .iter()
            .map(|chunk| chunk.as_str())
            .chain(held)
            .collect();
        let named = reads
            .files
            .iter()
            .chain(reads.file_chunks.iter().map(|(file, _)| file));
        let files: Vec<&str> = named.map(|file| file.as_str()).collect();
        let keys: Vec<&str> = reads.requests.iter().map(String::as_str).collect();
        let is_unused = chunks.iter().all(|chunk| !self.chunks.contains(chunk))
            && files.iter().all(|file| !self.files.contains(file))
            && keys.iter().all(|key| !self.keys.contains(key));
        if is_unused {
            self.chunks.extend(chunks);
            self.files.extend(files);
            self.keys.extend(keys);
        }
        is_unused
    }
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
            proposal,
            cancellation: Arc::default(),
            reply: tokio::sync::oneshot::channel().0,
            progress: super::queued_command::BatchProgress::queued(),
        };
        let batch: Vec<_> = proposals.into_iter().map(queued).collect();
        let outcomes = self.attempt_batch(&batch).await.unwrap();
        let is_alone = |outcome| matches!(outcome, BatchOutcome::RetryAlone(_));
        outcomes.into_iter().map(is_alone).collect()
    }
}
