//! All access of the service to the engine. Applies deadlines, admission control and idempotency, and converts the
//! engine's errors.

use std::time::{Duration, Instant};

use futures::{StreamExt as _, stream};
use tokio::sync::{Semaphore, SemaphorePermit};
use zephyrfs_core::command::{Confirmation, ReportOrder};
use zephyrfs_core::encoding::Version;
use zephyrfs_core::engine::{At, Consistency, EngineError, Freshness};
use zephyrfs_core::row::Fingerprint;
use zephyrfs_core::units::{AppliedIndex, Millis};
use zephyrfs_core::{Command, Context, Envelope, Idempotency, Proposal, ReadSet, Response, View, decide};
use zephyrfs_runtime::clock;

use super::commands::{TypedCommand, read_response};
use super::deadline::{DEFAULT_TIMEOUT, has_passed, missed_before_write, run_before, time_left};
use super::engine_error::translate;
use super::error::ServiceError;
use super::request::{NodeProcess, RequestContext};
use super::{Base, validate};

/// Commands of one request that wait for the engine at the same time. It writes them to its log together.
const CONCURRENT_COMMANDS: usize = 256;

impl Base {
    /// Returns the context in which the rules would decide a command now.
    pub(crate) fn rules_context(&self) -> Context {
        Context {
            index: self.engine.totals().index,
            now: self.engine.now(),
            // Below this version, the engine decides nothing.
            version: self.engine.status().version.current.max(Version::OLDEST_SERVED),
        }
    }

    /// Proposes a command and waits for its result until the deadline.
    pub(crate) async fn propose<C: TypedCommand>(
        &self,
        command: C,
        idempotency: Option<Idempotency>,
        deadline: Option<Instant>,
    ) -> Result<At<C::Output>, ServiceError> {
        let command = command.into_command();
        let name = command.name();
        read_response::<C>(
            name,
            self.admit_and_execute(command, idempotency, deadline).await?,
        )
    }

    async fn admit_and_execute(
        &self,
        command: Command,
        idempotency: Option<Idempotency>,
        deadline: Option<Instant>,
    ) -> Result<At<Response>, ServiceError> {
        if has_passed(deadline) {
            return Err(missed_before_write());
        }
        // Before the admission, so that writes that wait here take no place from deletions.
        if command.adds_data() {
            self.memory_pressure.wait_for_turn(time_left(deadline)).await?;
        }
        let _permit = self.admission.admit()?;
        let is_keyed = idempotency.is_some();
        let result = self.execute(command, idempotency, time_left(deadline)).await;
        result.map_err(|error| translate(error, is_keyed))
    }

    /// Like [`Self::propose`] for several commands, which take effect in any order. Each has its own result.
    pub(crate) async fn propose_all<C: TypedCommand>(
        &self,
        commands: Vec<(C, Option<Idempotency>)>,
        deadline: Instant,
    ) -> Result<Vec<Result<At<C::Output>, ServiceError>>, ServiceError> {
        let untyped = |(command, idempotency): (C, _)| (command.into_command(), idempotency);
        let commands: Vec<_> = commands.into_iter().map(untyped).collect();
        let end = deadline;
        let deadline = Some(deadline);
        if has_passed(deadline) {
            return Err(missed_before_write());
        }
        if commands.iter().any(|(command, _)| command.adds_data()) {
            self.memory_pressure.wait_for_turn(time_left(deadline)).await?;
        }
        let need = commands.iter().map(|(command, _)| command.confirmation()).max();
        let need = need.unwrap_or(Confirmation::NotNeeded);
        let expected = self.expect_confirmation(need, end).await;
        expected.map_err(|error| translate(error, false))?;
        let permits = commands.iter().map(|_| self.admission.admit());
        let _permits = permits.collect::<Result<Vec<_>, _>>()?;
        let proposal = |(command, idempotency)| Proposal {
            id: self.ids.request(),
            idempotency,
            command,
        };
        let proposals: Vec<Proposal> = commands.into_iter().map(proposal).collect();
        let describe = |proposal: &Proposal| (proposal.command.name(), proposal.idempotency.is_some());
        let descriptions: Vec<_> = proposals.iter().map(describe).collect();
        let together = self.engine.execute_together(&proposals, time_left(deadline));
        let results: Vec<_> = if let Some(results) = together.await {
            results
        } else {
            let execute = |proposal: Proposal| self.engine.execute(proposal, time_left(deadline));
            let executing = stream::iter(proposals).map(execute);
            executing.buffered(CONCURRENT_COMMANDS).boxed().collect().await
        };
        let confirmed = match results.iter().filter_map(decided_at).max() {
            Some(index) => self.await_confirmation(need, index, end).await,
            None => Ok(()),
        };
        let count = |((name, is_keyed), result): ((&str, bool), Result<At<Response>, EngineError>)| {
            self.commands.with_label_values(&[name, outcome(&result)]).inc();
            let result = confirmed.clone().and(result);
            read_response::<C>(name, result.map_err(|error| translate(error, is_keyed))?)
        };
        Ok(descriptions.into_iter().zip(results).map(count).collect())
    }

    /// Returns the result that a command would have, without changing anything.
    pub(crate) async fn rehearse<C: TypedCommand>(
        &self,
        command: C,
        context: &RequestContext,
    ) -> Result<At<C::Output>, ServiceError> {
        let command = command.into_command();
        let name = command.name();
        let envelope = Envelope {
            proposed_at: self.now(),
            proposal: Proposal {
                id: self.ids.request(),
                idempotency: None,
                command,
            },
        };
        let At { index, value: view } = self
            .view(
                "the rows for a dry run",
                envelope.proposal.reads(),
                context.freshness,
                context.deadline,
            )
            .await?;
        match decide(&envelope, &view, &self.rules_context()) {
            Ok(effects) => read_response::<C>(
                name,
                At {
                    index,
                    value: effects.response,
                },
            ),
            Err(rejection) => Err(ServiceError::Rejected { rejection, index }),
        }
    }

    /// Proposes a command of a background job. It bypasses admission control, so it takes no slot from clients, and has
    /// the default timeout.
    pub(crate) async fn propose_internal<C: TypedCommand>(
        &self,
        command: C,
    ) -> Result<C::Output, ServiceError> {
        Ok(self
            .propose_internal_within(command, DEFAULT_TIMEOUT)
            .await?
            .value)
    }

    /// Like [`Self::propose_internal`], with a timeout of its own and the index of the result.
    pub(crate) async fn propose_internal_within<C: TypedCommand>(
        &self,
        command: C,
        timeout: Duration,
    ) -> Result<At<C::Output>, ServiceError> {
        let command = command.into_command();
        let name = command.name();
        let result = self.execute(command, None, timeout).await;
        read_response::<C>(name, result.map_err(|error| translate(error, false))?)
    }

    /// Proposes a command to the engine and counts it by name and outcome. All single commands of requests and jobs are
    /// proposed here.
    async fn execute(
        &self,
        command: Command,
        idempotency: Option<Idempotency>,
        within: Duration,
    ) -> Result<At<Response>, EngineError> {
        let name = command.name();
        let need = command.confirmation();
        let end = clock::now() + within;
        self.expect_confirmation(need, end).await?;
        let proposal = Proposal {
            id: self.ids.request(),
            idempotency,
            command,
        };
        // The engine enforces the timeout, since only it knows whether the command had been sent by then.
        let result = self.engine.execute(proposal, time_left(Some(end))).await;
        self.commands.with_label_values(&[name, outcome(&result)]).inc();
        if let Some(index) = decided_at(&result) {
            self.await_confirmation(need, index, end).await?;
        }
        result
    }

    /// Waits for a read until the deadline. `what` describes the data in errors.
    pub(crate) async fn read<T>(
        &self,
        what: &str,
        deadline: Option<Instant>,
        read: impl Future<Output = Result<T, EngineError>>,
    ) -> Result<T, ServiceError> {
        // The embedded engine answers without waiting, so the loop of a job would keep its thread from Raft and the probes.
        if deadline.is_none() {
            tokio::task::yield_now().await;
        }
        match run_before(deadline, read).await {
            Some(result) => result.map_err(|error| translate(error, false)),
            None => Err(self.deadline_error(what)),
        }
    }

    /// Loads rows. `what` names them in an error.
    pub(crate) async fn view(
        &self,
        what: &str,
        reads: ReadSet,
        freshness: Freshness,
        deadline: Option<Instant>,
    ) -> Result<At<View>, ServiceError> {
        self.read(what, deadline, self.engine.view(reads, freshness))
            .await
    }

    /// Error for a read that missed its deadline. It is `Unavailable` if the replica is not ready or has no leader,
    /// since the read could not become fresh enough.
    fn deadline_error(&self, what: &str) -> ServiceError {
        let index = self.engine.totals().index;
        let state =
            format!("the deadline passed while reading {what}; this replica has applied index {index}");
        let status = self.engine.status();
        let problem = status
            .not_ready
            .or_else(|| status.leader.is_none().then(|| "there is no leader".to_owned()));
        match problem {
            None => ServiceError::DeadlineExceeded { reason: state },
            Some(problem) => ServiceError::Unavailable {
                reason: format!("{problem}; {state}"),
            },
        }
    }

    /// Returns the idempotency data if the client sent a key. `fingerprint` identifies the content of the request.
    pub(crate) fn idempotency(
        &self,
        context: &RequestContext,
        fingerprint: impl FnOnce() -> Fingerprint,
    ) -> Result<Option<Idempotency>, ServiceError> {
        let Some(key) = context.idempotency_key.clone() else {
            return Ok(None);
        };
        let mut key: String = validate::id(&self.limits, "idempotency-key", key)?;
        if let Some(identity) = context.scope.identity() {
            key = Idempotency::key_of(&blake3::hash(identity.key().as_bytes()).to_hex()[..32], &key);
        }
        Ok(Some(Idempotency::new(
            key,
            fingerprint(),
            Millis::from(self.limits.idempotency_ttl),
        )))
    }

    /// Returns the position of a report.
    pub(crate) fn order_of(
        &self,
        process: Option<&NodeProcess>,
    ) -> Result<Option<ReportOrder>, ServiceError> {
        let Some(NodeProcess { order, .. }) = process else {
            return Ok(None);
        };
        let _: String = validate::id(&self.limits, "incarnation", order.incarnation.clone())?;
        Ok(Some(order.clone()))
    }
}

/// Returns the index of the state on which a command was decided. A rejection, such as "not found" for a repeated deletion,
/// tells the caller about that state too.
const fn decided_at(result: &Result<At<Response>, EngineError>) -> Option<AppliedIndex> {
    match result {
        Ok(At { index, .. }) | Err(EngineError::Rejected { index, .. }) => Some(*index),
        Err(_) => None,
    }
}

/// Returns the value of the label `outcome`.
const fn outcome(result: &Result<At<Response>, EngineError>) -> &'static str {
    match result {
        Ok(_) => "applied",
        Err(EngineError::Rejected { .. }) => "rejected",
        Err(EngineError::Unavailable { .. }) => "unavailable",
        Err(EngineError::Overloaded { .. }) => "overloaded",
        Err(EngineError::UnknownOutcome { .. }) => "unknown",
        Err(EngineError::TimedOut { .. }) => "timed_out",
        Err(EngineError::Unsupported { .. }) => "unsupported",
        Err(EngineError::Failed { .. }) => "failed",
    }
}

/// Reads this replica's current state.
pub(crate) const fn local() -> Freshness {
    Freshness {
        consistency: Consistency::Local,
        at_least: None,
        max_staleness: None,
    }
}

/// Reads this replica's state at `index` or later. Used for further reads of a response whose first read was at that
/// index.
pub(crate) const fn local_at(index: AppliedIndex) -> Freshness {
    Freshness {
        consistency: Consistency::Local,
        at_least: Some(index),
        max_staleness: None,
    }
}

/// Counts waiting writes. Their memory is limited by the engine.
pub(crate) struct Admission(Semaphore);

impl Admission {
    /// Creates a limit on waiting writes.
    pub(crate) fn new(max_pending_writes: usize) -> Self {
        Self(Semaphore::new(max_pending_writes.min(Semaphore::MAX_PERMITS)))
    }

    /// Acquires a permit for a write; dropping it releases the permit.
    ///
    /// # Errors
    /// `Overloaded` if the limit is reached.
    pub(crate) fn admit(&self) -> Result<SemaphorePermit<'_>, ServiceError> {
        self.0.try_acquire().map_err(|_| ServiceError::Overloaded {
            reason: "too many writes are waiting; nothing was changed, retry in a moment".to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Admission;

    #[test]
    fn write_over_the_limit_is_rejected_until_another_finishes() {
        let admission = Admission::new(2);
        let first = admission.admit().unwrap();
        let _second = admission.admit().unwrap();
        assert!(admission.admit().is_err());
        drop(first);
        assert!(admission.admit().is_ok());
    }
}
