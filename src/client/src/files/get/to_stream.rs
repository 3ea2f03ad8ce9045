//! The sink for pipes, writers and HTTP responses: chunks wait in spools, and leave in order.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use zephyrfs_runtime::panics::blocking;

use super::id_check::IdCheck;
use super::layout::{Layout, Piece, StoredChunk};
use super::reader::{Pace, Reader, Sink};
use super::receive::ChunkBuffer;
use super::verifier::Stretch;
use crate::files::DetailedError;
use crate::files::budget::{Budget, CHUNK_IN_MEMORY};
use crate::files::spool::Spool;

/// The verified bytes of a range. They are complete only if the stream ends without an error.
pub type VerifiedBytes = BoxStream<'static, Result<Bytes, DetailedError>>;

struct StreamSink {
    budget: Budget,
}

impl Sink for StreamSink {
    type Output = Spool;

    fn pace(&self, largest_chunk: u64) -> Pace {
        Pace::InOrder(self.budget.chunks_ahead(largest_chunk))
    }

    async fn take(&self, reader: &Reader, piece: Piece) -> Result<Spool, DetailedError> {
        let chunk = piece.chunk();
        let _memory = self.budget.transit(chunk.size).await?;
        reader
            .fetch_to_spool(chunk, piece.wanted.clone(), &self.budget)
            .await
    }
}

/// Keeps the wanted bytes of a chunk.
struct SpoolBuffer {
    spool: Spool,
    wanted: Range<u64>,
}

impl ChunkBuffer for SpoolBuffer {
    const VERIFIED_IN_MEMORY: u64 = CHUNK_IN_MEMORY;
    // A small chunk fits in the last block of a spool.
    const ALWAYS_BLOCKS: bool = false;

    fn write(&mut self, Stretch { offset, bytes }: Stretch<'_>) -> Result<(), DetailedError> {
        if offset == 0 {
            self.spool.clear();
        }
        let end = self.wanted.end.saturating_sub(offset).min(bytes.len() as u64);
        let start = self.wanted.start.saturating_sub(offset).min(end);
        bytes.truncate(end as usize);
        bytes.drain(..start as usize);
        Ok(self.spool.append_blocking(bytes)?)
    }
}

impl Reader {
    /// Yields the bytes of a range in order, under a budget.
    ///
    /// If the range is the whole file and its id is a hash, the last chunk is held back unless the content has that hash.
    pub(in crate::files) fn stream(
        &self,
        layout: Arc<Layout>,
        range: Range<u64>,
        budget: &Budget,
    ) -> VerifiedBytes {
        let size = layout.size;
        let id_check = if range == (0..size) {
            layout.id_check()
        } else {
            None
        };
        let sink = StreamSink {
            budget: budget.clone(),
        };
        let mut chunks = self.read(layout, range, sink);
        if let Some(id_check) = id_check {
            chunks = with_id_check(chunks, id_check, size);
        }
        let transfer = Arc::clone(&self.transfer);
        chunks
            .map_ok(Spool::into_stream)
            .try_flatten()
            .inspect_ok(move |bytes| transfer.advance(bytes.len() as u64))
            .fuse()
            .boxed()
    }

    /// Returns a stretch of one chunk, after the whole chunk has been verified.
    pub(in crate::files) async fn fetch_to_spool(
        &self,
        chunk: &StoredChunk,
        wanted: Range<u64>,
        budget: &Budget,
    ) -> Result<Spool, DetailedError> {
        let spool = Spool::new(budget, chunk.size);
        let filled = self.fetch(chunk, SpoolBuffer { spool, wanted }).await?;
        Ok(filled.spool)
    }
}

/// Passes on the chunks of a file with `size` bytes. The last one follows only if the check succeeds.
fn with_id_check(
    chunks: BoxStream<'static, Result<Spool, DetailedError>>,
    id_check: IdCheck,
    size: u64,
) -> BoxStream<'static, Result<Spool, DetailedError>> {
    struct Checking {
        chunks: BoxStream<'static, Result<Spool, DetailedError>>,
        id_check: IdCheck,
        remaining: u64,
    }

    let next = |state: Option<Checking>| async move {
        let Some(mut state) = state else {
            return Ok(None);
        };
        let Some(chunk) = state.chunks.try_next().await? else {
            // The file is empty.
            state.id_check.finish()?;
            return Ok(None);
        };
        blocking(move || {
            chunk.for_each_block(|block| state.id_check.update(block))?;
            state.remaining -= chunk.size();
            if state.remaining > 0 {
                return Ok(Some((chunk, Some(state))));
            }
            state.id_check.finish()?;
            Ok(Some((chunk, None)))
        })
        .await?
    };
    let state = Checking {
        chunks,
        id_check,
        remaining: size,
    };
    stream::try_unfold(Some(state), next).boxed()
}

#[cfg(test)]
mod tests {
    use futures::{StreamExt as _, stream};

    use super::{Budget, ChunkBuffer as _, IdCheck, Spool, SpoolBuffer, Stretch, with_id_check};
    use crate::files::budget::BudgetSizes;

    fn spool() -> Spool {
        Spool::new(&Budget::new(BudgetSizes::PIPE_OUTPUT), 100)
    }

    #[tokio::test]
    async fn buffer_keeps_only_the_wanted_bytes_of_the_last_attempt() {
        for (wanted, expected) in [(0..9, "abcdefghi"), (2..7, "cdefg"), (4..5, "e"), (6..9, "ghi")] {
            let mut buffer = SpoolBuffer {
                spool: spool(),
                wanted,
            };
            for (offset, text) in [(0, "XXX"), (3, "XXXXX"), (0, "abc"), (3, "def"), (6, "ghi")] {
                let bytes = &mut text.as_bytes().to_vec();
                buffer.write(Stretch { offset, bytes }).unwrap();
            }
            assert_eq!(buffer.spool.into_bytes().await.unwrap(), expected);
        }
    }

    #[tokio::test]
    async fn last_chunk_is_held_back_unless_the_id_matches() {
        // The chunks, the content that the id names, and whether each item of the result is a chunk or an error.
        let table: [(&[&str], &str, &[bool]); 5] = [
            (&["ab", "cd"], "abcd", &[true, true]),
            (&["ab", "cd"], "abcX", &[true, false]),
            (&["ab"], "aX", &[false]),
            (&[], "", &[]),
            (&[], "X", &[false]),
        ];
        for (texts, named, expected) in table {
            let mut chunks = Vec::new();
            for text in texts {
                let mut chunk = spool();
                chunk.push(text.as_bytes()).await.unwrap();
                chunks.push(Ok(chunk));
            }
            let id_check = IdCheck::new(blake3::hash(named.as_bytes()));
            let checked = with_id_check(
                stream::iter(chunks).boxed(),
                id_check,
                texts.concat().len() as u64,
            );
            let items: Vec<bool> = checked.map(|item| item.is_ok()).collect().await;
            assert_eq!(items, expected, "{texts:?} as {named}");
        }
    }
}
