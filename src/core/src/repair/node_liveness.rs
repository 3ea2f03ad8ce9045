//! Liveness of a node, derived from its heartbeats.

use super::BrakePolicy;
use crate::id::NodeId;
use crate::row::{DesiredState, HeartbeatRow, NodeRow, NodeStats, ObservedState};
use crate::units::{ByteSize, Millis, Timestamp};

/// A node that unregistered counts as silent for this many windows of the brake: a day by default.
const UNREGISTERED_WINDOWS: u32 = 24 * 60;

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

    /// Time at which the node became silent. `since` is too early for a node that was held down when it became silent:
    /// it then refers to the silence before its last return. The last heartbeat corrects that.
    fn silent_since(&self, since: Timestamp, policy: &BrakePolicy) -> Timestamp {
        let late_at = self.last.map(|last| last.plus(policy.late_after));
        late_at.map_or(since, |late_at| since.max(late_at))
    }

    /// Returns the time since when the copies on the node are unavailable, because it is silent or has lost its disk, and
    /// whether that was announced, written off or repaired; `None` if they are available. The outage of a sleeping
    /// node begins when it is overdue.
    pub(super) fn outage(&self, policy: &BrakePolicy) -> Option<(Timestamp, bool)> {
        let is_announced = matches!(self.row.desired, DesiredState::Maintenance { .. });
        let is_excused = is_announced || self.is_replaced();
        match self.row.observed {
            ObservedState::Inactive { since, written_off } if self.row.is_removed() => {
                Some((since, written_off || is_excused))
            }
            ObservedState::Inactive { since, written_off } => {
                let overdue = self.row.asleep_until(policy.max_away).unwrap_or(since);
                Some((self.silent_since(overdue, policy), written_off || is_excused))
            }
            ObservedState::Active => {
                let disk = &self.row.disk;
                disk.lost_since()
                    .map(|since| (since, disk.written_off || is_announced))
            }
        }
    }

    /// Returns true if the node is part of the network: it has chunks, and its drain has not ended. A
    /// drained node may be switched off. A node that unregistered recently counts too: some programs unregister when their
    /// machine is shut down.
    pub(super) fn is_expected(&self, now: Timestamp, policy: &BrakePolicy) -> bool {
        // The silence of an empty node harms no chunk.
        if self.has_chunks == Some(false) && self.row.disk.lost_since().is_none() {
            return false;
        }
        match &self.row.desired {
            DesiredState::InService | DesiredState::Maintenance { .. } => true,
            DesiredState::Draining(drain) => drain.done_at.is_none(),

            DesiredState::Removed { at, drain, .. } => {
                let is_recent = now.since(*at) <= policy.window.times(UNREGISTERED_WINDOWS);
                // Nodes that come and go without chunks are harmless.
                is_recent && drain.is_none() && self.has_chunks == Some(true)
            }
        }
    }
}
