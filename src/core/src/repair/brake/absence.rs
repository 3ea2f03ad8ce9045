//! Decides which nodes the brake expects, and since when one of them is absent.

use super::BrakePolicy;
use crate::copies::NodeLiveness;
use crate::row::{DesiredState, ObservedState};
use crate::units::Timestamp;

/// A node that unregistered counts as silent for this many windows of the brake: a day by default.
const UNREGISTERED_WINDOWS: u32 = 24 * 60;

impl NodeLiveness<'_> {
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
