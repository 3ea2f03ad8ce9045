//! Clients that register new files and upload their chunks to the nodes that the coordinator selected.
//!
//! Each target in the response stores the chunk, as after an upload, and confirms it itself, as real nodes do. To
//! register many chunks quickly, a single call confirms a chunk for all its nodes instead.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytesize::ByteSize;
use futures::future::join_all;
use tokio_util::sync::CancellationToken;
use zephyrfs_proto::coordinator::{
    ChunkMetadata, ChunkPlacement, RegisterFileRequest, RegisterFileResponse, UpdateChunkLocationsRequest,
};

use crate::chunk_id::ChunkId;
use crate::client::error::{CallError, WriteError};
use crate::client::{Coordinator, IdempotencyKey};
use crate::content::{FileFactory, FileShape};
use crate::fleet::Fleet;
use crate::layout::NodeIndex;
use crate::measure::counters::Counters;
use crate::node::StoreResult;
use crate::operation::Operation;
use crate::runner::pacer::Pacer;
use crate::verify::ChunkSample;

/// Chunks of a file that are confirmed at the same time while filling.
const FILL_UPLOADS: usize = 8;

/// State shared by the file clients.
#[derive(Debug)]
pub struct FileLoad {
    /// Nodes that store the chunks.
    pub fleet: Arc<Fleet>,
    /// Coordinator that selects the nodes.
    pub coordinator: Arc<Coordinator>,
    /// Counters of the run.
    pub counters: Arc<Counters>,
    /// Sample of chunks for the verification.
    pub sample: Arc<ChunkSample>,
    /// Rate and total number of registrations.
    pub pacer: Pacer,
    /// Size of the files.
    pub shape: FileShape,
    /// Sender of the confirmations.
    pub confirmation: ConfirmedBy,
    /// Random seed of the files.
    pub seed: u64,
    /// Number of the first client. Different numbers produce different files for loads with the same seed.
    pub first_client: u64,
    /// Time after which retries of a write stop.
    pub retry_timeout: Duration,
    /// Token that is cancelled when no more files should be registered.
    pub stop: CancellationToken,
}

/// Sender of the confirmation that a chunk is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfirmedBy {
    /// Each node, with its own call.
    EachNode,
    /// The client, with one call for all nodes.
    Client,
}

impl FileLoad {
    /// Runs `clients` clients until all files are registered or `stop` is cancelled.
    pub async fn run(&self, clients: usize) {
        let numbers = (0..clients).map(|client| self.first_client + client as u64);
        join_all(numbers.map(|client| self.client(client))).await;
    }

    async fn client(&self, stream: u64) {
        let mut factory = FileFactory::new(self.shape, self.seed, stream);
        while !self.stop.is_cancelled() {
            let Some(slot) = self.pacer.slot(Instant::now()) else {
                return;
            };
            tokio::select! {
                () = self.stop.cancelled() => return,
                () = tokio::time::sleep_until(slot.into()) => {}
            }
            let owner = NodeIndex(factory.pick(self.fleet.len()));
            let file = factory.file(&self.fleet.profile(owner).id);
            self.register(file).await;
        }
    }

    async fn register(&self, file: RegisterFileRequest) {
        let key = IdempotencyKey::random();
        let chunks = file.chunks.clone();
        let result = self
            .coordinator
            .write(file, Some(&key), self.retry_timeout, &self.stop)
            .await;
        match result.and_then(|reply| self.check(&chunks, reply)) {
            Ok(placements) => {
                self.counters.files_registered.increment();
                self.upload_all(&chunks, &placements).await;
            }
            Err(WriteError::Permanent(_) | WriteError::TimedOut(_)) => {
                self.counters.files_failed.increment();
                self.counters.definite_failures.increment();
            }
            // The file was not acknowledged, so the verification does not expect it.
            Err(WriteError::Stopped(_)) => {}
        }
    }

    pub(super) fn check(
        &self,
        chunks: &[ChunkMetadata],
        reply: RegisterFileResponse,
    ) -> Result<Vec<ChunkPlacement>, WriteError> {
        match placement_error(chunks, &reply.chunk_placements) {
            None => Ok(reply.chunk_placements),
            Some(message) => {
                let error = CallError::BadReply {
                    operation: Operation::RegisterFile,
                    message,
                };
                self.coordinator.record(&error);
                Err(WriteError::Permanent(error))
            }
        }
    }

    async fn upload_all(&self, chunks: &[ChunkMetadata], placements: &[ChunkPlacement]) {
        let upload = async |(chunk, placement): (&ChunkMetadata, &ChunkPlacement)| {
            let size = ByteSize::b(u64::try_from(chunk.size).unwrap_or_default());
            let id = ChunkId::from(chunk.chunk_id.as_str());
            let is_stored = self.upload(&id, size, &placement.target_nodes).await;
            if is_stored {
                self.sample.offer(&id);
            }
            is_stored
        };
        let mut complete = true;
        let at_once = match self.confirmation {
            ConfirmedBy::EachNode => 1,
            ConfirmedBy::Client => FILL_UPLOADS,
        };
        for (chunks, placements) in chunks.chunks(at_once).zip(placements.chunks(at_once)) {
            complete &= !join_all(chunks.iter().zip(placements).map(upload))
                .await
                .contains(&false);
        }
        if complete {
            self.counters.files_confirmed.increment();
        } else if !self.stop.is_cancelled() {
            self.counters.files_incomplete.increment();
        }
    }

    /// Uploads a chunk. Returns true if at least one node stores it and the coordinator accepted the confirmation.
    async fn upload(&self, chunk: &ChunkId, size: ByteSize, targets: &[String]) -> bool {
        let holders: Vec<&String> = targets
            .iter()
            .filter(|target| self.fleet.upload(target, chunk, size) == Some(StoreResult::Stored))
            .collect();
        self.counters.chunks_uploaded.add(holders.len() as u64);
        let holders: Vec<Vec<String>> = match self.confirmation {
            _ if holders.is_empty() => return false,
            ConfirmedBy::EachNode => holders.into_iter().map(|holder| vec![holder.clone()]).collect(),
            ConfirmedBy::Client => vec![holders.into_iter().cloned().collect()],
        };
        let confirmed = join_all(holders.into_iter().map(|holders| self.confirm(chunk, holders))).await;
        confirmed.contains(&true)
    }

    async fn confirm(&self, chunk: &ChunkId, holders: Vec<String>) -> bool {
        let request = UpdateChunkLocationsRequest {
            chunk_id: chunk.to_string(),
            node_ids: holders,
            operation: "add".to_owned(),
            hash: String::new(),
        };
        // The coordinator would keep a key for each of millions of chunks, and a repeated confirmation does no harm.
        let key = (self.confirmation == ConfirmedBy::EachNode).then(IdempotencyKey::random);
        match self
            .coordinator
            .write(request, key.as_ref(), self.retry_timeout, &self.stop)
            .await
        {
            Ok(_) => true,
            Err(WriteError::Permanent(_) | WriteError::TimedOut(_)) => {
                self.counters.definite_failures.increment();
                false
            }
            Err(WriteError::Stopped(_)) => false,
        }
    }
}

/// Describes the first error in the placements of a file. They must be in chunk order, each with distinct nodes.
fn placement_error(chunks: &[ChunkMetadata], placements: &[ChunkPlacement]) -> Option<String> {
    if placements.len() != chunks.len() {
        return Some(format!(
            "expected {} placements, got {}",
            chunks.len(),
            placements.len()
        ));
    }
    chunks.iter().zip(placements).find_map(|(chunk, placement)| {
        if chunk.chunk_id != placement.chunk_id {
            return Some(format!(
                "got the placement of chunk {}, expected {}",
                placement.chunk_id, chunk.chunk_id
            ));
        }
        let mut seen = HashSet::new();
        let twice = placement
            .target_nodes
            .iter()
            .find(|target| !seen.insert(target.as_str()))?;
        Some(format!("chunk {} is placed on {twice} twice", chunk.chunk_id))
    })
}

#[cfg(test)]
mod tests {
    use zephyrfs_proto::coordinator::{ChunkMetadata, ChunkPlacement};

    use super::placement_error;

    fn chunk(id: &str) -> ChunkMetadata {
        ChunkMetadata {
            chunk_id: id.to_owned(),
            hash: id.to_owned(),
            size: 1,
            index: 0,
        }
    }

    fn placement(id: &str, targets: &[&str]) -> ChunkPlacement {
        let target_nodes = targets.iter().map(|target| (*target).to_owned()).collect();
        ChunkPlacement {
            chunk_id: id.to_owned(),
            target_nodes,
            replication_factor: 3,
        }
    }

    #[test]
    fn placements_must_match_the_chunks_and_list_distinct_nodes() {
        let chunks = [chunk("a"), chunk("b")];
        let (a, b) = (placement("a", &["n1", "n2"]), placement("b", &["n2"]));
        assert_eq!(placement_error(&chunks, &[a.clone(), b.clone()]), None);
        assert!(placement_error(&chunks, &[b, a.clone()]).is_some_and(|text| text.contains("expected")));
        assert!(
            placement_error(&chunks, std::slice::from_ref(&a)).is_some_and(|text| text.contains("got 1"))
        );
        let doubled = placement("b", &["n1", "n1"]);
        assert!(placement_error(&chunks, &[a, doubled]).is_some_and(|text| text.contains("n1 twice")));
    }
}
