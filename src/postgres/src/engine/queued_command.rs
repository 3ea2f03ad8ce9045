//! A command that waits for a batch, and its result.

use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use tokio::sync::oneshot;
use zephyrfs_core::engine::At;
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_core::{Proposal, ReadSet, Rejection, Response};
use zephyrfs_trace::{Stage, record};

use super::claims::RowKey;
use crate::error::StoreError;

/// Result of a command in a batch.
pub(super) enum BatchOutcome {
    /// Committed or rejected.
    Decided(Result<Response, Rejection>, AppliedIndex),
    /// Has to wait for another batch, and needs these rows.
    Later(Vec<RowKey>),
    /// Has to be retried alone, with the state after the attempt in the batch.
    RetryAlone(Attempts),
    /// Nothing was applied, for a reason that affects all commands.
    Failed(StoreError),
}

impl BatchOutcome {
    /// Returns true if the response to the commit was lost.
    pub(super) const fn is_lost(&self) -> bool {
        matches!(self, Self::RetryAlone(attempts) if attempts.is_unconfirmed())
    }
}

/// A command in the queue.
pub(super) struct QueuedCommand {
    pub(super) proposal: Proposal,
    /// What a batch loads for it.
    pub(super) reads: ReadSet,
    /// Rows that it is known to need.
    pub(super) rows: Vec<RowKey>,
    pub(super) cancellation: Arc<Cancellation>,
    pub(super) reply: oneshot::Sender<BatchOutcome>,
    pub(super) progress: Arc<BatchProgress>,
}

/// Shows the caller of a batched command when the batch got its connection.
pub(super) struct BatchProgress {
    queued: Instant,
    started: OnceLock<Instant>,
}

impl BatchProgress {
    pub(super) fn queued() -> Arc<Self> {
        Arc::new(Self {
            queued: Instant::now(),
            started: OnceLock::new(),
        })
    }

    pub(super) fn start(&self) {
        self.started.get_or_init(Instant::now);
    }
}

/// Reports the stages of a batched command when its caller stops waiting.
pub(super) struct ReportOnDrop(pub(super) Arc<BatchProgress>);

impl Drop for ReportOnDrop {
    fn drop(&mut self) {
        let now = Instant::now();
        let started = self.0.started.get().copied().unwrap_or(now);
        record(
            Stage::DatabaseQueue,
            started.saturating_duration_since(self.0.queued),
        );
        record(Stage::Database, now.saturating_duration_since(started));
    }
}

/// State of the attempts to execute a proposal.
#[derive(Default)]
pub(super) struct Attempts {
    pub(super) number: u32,
    /// A commit was sent, but its response was lost. This is the response to the client if the commit succeeded.
    pub(super) unconfirmed: Option<At<Response>>,
    /// Decision of a later attempt that wrote nothing. It becomes the response once it is certain that the unconfirmed
    /// commit did not succeed and cannot succeed any more.
    pub(super) later_decision: Option<(Result<Response, Rejection>, AppliedIndex)>,
    /// An attempt failed because its session was read-only.
    pub(super) was_read_only: bool,
}

impl Attempts {
    /// Returns true if the response to a commit was lost.
    pub(super) const fn is_unconfirmed(&self) -> bool {
        self.unconfirmed.is_some()
    }

    /// State after a commit without a response. `response` is sent to the client if the commit succeeded.
    pub(super) fn unconfirmed(response: At<Response>) -> Self {
        Self {
            number: 1,
            unconfirmed: Some(response),
            ..Self::default()
        }
    }
}

/// States of a command.
const WAITING: u8 = 0;
const COMMITTING: u8 = 1;
const CANCELLED: u8 = 2;

/// Shared by the caller that waits for a command and the worker that executes it. The caller can cancel the command
/// until it may be committed.
#[derive(Debug, Default)]
pub(super) struct Cancellation(AtomicU8);

impl Cancellation {
    /// Cancels the command. Returns true if it is certain that nothing was or will be applied.
    pub(super) fn cancel(&self) -> bool {
        let cancelled = self
            .0
            .compare_exchange(WAITING, CANCELLED, Ordering::SeqCst, Ordering::SeqCst);
        cancelled.is_ok()
    }

    /// Marks the start of the commit. Returns false if the command was cancelled.
    pub(super) fn start_commit(&self) -> bool {
        let before = self
            .0
            .compare_exchange(WAITING, COMMITTING, Ordering::SeqCst, Ordering::SeqCst);
        before != Err(CANCELLED)
    }

    /// The commit certainly failed, so the command can be cancelled again.
    pub(super) fn commit_failed(&self) {
        let _was_committing =
            self.0
                .compare_exchange(COMMITTING, WAITING, Ordering::SeqCst, Ordering::SeqCst);
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.0.load(Ordering::SeqCst) == CANCELLED
    }
}
