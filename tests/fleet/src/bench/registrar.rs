//! Registers files for benchmarks and optionally confirms their chunks.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use zephyrfs_proto::coordinator::{ChunkPlacement, RegisterFileRequest, UpdateChunkLocationsRequest};

use crate::client::error::WriteError;
use crate::client::rpc::Rpc;
use crate::client::{Coordinator, IdempotencyKey};

/// Registers files and confirms their chunks.
#[derive(Clone, Debug)]
pub struct Registrar {
    /// Client for the coordinator.
    pub coordinator: Arc<Coordinator>,
    /// Writes have an idempotency key. Without one they are retried as well, because repeating them has the same
    /// effect.
    pub idempotency_keys: bool,
    /// Time after which retries of a write stop.
    pub retry_timeout: Duration,
    /// Token that stops retries when it is cancelled.
    pub stop: CancellationToken,
}

impl Registrar {
    /// Registers a file.
    ///
    /// # Errors
    /// Fails if the write is refused, fails permanently, or its retries time out.
    pub async fn register(&self, file: RegisterFileRequest) -> Result<Vec<ChunkPlacement>, WriteError> {
        self.write(file).await.map(|reply| reply.chunk_placements)
    }

    /// Confirms that all targets store the chunk, with one request to save time. Real nodes confirm for themselves.
    ///
    /// # Errors
    /// The same as for `register`.
    pub async fn confirm(&self, placement: ChunkPlacement) -> Result<(), WriteError> {
        let ChunkPlacement {
            chunk_id,
            target_nodes,
            replication_factor: _,
        } = placement;
        let operation = "add".to_owned();
        let request = UpdateChunkLocationsRequest {
            chunk_id,
            node_ids: target_nodes,
            operation,
            hash: String::new(),
        };
        self.write(request).await.map(|_| ())
    }

    async fn write<R: Rpc + Clone>(&self, request: R) -> Result<R::Reply, WriteError> {
        let key = self.idempotency_keys.then(IdempotencyKey::random);
        self.coordinator
            .write(request, key.as_ref(), self.retry_timeout, &self.stop)
            .await
    }
}
