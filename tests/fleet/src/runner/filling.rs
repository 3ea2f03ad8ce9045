//! Fills a coordinator in waves: many files are registered with few calls, and then each node confirms its share of them.

use std::collections::BTreeMap;

use bytesize::ByteSize;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use zephyrfs_proto::coordinator::{
    HeldChunk, RegisterFileRequest, RegisterFilesRequest, ReportChunksRequest,
};

use super::files::FileLoad;
use crate::chunk_id::ChunkId;
use crate::client::error::WriteError;
use crate::content::FileFactory;
use crate::layout::NodeIndex;
use crate::node::StoreResult;

const CHUNKS_PER_CALL: usize = 800;
const REGISTRATIONS_AT_ONCE: usize = 4;
const REPORTS_AT_ONCE: usize = 128;

/// Size of a wave. A larger one would leave the coordinator's cache before it is confirmed.
const CHUNKS_PER_NODE: usize = 8;

impl FileLoad {
    /// Registers and confirms this many files. The first failure ends it.
    pub async fn fill_in_batches(&self, mut files: u64) {
        let mut factory = FileFactory::new(self.shape, self.seed, self.first_client);
        let per_wave = (self.fleet.len() * CHUNKS_PER_NODE)
            .max(CHUNKS_PER_CALL)
            .div_ceil(self.shape.chunks);
        while files > 0 && !self.stop.is_cancelled() {
            let count = files.min(per_wave as u64);
            let new_file = |_| {
                let owner = NodeIndex(factory.pick(self.fleet.len()));
                factory.file(&self.fleet.profile(owner).id)
            };
            match self.send_wave((0..count).map(new_file).collect()).await {
                Ok(()) => self.counters.files_confirmed.add(count),
                Err(WriteError::Permanent(_) | WriteError::TimedOut(_)) => {
                    return self.counters.definite_failures.increment();
                }
                Err(WriteError::Stopped(_)) => return,
            }
            files -= count;
        }
    }

    async fn send_wave(&self, files: Vec<RegisterFileRequest>) -> Result<(), WriteError> {
        let mut held = BTreeMap::<String, Vec<HeldChunk>>::new();
        let batches: Vec<_> = files
            .chunks(CHUNKS_PER_CALL.div_ceil(self.shape.chunks))
            .map(|files| async move {
                let request = RegisterFilesRequest {
                    files: files.to_vec(),
                };
                self.coordinator
                    .write(request, None, self.retry_timeout, &self.stop)
                    .await
                    .map(|reply| (files, reply.results.into_iter()))
            })
            .collect();
        let mut replies = stream::iter(batches).buffer_unordered(REGISTRATIONS_AT_ONCE);
        while let Some((files, mut results)) = replies.try_next().await? {
            for file in files {
                let placements = self.check(
                    &file.chunks,
                    results
                        .next()
                        .and_then(|result| result.response)
                        .unwrap_or_default(),
                )?;
                self.counters.files_registered.increment();
                for (chunk, placement) in file.chunks.iter().zip(placements) {
                    let (id, size) = (
                        ChunkId::from(chunk.chunk_id.as_str()),
                        ByteSize::b(chunk.size.unsigned_abs()),
                    );
                    for node in placement.target_nodes {
                        if self.fleet.upload(&node, &id, size) == Some(StoreResult::Stored) {
                            self.counters.chunks_uploaded.increment();
                            held.entry(node).or_default().push(HeldChunk {
                                chunk_id: chunk.chunk_id.clone(),
                                hash: chunk.hash.clone(),
                                size: chunk.size,
                                is_new_shard: false,
                                further_shards: Vec::new(),
                                shard_bytes: None,
                                shard: String::new(),
                            });
                        }
                    }
                }
            }
        }
        stream::iter(held)
            .map(Ok)
            .try_for_each_concurrent(REPORTS_AT_ONCE, |(node, chunks)| self.report(node, chunks))
            .await?;
        for chunk in files.iter().flat_map(|file| &file.chunks) {
            self.sample.offer(&ChunkId::from(chunk.chunk_id.as_str()));
        }
        Ok(())
    }

    async fn report(&self, node: String, chunks: Vec<HeldChunk>) -> Result<(), WriteError> {
        for page in chunks.chunks(CHUNKS_PER_CALL) {
            let request = ReportChunksRequest {
                node_id: node.clone(),
                chunks: page.to_vec(),
                ..ReportChunksRequest::default()
            };
            self.coordinator
                .write(request, None, self.retry_timeout, &self.stop)
                .await?;
        }
        Ok(())
    }
}
