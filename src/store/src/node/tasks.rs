//! Tasks of the coordinator: copy a chunk from another node, or delete one.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::stream::try_unfold;
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::sync::{Notify, Semaphore};
use tokio::time::Instant;
use zephyrfs_client::NodeError as TransferError;
use zephyrfs_runtime::panics;

use super::{Node, NodeError};
use crate::chunk_id::{ChunkId, InvalidId};
use crate::disk::DiskError;

/// Copies at the same time.
const MAX_COPIES: usize = 8;

/// Deletions at the same time.
const MAX_DELETIONS: usize = 16;

/// Deletions begin within this time, or not at all: the coordinator repeats those that are still necessary.
const DELETION_TIME: Duration = Duration::from_secs(15);

/// A task as the coordinator sends it.
#[derive(Debug, Deserialize)]
struct Task {
    id: String,
    #[serde(rename = "type")]
    kind: String,
    chunk_id: String,
    #[serde(default)]
    size: u64,
    #[serde(default)]
    sources: Vec<Source>,
}

#[derive(Debug, Deserialize)]
struct Source {
    #[serde(default)]
    node_id: String,
    #[serde(default)]
    address: String,
}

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
}

/// Executes tasks.
pub(super) struct Tasks {
    node: Arc<Node>,
    /// Ids of tasks that were not finished yet. The coordinator repeats them in each heartbeat.
    open: Mutex<HashSet<String>>,
    /// One of the current tasks succeeded. Otherwise an early heartbeat would only bring the failed ones again.
    has_progress: AtomicBool,
    copies: Semaphore,
    deletions: Semaphore,
    /// All tasks are finished, so the coordinator may have more.
    pub(super) finished: Notify,
}

impl Tasks {
    pub(super) fn new(node: Arc<Node>) -> Self {
        Self {
            node,
            open: Mutex::default(),
            has_progress: AtomicBool::new(false),
            copies: Semaphore::new(MAX_COPIES),
            deletions: Semaphore::new(MAX_DELETIONS),
            finished: Notify::new(),
        }
    }

    /// Starts those tasks that are new.
    pub(super) fn start(self: &Arc<Self>, tasks: &[String], running: &mut tokio::task::JoinSet<()>) {
        while running.try_join_next().is_some() {}
        let received = Instant::now();
        for text in tasks {
            let task: Task = match serde_json::from_str(text) {
                Ok(task) => task,
                Err(error) => {
                    tracing::warn!(%error, "Cannot read a task of the coordinator");
                    continue;
                }
            };
            if self.open().insert(task.id.clone()) {
                running.spawn(Arc::clone(self).run(task, received));
            }
        }
    }

    async fn run(self: Arc<Self>, task: Task, received: Instant) {
        let result = panics::isolate(async {
            match task.kind.as_str() {
                "replicate" => self.copy(&task).await,
                "delete" => self.delete(&task, received + DELETION_TIME).await,
                _ => Err(TaskError::Unknown),
            }
        });
        let result = result
            .await
            .unwrap_or_else(|panicked| Err(NodeError::from(panicked).into()));
        self.node.metrics.task(&task.kind, result.is_ok());
        self.has_progress.fetch_or(result.is_ok(), Ordering::Relaxed);
        if let Err(error) = result {
            // The coordinator repeats the task, or gives it to another node.
            tracing::debug!(%error, kind = task.kind, chunk_id = task.chunk_id, "A task failed");
        }
        let mut open = self.open();
        open.remove(&task.id);
        if open.is_empty() && self.has_progress.swap(false, Ordering::Relaxed) {
            self.finished.notify_one();
        }
    }

    async fn delete(&self, task: &Task, deadline: Instant) -> Result<(), TaskError> {
        let _turn = self.deletions.acquire().await;
        Ok(self.node.delete(task.chunk_id.parse()?, deadline).await?)
    }

    async fn copy(&self, task: &Task) -> Result<(), TaskError> {
        let id: ChunkId = task.chunk_id.parse()?;
        let _turn = self.copies.acquire().await;
        let links = self.node.links();
        let mut failures = Vec::new();
        let others = task
            .sources
            .iter()
            .filter(|source| source.node_id != self.node.id());
        for Source { address, .. } in others {
            let download = match links.nodes.get(address, &task.chunk_id).await {
                Ok(download) => download,
                Err(error) => {
                    failures.push(error.to_string());
                    continue;
                }
            };
            let content = try_unfold(download, async |mut download| {
                let part = download.next().await?;
                Ok::<_, TransferError>(part.map(|part| (part, download)))
            });
            match self.node.store(id, Some(task.size), Box::pin(content)).await {
                Ok(()) => return Ok(()),
                Err(error @ (NodeError::Incomplete(_) | NodeError::Disk(DiskError::WrongContent { .. }))) => {
                    failures.push(error.to_string())
                }
                Err(error) => return Err(error.into()),
            }
        }
        Err(TaskError::NoSource(failures.join("; ")))
    }

    fn open(&self) -> parking_lot::MutexGuard<'_, HashSet<String>> {
        self.open.lock()
    }
}
