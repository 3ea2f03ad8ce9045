//! The gateway's limits of memory. Nothing waits for a budget that a slow client can hold.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use zephyrfs_client::proxy::{Budget, BudgetSizes, SPOOL_UNIT, TransitSizes};

use crate::failure::{Code, Failure, Result};

/// Chunks in the descriptions of large files that are being read. Each takes about 500 bytes.
const LISTED_CHUNKS: usize = 80_000;

/// Responses of the coordinator that are awaited at the same time.
const LOOKUPS: usize = 16;

pub(crate) struct Budgets {
    /// For the content of all uploads, downloads and documents.
    pub(crate) content: Budget,
    chunks: Arc<Semaphore>,
    max_chunks: usize,
    lookups: Semaphore,
}

impl Budgets {
    pub(crate) fn new(spool_size: u64) -> Self {
        Self::fraction(spool_size, 1)
    }

    /// Returns further budgets, with a quarter of the sizes.
    pub(crate) fn for_public(spool_size: u64) -> Self {
        Self::fraction(spool_size, 4)
    }

    fn fraction(spool_size: u64, divisor: u8) -> Self {
        let bytes = |all: u64| all / u64::from(divisor);
        let count = |all: usize| all / usize::from(divisor);
        let content = BudgetSizes {
            // There are many connections, so each may hold only little that is not counted.
            single_buffer: SPOOL_UNIT,
            block: SPOOL_UNIT,
            spool_memory: bytes(40 << 20),
            spool_disk: bytes(spool_size),
            transit: Some(TransitSizes {
                large: (32 << 20) / u32::from(divisor),
                small: (4 << 20) / u32::from(divisor),
            }),
            chunks_ahead: 3,
            // The memory for transit limits large chunks already.
            bytes_ahead: u64::MAX,
        };
        Self {
            content: Budget::new(content),
            chunks: Arc::new(Semaphore::new(count(LISTED_CHUNKS))),
            max_chunks: count(LISTED_CHUNKS),
            lookups: Semaphore::new(count(LOOKUPS)),
        }
    }

    /// Reserves memory for the description of a file with this many chunks.
    pub(super) fn chunks(&self, count: usize) -> Result<OwnedSemaphorePermit> {
        Arc::clone(&self.chunks)
            .try_acquire_many_owned(count.min(self.max_chunks) as u32)
            .or_else(|_| Code::SlowDown.fail("too many very large files are being read; retry later"))
    }

    pub(super) async fn lookup(&self) -> Result<SemaphorePermit<'_>> {
        self.lookups.acquire().await.map_err(Failure::internal)
    }
}
