//! Liveness of a node, derived from its heartbeats.

use crate::id::NodeId;
use crate::row::{HeartbeatRow, NodeRow, NodeStats, ObservedState};
use crate::units::{ByteSize, Millis, Timestamp};

/// A node and the time of its last heartbeat.
#[derive(Debug, Clone, Copy)]
pub struct NodeLiveness<'a> {
    /// Node id.
    pub id: &'a NodeId,
    /// Node row.
    pub row: &'a NodeRow,
    /// Time of the last heartbeat.
    pub last: Option<Timestamp>,
    /// Whether the node stores any chunks, by its last heartbeat; `None` if it reported no statistics.
    pub has_chunks: Option<bool>,
}

impl NodeLiveness<'_> {
    /// Combines a node's row with its last heartbeat.
    pub fn new<'a>(id: &'a NodeId, row: &'a NodeRow, beat: Option<&HeartbeatRow>) -> NodeLiveness<'a> {
        let stats = beat
            .map(|beat| beat.stats)
            .filter(|stats| *stats != NodeStats::default());
        NodeLiveness {
            id,
            row,
            last: beat.map(|beat| beat.at),
            has_chunks: stats.map(|stats| stats.chunks_stored > 0 || stats.storage_used > ByteSize::ZERO),
        }
    }

    /// Returns true if the node is still considered active, but its heartbeats are overdue.
    pub fn is_late(&self, now: Timestamp, late_after: Millis) -> bool {
        let last = self.last.unwrap_or(self.row.registered_at);
        self.row.observed == ObservedState::Active && now.since(last) > late_after
    }

    /// Returns true if all copies on the node have been replaced since its last heartbeat.
    pub fn is_replaced(&self) -> bool {
        self.row.disk.replaced_at > self.last
    }
}
