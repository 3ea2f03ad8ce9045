//! A change of a file that has passed the checks of the service, and only has to be proposed.

use futures::StreamExt as _;
use futures::stream::FuturesOrdered;
use tokio::sync::oneshot;
use zephyrfs_core::engine::At;
use zephyrfs_core::id::FileId;
use zephyrfs_core::{FileOutcome, Idempotency};

use super::Catalogue;
use super::commands::{Change, Changed};
use crate::base::{Promoted, RequestContext, Scope, ServiceError, TypedCommand};

pub(crate) struct Prepared<C> {
    pub(crate) command: C,
    pub(crate) idempotency: Option<Idempotency>,
    pub(crate) audit: Audit,
}

impl<C> Prepared<C> {
    pub(crate) fn map<D>(self, convert: impl FnOnce(C) -> D) -> Prepared<D> {
        Prepared {
            command: convert(self.command),
            idempotency: self.idempotency,
            audit: self.audit,
        }
    }
}

/// What the audit log needs to know about a change.
pub(crate) struct Audit {
    pub(crate) file: FileId,
    /// The sources that disappear.
    pub(crate) moved: Vec<FileId>,
    pub(crate) is_restore: bool,
}

impl Audit {
    async fn record<T: Copy + Into<Changed>>(
        self,
        scope: &Scope,
        change: impl Future<Output = Result<At<T>, ServiceError>>,
    ) -> Result<At<T>, ServiceError> {
        let result_of = |done: &At<T>| match done.value.into() {
            Changed::Deleted(_) => Some("deleted"),
            Changed::Promoted(Promoted {
                outcome: FileOutcome::Replaced,
                ..
            }) if self.file.is_current() => Some("replaced"),
            Changed::Promoted(_) => self.is_restore.then_some("restored"),
        };
        let changing = scope.audit(&self.file, change, result_of);
        scope.audit_all(&self.moved, changing, |_| Some("moved")).await
    }
}

impl Catalogue {
    pub(crate) async fn carry_out<C: TypedCommand<Output: Copy + Into<Changed>>>(
        &self,
        change: Prepared<C>,
        context: &RequestContext,
    ) -> Result<At<C::Output>, ServiceError> {
        let proposing = self
            .base
            .propose(change.command, change.idempotency, context.deadline);
        change.audit.record(&context.scope, proposing).await
    }

    /// Carries out changes in any order, and returns their results in the given one.
    pub(crate) async fn carry_out_all(
        &self,
        changes: Vec<Prepared<Change>>,
        scope: &Scope,
        deadline: std::time::Instant,
    ) -> Vec<Result<At<Changed>, ServiceError>> {
        let mut commands = Vec::new();
        let mut replies = Vec::new();
        // The audits wait beside the proposals, so that they also record a request that is cancelled.
        let mut audits = FuturesOrdered::new();
        for change in changes {
            let (reply, result) = oneshot::channel();
            commands.push((change.command, change.idempotency));
            replies.push(reply);
            let result = async { result.await.map_err(|_| ServiceError::Internal)? };
            audits.push_back(change.audit.record(scope, result));
        }
        let proposing = async {
            let results = self.base.propose_all(commands, deadline).await;
            let results = results.unwrap_or_else(|error| vec![Err(error); replies.len()]);
            for (reply, result) in replies.into_iter().zip(results) {
                // Its audit is dropped only together with this future.
                let _sent = reply.send(result);
            }
        };
        futures::future::join(audits.collect(), proposing).await.0
    }
}
