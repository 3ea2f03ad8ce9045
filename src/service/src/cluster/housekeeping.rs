//! Housekeeping: forgets expired responses and tokens, and completes unfinished releases of chunks.
//!
//! Each command checks its own preconditions, so concurrent rounds, or a round on a stale replica, are harmless. Runs
//! on request (`cleanup`) and periodically as jobs.

use zephyrfs_core::command::{ForgetExpired, ReleaseChunks};
use zephyrfs_core::engine::{At, EngineError};
use zephyrfs_core::id::{FileId, RequestId};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_core::{ReadSet, Rejection, View};

use super::Cluster;
use crate::base::{DEFAULT_TIMEOUT, ServiceError, TypedCommand, local, translate};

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

impl Cluster {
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
    cluster: &'a Cluster,
    reclaimed: HousekeepingResult,
    index: AppliedIndex,
}

impl<'a> Round<'a> {
    fn begin(cluster: &'a Cluster) -> Self {
        Self {
            cluster,
            reclaimed: HousekeepingResult::default(),
            index: cluster.base.engine.totals().index,
        }
    }

    /// Runs one round.
    pub(crate) async fn run(cluster: &'a Cluster) -> Result<At<HousekeepingResult>, ServiceError> {
        let mut round = Self::begin(cluster);
        round.forget_requests().await?;
        round.finish_releases().await?;
        cluster.access.remove_expired_tokens().await?;
        Ok(At {
            index: round.index,
            value: round.reclaimed,
        })
    }

    async fn forget_requests(&mut self) -> Result<(), ServiceError> {
        let mut scan = self.cluster.base.scan_requests();
        while let Some(page) = scan.next_page().await? {
            let now = self.cluster.base.now();
            let expired = page.into_iter().filter(|(_, expiry)| *expiry <= now);
            self.forget(ForgetExpired {
                requests: expired.map(|(key, _)| key).collect(),
            })
            .await?;
        }
        Ok(())
    }

    async fn forget(&mut self, expired: ForgetExpired) -> Result<(), ServiceError> {
        if expired.requests.is_empty() {
            return Ok(());
        }
        self.reclaimed.requests += self.propose(expired).await?;
        Ok(())
    }

    async fn finish_releases(&mut self) -> Result<(), ServiceError> {
        let mut scan = self.cluster.base.scan_releases();
        while let Some(page) = scan.next_page().await? {
            for release in &page {
                self.finish_release(*release).await?;
            }
        }
        Ok(())
    }

    async fn load(&self, reads: ReadSet) -> Result<View, ServiceError> {
        let view = self.cluster.base.engine.view(reads, local()).await;
        Ok(view.map_err(unkeyed)?.value)
    }

    /// Returns the file of a release that can continue; `None` if the new version of the file is not stored yet, or if the
    /// release is finished.
    async fn due_release(&self, release: RequestId) -> Result<Option<FileId>, ServiceError> {
        let reads = ReadSet {
            releases: vec![(release, 0)],
            ..ReadSet::default()
        };
        let view = self.load(reads).await?;
        let Some(row) = view.releases.get(&release) else {
            return Ok(None);
        };
        let file = row.file.clone();
        if !row.awaits_upload {
            return Ok(Some(file));
        }
        let reads = ReadSet {
            file_chunks: vec![(file.clone(), usize::MAX)],
            copy_nodes: true,
            ..ReadSet::default()
        };
        let view = self.load(reads).await?;
        Ok(ReleaseChunks::is_due(row, &view, &self.cluster.base.rules_context()).then_some(file))
    }

    async fn finish_release(&mut self, release: RequestId) -> Result<(), ServiceError> {
        let Some(file) = self.due_release(release).await? else {
            return Ok(());
        };
        let mut last_left = u64::MAX;
        loop {
            let file = Some(file.clone());
            let left = match self.propose(ReleaseChunks { release, file }).await {
                Ok(released) => released.left,
                // A concurrent round completed it.
                Err(ServiceError::Rejected {
                    rejection: Rejection::ReleaseFinished,
                    ..
                }) => return Ok(()),
                Err(error) => return Err(error),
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

    async fn propose<C: TypedCommand>(&mut self, command: C) -> Result<C::Output, ServiceError> {
        let answer = self
            .cluster
            .base
            .propose_internal_within(command, DEFAULT_TIMEOUT)
            .await?;
        self.index = self.index.max(answer.index);
        Ok(answer.value)
    }
}

fn unkeyed(error: EngineError) -> ServiceError {
    translate(error, false)
}
