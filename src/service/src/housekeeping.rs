//! Housekeeping: forgets expired responses and tokens, and completes unfinished releases of chunks.
//!
//! Each command checks its own preconditions, so concurrent rounds, or a round on a stale replica, are harmless. Runs
//! on request (`cleanup`) and periodically as jobs.

use zephyrfs_core::command::{ForgetExpired, PAGE, ReleaseChunks};
use zephyrfs_core::engine::{At, EngineError};
use zephyrfs_core::id::{FileId, RequestId};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_core::{Command, ReadSet, Rejection, Response, View};

use crate::deadline::DEFAULT_TIMEOUT;
use crate::engine::local;
use crate::engine_error::{translate, unexpected_response};
use crate::error::ServiceError;
use crate::state::Service;

/// Result of a housekeeping round.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HousekeepingResult {
    /// Expired responses that were kept for idempotency keys.
    pub requests: u64,
    /// Chunks that no file and no node had any more.
    pub chunks: u64,
    /// Deleted or replaced files whose last chunks were released.
    pub releases: u64,
    /// Unreferenced chunks were kept, because repair is stopped: very many nodes fell silent together.
    pub keeps_chunks: bool,
}

impl Service {
    /// Forgets expired responses and completes unfinished releases of chunks. Returns the number of forgotten
    /// responses.
    ///
    /// # Errors
    /// [`ServiceError`]; the next call continues.
    pub async fn forget_expired(&self) -> Result<u64, ServiceError> {
        Ok(Round::run(self).await?.value.requests)
    }

    /// Completes unfinished releases of chunks after large deletions.
    ///
    /// # Errors
    /// [`ServiceError`]; the next call continues.
    pub async fn finish_releases(&self) -> Result<(), ServiceError> {
        Round::begin(self).finish_releases().await
    }
}

/// State of a housekeeping round.
pub(crate) struct Round<'a> {
    service: &'a Service,
    reclaimed: HousekeepingResult,
    index: AppliedIndex,
}

impl<'a> Round<'a> {
    fn begin(service: &'a Service) -> Self {
        Self {
            service,
            reclaimed: HousekeepingResult::default(),
            index: service.engine.totals().index,
        }
    }

    /// Runs one round.
    pub(crate) async fn run(service: &'a Service) -> Result<At<HousekeepingResult>, ServiceError> {
        let mut round = Self::begin(service);
        round.forget_requests().await?;
        round.finish_releases().await?;
        service.remove_expired_tokens().await?;
        Ok(At {
            index: round.index,
            value: round.reclaimed,
        })
    }

    async fn forget_requests(&mut self) -> Result<(), ServiceError> {
        let mut after = None;
        loop {
            let page = self
                .service
                .engine
                .request_expiries(after, PAGE)
                .await
                .map_err(unkeyed)?;
            let now = self.service.engine.now();
            let expired = page.items.into_iter().filter(|(_, expiry)| *expiry <= now);
            self.forget(ForgetExpired {
                requests: expired.map(|(key, _)| key).collect(),
            })
            .await?;
            match page.next {
                Some(last) => after = Some(last),
                None => return Ok(()),
            }
            tokio::task::yield_now().await;
        }
    }

    async fn forget(&mut self, expired: ForgetExpired) -> Result<(), ServiceError> {
        if expired.requests.is_empty() {
            return Ok(());
        }
        let answer = self
            .execute(Command::ForgetExpired(expired))
            .await
            .map_err(unkeyed)?;
        let Response::Forgotten { requests } = answer else {
            return Err(unexpected_response("forget_expired"));
        };
        self.reclaimed.requests += requests;
        Ok(())
    }

    async fn finish_releases(&mut self) -> Result<(), ServiceError> {
        let mut after = None;
        loop {
            let page = self.service.engine.releases(after, PAGE).await.map_err(unkeyed)?;
            for release in &page {
                self.finish_release(*release).await?;
            }
            match page.last() {
                Some(last) if page.len() == PAGE => after = Some(*last),
                Some(_) | None => return Ok(()),
            }
        }
    }

    async fn view(&self, reads: ReadSet) -> Result<View, ServiceError> {
        let view = self.service.engine.view(reads, local()).await;
        Ok(view.map_err(unkeyed)?.value)
    }

    /// Returns the file of a release that can continue; `None` if the new version of the file is not stored yet, or if the
    /// release is finished.
    async fn due_release(&self, release: RequestId) -> Result<Option<FileId>, ServiceError> {
        let reads = ReadSet {
            releases: vec![(release, 0)],
            ..ReadSet::default()
        };
        let view = self.view(reads).await?;
        let Some(row) = view.releases.get(&release) else {
            return Ok(None);
        };
        let file = row.file.clone();
        if !row.awaits_upload {
            return Ok(Some(file));
        }
        let reads = ReadSet {
            file_chunks: vec![(file.clone(), usize::MAX)],
            replica_nodes: true,
            ..ReadSet::default()
        };
        let view = self.view(reads).await?;
        Ok(ReleaseChunks::is_due(row, &view, &self.service.rules_context()).then_some(file))
    }

    async fn finish_release(&mut self, release: RequestId) -> Result<(), ServiceError> {
        let Some(file) = self.due_release(release).await? else {
            return Ok(());
        };
        let file = Some(file).filter(|_| self.service.rules_context().requires_proof());
        let mut last_left = u64::MAX;
        loop {
            let file = file.clone();
            let result = self
                .execute(Command::ReleaseChunks(ReleaseChunks { release, file }))
                .await;
            if let Err(EngineError::Rejected {
                rejection: Rejection::ReleaseFinished,
                ..
            }) = result
            {
                // A concurrent round completed it.
                return Ok(());
            }
            let Response::ChunksReleased { left } = result.map_err(unkeyed)? else {
                return Err(unexpected_response("release_chunks"));
            };
            if left == 0 {
                self.reclaimed.releases += 1;
                return Ok(());
            }
            if left == last_left {
                // A copy of the new version was lost in the meantime.
                return Ok(());
            }
            last_left = left;
        }
    }

    async fn execute(&mut self, command: Command) -> Result<Response, EngineError> {
        let answer = self.service.execute(command, None, DEFAULT_TIMEOUT).await?;
        self.index = self.index.max(answer.index);
        Ok(answer.value)
    }
}

fn unkeyed(error: EngineError) -> ServiceError {
    translate(error, false)
}
