//! Limits the memory and the temporary files of streams.
//!
//! A command has a budget for each stream. A gateway has one that all its requests share. There, the two sides of a transfer
//! are limited separately. The side of the nodes is quick, so transfers queue for its memory. The side of the caller may take
//! hours, so nothing waits for its memory: what does not fit goes to a temporary file.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use zephyrfs_api_client::ClientError;

/// The unit in which spools count memory and disk space, in bytes.
pub const SPOOL_UNIT: u64 = 64 << 10;

/// The largest segment of a stream that is sent from memory, in bytes.
pub(crate) const SEGMENT_IN_MEMORY: u64 = 16 << 20;

/// The largest chunk that a stream verifies in memory, in bytes. A larger one waits in a spool until its end has arrived.
pub(crate) const CHUNK_IN_MEMORY: u64 = 32 << 20;

/// Content up to this size uses the lane for small transfers.
const SMALL_TRANSFER: u64 = 256 << 10;

/// Even an empty transfer needs some memory.
const MIN_TRANSFER: u64 = 32 << 10;

/// The parameters of a [`Budget`], in bytes unless stated otherwise.
#[derive(Debug, Clone, Copy)]
pub struct BudgetSizes {
    /// A spool for at most this much content keeps it in one buffer, which is not counted.
    pub single_buffer: u64,
    /// Any other spool holds its content in blocks of this size. Its last block is not counted.
    pub block: u64,
    /// Memory for the blocks of all spools.
    pub spool_memory: u64,
    /// Space in temporary files for the blocks that do not fit in memory.
    pub spool_disk: u64,
    /// Memory for content on its way to or from the nodes; `None` for a single stream, which needs no such limit.
    pub transit: Option<TransitSizes>,
    /// Number of chunks that a stream reads at the same time.
    pub chunks_ahead: usize,
    /// A stream reads fewer chunks at the same time if they are larger than this together.
    pub bytes_ahead: u64,
}

/// Bytes in transit. Small transfers have a lane of their own, so that they never queue behind large ones.
#[derive(Debug, Clone, Copy)]
pub struct TransitSizes {
    /// The lane for large transfers.
    pub large: u32,
    /// The lane for small ones.
    pub small: u32,
}

impl BudgetSizes {
    /// One stream of a command, which keeps as little as possible in memory.
    pub(crate) const COMMAND: Self = Self {
        single_buffer: 0,
        block: 2 << 20,
        spool_memory: 0,
        spool_disk: u64::MAX,
        transit: None,
        chunks_ahead: 16,
        bytes_ahead: 16 << 20,
    };

    /// A pipe that a command stores. It needs no temporary file unless its segments are unusually large.
    pub(crate) const PIPE_INPUT: Self = Self {
        single_buffer: SEGMENT_IN_MEMORY,
        spool_memory: SEGMENT_IN_MEMORY,
        ..Self::COMMAND
    };

    /// A pipe to which a command writes. It needs no temporary file unless the chunks are unusually large.
    pub(crate) const PIPE_OUTPUT: Self = Self {
        single_buffer: CHUNK_IN_MEMORY,
        ..Self::COMMAND
    };
}

/// Memory and disk space for streams. Clones share it.
#[derive(Debug, Clone)]
pub struct Budget(Arc<Pools>);

#[derive(Debug)]
struct Pools {
    sizes: BudgetSizes,
    /// In spool units.
    spool_memory: Arc<Semaphore>,
    spool_disk: Arc<Semaphore>,
    transit: Option<TransitLanes>,
}

#[derive(Debug)]
struct TransitLanes {
    large: TransitLane,
    small: TransitLane,
}

#[derive(Debug)]
struct TransitLane {
    size: u32,
    free_bytes: Semaphore,
}

impl TransitLane {
    fn new(size: u32) -> Self {
        Self {
            size,
            free_bytes: Semaphore::new(size as usize),
        }
    }
}

impl Budget {
    /// Creates a budget of which nothing is used.
    pub fn new(sizes: BudgetSizes) -> Self {
        Self(Arc::new(Pools {
            sizes,
            spool_memory: Arc::new(Semaphore::new(units(sizes.spool_memory))),
            spool_disk: Arc::new(Semaphore::new(units(sizes.spool_disk))),
            transit: sizes.transit.map(|transit| TransitLanes {
                large: TransitLane::new(transit.large),
                small: TransitLane::new(transit.small),
            }),
        }))
    }

    /// Returns the bytes that spools have in temporary files.
    pub fn on_disk(&self) -> u64 {
        let used = units(self.0.sizes.spool_disk) - self.0.spool_disk.available_permits();
        used as u64 * SPOOL_UNIT
    }

    /// Waits for memory that is needed only while nodes or the processor are at work. Never hold it while waiting for a caller.
    ///
    /// # Errors
    /// None while the budget exists.
    pub async fn transit(&self, bytes: u64) -> Result<Option<SemaphorePermit<'_>>, ClientError> {
        let Some(lanes) = &self.0.transit else {
            return Ok(None);
        };
        let lane = if bytes <= SMALL_TRANSFER {
            &lanes.small
        } else {
            &lanes.large
        };
        // Content that is larger than its whole lane travels alone.
        let wanted = bytes.max(MIN_TRANSFER).min(lane.size.into());
        let permit = lane.free_bytes.acquire_many(wanted as u32).await;
        permit.map(Some).map_err(|_closed| ClientError::Aborted)
    }

    /// Returns the number of chunks that a stream reads at the same time.
    pub(crate) fn chunks_ahead(&self, largest_chunk: u64) -> usize {
        let sizes = &self.0.sizes;
        let fitting = sizes.bytes_ahead / largest_chunk.max(1);
        fitting.clamp(1, sizes.chunks_ahead.max(1) as u64) as usize
    }

    /// Returns the size of the blocks of a spool that expects at most this much content. It is a multiple of the unit.
    pub(crate) fn block_size(&self, expected: u64) -> usize {
        let sizes = &self.0.sizes;
        let wanted = if expected <= sizes.single_buffer {
            expected
        } else {
            sizes.block
        };
        wanted.max(1).next_multiple_of(SPOOL_UNIT) as usize
    }

    /// Reserves memory for content that waits for a caller, such as a block of a spool, unless there is none left.
    pub fn block_in_memory(&self, size: usize) -> Option<OwnedSemaphorePermit> {
        reserve(&self.0.spool_memory, size)
    }

    /// Reserves disk space for a block of a spool, unless there is none left.
    pub(crate) fn block_on_disk(&self, size: usize) -> Option<OwnedSemaphorePermit> {
        reserve(&self.0.spool_disk, size)
    }
}

fn units(bytes: u64) -> usize {
    (bytes / SPOOL_UNIT).min(Semaphore::MAX_PERMITS as u64) as usize
}

fn reserve(space: &Arc<Semaphore>, bytes: usize) -> Option<OwnedSemaphorePermit> {
    let wanted = u32::try_from(units(bytes as u64)).ok()?;
    Arc::clone(space).try_acquire_many_owned(wanted).ok()
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::{Budget, BudgetSizes, TransitSizes};

    #[test]
    fn pipe_reads_fewer_chunks_ahead_if_they_are_large() {
        let budget = Budget::new(BudgetSizes::PIPE_OUTPUT);
        for (largest_chunk, expected) in [(0, 16), (1 << 10, 16), (4 << 20, 4), (9 << 20, 1), (1 << 30, 1)] {
            assert_eq!(budget.chunks_ahead(largest_chunk), expected, "{largest_chunk}");
        }
    }

    #[test]
    fn small_transfer_does_not_queue_behind_large_ones() {
        let budget = Budget::new(BudgetSizes {
            transit: Some(TransitSizes {
                large: 32 << 20,
                small: 4 << 20,
            }),
            ..BudgetSizes::COMMAND
        });
        let oversized = budget.transit(1 << 30).now_or_never().unwrap().unwrap();
        assert!(budget.transit(1 << 20).now_or_never().is_none());
        assert!(budget.transit(1 << 10).now_or_never().is_some());
        drop(oversized);
        assert!(budget.transit(1 << 20).now_or_never().is_some());
    }
}
