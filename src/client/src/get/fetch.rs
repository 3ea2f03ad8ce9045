//! Gets one chunk from any node that has it: chooses its [sources](super::sources), tries the [copies](super::copies) and the
//! [shards](super::coded), and finally explains the [failures](super::failures).

use std::ops::ControlFlow;

use zephyrfs_api_client::ClientError;

use super::copies::Moves;
use super::failures::Failures;
use super::layout::StoredChunk;
use super::reader::Reader;
use super::receive::{ChunkBuffer, Receiver};
use super::sources::Sources;
use crate::transfer::backoff::Backoff;

/// Attempts with a new list of nodes, while a chunk is moved or a node returns.
const ATTEMPTS: u32 = 3;

impl Reader {
    /// Fills a buffer with the verified content of a chunk, and returns the buffer.
    pub(crate) async fn fetch<B: ChunkBuffer>(
        &self,
        chunk: &StoredChunk,
        buffer: B,
    ) -> Result<B, ClientError> {
        let _turn = match self.transfer.visitor() {
            Some(visitor) => visitor.turn().await,
            None => None,
        };
        let limit = &self.transfer.files.speeds.limit;
        let _admitted = limit.admit_download(chunk.stored_size).await;
        let mut receiver = Receiver::new(buffer);
        let wants_little = receiver.wants_little(chunk);
        // Under a limit, every node looks slow.
        let mut moves = Moves::new(!limit.is_set());
        let mut sources = Sources::of(chunk);
        let mut failures = Failures::default();
        let mut backoff = Backoff::default();
        for attempt in 1.. {
            let nodes = self.locate(chunk, &mut sources, attempt > 1).await?;
            let asks_everyone = attempt == ATTEMPTS;
            let mut candidates = self.rank_copies(&nodes, &sources, chunk, asks_everyone, wants_little);
            let shards_are_first = self.prefers_shards(&sources, &candidates);
            if shards_are_first
                && let Some(content) =
                    Box::pin(self.fetch_shards(chunk, (&nodes, &sources.shards), &mut failures)).await?
            {
                return receiver.accept_verified(content, chunk).await;
            }

            // A node with a shard may reach the others although this client cannot, or may have another copy by now.
            if asks_everyone {
                failures.keep_reasons_about_shards();
                candidates.extend(sources.shards.keys().filter_map(|id| nodes.find(id)));
            }
            let trying = self.try_copies(chunk, candidates, &sources, receiver, &mut moves, &mut failures);
            receiver = match trying.await? {
                ControlFlow::Break(buffer) => return Ok(buffer),
                ControlFlow::Continue(receiver) => receiver,
            };

            if let Some(shards) = sources.shards_left_to_try(shards_are_first, &failures.shards)
                && let Some(content) =
                    Box::pin(self.fetch_shards(chunk, (&nodes, &shards), &mut failures)).await?
            {
                return receiver.accept_verified(content, chunk).await;
            }

            if attempt >= ATTEMPTS {
                // An unlisted node is unlikely to have the chunk, and waiting for it would hide a loss.
                let busy = failures.take_busy(&sources.holders);
                if busy.is_empty() {
                    break;
                }
                backoff.wait(&self.transfer.files, &busy).await?;
            }
        }
        self.check_current(chunk).await?;
        Err(failures.explain(chunk, &sources))
    }
}
