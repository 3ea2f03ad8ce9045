//! State of the current pass over all chunks.

use std::time::Instant;

use zephyrfs_core::repair::{ChunkCounts, Imbalance};
use zephyrfs_core::units::Timestamp;

/// State of the current pass.
#[derive(Debug, Default)]
pub(super) struct CurrentPass {
    pub(super) began: Option<Instant>,
    /// The same by the engine's clock.
    pub(super) began_at: Option<Timestamp>,
    pub(super) tally: ChunkCounts,
    /// Copies to move between nodes in this pass.
    pub(super) imbalance: Imbalance,
    /// The previous pass found chunks with missing copies, so no copies are moved for balance.
    pub(super) has_missing_copies: bool,
}
