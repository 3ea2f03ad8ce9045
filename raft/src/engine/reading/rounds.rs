//! Read rounds: one request to the leader serves all waiting reads.
//!
//! A read may use any round that starts after the read does. Only one round runs at a time; all reads that arrive in
//! the meantime share the next one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use openraft::type_config::AsyncRuntime;
use parking_lot::Mutex;
use zephyrfs_core::engine::EngineError;

/// Result of a successful round.
#[derive(Debug, Clone, Copy)]
pub(in crate::engine) struct ReadRound<I> {
    /// Start time. The state at `index` contains every write that was acknowledged before.
    pub(in crate::engine) started: I,
    /// Commit index of the leader.
    pub(in crate::engine) index: u64,
}

type RoundResult<I> = Result<ReadRound<I>, EngineError>;

/// The read rounds of a replica.
pub(in crate::engine) struct ReadRounds<R: AsyncRuntime>(Mutex<State<R>>);

struct State<R: AsyncRuntime> {
    latest: Option<LatestRound<R::Instant>>,
    last_success: Option<ReadRound<R::Instant>>,
}

struct LatestRound<I> {
    has_started: Arc<AtomicBool>,
    outcome: Shared<BoxFuture<'static, RoundResult<I>>>,
}

impl<R: AsyncRuntime> Default for ReadRounds<R> {
    fn default() -> Self {
        Self(Mutex::new(State {
            latest: None,
            last_success: None,
        }))
    }
}

impl<R: AsyncRuntime> ReadRounds<R> {
    /// Waits for the result of the next round. The first read of a round provides the `request` to the leader.
    pub(in crate::engine) async fn join_next(
        &self,
        request: impl Future<Output = Result<u64, EngineError>> + Send + 'static,
    ) -> RoundResult<R::Instant>
    where
        R::Instant: Sync,
    {
        let outcome = self.schedule_next(request).await;
        if let Ok(round) = &outcome {
            self.record_success(*round);
        }
        outcome
    }

    fn schedule_next(
        &self,
        request: impl Future<Output = Result<u64, EngineError>> + Send + 'static,
    ) -> Shared<BoxFuture<'static, RoundResult<R::Instant>>>
    where
        R::Instant: Sync,
    {
        let mut state = self.0.lock();
        let previous = match &state.latest {
            Some(latest) if !latest.has_started.load(Ordering::SeqCst) => return latest.outcome.clone(),
            Some(latest) => Some(latest.outcome.clone()),
            None => None,
        };
        let has_started = Arc::new(AtomicBool::new(false));
        let started_flag = Arc::clone(&has_started);
        let outcome = async move {
            if let Some(previous) = previous {
                // Its result belongs to earlier reads.
                let _ = previous.await;
            }
            started_flag.store(true, Ordering::SeqCst);
            let started = <R::Instant as openraft::Instant>::now();
            Ok(ReadRound {
                started,
                index: request.await?,
            })
        };
        let outcome = outcome.boxed().shared();
        state.latest = Some(LatestRound {
            has_started,
            outcome: outcome.clone(),
        });
        outcome
    }

    fn record_success(&self, round: ReadRound<R::Instant>) {
        let mut state = self.0.lock();
        if state
            .last_success
            .is_none_or(|previous| previous.started < round.started)
        {
            state.last_success = Some(round);
        }
    }

    /// Returns the last successful round.
    pub(in crate::engine) fn last_success(&self) -> Option<ReadRound<R::Instant>> {
        self.0.lock().last_success
    }
}
