//! A received heartbeat that is not recorded yet.

use std::time::Instant;

use zephyrfs_core::row::NodeStats;
use zephyrfs_core::units::Millis;

/// A heartbeat received by this process.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct ReceivedBeat {
    /// Time by the monotonic clock of this process. The command contains the age instead.
    pub(crate) received: Instant,
    /// Statistics sent by the node.
    pub(crate) stats: NodeStats,
}

impl ReceivedBeat {
    /// Returns the time since the heartbeat was received.
    pub(super) fn age(&self, now: Instant) -> Millis {
        Millis::from(now.saturating_duration_since(self.received))
    }
}
