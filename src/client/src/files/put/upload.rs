//! Sends chunks to storage nodes, and replaces nodes that fail.

use std::collections::HashSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::time::{Instant, sleep, timeout};

use super::Uploads;
use super::local_files::{self, HashedFile, LocalChunk};
use super::registration::{Placements, RETRY_DELAY};
use crate::TransferError;
use crate::files::transfer::Node;
use crate::{NodeError, StatusCode};

/// Chunks of one file that are sent at the same time. Memory is limited separately.
const CHUNKS: usize = 16;

/// Chunks of at least this size are sent only after asking the node if it has them, in bytes.
const LARGE: u64 = 64 << 10;

/// Minimum time for further copies once there are enough.
const MIN_EXTRA_TIME: Duration = Duration::from_secs(1);

/// Failures of one chunk after which no further node is tried.
const MAX_FAILURES: usize = 12;

impl Uploads {
    /// Stores the chunks of a file. Equal ones are sent once.
    pub(super) async fn upload_chunks(
        &self,
        file: &HashedFile,
        placements: Placements,
    ) -> Result<(), TransferError> {
        let mut seen = HashSet::new();
        let (repeated, chunks): (Vec<_>, Vec<_>) =
            file.chunks.iter().partition(|chunk| !seen.insert(&chunk.hash));
        self.transfer
            .advance(repeated.iter().map(|chunk| chunk.size).sum());
        let (placements, chunks) = (&placements, &chunks);
        stream::iter(0..chunks.len())
            .map(Ok)
            .try_for_each_concurrent(CHUNKS, |at| async move {
                let chunk = chunks[at];
                let targets = placements.get(&chunk.hash).map_or(&[][..], Vec::as_slice);
                self.upload_chunk(file, chunk, targets).await?;
                self.transfer.advance(chunk.size);
                Ok(())
            })
            .await
    }

    async fn upload_chunk(
        &self,
        file: &HashedFile,
        chunk: &LocalChunk,
        targets: &[String],
    ) -> Result<(), TransferError> {
        let _memory = self.transfer.reserve(chunk.size).await?;
        let content = local_files::read(file, chunk).await?;
        let known = self.transfer.nodes().await?;
        let mut tried: Vec<String> = targets.to_vec();
        let mut next: Vec<Node> = targets
            .iter()
            .filter_map(|id| known.find(id).filter(|node| node.is_active).cloned())
            .collect();
        let (mut holders, mut deleting, mut failures) = (Vec::new(), Vec::new(), Vec::new());
        let begin = Instant::now();
        loop {
            let mut sending: FuturesUnordered<_> = next
                .drain(..)
                .map(|node| self.send(node, chunk, content.clone()))
                .collect();
            while let Some((node, result)) = sending.next().await {
                match result {
                    Ok(()) if holders.iter().any(|holder: &Node| holder.address == node.address) => {
                        failures.push(format!("{}: several nodes have this address", node.address))
                    }
                    Ok(()) => holders.push(node),
                    Err(NodeError::Refused {
                        status: StatusCode::BAD_REQUEST,
                        reason,
                        ..
                    }) => {
                        return Err(TransferError::Changed {
                            path: file.path.clone(),
                            step: "stored",
                            change: reason,
                        });
                    }
                    Err(NodeError::Refused {
                        status: StatusCode::CONFLICT,
                        ..
                    }) if self.transfer.may_await_deletions() => deleting.push(node),
                    Err(error) => failures.push(error.to_string()),
                }
                if holders.len() >= self.durability {
                    // A slow node does not delay the file. The coordinator has the chunk copied there later.
                    let extra = begin.elapsed().max(MIN_EXTRA_TIME);
                    let _slow = timeout(extra, sending.collect::<Vec<_>>()).await;
                    return Ok(());
                }
            }
            drop(sending);
            let nodes = self.transfer.current_nodes().await?;
            while holders.len() + next.len() < self.durability {
                let substitute = nodes.substitute(&tried, &holders, &self.transfer.files.random);
                let Some(node) = substitute.filter(|_| failures.len() < MAX_FAILURES) else {
                    if !deleting.is_empty() {
                        sleep(RETRY_DELAY).await;
                        next.append(&mut deleting);
                        break;
                    }
                    return Err(TransferError::TooFewCopies {
                        copies: holders.len(),
                        durability: self.durability,
                        failures,
                    });
                };
                tried.push(node.id.clone());
                next.push(node.clone());
            }
        }
    }

    async fn send(&self, node: Node, chunk: &LocalChunk, content: Bytes) -> (Node, Result<(), NodeError>) {
        let nodes = &self.transfer.files.nodes;
        let name = crate::NodeClient::on_node(&chunk.hash, &node.id);
        // If the answer is an error, the node may still take the chunk.
        let has_chunk = chunk.size >= LARGE && nodes.confirm(&node.address, &name).await.unwrap_or_default();
        if has_chunk {
            return (node, Ok(()));
        }
        let sent = nodes.put(&node.address, &name, content).await;
        if sent.is_ok() {
            self.sent.fetch_add(chunk.size, Ordering::Relaxed);
        }
        (node, sent)
    }
}
