//! Tasks of the coordinator: copy a chunk from other nodes or make its shard, verify its copies there, or delete one.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::BoxError;
use bytes::Bytes;
use futures::stream::{self, try_unfold};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use zephyrfs_agent::Storage as _;
use zephyrfs_coding::{InvalidShard, Shard};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::task::{CUT, DELETE, REPLICATE, Task, VERIFY};
use zephyrfs_runtime::panics;

use super::shard_sources::{note_failure, shard_of};
use super::verification::{Verifier, open, report_for};
use super::{ChunkError, Confirmation, Node};
use crate::chunk_id::{ChunkId, InvalidId};
use crate::disk::{DiskError, PART};
use crate::traffic::{Allowance, OutOfTraffic};

/// Copies at the same time.
const MAX_COPIES: usize = 8;

/// Deletions at the same time.
const MAX_DELETIONS: usize = 16;

/// Deletions and verifications begin within this time, or not at all: the coordinator repeats those that are still necessary.
const DELETION_TIME: Duration = Duration::from_secs(15);

/// Failure of a task.
#[derive(Debug, thiserror::Error)]
enum TaskError {
    #[error(transparent)]
    Chunk(#[from] InvalidId),
    #[error(transparent)]
    Node(#[from] ChunkError),
    #[error(transparent)]
    Traffic(#[from] OutOfTraffic),
    #[error(transparent)]
    Shard(#[from] InvalidShard),
    #[error("the chunk has {0} bytes, and the coordinator expects another size")]
    WrongSize(usize),
    #[error("the type is unknown; is this node older than the coordinator?")]
    Unknown,
    #[error("not all copies could be read")]
    Unverified,
}

/// Executes tasks.
pub(super) struct Tasks {
    node: Arc<Node>,
    copies: Semaphore,
    deletions: Semaphore,
    verifier: Verifier,
}

impl Tasks {
    pub(super) fn new(node: Arc<Node>) -> Self {
        Self {
            copies: Semaphore::new(node.traffic.parallel_downloads(MAX_COPIES)),
            node,
            deletions: Semaphore::new(MAX_DELETIONS),
            verifier: Verifier::new(),
        }
    }

    /// Returns true if the task succeeded.
    pub(super) async fn execute(&self, task: &Task, received: Instant) -> bool {
        let result = panics::isolate(async {
            match task.kind.as_str() {
                REPLICATE => Box::pin(self.copy(task)).await,
                DELETE => self.delete(task, None, received + DELETION_TIME).await,
                CUT => {
                    self.delete(task, Some(task.shard.parse()?), received + DELETION_TIME)
                        .await
                }
                VERIFY => self.verify(task, received + DELETION_TIME).await,
                _ => Err(TaskError::Unknown),
            }
        });
        let result = result
            .await
            .unwrap_or_else(|panicked| Err(ChunkError::from(panicked).into()));
        self.node.metrics.task(&task.kind, result.is_ok());
        if let Err(error) = &result {
            // The coordinator repeats the task, or gives it to another node.
            tracing::debug!(%error, kind = task.kind, chunk_id = task.chunk_id, "A task failed");
        }
        result.is_ok()
    }

    async fn delete(&self, task: &Task, kept: Option<Shard>, deadline: Instant) -> Result<(), TaskError> {
        let _turn = self.deletions.acquire().await;
        Ok(self
            .node
            .delete(task.chunk_id.parse()?, kept, &task.sources, deadline)
            .await?)
    }

    async fn verify(&self, task: &Task, begin_by: Instant) -> Result<(), TaskError> {
        self.node.traffic.require(Allowance::Reserve)?;
        if Box::pin(self.node.spares_audit(task)).await {
            // A claim to rest is no evidence, so the report has no results.
            let reported = self.node.confirmations.verified(report_for(task)).await;
            return reported.map_err(|_unconfirmed| TaskError::Unverified);
        }
        let result = self
            .verifier
            .verify(&self.node, task.chunk_id.parse()?, task, begin_by)
            .await?;
        let is_good = result.good.len() == task.sources.len();
        // Without a result, the coordinator repeats the task.
        let is_reported = self.node.confirmations.verified(result).await.is_ok();
        if is_good && is_reported {
            Ok(())
        } else {
            Err(TaskError::Unverified)
        }
    }

    async fn copy(&self, task: &Task) -> Result<(), TaskError> {
        let id: ChunkId = task.chunk_id.parse()?;
        let _turn = self.copies.acquire().await;
        if !task.shard.is_empty() {
            return self.make_shard(id, task.shard.parse()?, task).await;
        }
        if self.node.keep_only_whole(id).await? {
            return Ok(());
        }
        let mut report = report_for(task);
        let fetched = self.fetch_whole(id, task, &mut report).await;
        if fetched.is_err() {
            self.report_sources(task, report).await;
        }
        fetched?;
        Ok(self.node.keep_only_whole(id).await.map(drop)?)
    }

    async fn make_shard(&self, id: ChunkId, shard: Shard, task: &Task) -> Result<(), TaskError> {
        let _memory = self.node.coding_memory.reserve(task.size).await?;
        let mut report = report_for(task);
        let obtained = self.node.obtain(id, task, &mut report).await;
        if obtained.is_err() || !report.refuted.is_empty() {
            self.report_sources(task, report).await;
        }
        let content = obtained?;
        // Readers find the length of a shard from the size in the chunk's record.
        if content.len() as u64 != task.size {
            self.node.on_wrong_size(&task.chunk_id);
            return Err(TaskError::WrongSize(content.len()));
        }
        Ok(self.node.store_shard(id, shard, content).await?)
    }

    /// Tells the coordinator about the sources that have failed. That has to happen before the new copy ends the task.
    async fn report_sources(&self, task: &Task, report: wire::Verification) {
        if report != report_for(task)
            && let Err(error) = self.node.confirmations.verified(report).await
        {
            tracing::debug!(?error, "Cannot report the sources that failed");
        }
    }

    /// Stores a whole copy from another one, as it arrives, or else from the shards.
    async fn fetch_whole(
        &self,
        id: ChunkId,
        task: &Task,
        report: &mut wire::Verification,
    ) -> Result<(), TaskError> {
        let mut failures = Vec::new();
        let others = task
            .sources
            .iter()
            .filter(|source| source.node_id != self.node.id() && shard_of(source).is_none());
        for source in others {
            self.node.traffic.wait_for_download().await;
            self.node.traffic.require(Allowance::Available)?;
            let download = match open(&self.node, source, task).await {
                Ok(download) => download,
                Err(error) => {
                    failures.push(note_failure(report, source, &error));
                    continue;
                }
            };
            // The size in the task is only what the first user of the id said.
            let size = download.size().unwrap_or(task.size);
            let content = try_unfold(download, async |mut download| {
                let part = download.next().await?;
                if part.is_some() {
                    self.node.traffic.require(Allowance::Available)?;
                }
                Ok::<_, BoxError>(part.map(|part| (part, download)))
            });
            match self
                .node
                .store(id, Some(size), PART, Box::pin(content), Confirmation::Report)
                .await
            {
                Ok(_) => return Ok(()),
                Err(
                    error @ (ChunkError::Incomplete(_) | ChunkError::Disk(DiskError::WrongContent { .. })),
                ) => {
                    report
                        .bad
                        .extend(matches!(error, ChunkError::Disk(_)).then(|| source.node_id.clone()));
                    failures.push(error.to_string());
                }
                Err(error) => return Err(error.into()),
            }
        }
        if task.sources.iter().any(|source| shard_of(source).is_some()) {
            let _memory = self.node.coding_memory.reserve(task.size).await?;
            if let Some(content) = self.node.decode_for(id, task, report, &mut failures).await? {
                if !report.refuted.is_empty() {
                    self.report_sources(task, std::mem::replace(report, report_for(task)))
                        .await;
                }
                let content = stream::iter([Ok::<_, Infallible>(Bytes::from(content))]);
                self.node
                    .store(id, Some(task.size), PART, content, Confirmation::Report)
                    .await?;
                return Ok(());
            }
        }
        Err(ChunkError::NoSource(failures.join("; ")).into())
    }
}
