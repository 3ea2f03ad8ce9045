//! Tasks of the coordinator: copy a chunk from another node, verify its copies there, or delete one.

use std::sync::Arc;
use std::time::Duration;

use axum::BoxError;
use futures::stream::try_unfold;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use zephyrfs_client::NodeError;
use zephyrfs_client::agent::Storage as _;
use zephyrfs_proto::task::{DELETE, REPLICATE, Task, VERIFY};
use zephyrfs_runtime::panics;

use super::verification::{Verifier, open, report_for};
use super::{ChunkError, Node};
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
    #[error("no node could provide the chunk: {0}")]
    NoSource(String),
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
                REPLICATE => self.copy(task).await,
                DELETE => self.delete(task, received + DELETION_TIME).await,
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

    async fn delete(&self, task: &Task, deadline: Instant) -> Result<(), TaskError> {
        let _turn = self.deletions.acquire().await;
        Ok(self
            .node
            .delete(task.chunk_id.parse()?, &task.sources, deadline)
            .await?)
    }

    async fn verify(&self, task: &Task, begin_by: Instant) -> Result<(), TaskError> {
        self.node.traffic.require(Allowance::Reserve)?;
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
        let (mut failures, mut report) = (Vec::new(), report_for(task));
        let others = task
            .sources
            .iter()
            .filter(|source| source.node_id != self.node.id());
        for source in others {
            self.node.traffic.wait_for_download().await;
            self.node.traffic.require(Allowance::Available)?;
            let download = match open(&self.node, source, task).await {
                Ok(download) => download,
                Err(error) => {
                    if let NodeError::Unreachable { .. } = error {
                        report.unreachable.push(source.node_id.clone());
                        report.causes.push(error.cause_name().to_owned());
                    }
                    failures.push(error.to_string());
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
                .store(
                    id,
                    Some(size),
                    PART,
                    Box::pin(content),
                    super::Confirmation::Report,
                )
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
        if report != report_for(task)
            && let Err(error) = self.node.confirmations.verified(report).await
        {
            tracing::debug!(?error, "Cannot report the sources that failed");
        }
        Err(TaskError::NoSource(failures.join("; ")))
    }
}
