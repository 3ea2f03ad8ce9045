//! Limits of memory. Nothing waits for a budget that a slow client can hold.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

use crate::failure::{Code, Failure, Result};

/// Unit in which spools hold content.
pub(super) const BLOCK: usize = 64 << 10;

/// Content that waits for clients, or for the rest of its segment. More goes to temporary files.
const SPOOL_MEMORY: usize = 40 << 20;

/// Content on its way to or from the nodes. Small pieces have a lane of their own, so they never queue behind large ones.
const TRANSIT: u32 = 32 << 20;
const SMALL_TRANSIT: usize = 4 << 20;
const SMALL: u64 = 256 << 10;

/// Chunks in the descriptions of large files that are being read. Each takes about 500 bytes.
const LISTED_CHUNKS: usize = 80_000;

/// Responses of the coordinator that are awaited at the same time.
const LOOKUPS: usize = 16;

pub(crate) struct Budgets {
    memory: Arc<Semaphore>,
    disk: Arc<Semaphore>,
    disk_blocks: usize,
    transit: Semaphore,
    small_transit: Semaphore,
    chunks: Arc<Semaphore>,
    lookups: Semaphore,
}

impl Budgets {
    pub(crate) fn new(spool_size: u64) -> Self {
        let disk_blocks = (spool_size / BLOCK as u64).min(Semaphore::MAX_PERMITS as u64) as usize;
        Self {
            memory: Arc::new(Semaphore::new(SPOOL_MEMORY / BLOCK)),
            disk: Arc::new(Semaphore::new(disk_blocks)),
            disk_blocks,
            transit: Semaphore::new(TRANSIT as usize),
            small_transit: Semaphore::new(SMALL_TRANSIT),
            chunks: Arc::new(Semaphore::new(LISTED_CHUNKS)),
            lookups: Semaphore::new(LOOKUPS),
        }
    }

    pub(crate) fn spooled(&self) -> usize {
        (self.disk_blocks - self.disk.available_permits()) * BLOCK
    }

    pub(super) fn block_in_memory(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.memory).try_acquire_owned().ok()
    }

    pub(super) fn block_on_disk(&self) -> Result<OwnedSemaphorePermit> {
        Arc::clone(&self.disk)
            .try_acquire_owned()
            .or_else(|_| Code::SlowDown.fail("slow transfers fill the gateway's --spool-size; retry later"))
    }

    pub(super) fn chunks(&self, count: usize) -> Result<OwnedSemaphorePermit> {
        Arc::clone(&self.chunks)
            .try_acquire_many_owned(count.min(LISTED_CHUNKS) as u32)
            .or_else(|_| Code::SlowDown.fail("too many very large files are being read; retry later"))
    }

    pub(super) async fn transit(&self, bytes: u64) -> Result<SemaphorePermit<'_>> {
        let lane = if bytes <= SMALL {
            &self.small_transit
        } else {
            &self.transit
        };
        lane.acquire_many(bytes.clamp(BLOCK as u64 / 2, TRANSIT.into()) as u32)
            .await
            .map_err(Failure::internal)
    }

    pub(super) async fn lookup(&self) -> Result<SemaphorePermit<'_>> {
        self.lookups.acquire().await.map_err(Failure::internal)
    }
}
