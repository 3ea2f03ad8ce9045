//! Tells a lost disk from a heartbeat that is older than the copies of its node.

use crate::Context;
use crate::row::{DiskEvidence, DiskState, HeartbeatRow};
use crate::units::{Millis, Timestamp};

/// What a leader has seen of a node whose copies are in doubt.
#[derive(Debug, Clone, Copy)]
pub struct DiskDoubt {
    /// Last heartbeat that was compared with its copies.
    pub heartbeat: Timestamp,
    /// A recent number of its copies, with its time.
    sample: (Timestamp, u64),
    /// A number so old that even a late heartbeat includes these copies. Newer ones would look lost.
    settled: Option<u64>,
}

impl DiskDoubt {
    /// Adds a heartbeat, and the current number of the node's copies with its time. No heartbeat is later than `timeout`.
    pub fn after(
        last: Option<&Self>,
        heartbeat: Timestamp,
        sample: (Timestamp, u64),
        timeout: Millis,
    ) -> Self {
        match last {
            Some(last) if heartbeat.since(last.sample.0) < timeout => Self { heartbeat, ..*last },
            last => Self {
                heartbeat,
                sample,
                settled: last.map(|last| last.sample.1),
            },
        }
    }

    /// Returns true if a heartbeat reports hardly any of the copies that its node must have had by then. It has `copies` now.
    pub fn shows_loss(
        &self,
        disk: &DiskState,
        beat: &HeartbeatRow,
        copies: u64,
        timeout: Millis,
        context: &Context,
    ) -> bool {
        let (reported, known) = (
            beat.stats.chunks_stored,
            self.settled.unwrap_or(self.sample.1).min(copies),
        );
        // Soon after a restart, the next heartbeat can still correct a mistake.
        let is_plain = (reported == 0 || beat.at.since(disk.since) < timeout)
            && disk.reviewed(reported, known).evidence == DiskEvidence::Lost;
        is_plain
            || self.settled.is_some()
                && disk.reviewed_in(context, reported, known).evidence == DiskEvidence::Lost
    }
}
