//! Limits the chunks in transit.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard, Semaphore, SemaphorePermit};
use tokio::time::Instant;
use zephyrfs_api_client::ClientError;
use zephyrfs_runtime::files::descriptor_limit;

/// Limits of [`Window::width`]. Small files share their syncs only if many are in transit.
const MIN_WIDTH: usize = 4;
const MAX_WIDTH: usize = 128;

/// Chunks of one file that are sent or read at the same time. The window limits them further.
pub(crate) const CHUNKS_PER_FILE: usize = 16;

/// File descriptors to allow for each chunk in transit. It needs one for each copy, and idle connections stay open.
const DESCRIPTORS: usize = 16;

/// Bytes in transit at first, and at most. The maximum limits the memory.
const FIRST_BYTES: u32 = 1 << 20;
const MAX_BYTES: u32 = 24 << 20;

/// A chunk that arrives within this time shows that the line has room for more.
const QUICK_LARGE_CHUNK: Duration = Duration::from_secs(5);
const QUICK_SMALL_CHUNK: Duration = Duration::from_millis(500);

/// Larger chunks are transferred in parts, and need no more memory than this.
pub(crate) const IN_MEMORY: u32 = 8 << 20;

/// The window grows with each chunk that is transferred quickly. On a slow line, many parallel transfers would only starve each
/// other, and an interruption would waste them all.
#[derive(Debug)]
pub(crate) struct Window {
    /// Number of chunks that are sent, read or confirmed at the same time.
    pub(crate) width: usize,
    chunks: Semaphore,
    bytes: Semaphore,
    size: AtomicU32,
    /// Held while a chunk is decoded that needs more memory than its share.
    large_decoding: Mutex<()>,
}

/// A part of the window.
pub(crate) struct Share<'w> {
    window: &'w Window,
    permit: SemaphorePermit<'w>,
    began: Instant,
}

impl Window {
    pub(crate) fn new() -> Self {
        let width = (descriptor_limit() / DESCRIPTORS).clamp(MIN_WIDTH, MAX_WIDTH);
        Self {
            width,
            chunks: Semaphore::const_new(width),
            bytes: Semaphore::const_new(FIRST_BYTES as usize),
            size: AtomicU32::new(FIRST_BYTES),
            large_decoding: Mutex::default(),
        }
    }

    /// Waits until a further chunk may be worked on.
    pub(crate) async fn slot(&self) -> Result<SemaphorePermit<'_>, ClientError> {
        self.chunks
            .acquire()
            .await
            .map_err(|_closed| ClientError::Aborted)
    }

    /// Waits until a chunk may be read from its shards. That happens in memory, whatever its size.
    pub(crate) async fn turn_to_decode(&self, size: u64) -> Option<MutexGuard<'_, ()>> {
        // Encryption adds a few bytes to a chunk that fits.
        if size <= u64::from(IN_MEMORY + IN_MEMORY / 8) {
            return None;
        }
        Some(self.large_decoding.lock().await)
    }

    /// Waits until the content of a chunk may be transferred.
    pub(crate) async fn share(&self, size: u64) -> Result<Share<'_>, ClientError> {
        let wanted = u32::try_from(size).unwrap_or(IN_MEMORY).min(IN_MEMORY);
        let take = async |bytes| {
            self.bytes
                .acquire_many(bytes)
                .await
                .map_err(|_closed| ClientError::Aborted)
        };
        loop {
            // A chunk that is larger than the window travels alone.
            let bytes = wanted.min(self.size.load(Ordering::Relaxed));
            let permit = take(bytes).await?;
            if bytes == wanted.min(self.size.load(Ordering::Relaxed)) {
                return Ok(Share {
                    window: self,
                    permit,
                    began: Instant::now(),
                });
            }
        }
    }
}

impl Share<'_> {
    /// Records that the chunk has arrived.
    pub(crate) fn finish(self) {
        let bytes = u32::try_from(self.permit.num_permits()).unwrap_or_default();
        let is_large = bytes >= 128 << 10;
        let quick = if is_large {
            QUICK_LARGE_CHUNK
        } else {
            QUICK_SMALL_CHUNK
        };
        if self.began.elapsed() >= quick {
            return;
        }
        let grow = |size: u32| Some(size + bytes).filter(|size| *size <= MAX_BYTES);
        let grown = self
            .window
            .size
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, grow);
        if grown.is_ok() {
            self.window.bytes.add_permits(bytes as usize);
        }
    }
}
