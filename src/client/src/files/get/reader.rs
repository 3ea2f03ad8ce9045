//! Reads the chunks of a range. Every download runs through [`Reader::read`]; they differ only in their [`Sink`].

use std::ops::Range;
use std::sync::Arc;

use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use tokio_util::task::AbortOnDropHandle;
use zephyrfs_runtime::panics::isolate;

use super::layout::{Layout, Piece};
use crate::files::transfer::Transfer;
use crate::files::{DetailedError, Files, TransferError};

/// The row that keeps the chunks of a read alive. Tickets are issued for it, and its absence explains a chunk that is gone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::files) enum ChunkOwner {
    CurrentFile,
    EarlierVersion,
    /// The unfinished upload with this id.
    Upload(String),
}

/// Reads chunks with the rights of one caller, and remembers the nodes that have failed. Clones share that.
#[derive(Clone)]
pub(in crate::files) struct Reader {
    pub(super) transfer: Arc<Transfer>,
    pub(super) owner: ChunkOwner,
}

/// The number of chunks that are read at the same time, and the order in which their results are yielded.
#[derive(Debug, Clone, Copy)]
pub(super) enum Pace {
    /// For a consumer that writes each chunk at its place, and never pauses.
    AnyOrder(usize),
    /// For a consumer that passes the bytes on, and may pause for a long time.
    InOrder(usize),
}

/// The destination of a read.
pub(super) trait Sink: Send + Sync + 'static {
    /// The result for one chunk.
    type Output: Send + 'static;

    fn pace(&self, largest_chunk: u64) -> Pace;

    /// Waits for the memory that a piece needs, and has the reader fetch it, unless the sink has it already.
    fn take(
        &self,
        reader: &Reader,
        piece: Piece,
    ) -> impl Future<Output = Result<Self::Output, DetailedError>> + Send;
}

impl Reader {
    pub(in crate::files) fn new(files: &Files, owner: ChunkOwner) -> Self {
        Self {
            transfer: Arc::new(Transfer::new(files)),
            owner,
        }
    }

    /// Passes the pieces of a range to a sink, and yields its results. Dropping the stream stops all transfers.
    pub(super) fn read<S: Sink>(
        &self,
        layout: Arc<Layout>,
        range: Range<u64>,
        sink: S,
    ) -> BoxStream<'static, Result<S::Output, DetailedError>> {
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

/// Runs a read in a task of its own. So it finishes, and returns its share of the budget, even while the consumer pauses.
async fn in_task<T: Send + 'static>(
    read: impl Future<Output = Result<T, DetailedError>> + Send + 'static,
) -> Result<T, DetailedError> {
    let task = AbortOnDropHandle::new(tokio::spawn(isolate(read)));
    task.await.map_err(|_cancelled| TransferError::Aborted)??
}
