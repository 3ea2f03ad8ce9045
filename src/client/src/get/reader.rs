//! Reads the chunks of a range. Every download runs through [`Reader::read`]; they differ only in their [`Sink`].

use std::ops::Range;
use std::sync::Arc;

use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use tokio_util::task::AbortOnDropHandle;
use zephyrfs_api_client::{ClientError, Moment};
use zephyrfs_runtime::panics::isolate;

use super::layout::{Layout, Piece};
use crate::transfer::Transfer;
use crate::transfer::files::Files;

/// The row that keeps the chunks of a read alive. Tickets are issued for it, and its absence explains a chunk that is gone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ChunkOwner {
    CurrentFile,
    EarlierVersion,
    /// The unfinished upload with this id.
    Upload(String),
}

impl ChunkOwner {
    /// Returns the owner for a file as it is, or as it was.
    pub(crate) const fn at(moment: Option<&Moment>) -> Self {
        match moment {
            Some(_) => Self::EarlierVersion,
            None => Self::CurrentFile,
        }
    }
}

/// Reads chunks with the rights of one caller, and remembers the nodes that have failed. Clones share that.
#[derive(Clone)]
pub(crate) struct Reader {
    pub(crate) transfer: Arc<Transfer>,
    pub(crate) owner: ChunkOwner,
}

/// The number of chunks that are read at the same time, and the order in which their results are yielded.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Pace {
    /// For a consumer that writes each chunk at its place, and never pauses.
    AnyOrder(usize),
    /// For a consumer that passes the bytes on, and may pause for a long time.
    InOrder(usize),
}

/// The destination of a read.
pub(crate) trait Sink: Send + Sync + 'static {
    /// The result for one chunk.
    type Output: Send + 'static;

    fn pace(&self, largest_chunk: u64) -> Pace;

    /// Waits for the memory that a piece needs, and has the reader fetch it, unless the sink has it already.
    fn take(
        &self,
        reader: &Reader,
        piece: Piece,
    ) -> impl Future<Output = Result<Self::Output, ClientError>> + Send;
}

impl Reader {
    pub(crate) fn new(files: &Files, owner: ChunkOwner) -> Self {
        Self {
            transfer: Arc::new(Transfer::new(files)),
            owner,
        }
    }

    /// Passes the pieces of a range to a sink, and yields its results. Dropping the stream stops all transfers.
    pub(crate) fn read<S: Sink>(
        &self,
        layout: Arc<Layout>,
        range: Range<u64>,
        sink: S,
    ) -> BoxStream<'static, Result<S::Output, ClientError>> {
        let pace = sink.pace(layout.largest_chunk(&range));
        let shared = Arc::new((self.clone(), sink));
        let reads = stream::iter(layout.pieces(range)).map(move |piece| {
            let shared = Arc::clone(&shared);
            async move {
                let (reader, sink) = &*shared;
                Box::pin(sink.take(reader, piece)).await
            }
        });
        match pace {
            Pace::AnyOrder(chunks) => reads.buffer_unordered(chunks).boxed(),
            Pace::InOrder(chunks) => reads.map(in_task).buffered(chunks).boxed(),
        }
    }
}

/// Starts a read in a task of its own. So it finishes, and returns its share of the budget, even while the consumer pauses.
///
/// This is no `async fn`, because that would start only when the consumer comes back for it.
pub(crate) fn in_task<T: Send + 'static>(
    read: impl Future<Output = Result<T, ClientError>> + Send + 'static,
) -> impl Future<Output = Result<T, ClientError>> {
    let task = AbortOnDropHandle::new(tokio::spawn(isolate(read)));
    async { task.await.map_err(|_cancelled| ClientError::Aborted)?? }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::Duration;

    use futures::TryStreamExt as _;
    use zephyrfs_api_client::{Client, ClientFiles, NodeClient};
    use zephyrfs_proto::coordinator::{ChunkRecord, FileRecord};

    use super::{ChunkOwner, ClientError, Files, Layout, Pace, Piece, Reader, Sink};

    /// Counts the pieces that it is given, and returns their indexes.
    struct CountingSink(Arc<AtomicU64>);

    impl Sink for CountingSink {
        type Output = u64;

        fn pace(&self, _largest_chunk: u64) -> Pace {
            Pace::InOrder(3)
        }

        async fn take(&self, _reader: &Reader, piece: Piece) -> Result<u64, ClientError> {
            self.0.fetch_add(1, Ordering::Relaxed);
            Ok(piece.chunk().index)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn reader_stays_the_same_distance_ahead_of_a_slow_consumer() {
        let client = Client::new("http://unused.invalid".parse().unwrap(), "test");
        let nodes = NodeClient::new("test", &ClientFiles::default(), None).unwrap();
        let files = Files::new(Arc::new(client), nodes);
        let chunks = (0..8).map(|index| ChunkRecord {
            index,
            size: 1,
            hash: "0".repeat(64),
            ..ChunkRecord::default()
        });
        let record = FileRecord {
            file_size: 8,
            chunks: chunks.collect(),
            ..FileRecord::default()
        };
        let layout = Arc::new(Layout::of(record, false, &files.keys).unwrap());

        let started = Arc::new(AtomicU64::new(0));
        let reader = Reader::new(&files, ChunkOwner::CurrentFile);
        let mut results = reader.read(layout, 0..8, CountingSink(Arc::clone(&started)));
        for index in 0..8 {
            assert_eq!(results.try_next().await.unwrap(), Some(index));
            // The paused clock advances only after every task has run.
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert_eq!(started.load(Ordering::Relaxed), (index + 3).min(8));
        }
    }
}
