//! Tasks of the coordinator: copy a chunk from another node, verify its copies there, or delete one.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use futures::future::join_all;
use futures::stream::try_unfold;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use zephyrfs_client::NodeError as TransferError;
use zephyrfs_client::agent::Storage as _;
use zephyrfs_client::{Download, NodeClient};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::task::{DELETE, REPLICATE, Source, Task, VERIFY};
use zephyrfs_runtime::panics;

use super::{Node, NodeError};
use crate::chunk_id::{ChunkId, InvalidId};
use crate::disk::{DiskError, PART};

/// Copies at the same time.
const MAX_COPIES: usize = 8;

/// Deletions at the same time.
const MAX_DELETIONS: usize = 16;

/// Deletions and verifications begin within this time, or not at all: the coordinator repeats those that are still necessary.
const DELETION_TIME: Duration = Duration::from_secs(15);

/// Time to read a copy, and the rate in bytes per second by which it grows. Another node must not keep a task open.
const READ_TIME: Duration = Duration::from_secs(20);
const MIN_READ_RATE: u64 = 32 << 10;

/// Failure of a task.
#[derive(Debug, thiserror::Error)]
enum TaskError {
    #[error(transparent)]
    Chunk(#[from] InvalidId),
    #[error(transparent)]
    Node(#[from] NodeError),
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
    verifications: Semaphore,
}

impl Tasks {
    pub(super) fn new(node: Arc<Node>) -> Self {
        Self {
            node,
            copies: Semaphore::new(MAX_COPIES),
            deletions: Semaphore::new(MAX_DELETIONS),
            verifications: Semaphore::new(MAX_COPIES),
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
            .unwrap_or_else(|panicked| Err(NodeError::from(panicked).into()));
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
        let _turn = self.verifications.acquire().await;
        if Instant::now() >= begin_by {
            return Err(NodeError::Expired.into());
        }
        let mut result = wire::Verification {
            task_id: task.id.clone(),
            chunk_id: task.chunk_id.clone(),
            deadline: task.deadline,
            ..Default::default()
        };
        let (id, limit) = (
            task.chunk_id.parse()?,
            READ_TIME + Duration::from_secs(task.size / MIN_READ_RATE),
        );
        let reads = join_all(
            task.sources
                .iter()
                .map(|source| tokio::time::timeout(limit, self.has_content(source, id))),
        )
        .await;
        for (source, read) in task.sources.iter().zip(reads) {
            let list = match read {
                Ok(Ok(true)) => &mut result.good,
                Ok(
                    Ok(false)
                    | Err(TransferError::Refused {
                        status: StatusCode::NOT_FOUND,
                        ..
                    }),
                ) => &mut result.bad,
                failure => {
                    tracing::debug!(?failure, node_id = source.node_id, "Cannot read a copy");
                    &mut result.unreachable
                }
            };
            list.push(source.node_id.clone());
        }
        let is_good = result.good.len() == task.sources.len();
        // Without a result, the coordinator repeats the task.
        let is_reported = self.node.confirmations.verified(result).await.is_ok();
        if is_good && is_reported {
            Ok(())
        } else {
            Err(TaskError::Unverified)
        }
    }

    async fn open(&self, source: &Source, id: ChunkId) -> Result<Download, TransferError> {
        let (links, id) = (self.node.links(), id.to_string());
        let nodes = links.reader(&id, source).await?;
        nodes
            .get(&source.address, &NodeClient::on_node(&id, &source.node_id))
            .await
    }

    async fn has_content(&self, source: &Source, id: ChunkId) -> Result<bool, TransferError> {
        let mut download = self.open(source, id).await?;
        let mut hasher = blake3::Hasher::new();
        while let Some(part) = download.next().await? {
            hasher.update(&part);
        }
        Ok(id.is_hash(&hasher.finalize()))
    }

    async fn copy(&self, task: &Task) -> Result<(), TaskError> {
        let id: ChunkId = task.chunk_id.parse()?;
        let _turn = self.copies.acquire().await;
        let mut failures = Vec::new();
        let others = task
            .sources
            .iter()
            .filter(|source| source.node_id != self.node.id());
        for source in others {
            let download = match self.open(source, id).await {
                Ok(download) => download,
                Err(error) => {
                    failures.push(error.to_string());
                    continue;
                }
            };
            // The size in the task is only what the first user of the id said.
            let size = download.size().unwrap_or(task.size);
            let content = try_unfold(download, async |mut download| {
                let part = download.next().await?;
                Ok::<_, TransferError>(part.map(|part| (part, download)))
            });
            match self.node.store(id, Some(size), PART, Box::pin(content)).await {
                Ok(()) => return Ok(()),
                Err(error @ (NodeError::Incomplete(_) | NodeError::Disk(DiskError::WrongContent { .. }))) => {
                    failures.push(error.to_string())
                }
                Err(error) => return Err(error.into()),
            }
        }
        Err(TaskError::NoSource(failures.join("; ")))
    }
}
