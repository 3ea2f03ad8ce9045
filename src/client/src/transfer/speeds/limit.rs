//! The user's limit on the rate of transfers with storage nodes.
//!
//! A small chunk waits before its request, and then travels at once. Otherwise a hundred open requests would each get too little,
//! and look stalled. A large chunk is paced while it travels.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use reqwest::Body;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep_until};
use zephyrfs_runtime::size::MIN_RATE;

use super::time_at;
use super::uplink::LARGE_CHUNK;

/// Transfers take turns with this many bytes.
const SLICE: usize = 16 << 10;

/// Estimated bytes of the headers and the ticket of a request.
const REQUEST_BYTES: u64 = 500;

/// Unused time that a transfer may catch up on. Timers are too coarse for high rates without it.
const BURST: Duration = Duration::from_millis(100);

/// Large downloads at the same time get at least this many bytes per second each, because nodes drop very slow readers.
const RATE_PER_DOWNLOAD: u64 = 256 << 10;
const MAX_DOWNLOADS: u64 = 128;

/// Clones share the rate. The default has no limit.
#[derive(Debug, Clone, Default)]
pub(crate) struct RateLimit(Option<Arc<Pacer>>);

#[derive(Debug)]
struct Pacer {
    /// In bytes per second.
    rate: f64,
    /// End of the last reserved time.
    free_at: Mutex<Instant>,
    /// The waiting small chunks share one turn, so that they do not stall the running large ones.
    admission: tokio::sync::Mutex<()>,
    downloads: Semaphore,
}

impl Pacer {
    async fn pass(&self, bytes: u64) {
        let end = {
            let now = Instant::now();
            let mut free_at = self.free_at.lock();
            let start = (*free_at).max(now.checked_sub(BURST).unwrap_or(now));
            *free_at = start + time_at(self.rate, bytes);
            *free_at
        };
        if end > Instant::now() {
            sleep_until(end).await;
        }
    }
}

impl RateLimit {
    pub(crate) fn new(bytes_per_second: Option<u64>) -> Self {
        let pacer = |rate: u64| Pacer {
            rate: rate.max(MIN_RATE) as f64,
            free_at: Mutex::new(Instant::now()),
            admission: tokio::sync::Mutex::default(),
            downloads: Semaphore::new((rate / RATE_PER_DOWNLOAD).clamp(1, MAX_DOWNLOADS) as usize),
        };
        Self(bytes_per_second.map(pacer).map(Arc::new))
    }

    pub(crate) const fn is_set(&self) -> bool {
        self.0.is_some()
    }

    fn pacer_of_large(&self, chunk_size: u64) -> Option<&Arc<Pacer>> {
        self.0.as_ref().filter(|_| chunk_size >= LARGE_CHUNK)
    }

    /// Waits until the request for a chunk may begin.
    pub(crate) async fn admit(&self, chunk_size: u64) {
        let Some(pacer) = self.0.as_ref().filter(|_| chunk_size < LARGE_CHUNK) else {
            return;
        };
        let _turn = pacer.admission.lock().await;
        let mut remaining = chunk_size + REQUEST_BYTES;
        while remaining > 0 {
            let slice = remaining.min(SLICE as u64);
            pacer.pass(slice).await;
            remaining -= slice;
        }
    }

    /// Like [`Self::admit`], for a download. Keep the result until that has ended.
    pub(crate) async fn admit_download(&self, chunk_size: u64) -> Option<SemaphorePermit<'_>> {
        self.admit(chunk_size).await;
        // The semaphore is never closed.
        self.pacer_of_large(chunk_size)?.downloads.acquire().await.ok()
    }

    /// Waits after a download has received these bytes of a chunk.
    pub(crate) async fn pace_download(&self, chunk_size: u64, bytes: usize) {
        if let Some(pacer) = self.pacer_of_large(chunk_size) {
            pacer.pass(bytes as u64).await;
        }
    }

    /// Returns the body for the upload of a chunk that was admitted.
    pub(crate) fn body(&self, content: Bytes) -> Body {
        if self.pacer_of_large(content.len() as u64).is_none() {
            return content.into();
        }
        self.streamed_body(stream::iter([Ok(content)]))
    }

    /// Like [`Self::body`], for a large chunk that is not in memory.
    pub(crate) fn streamed_body(
        &self,
        content: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> Body {
        let Some(pacer) = self.0.clone() else {
            return Body::wrap_stream(content);
        };
        let slices = content.map_ok(slices_of).try_flatten();
        Body::wrap_stream(slices.and_then(move |slice: Bytes| {
            let pacer = Arc::clone(&pacer);
            async move {
                pacer.pass(slice.len() as u64).await;
                Ok(slice)
            }
        }))
    }
}

fn slices_of(part: Bytes) -> impl Stream<Item = io::Result<Bytes>> + Send {
    let length = part.len();
    let starts = stream::iter((0..length).step_by(SLICE));
    starts.map(move |start| Ok(part.slice(start..length.min(start + SLICE))))
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::{Duration, Instant, LARGE_CHUNK, REQUEST_BYTES, RateLimit};

    #[tokio::test(start_paused = true)]
    async fn waiting_small_chunks_share_the_rate_with_a_large_one_and_do_not_stall_it() {
        let limit = RateLimit::new(Some(100_000));
        let began = Instant::now();
        let small = join_all((0..100).map(|_| limit.admit(10_000 - REQUEST_BYTES)));
        let large = async {
            let _turn = limit.admit_download(LARGE_CHUNK).await;
            for _ in 0..100 {
                let before = Instant::now();
                limit.pace_download(LARGE_CHUNK, 10_000).await;
                assert!(before.elapsed() < Duration::from_millis(400));
            }
        };
        tokio::join!(small, large);
        assert_eq!(began.elapsed().as_secs_f64().round(), 20.0);
    }
}
