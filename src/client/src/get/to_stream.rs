//! The sink for pipes, writers and HTTP responses: chunks wait in spools, and leave in order.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt as _, Stream, StreamExt as _, TryStreamExt as _, stream};
use tokio::sync::mpsc;
use zephyrfs_api_client::ClientError;
use zephyrfs_runtime::panics::blocking;

use super::id_check::IdCheck;
use super::layout::{Layout, Piece, StoredChunk};
use super::reader::{Pace, Reader, Sink, in_task};
use super::receive::ChunkBuffer;
use super::verifier::Stretch;
use crate::content::budget::{Budget, CHUNK_IN_MEMORY};
use crate::content::spool::Spool;

/// The verified bytes of a range. They are complete only if the stream ends without an error.
pub type VerifiedBytes = BoxStream<'static, Result<Bytes, ClientError>>;

struct StreamSink {
    budget: Budget,
    /// Offset of the first byte in the file. Only its chunk is passed on as it arrives, because the others are read ahead.
    start: u64,
    /// The chunk that ends at this offset is passed on only as a whole.
    withheld_end: Option<u64>,
}

impl Sink for StreamSink {
    type Output = Arrival;

    fn pace(&self, largest_chunk: u64) -> Pace {
        Pace::InOrder(self.budget.chunks_ahead(largest_chunk))
    }

    async fn take(&self, reader: &Reader, piece: Piece) -> Result<Arrival, ClientError> {
        let chunk = piece.chunk();
        let (sender, early) = mpsc::channel(1);
        let is_awaited = Arc::new(AtomicBool::new(false));
        let mut buffer = SpoolBuffer::new(&self.budget, chunk.size, piece.wanted.clone());
        if chunk.offset <= self.start && self.withheld_end != Some(chunk.offset + chunk.size) {
            buffer.consumer = Some(Consumer {
                sender,
                is_waiting: Arc::clone(&is_awaited),
            });
        }
        let reader = reader.clone();
        let budget = self.budget.clone();
        let rest = in_task(async move {
            let chunk = piece.chunk();
            let _memory = budget.transit(chunk.memory_to_fetch()).await?;
            Ok(Box::pin(reader.fetch(chunk, buffer)).await?.spool)
        });
        Ok(Arrival {
            early,
            is_awaited,
            rest: rest.boxed(),
        })
    }
}

/// A piece that is being read. Its transfer never waits for the consumer.
struct Arrival {
    /// Proven content that the consumer has asked for before the end. It closes when the transfer ends.
    early: mpsc::Receiver<Spool>,
    is_awaited: Arc<AtomicBool>,
    rest: BoxFuture<'static, Result<Spool, ClientError>>,
}

impl Arrival {
    fn into_stream(self) -> impl Stream<Item = Result<Spool, ClientError>> + Send {
        stream::unfold(Some(self), |arrival| async move {
            let mut arrival = arrival?;
            arrival.is_awaited.store(true, Ordering::Relaxed);
            Some(match arrival.early.recv().await {
                Some(spool) => (Ok(spool), Some(arrival)),
                None => (arrival.rest.await, None),
            })
        })
    }
}

/// The other end of an [`Arrival`].
struct Consumer {
    sender: mpsc::Sender<Spool>,
    /// Otherwise the content stays in the spool, where the budget counts it.
    is_waiting: Arc<AtomicBool>,
}

/// Keeps the wanted bytes of a chunk.
struct SpoolBuffer {
    spool: Spool,
    /// Begins with the first byte of the spool.
    wanted: Range<u64>,
    /// The spool has bytes of a whole copy, which may turn out to be damaged.
    has_unproven: bool,
    consumer: Option<Consumer>,
}

impl SpoolBuffer {
    fn new(budget: &Budget, chunk_size: u64, wanted: Range<u64>) -> Self {
        Self {
            spool: Spool::new(budget, chunk_size),
            wanted,
            has_unproven: false,
            consumer: None,
        }
    }

    fn lacking(&self) -> Range<u64> {
        self.wanted.start + self.spool.size()..self.wanted.end
    }

    fn append(&mut self, Stretch { offset, bytes }: Stretch<'_>) -> Result<(), ClientError> {
        let lacking = self.lacking();
        let end = lacking.end.saturating_sub(offset).min(bytes.len() as u64);
        let start = lacking.start.saturating_sub(offset).min(end);
        bytes.truncate(end as usize);
        bytes.drain(..start as usize);
        Ok(self.spool.append_blocking(bytes)?)
    }
}

impl ChunkBuffer for SpoolBuffer {
    const VERIFIED_IN_MEMORY: u64 = CHUNK_IN_MEMORY;
    // A small chunk fits in the last block of a spool.
    const ALWAYS_BLOCKS: bool = false;

    fn write(&mut self, stretch: Stretch<'_>) -> Result<(), ClientError> {
        self.has_unproven = true;
        self.append(stretch)
    }

    fn write_proven(&mut self, stretch: Stretch<'_>) -> Result<(), ClientError> {
        self.append(stretch)?;
        if let Some(consumer) = &self.consumer
            && let Ok(slot) = consumer.sender.try_reserve()
            && consumer.is_waiting.swap(false, Ordering::Relaxed)
        {
            self.wanted.start += self.spool.size();
            slot.send(self.spool.take());
        }
        Ok(())
    }

    fn is_urgent(&self) -> bool {
        self.consumer.is_some()
    }

    fn rewind(&mut self) -> Option<Range<u64>> {
        if std::mem::take(&mut self.has_unproven) {
            self.spool.clear();
        }
        Some(self.lacking())
    }
}

impl Reader {
    /// Yields the bytes of a range in order, under a budget.
    ///
    /// If the range is the whole file and its id is a hash, the last chunk is held back unless the content has that hash.
    pub(crate) fn stream(&self, layout: Arc<Layout>, range: Range<u64>, budget: &Budget) -> VerifiedBytes {
        let size = layout.size;
        let id_check = if range == (0..size) {
            layout.id_check()
        } else {
            None
        };
        let sink = StreamSink {
            budget: budget.clone(),
            start: range.start,
            withheld_end: id_check.is_some().then_some(size),
        };
        let arrivals = self.read(layout, range, sink);
        let mut chunks = arrivals.map_ok(Arrival::into_stream).try_flatten().boxed();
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

    /// Returns a verified stretch of one chunk.
    pub(crate) async fn fetch_to_spool(
        &self,
        chunk: &StoredChunk,
        wanted: Range<u64>,
        budget: &Budget,
    ) -> Result<Spool, ClientError> {
        let filled = self
            .fetch(chunk, SpoolBuffer::new(budget, chunk.size, wanted))
            .await?;
        Ok(filled.spool)
    }
}

/// Passes on the chunks of a file with `size` bytes. The last one follows only if the check succeeds.
fn with_id_check(
    chunks: BoxStream<'static, Result<Spool, ClientError>>,
    id_check: IdCheck,
    size: u64,
) -> BoxStream<'static, Result<Spool, ClientError>> {
    struct Checking {
        chunks: BoxStream<'static, Result<Spool, ClientError>>,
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
    use crate::content::budget::BudgetSizes;

    fn spool() -> Spool {
        Spool::new(&Budget::new(BudgetSizes::PIPE_OUTPUT), 100)
    }

    #[tokio::test]
    async fn buffer_keeps_only_the_wanted_bytes_of_the_last_attempt() {
        for (wanted, expected) in [(0..9, "abcdefghi"), (2..7, "cdefg"), (4..5, "e"), (6..9, "ghi")] {
            let mut buffer = SpoolBuffer::new(&Budget::new(BudgetSizes::PIPE_OUTPUT), 9, wanted.clone());
            for attempt in [
                &[(0, "XXX"), (3, "XXXXX")][..],
                &[(0, "abc"), (3, "def"), (6, "ghi")],
            ] {
                assert_eq!(buffer.rewind(), Some(wanted.clone()));
                for &(offset, text) in attempt {
                    let bytes = &mut text.as_bytes().to_vec();
                    buffer.write(Stretch { offset, bytes }).unwrap();
                }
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
